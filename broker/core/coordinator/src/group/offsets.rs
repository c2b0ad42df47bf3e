//! Committed offsets by group, topic and partition.
//!
//! Only record replay changes them. Every offset has a group: a commit without membership creates a simple group, which
//! is empty and has no protocol type. A [`pending`] offset also keeps its group alive until the transaction ends.

pub(super) mod commit;
pub(super) mod copy;
pub(super) mod delete;
pub(super) mod expire;
pub(super) mod fetch;
pub(super) mod new_partitions;
pub(super) mod pending;
pub(super) mod producers;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::coordinator_records::consumer_offsets::{
    OffsetCommitKey, OffsetCommitValue, PartitionCountKey, PartitionCountValue,
};
use protocol_codec::{StrBytes, Uuid};

pub use self::commit::error_response;
use self::pending::{OffsetKey, PendingOffsets};
use super::size;
use super::topic_index::TopicIndex;
use crate::runtime::budget::Size;
use crate::runtime::owned::owned_str;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: StrBytes,
    /// Milliseconds since the epoch.
    pub(crate) commit_timestamp_ms: i64,
    /// Milliseconds since the epoch, or [`super::record::NO_EXPIRY`]. Only OffsetCommit before version 5 sets it.
    pub(crate) expire_timestamp_ms: i64,
    /// Zero if the commit had no topic ID.
    pub(crate) topic_id: Uuid,
    /// Whether the offset was [copied](copy) from another cluster, and not committed by a client of this one.
    pub(super) is_copied: bool,
    /// Whether this is the initial offset of a [new partition](new_partitions), and not a client's commit.
    is_initial: bool,
    /// The offset that was last copied for this partition, or [`super::record::INVALID_OFFSET`].
    last_copy: i64,
    /// The position among the log's commits. The later commit wins, even if the earlier one's transaction commits after
    /// it.
    sequence: u64,
}

impl CommittedOffset {
    fn from_record(record: &OffsetCommitValue, sequence: u64) -> Self {
        Self {
            offset: record.offset,
            leader_epoch: record.leader_epoch,
            metadata: owned_str(&record.metadata),
            commit_timestamp_ms: record.commit_timestamp,
            expire_timestamp_ms: record.expire_timestamp,
            topic_id: record.topic_id,
            is_copied: record.barnabas_copied,
            is_initial: record.barnabas_initial,
            last_copy: if record.barnabas_copied {
                record.offset
            } else {
                record.barnabas_last_copy
            },
            sequence,
        }
    }

    /// Returns when a client of this cluster committed the offset, or `None` for a copy or an initial offset.
    pub(crate) fn client_commit_ms(&self) -> Option<i64> {
        (!self.is_copied && !self.is_initial).then_some(self.commit_timestamp_ms)
    }

    /// Returns whether the offset belongs to this topic ID, or either ID is unknown. An offset of a deleted topic does
    /// not apply to a recreated one.
    pub(crate) fn is_for(&self, topic_id: Uuid) -> bool {
        self.topic_id == Uuid::ZERO || topic_id == Uuid::ZERO || self.topic_id == topic_id
    }
}

/// The offsets are boxed because a B-tree node has space for eleven values, and many topics have one partition.
pub(crate) type TopicOffsets = BTreeMap<i32, Box<CommittedOffset>>;
pub(crate) type GroupOffsets = BTreeMap<StrBytes, TopicOffsets>;

/// The committed and pending offsets of one partition of `__consumer_offsets`. Empty maps are removed.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Offsets {
    by_group: BTreeMap<StrBytes, GroupOffsets>,
    pending: PendingOffsets,
    /// By group and topic. See [`new_partitions`].
    partition_counts: BTreeMap<StrBytes, BTreeMap<StrBytes, PartitionCountValue>>,
    /// The size of each group's offsets and partition counts. Measuring it after every commit would take too long.
    sizes: BTreeMap<StrBytes, Size>,
    /// The groups that have a committed offset, a pending offset or a partition count in each topic.
    by_topic: TopicIndex,
    /// The number of commits replayed.
    commits: u64,
}

