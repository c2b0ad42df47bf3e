//! Committed offsets: by group, topic and partition.
//!
//! Changed only by the replay of a record. An offset implies its group: one that is committed
//! without membership makes a simple group (empty, without protocol type). So does one of a transaction
//! that is still open ([`pending`]): the group is there for as long as that is.

pub(super) mod commit;
pub(super) mod delete;
pub(super) mod expire;
pub(super) mod fetch;
pub(super) mod pending;
pub(super) mod producers;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use protocol_codec::coordinator_records::consumer_offsets::{OffsetCommitKey, OffsetCommitValue};
use protocol_codec::{StrBytes, Uuid};

pub use self::commit::error_response;
use self::pending::{PendingOffsets, Place};
use super::size;
use crate::runtime::budget::Size;
use crate::runtime::owned::owned_str;

/// "No offset" in answers.
pub(super) const INVALID_OFFSET: i64 = -1;
/// "Unknown leader epoch", in records and answers.
pub(super) const NO_LEADER_EPOCH: i32 = -1;
/// "No explicit expiry", in records; also "default retention" in OffsetCommit requests.
pub(super) const NO_EXPIRY: i64 = -1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: StrBytes,
    /// Milliseconds since the epoch.
    pub(crate) commit_timestamp_ms: i64,
    /// Milliseconds since the epoch, or [`NO_EXPIRY`]: only clients before OffsetCommit 5 ask.
    pub(crate) expire_timestamp_ms: i64,
    /// Zero if it was committed without.
    pub(crate) topic_id: Uuid,
    /// Its number among the commits of the log. Of two for a partition the later one counts, also if the
    /// earlier one, in a transaction, comes true after it.
    number: u64,
}

impl CommittedOffset {
    fn from_record(record: &OffsetCommitValue, number: u64) -> Self {
        Self {
            offset: record.offset,
            leader_epoch: record.leader_epoch,
            metadata: owned_str(&record.metadata),
            commit_timestamp_ms: record.commit_timestamp,
            expire_timestamp_ms: record.expire_timestamp,
            topic_id: record.topic_id,
            number,
        }
    }

    /// Whether it was committed for this very topic, as far as both sides know the id: an offset
    /// of a deleted topic says nothing about one that was created again under the name.
    pub(crate) fn is_for(&self, topic_id: Uuid) -> bool {
        self.topic_id == Uuid::ZERO || topic_id == Uuid::ZERO || self.topic_id == topic_id
    }
}

pub(crate) type TopicOffsets = BTreeMap<i32, CommittedOffset>;
pub(crate) type GroupOffsets = BTreeMap<StrBytes, TopicOffsets>;

/// No group and no topic is kept without an offset.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Offsets {
    by_group: BTreeMap<StrBytes, GroupOffsets>,
    pending: PendingOffsets,
    /// The size of each group's committed and pending offsets. Measuring it after every commit would take too long.
    sizes: BTreeMap<StrBytes, Size>,
    /// Commits that have been replayed.
    commits: u64,
}

impl Offsets {
    pub(crate) fn group(&self, group_id: &str) -> Option<&GroupOffsets> {
        self.by_group.get(group_id)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (&StrBytes, &GroupOffsets)> {
        self.by_group.iter()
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
                + offsets.values().map(|one| size::offset(&one.metadata)).sum()
        });
        committed.chain(self.pending_of(group_id).map(|place| self.pending_size(place))).sum()
    }

    /// Where open transactions have offsets of a group.
    pub(crate) fn pending_of<'o>(&'o self, group_id: &'o str) -> impl Iterator<Item = &'o Place> {
        self.pending.of_group(group_id)
    }

    /// Whether a transaction of this producer, in this very epoch, has offsets here.
    pub(crate) fn has_transaction(&self, producer_id: i64, producer_epoch: i16) -> bool {
        self.pending.is_open(producer_id, producer_epoch)
    }

    /// Where open transactions have offsets.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Place> {
        self.pending.places()
    }

    /// A producer whose open transaction has an offset for this place.
    pub(crate) fn holder(&self, place: &Place) -> Option<i64> {
        self.pending.holder(place)
    }

    pub(crate) fn is_pending(&self, place: &Place) -> bool {
        self.pending.at(place).next().is_some()
    }

    /// Every offset of a place: the one that counts, and those of open transactions.
    pub(crate) fn at(&self, place: &Place) -> impl Iterator<Item = &CommittedOffset> {
        let (group_id, topic, partition) = place;
        let committed = self.by_group.get(group_id).and_then(|topics| topics.get(topic));
        let committed = committed.and_then(|partitions| partitions.get(partition));
        committed.into_iter().chain(self.pending.at(place))
    }

    /// Replays a commit that counts at once.
    pub(crate) fn commit(&mut self, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        let offset = self.next(value);
        self.put(&key.group, &key.topic, key.partition, offset);
    }

    /// Replays a commit of a producer's transaction: of its id and epoch.
    pub(crate) fn commit_pending(
        &mut self,
        producer: (i64, i16),
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
    ) {
        let offset = self.next(value);
        let place = (owned_str(&key.group), owned_str(&key.topic), key.partition);
        let size = |offset: &CommittedOffset| {
            size::pending_offset(&key.group, &key.topic, &offset.metadata)
        };
        let added = size(&offset);
        let replaced = self.pending.put(producer, place, offset);
        self.resize(&key.group, replaced.as_ref().map_or(Size::ZERO, size), added);
    }

    /// Replays a tombstone: what open transactions have there goes too.
    pub(crate) fn delete(&mut self, key: &OffsetCommitKey) {
        let OffsetCommitKey { group, topic, partition } = key;
        let place = (group.clone(), topic.clone(), *partition);
        self.resize(group, self.pending_size(&place), Size::ZERO);
        self.pending.remove(&place);
        let Some(topics) = self.by_group.get_mut(group) else { return };
        let Some(partitions) = topics.get_mut(topic) else { return };
        let mut freed =
            partitions.remove(partition).map_or(Size::ZERO, |one| size::offset(&one.metadata));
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
            }
            groups.push(group_id);
        }
        groups
    }

    fn pending_size(&self, place: &Place) -> Size {
        let offsets = self.pending.at(place);
        offsets.map(|offset| size::pending_offset(&place.0, &place.1, &offset.metadata)).sum()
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

    /// Group and topic id are copied only when they are new. An offset that was committed later stays.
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
        let partitions = match topics.get_mut(topic) {
            Some(partitions) => partitions,
            None => {
                added += size::offset_topic(topic);
                topics.entry(owned_str(topic)).or_default()
            }
        };
        let freed = match partitions.entry(partition) {
            Entry::Occupied(known) if known.get().number > offset.number => return,
            Entry::Occupied(mut known) => size::offset(&known.insert(offset).metadata),
            Entry::Vacant(place) => {
                place.insert(offset);
                Size::ZERO
            }
        };
        self.resize(group_id, freed, added);
    }
}
