//! Starts a group at the first record of each partition that is added to a topic that it consumes. Without an offset,
//! `auto.offset.reset=latest` would skip the records that arrive before the consumer notices the partition.
//!
//! A record stores the partition count of each topic to which a group subscribes, or for which it has offsets. When the
//! topic has more partitions, the coordinator commits an *initial offset* of 0 for each, and then stores the new count. Until
//! then, OffsetFetch derives the same offsets from the old count, so the result does not depend on when the coordinator
//! learns of the partitions. An initial offset is never written twice, so its deletion or expiration is final.

use std::collections::BTreeSet;

use controller::MetadataImage;
use protocol_codec::coordinator_records::consumer_offsets::{
    OffsetCommitValue, PartitionCountKey, PartitionCountValue,
};
use protocol_codec::messages::offset_fetch::OffsetFetchResponseGroup;
use protocol_codec::topic_partition::TOPIC_NAME_BYTES_MAX;
use protocol_codec::{StrBytes, Uuid};

use super::{CommittedOffset, Offsets};
use crate::group::context::Context;
use crate::group::event::InitialOffsets;
use crate::group::kind::Group;
use crate::group::record::GroupRecord;
use crate::group::size;
use crate::runtime::budget::Size;

/// A group with more subscribed topics stores no count for those that do not exist. A few bytes of a request can name one,
/// and each would cost a record.
const SUBSCRIBED_TOPICS_MAX: usize = 1_000;

/// The topics that one group consumes.
pub(crate) struct ConsumedTopics<'a> {
    image: &'a MetadataImage,
    offsets: &'a Offsets,
    group_id: &'a StrBytes,
    /// `None` if the group has been deleted.
    group: Option<&'a Group>,
    pub(crate) subscribed: BTreeSet<&'a StrBytes>,
}

impl<'a> ConsumedTopics<'a> {
    pub(crate) fn new(
        image: &'a MetadataImage,
        offsets: &'a Offsets,
        group_id: &'a StrBytes,
        group: Option<&'a Group>,
    ) -> Self {
        let subscribed = group.map(Group::subscribed_topics).unwrap_or_default();
        Self { image, offsets, group_id, group, subscribed }
    }