impl Offsets {
    pub(crate) fn group(&self, group_id: &str) -> Option<&GroupOffsets> {
        self.by_group.get(group_id)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (&StrBytes, &GroupOffsets)> {
        self.by_group.iter()
    }

    /// Returns the IDs of the groups that have a committed offset, a pending offset or a partition count in a topic.
    pub(crate) fn groups_of<'o>(
        &'o self,
        topic: &'o StrBytes,
    ) -> impl Iterator<Item = &'o StrBytes> {
        self.by_topic.groups(topic)
    }

    /// Returns the topics in which a group has a committed offset, a pending offset or a partition count.
    fn topics_of<'o>(&'o self, group_id: &'o str) -> BTreeSet<&'o StrBytes> {
        let counted = self.partition_counts.get(group_id).into_iter().flat_map(BTreeMap::keys);
        let committed = self.group(group_id).into_iter().flat_map(BTreeMap::keys);
        let pending = self.pending_of(group_id).map(|(_, topic, _)| topic);
        counted.chain(committed).chain(pending).collect()
    }

    /// Panics unless the index by topic equals a scan of all groups.
    #[cfg(test)]
    pub(crate) fn check_index(&self) {
        let pending = self.pending.keys().map(|(group_id, ..)| group_id);
        let mut scanned = BTreeSet::new();
        for group_id in self.by_group.keys().chain(self.counted_groups()).chain(pending) {
            scanned.extend(self.topics_of(group_id).into_iter().map(|topic| (topic, group_id)));
        }
        assert_eq!(self.by_topic.pairs(), scanned);
    }

    /// Returns the size of a group's committed and pending offsets.
    pub(crate) fn size(&self, group_id: &str) -> Size {
        self.sizes.get(group_id).copied().unwrap_or_default()
    }

    /// Computes [`size`](Self::size) from the offsets.
    #[cfg(test)]
    pub(crate) fn measure(&self, group_id: &str) -> Size {
        let committed = self.group(group_id).into_iter().flatten().map(|(topic, offsets)| {
            size::offset_topic(topic)
                + offsets.values().map(|offset| size::offset(&offset.metadata)).sum()
        });
        let counts = self.partition_counts.get(group_id).into_iter().flatten();
        let counts = counts.map(|(topic, _)| size::partition_count(group_id, topic));
        let indexed = self.topics_of(group_id).into_iter().map(|topic| size::indexed_topic(topic));
        let committed = committed.chain(counts).chain(indexed);
        committed.chain(self.pending_of(group_id).map(|key| self.pending_size(key))).sum()
    }

    pub(crate) fn partition_count(
        &self,
        group_id: &str,
        topic: &str,
    ) -> Option<&PartitionCountValue> {
        self.partition_counts.get(group_id)?.get(topic)
    }

    /// Returns the IDs of the groups that have partition counts.
    pub(crate) fn counted_groups(&self) -> impl Iterator<Item = &StrBytes> {
        self.partition_counts.keys()
    }

    /// Replays a partition count or its tombstone.
    pub(crate) fn set_partition_count(
        &mut self,
        key: &PartitionCountKey,
        value: Option<&PartitionCountValue>,
    ) {
        let counts = self.partition_counts.entry(owned_str(&key.group)).or_default();
        let before = match value {
            Some(value) => counts.insert(owned_str(&key.topic), value.clone()),
            None => counts.remove(&key.topic),
        };
        if counts.is_empty() {
            self.partition_counts.remove(&key.group);
        }
        let each = size::partition_count(&key.group, &key.topic);
        let size = |exists| if exists { each } else { Size::ZERO };
        self.resize(&key.group, size(before.is_some()), size(value.is_some()));
        self.update_index(&key.group, &key.topic);
    }

    /// Returns the keys of a group's pending transactional offsets.
    pub(crate) fn pending_of<'o>(
        &'o self,
        group_id: &'o str,
    ) -> impl Iterator<Item = &'o OffsetKey> {
        self.pending.of_group(group_id)
    }

    /// Returns whether this producer has pending offsets with exactly this epoch.
    pub(crate) fn has_transaction(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.pending.is_open(producer_id, producer_epoch)
    }

    /// Returns a producer that has a pending offset for `key`.
    pub(crate) fn pending_producer(&self, key: &OffsetKey) -> Option<i64> {
        self.pending.first_producer(key)
    }

    pub(crate) fn is_pending(&self, key: &OffsetKey) -> bool {
        self.pending.at(key).next().is_some()
    }

    /// Returns the committed and the pending offsets for `key`.
    pub(crate) fn at(&self, key: &OffsetKey) -> impl Iterator<Item = &CommittedOffset> {
        let (group_id, topic, partition) = key;
        let committed = self.by_group.get(group_id).and_then(|topics| topics.get(topic));
        let committed = committed.and_then(|partitions| partitions.get(partition));
        committed.map(Box::as_ref).into_iter().chain(self.pending.at(key))
    }

    /// Replays a non-transactional commit.
    pub(crate) fn commit(&mut self, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        let offset = self.next(value);
        self.put(&key.group, &key.topic, key.partition, offset);
    }

    /// Replays a transactional commit. `producer` is the producer ID and epoch.
    pub(crate) fn commit_pending(
        &mut self,
        producer: (i64, i16),
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
    ) {
        let offset = self.next(value);
        let pending_key = (owned_str(&key.group), owned_str(&key.topic), key.partition);
        let size = |offset: &CommittedOffset| {
            size::pending_offset(&key.group, &key.topic, &offset.metadata)
        };
        let added = size(&offset);
        let replaced = self.pending.put(producer, pending_key, offset);
        self.resize(&key.group, replaced.as_ref().map_or(Size::ZERO, size), added);
        self.update_index(&key.group, &key.topic);
    }

    /// Replays a tombstone, which also removes pending offsets for the key.
    pub(crate) fn delete(&mut self, key: &OffsetCommitKey) {
        self.remove(key);
        self.update_index(&key.group, &key.topic);
    }

    fn remove(&mut self, key: &OffsetCommitKey) {
        let OffsetCommitKey { group, topic, partition } = key;
        let pending_key = (group.clone(), topic.clone(), *partition);
        self.resize(group, self.pending_size(&pending_key), Size::ZERO);
        self.pending.remove(&pending_key);
        let Some(topics) = self.by_group.get_mut(group) else { return };
        let Some(partitions) = topics.get_mut(topic) else { return };
        let mut freed = partitions
            .remove(partition)
            .map_or(Size::ZERO, |offset| size::offset(&offset.metadata));
        if partitions.is_empty() {
            topics.remove(topic);
            freed += size::offset_topic(topic);
        }
        if topics.is_empty() {
            self.by_group.remove(group);
        }
        self.resize(group, freed, Size::ZERO);
    }

    /// Replays the end of a producer's transaction and returns the groups in which it had offsets.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, committed: bool) -> Vec<StrBytes> {
        let mut groups = Vec::new();
        for ((group_id, topic, partition), offset) in self.pending.end(producer_id) {
            let freed = size::pending_offset(&group_id, &topic, &offset.metadata);
            self.resize(&group_id, freed, Size::ZERO);
            if committed {
                self.put(&group_id, &topic, partition, offset);
            } else {
                self.update_index(&group_id, &topic);
            }
            groups.push(group_id);
        }
        groups
    }

    /// Adds or removes the index entry of a group and a topic. Call it after [`resize`](Self::resize).
    fn update_index(&mut self, group_id: &StrBytes, topic: &StrBytes) {
        let is_used = self.partition_count(group_id, topic).is_some()
            || self.group(group_id).is_some_and(|topics| topics.contains_key(topic))
            || self.pending.of_topic(group_id, topic).next().is_some();
        let size = size::indexed_topic(topic);
        // A group ID can have 32 KiB, so all entries of a group share one copy.
        if is_used
            && let Some((shared_id, _)) = self.sizes.get_key_value(group_id)
            && self.by_topic.insert(&owned_str(topic), shared_id)
        {
            self.resize(group_id, Size::ZERO, size);
        } else if !is_used && self.by_topic.remove(topic, group_id) {
            self.resize(group_id, size, Size::ZERO);
        }
    }

    fn pending_size(&self, key: &OffsetKey) -> Size {
        let offsets = self.pending.at(key);
        offsets.map(|offset| size::pending_offset(&key.0, &key.1, &offset.metadata)).sum()
    }

    fn resize(&mut self, group_id: &StrBytes, freed: Size, added: Size) {
        if freed == added {
            return;
        }
        match (self.size(group_id) + added).saturating_sub(freed) {
            Size::ZERO => _ = self.sizes.remove(group_id),
            size => _ = self.sizes.insert(owned_str(group_id), size),
        }
    }

    fn next(&mut self, record: &OffsetCommitValue) -> CommittedOffset {
        self.commits += 1;
        CommittedOffset::from_record(record, self.commits)
    }

    /// Stores an offset unless a later commit exists. Copies the group ID and topic name only if they are new.
    fn put(
        &mut self,
        group_id: &StrBytes,
        topic: &StrBytes,
        partition: i32,
        offset: CommittedOffset,
    ) {
        let topics = match self.by_group.get_mut(group_id) {
            Some(topics) => topics,
            None => self.by_group.entry(owned_str(group_id)).or_default(),
        };
        let mut added = size::offset(&offset.metadata);
        let mut is_new_topic = false;
        let partitions = match topics.get_mut(topic) {
            Some(partitions) => partitions,
            None => {
                is_new_topic = true;
                added += size::offset_topic(topic);
                topics.entry(owned_str(topic)).or_default()
            }
        };
        let freed = match partitions.entry(partition) {
            Entry::Occupied(existing) if existing.get().sequence > offset.sequence => return,
            Entry::Occupied(mut existing) => {
                size::offset(&existing.insert(Box::new(offset)).metadata)
            }
            Entry::Vacant(entry) => {
                entry.insert(Box::new(offset));
                Size::ZERO
            }
        };
        self.resize(group_id, freed, added);
        if is_new_topic {
            self.update_index(group_id, topic);
        }
    }
}
