//! Finds the groups and topics for which [`crate::group::offsets::new_partitions`] may have to write records.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::Key;
use protocol_codec::messages::join_group;

use super::GroupMachine;
use crate::group::classic::group::CONSUMER_PROTOCOL_TYPE;
use crate::group::event::{Now, Outcome};
use crate::group::kind::Group;
use crate::group::offsets::new_partitions::ConsumedTopics;
use crate::group::record::GroupRecord;
use crate::group::subscription;
use crate::group::timer::TimerKey;
use crate::runtime::machine::EntryKind;
use crate::runtime::owned::owned_str;

/// The topics of one group that an event has affected.
#[derive(Default)]
struct Affected {
    all: bool,
    /// The highest partition of each topic whose offset was deleted, if any.
    topics: BTreeMap<StrBytes, Option<i32>>,
    /// The subscription of a member that has started to join a classic group.
    joining: BTreeSet<StrBytes>,
}

impl GroupMachine {
    /// Updates the partition counts that the replayed records of an event affect, as part of the same event.
    pub(super) fn count_partitions(&mut self, now: Now, out: Outcome) -> Outcome {
        if !self.config.commits_new_partitions {
            return out;
        }
        let mut groups: BTreeMap<StrBytes, Affected> = BTreeMap::new();
        for record in &out.records {
            let group_id = match record {
                GroupRecord::Offset { key, value } => {
                    if value.is_none()
                        || self.offsets.partition_count(&key.group, &key.topic).is_none()
                    {
                        let topics = &mut groups.entry(key.group.clone()).or_default().topics;
                        let deleted = topics.entry(key.topic.clone()).or_default();
                        *deleted = value.is_none().then_some(key.partition).max(*deleted);
                    }
                    continue;
                }
                // Each change of a subscription writes one of these records.
                GroupRecord::Group { key, .. } => &key.group,
                GroupRecord::Modern { key: Key::ConsumerGroupMetadata(key), .. } => &key.group_id,
                GroupRecord::Modern { key: Key::StreamsGroupMetadata(key), .. } => &key.group_id,
                GroupRecord::Modern { .. }
                | GroupRecord::PartitionCount { .. }
                | GroupRecord::Habit { .. } => continue,
            };
            groups.entry(group_id.clone()).or_default().all = true;
        }
        if groups.is_empty() {
            return out;
        }
        if out.entry != EntryKind::Records {
            // The records must not become part of the producer's transaction.
            self.schedule_counting(now, groups.keys().map(owned_str).collect());
            return out;
        }
        self.update_counts(now, out, &groups)
    }

    /// Stores the partition counts when a classic member joins, because the leader may assign with metadata of that time.
    pub(super) fn count_for_join(
        &mut self,
        now: Now,
        out: Outcome,
        request: &join_group::Request,
    ) -> Outcome {
        if *request.protocol_type != *CONSUMER_PROTOCOL_TYPE
            || !self.groups.get(&request.group_id).is_some_and(Group::is_joining)
        {
            return out;
        }
        let metadata = request.protocols.iter().take(1).map(|protocol| protocol.metadata.clone());
        let joining = subscription::topics_of(metadata).unwrap_or_default();
        let topics = joining.iter().map(|name| (name.clone(), None)).collect();
        let affected = Affected { all: false, topics, joining };
        self.update_counts(now, out, &BTreeMap::from([(request.group_id.clone(), affected)]))
    }

    /// Returns all groups that have or may need partition counts.
    pub(super) fn countable_groups(&self) -> BTreeSet<StrBytes> {
        self.groups.keys().chain(self.offsets.counted_groups()).cloned().collect()
    }

    /// Schedules [`count_scheduled`](Self::count_scheduled) for these groups, unless it would have nothing to do.
    pub(super) fn schedule_counting(&mut self, now: Now, group_ids: BTreeSet<StrBytes>) {
        let may_write =
            self.config.commits_new_partitions || self.offsets.counted_groups().next().is_some();
        if may_write && !group_ids.is_empty() {
            self.to_count.extend(group_ids);
            self.timers.set(TimerKey::PartitionCounts, now.ms);
        }
    }

    /// Updates all partition counts of the scheduled groups.
    pub(super) fn count_scheduled(&mut self, now: Now, out: Outcome) -> Outcome {
        if self.to_count.is_empty() {
            return out;
        }
        let all = || Affected { all: true, ..Affected::default() };
        let group_ids = std::mem::take(&mut self.to_count).into_iter();
        self.update_counts(now, out, &group_ids.map(|group_id| (group_id, all())).collect())
    }

    fn update_counts(
        &mut self,
        now: Now,
        mut out: Outcome,
        groups: &BTreeMap<StrBytes, Affected>,
    ) -> Outcome {
        let replayed = out.records.len();
        let mut ctx = context!(self, now, &mut out);
        for (group_id, affected) in groups {
            let group = self.groups.get(group_id);
            let mut consumed = ConsumedTopics::new(&self.image, &self.offsets, group_id, group);
            consumed.subscribed.extend(&affected.joining);
            let mut names = if affected.all { consumed.names() } else { BTreeSet::new() };
            names.extend(affected.topics.keys());
            for name in names {
                consumed.update(&mut ctx, name, affected.topics.get(name).copied().flatten());
            }
        }
        self.finish(now, out, replayed)
    }
}