    /// Returns the topics that have or need a partition count.
    pub(crate) fn names(&self) -> BTreeSet<&'a StrBytes> {
        let mut names = self.offsets.topics_of(self.group_id);
        names.extend(self.subscribed.iter().copied());
        names
    }

    /// Returns the lowest partition that gets an initial offset, whether or not it exists yet. Returns `None` if the group
    /// does not consume the whole topic, because it would then have lag that it never consumes.
    pub(crate) fn first_new_partition(&self, name: &StrBytes) -> Option<i32> {
        let stored = self.offsets.partition_count(self.group_id, name)?;
        let group = self.group?;
        let topic_id = self.current(name).topic_id;
        let is_subscribed = self.subscribed.contains(name);
        if stored.topic_id != topic_id {
            // The topic was created after the subscription. A mirror topic nevertheless has older records.
            return (is_subscribed && self.image.mirrors.topic(&topic_id).is_none()).then_some(0);
        }
        let committed = || self.committed(name, topic_id);
        let consumes_all = if group.member_count() > 0 {
            is_subscribed
        } else if self.image.mirrors.read_only(&topic_id).is_some()
            && committed().any(|(_, offset)| offset.is_copied)
        {
            // The group runs in the source cluster.
            false
        } else {
            // Consumers with manual assignment leave the protocol type empty.
            let known = committed().map(|it| it.0).take_while(|index| *index < stored.count);
            !group.protocol_type().is_empty() || known.eq(0..stored.count)
        };
        consumes_all.then_some(stored.count)
    }

    /// Adds the initial offsets that are not written yet to a response, and returns all its initial offsets.
    pub(crate) fn complete(&self, response: &mut OffsetFetchResponseGroup) -> InitialOffsets {
        let mut initial = InitialOffsets::new();
        for topic in &mut response.topics {
            let first_new = self.first_new_partition(&topic.name);
            let committed = self.offsets.group(self.group_id).and_then(|it| it.get(&topic.name));
            for entry in topic.partitions.iter_mut().filter(|entry| entry.error_code == 0) {
                let index = entry.partition_index;
                let offset = committed.and_then(|partitions| partitions.get(&index));
                let is_initial = match offset.filter(|offset| offset.is_for(topic.topic_id)) {
                    Some(offset) => offset.is_initial,
                    None => first_new.is_some_and(|first| index >= first),
                };
                if is_initial {
                    entry.committed_offset = 0;
                    initial.insert((topic.name.clone(), index));
                }
            }
        }
        initial
    }

    /// Writes the initial offsets and the partition count of a topic, or deletes a count that is no longer needed.
    ///
    /// `deleted` is the highest partition whose offset has just been deleted. If the memory limit rejects the records, the
    /// previous count remains valid.
    pub(crate) fn update(&self, ctx: &mut Context<'_>, name: &StrBytes, deleted: Option<i32>) {
        let stored = self.offsets.partition_count(self.group_id, name);
        let current = self.current(name);
        let is_subscribed = self.subscribed.contains(name);
        let is_enabled = ctx.config.commits_new_partitions;
        let is_joining = self.group.is_some_and(Group::is_joining);
        if is_enabled && !is_subscribed && stored.is_some() && is_joining {
            // The subscriptions of the joining members are not known yet.
            return;
        }
        if current.count == 0 && stored.is_none() && self.subscribed.len() > SUBSCRIBED_TOPICS_MAX {
            return;
        }
        let has_offsets = || {
            self.committed(name, current.topic_id).next().is_some()
                || self.offsets.pending.of_topic(self.group_id, name).next().is_some()
        };
        let is_consumed = is_subscribed || (current.count > 0 && has_offsets());
        if !is_consumed || !is_enabled || name.len() > TOPIC_NAME_BYTES_MAX {
            ctx.out.records.extend(stored.map(|_| self.count_record(name, None)));
            return;
        }
        let kept = stored.filter(|stored| stored.topic_id == current.topic_id);
        if kept.is_some_and(|kept| kept.count >= current.count) {
            return;
        }
        let mut records = Vec::new();
        let mut growth = Size::ZERO;
        let mut is_complete = true;
        // With the old count, the deleted offset would return as an initial offset.
        let forgets = !is_subscribed && kept.is_some_and(|kept| deleted >= Some(kept.count));
        match self.first_new_partition(name) {
            _ if forgets => {}
            Some(first) => {
                is_complete = self.initial_records(ctx, name, first, &mut records);
                growth = size::initial_offsets(self.group_id, name, records.len());
            }
            // The group gets its initial offsets if it later consumes the whole topic.
            None if kept.is_some() => return,
            None => {}
        }
        // The first commit for a topic was admitted together with its count, so no group has offsets but no count.
        if stored.is_none() && !has_offsets() {
            growth += size::partition_count(self.group_id, name) + size::indexed_topic(name);
        }
        if is_complete {
            records.push(self.count_record(name, Some(current)));
        }
        if records.iter().all(|record| ctx.record_fits(record))
            && ctx.charges.admit(self.group_id, growth).is_ok()
        {
            ctx.out.records.extend(records);
        }
    }

    /// Appends an initial offset for each partition from `first` on that has no offset. Returns `false` if a partition has
    /// only a pending offset, because it needs an initial offset if the transaction aborts.
    fn initial_records(
        &self,
        ctx: &Context<'_>,
        name: &StrBytes,
        first: i32,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let PartitionCountValue { topic_id, count } = self.current(name);
        let committed: BTreeSet<i32> = self.committed(name, topic_id).map(|it| it.0).collect();
        // The initial offsets must not extend the retention of the group's commits.
        let commits = self.committed(name, topic_id).filter(|it| !it.1.is_initial);
        let newest_ms = commits.map(|it| it.1.commit_timestamp_ms).max();
        let value = OffsetCommitValue {
            commit_timestamp: newest_ms.unwrap_or(ctx.now.wall_ms),
            topic_id,
            barnabas_initial: true,
            // An initial offset is no progress in this cluster, so a mirror may replace it.
            barnabas_last_copy: 0,
            ..OffsetCommitValue::default()
        };
        let mut is_complete = true;
        for index in (first..count).filter(|index| !committed.contains(index)) {
            if self.offsets.is_pending(&(self.group_id.clone(), name.clone(), index)) {
                is_complete = false;
            } else {
                records.push(GroupRecord::offset(self.group_id, name, index, Some(value.clone())));
            }
        }
        is_complete
    }

    fn current(&self, name: &str) -> PartitionCountValue {
        self.image.topics.by_name(name).map_or_else(PartitionCountValue::default, |topic| {
            PartitionCountValue { topic_id: topic.id, count: topic.partition_count() }
        })
    }

    fn committed(
        &self,
        name: &str,
        topic_id: Uuid,
    ) -> impl Iterator<Item = (i32, &'a CommittedOffset)> + use<'a> {
        let partitions = self.offsets.group(self.group_id).and_then(|topics| topics.get(name));
        let offsets = partitions.into_iter().flatten().map(|(index, offset)| (*index, &**offset));
        offsets.filter(move |(_, offset)| offset.is_for(topic_id))
    }

    fn count_record(&self, name: &StrBytes, value: Option<PartitionCountValue>) -> GroupRecord {
        let key = PartitionCountKey { group: self.group_id.clone(), topic: name.clone() };
        GroupRecord::PartitionCount { key, value }
    }
}
