//! The offsets of open transactions, which take effect when the transaction commits.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;

use super::CommittedOffset;

/// Group, topic and partition.
pub(crate) type Place = (StrBytes, StrBytes, i32);

/// Pending offsets, indexed by key and by producer. The indexes are consistent and have no empty entries.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct PendingOffsets {
    by_place: BTreeMap<Place, BTreeMap<i64, CommittedOffset>>,
    by_producer: BTreeMap<i64, Open>,
}

/// A producer's transaction.
#[derive(Debug, Clone, PartialEq, Default)]
struct Open {
    producer_epoch: i16,
    places: BTreeSet<Place>,
}

impl PendingOffsets {
    /// Adds an offset to a producer's transaction and returns the one that it replaces.
    pub(super) fn put(
        &mut self,
        (producer_id, producer_epoch): (i64, i16),
        place: Place,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        let open = self.by_producer.entry(producer_id).or_default();
        open.producer_epoch = producer_epoch;
        open.places.insert(place.clone());
        self.by_place.entry(place).or_default().insert(producer_id, offset)
    }

    /// Removes all pending offsets for `key`, so that no transaction restores a deleted offset.
    pub(super) fn remove(&mut self, place: &Place) {
        for producer_id in self.by_place.remove(place).into_iter().flatten().map(|(id, _)| id) {
            if let Some(open) = self.by_producer.get_mut(&producer_id) {
                open.places.remove(place);
                if open.places.is_empty() {
                    self.by_producer.remove(&producer_id);
                }
            }
        }
    }

    /// Returns whether the producer has an open transaction with this epoch. Any other epoch is unverified.
    pub(super) fn is_open(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.by_producer.get(&producer_id).is_some_and(|open| open.producer_epoch == producer_epoch)
    }

    /// Removes and returns the offsets of a producer's transaction.
    pub(super) fn end(&mut self, producer_id: i64) -> Vec<(Place, CommittedOffset)> {
        let places = self.by_producer.remove(&producer_id).unwrap_or_default().places;
        let take = |place: Place| {
            let offsets = self.by_place.get_mut(&place)?;
            let offset = offsets.remove(&producer_id)?;
            if offsets.is_empty() {
                self.by_place.remove(&place);
            }
            Some((place, offset))
        };
        places.into_iter().filter_map(take).collect()
    }

    /// Returns the pending offsets for `key`.
    pub(super) fn at(&self, place: &Place) -> impl Iterator<Item = &CommittedOffset> {
        self.by_place.get(place).into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn holder(&self, place: &Place) -> Option<i64> {
        self.by_place.get(place)?.first_key_value().map(|(producer_id, _)| *producer_id)
    }

    /// Returns the keys of a group's pending offsets.
    pub(super) fn of_group<'p>(&'p self, group_id: &'p str) -> impl Iterator<Item = &'p Place> {
        let first = (StrBytes::from(group_id), StrBytes::default(), i32::MIN);
        let places = self.by_place.range(first..).map(|(place, _)| place);
        places.take_while(move |(group, _, _)| **group == *group_id)
    }

    pub(super) fn places(&self) -> impl Iterator<Item = &Place> {
        self.by_place.keys()
    }
}
