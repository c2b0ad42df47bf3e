//! The offsets of open transactions, which take effect when the transaction commits.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;

use super::CommittedOffset;

/// Group, topic and partition.
pub(crate) type OffsetKey = (StrBytes, StrBytes, i32);

/// Pending offsets, indexed by key and by producer. The indexes are consistent and have no empty entries.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct PendingOffsets {
    by_key: BTreeMap<OffsetKey, BTreeMap<i64, CommittedOffset>>,
    by_producer: BTreeMap<i64, OpenTransaction>,
}

/// A producer's transaction.
#[derive(Debug, Clone, PartialEq, Default)]
struct OpenTransaction {
    producer_epoch: i16,
    keys: BTreeSet<OffsetKey>,
}

impl PendingOffsets {
    /// Adds an offset to a producer's transaction and returns the one that it replaces.
    pub(super) fn put(
        &mut self,
        (producer_id, producer_epoch): (i64, i16),
        key: OffsetKey,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        let open = self.by_producer.entry(producer_id).or_default();
        open.producer_epoch = producer_epoch;
        open.keys.insert(key.clone());
        self.by_key.entry(key).or_default().insert(producer_id, offset)
    }

    /// Removes all pending offsets for `key`, so that no transaction restores a deleted offset.
    pub(super) fn remove(&mut self, key: &OffsetKey) {
        for producer_id in self.by_key.remove(key).into_iter().flatten().map(|(id, _)| id) {
            if let Some(open) = self.by_producer.get_mut(&producer_id) {
                open.keys.remove(key);
                if open.keys.is_empty() {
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
    pub(super) fn end(&mut self, producer_id: i64) -> Vec<(OffsetKey, CommittedOffset)> {
        let keys = self.by_producer.remove(&producer_id).unwrap_or_default().keys;
        let take = |key: OffsetKey| {
            let offsets = self.by_key.get_mut(&key)?;
            let offset = offsets.remove(&producer_id)?;
            if offsets.is_empty() {
                self.by_key.remove(&key);
            }
            Some((key, offset))
        };
        keys.into_iter().filter_map(take).collect()
    }

    /// Returns the pending offsets for `key`.
    pub(super) fn at(&self, key: &OffsetKey) -> impl Iterator<Item = &CommittedOffset> {
        self.by_key.get(key).into_iter().flat_map(BTreeMap::values)
    }

    pub(super) fn first_producer(&self, key: &OffsetKey) -> Option<i64> {
        self.by_key.get(key)?.first_key_value().map(|(producer_id, _)| *producer_id)
    }

    /// Returns the keys of a group's pending offsets.
    pub(super) fn of_group<'p>(&'p self, group_id: &'p str) -> impl Iterator<Item = &'p OffsetKey> {
        let first = (StrBytes::from(group_id), StrBytes::default(), i32::MIN);
        let keys = self.by_key.range(first..).map(|(key, _)| key);
        keys.take_while(move |(group, _, _)| **group == *group_id)
    }

    /// Returns the keys of a group's pending offsets in one topic.
    pub(super) fn of_topic<'p>(
        &'p self,
        group_id: &StrBytes,
        topic: &StrBytes,
    ) -> impl Iterator<Item = &'p OffsetKey> + use<'p> {
        let key = |partition| (group_id.clone(), topic.clone(), partition);
        self.by_key.range(key(i32::MIN)..=key(i32::MAX)).map(|(key, _)| key)
    }

    #[cfg(test)]
    pub(super) fn keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.by_key.keys()
    }
}
