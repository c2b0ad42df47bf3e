//! Offsets of transactions that are open: they count when theirs is committed.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;

use super::CommittedOffset;

/// Group, topic and partition.
pub(crate) type Place = (StrBytes, StrBytes, i32);

/// Invariant: both sides know the same, and neither keeps what is empty.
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
    /// A producer commits in its transaction. Of its own commits the last one counts. Returns the one that it replaces.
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

    /// Nobody's transaction brings back what is deleted here.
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

    /// Whether a producer has a transaction open. Another epoch may be anybody's.
    pub(super) fn is_open(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.by_producer.get(&producer_id).is_some_and(|open| open.producer_epoch == producer_epoch)
    }

    /// What a producer has committed in its transaction, which has ended.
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

    /// The offsets that open transactions have for a place.
    pub(super) fn at(&self, place: &Place) -> impl Iterator<Item = &CommittedOffset> {
        self.by_place.get(place).into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn holder(&self, place: &Place) -> Option<i64> {
        self.by_place.get(place)?.first_key_value().map(|(producer_id, _)| *producer_id)
    }

    /// Where open transactions have offsets of a group.
    pub(super) fn of_group<'p>(&'p self, group_id: &'p str) -> impl Iterator<Item = &'p Place> {
        let first = (StrBytes::from(group_id), StrBytes::default(), i32::MIN);
        let places = self.by_place.range(first..).map(|(place, _)| place);
        places.take_while(move |(group, _, _)| **group == *group_id)
    }

    pub(super) fn places(&self) -> impl Iterator<Item = &Place> {
        self.by_place.keys()
    }
}
