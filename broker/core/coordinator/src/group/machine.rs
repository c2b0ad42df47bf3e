//! The group state machine for one partition of `__consumer_offsets`. See [`crate::runtime::machine`].
//!
//! Invariants, checked after every event in debug builds: those of each group ([`super::classic::group`]), every offset
//! has a group, and every group with members has timers.

/// Builds a `Context` from the machine's fields, leaving `groups` available for borrowing.
macro_rules! context {
    ($machine:ident, $now:expr, $out:expr) => {
        $crate::group::context::Context {
            now: $now,
            config: &$machine.config,
            image: &$machine.image,
            timers: &mut $machine.timers,
            charges: &mut $machine.charges,
            out: &mut *$out,
        }
    };
}

mod charging;
mod committing;
mod consumers;
mod members;
mod metadata;
mod modern;
mod partition_counts;
mod shares;
mod streams;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::BrokerConfig;
use controller::MetadataImage;
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::GroupHabitValue;
use protocol_codec::messages::heartbeat;
use storage::Verifications;

use super::GroupConfig;
use super::background_task::BackgroundTask;
use super::charges::{Change, Charges};
use super::classic::group::ClassicGroup;
use super::classic::{rebalance, session};
use super::consumer::group::ConsumerGroup;
use super::event::{Event, GroupResponse, Now, Outcome};
use super::kind::Group;
use super::modern::leaving::resume;
use super::offsets::producers::ProducerCache;
use super::offsets::{self, Offsets};
use super::record::GroupRecord;
use super::share::group::ShareGroup;
use super::streams::group::StreamsGroup;
use super::subscribers::Subscribers;
use super::timer::{TimerKey, Timers};
use crate::runtime::budget::Owner;
use crate::runtime::owned::owned_str;
use crate::runtime::{CoordinatorRuntime, StateMachine};

/// The group coordinator of this broker.
pub type GroupCoordinator = CoordinatorRuntime<GroupMachine>;

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct GroupMachine {
    config: Arc<GroupConfig>,
    /// The only source of topics, brokers and configs for the groups.
    image: Arc<MetadataImage>,
    /// Ordered, like the offsets, so that the same events always produce the same records.
    groups: BTreeMap<StrBytes, Group>,
    offsets: Offsets,
    /// By group ID. The fixed charge of a group covers its entry.
    habits: BTreeMap<StrBytes, GroupHabitValue>,
    /// The groups whose [overdue offsets](offsets::expire) the last cleanup has kept, until their lag is reported.
    pub(super) overdue: BTreeSet<StrBytes>,
    producers: ProducerCache,
    /// Transactions that are being verified before their first commit in this partition.
    verifications: Verifications,
    timers: Timers,
    charges: Charges,
    /// The value of [`GroupConfig::commits_new_partitions`] at the last metadata change.
    was_counting: bool,
    /// Updated at the end of each event, together with the charges.
    subscribers: Subscribers,
    /// The groups that wait for [`TimerKey::Refresh`].
    to_refresh: BTreeSet<StrBytes>,
    /// The groups that wait for [`TimerKey::PartitionCounts`].
    to_count: BTreeSet<StrBytes>,
}

impl StateMachine for GroupMachine {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    type Config = GroupConfig;
    type Record = GroupRecord;
    type Event = Event;
    type Response = GroupResponse;
    type Task = BackgroundTask;

    fn partition_count(config: &GroupConfig) -> i32 {
        config.offsets_topic_partitions
    }

    fn new(config: Arc<GroupConfig>) -> Self {
        Self {
            charges: Charges::new(Arc::clone(&config.budget)),
            config,
            image: Arc::default(),
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            habits: BTreeMap::new(),
            overdue: BTreeSet::new(),
            producers: ProducerCache::default(),
            verifications: Verifications::default(),
            timers: Timers::default(),
            was_counting: false,
            subscribers: Subscribers::default(),
            to_refresh: BTreeSet::new(),
            to_count: BTreeSet::new(),
        }
    }

    fn reconfigure(&mut self, broker: &BrokerConfig, record_bytes_max: usize) {
        let config = Arc::make_mut(&mut self.config);
        config.record_bytes_max = record_bytes_max;
        config.commits_new_partitions = broker.offsets.commits_new_partitions;
        config.consumer.clone_from(&broker.groups.consumer);
        config.streams.clone_from(&broker.groups.streams);
        config.share.clone_from(&broker.share.members);
    }

    fn replay(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::Offset { key, value: Some(value) } => {
                self.group_entry(&key.group);
                self.offsets.commit(key, value);
            }
            GroupRecord::Offset { key, value: None } => self.offsets.delete(key),
            GroupRecord::Group { key, value: Some(value) } => {
                self.group_entry(&key.group).become_classic().replay(value);
            }
            GroupRecord::Group { key, value: None } => self.remove_group(&key.group),
            GroupRecord::Modern { key, value } => self.replay_modern(key, value.as_ref()),
            GroupRecord::PartitionCount { key, value } => {
                self.offsets.set_partition_count(key, value.as_ref());
            }
            GroupRecord::Habit { key, value: Some(value) } => {
                self.habits.insert(owned_str(&key.group), value.clone());
            }
            GroupRecord::Habit { key, value: None } => _ = self.habits.remove(&key.group),
        }
    }

    fn replay_pending(&mut self, producer_id: i64, producer_epoch: i16, record: GroupRecord) {
        match record {
            GroupRecord::Offset { key, value: Some(value) } => {
                self.group_entry(&key.group);
                self.offsets.commit_pending((producer_id, producer_epoch), &key, &value);
            }
            // Transactions never write these records, so they take effect immediately.
            GroupRecord::Offset { value: None, .. }
            | GroupRecord::Group { .. }
            | GroupRecord::Modern { .. }
            | GroupRecord::PartitionCount { .. }
            | GroupRecord::Habit { .. } => {
                self.replay(&record);
            }
        }
    }

    fn replay_end(&mut self, producer_id: i64, committed: bool) {
        for group_id in self.offsets.end_transaction(producer_id, committed) {
            self.charges.mark(&group_id, Change::Offsets);
            if committed {
                self.group_entry(&group_id);
            }
        }
    }

    fn on_metadata(&mut self, now: Now, image: &Arc<MetadataImage>) {
        if image.last_applied >= self.image.last_applied {
            self.follow(now, image);
        }
    }

    /// Starts a full session timeout for every loaded member.
    fn on_loaded(&mut self, now: Now) -> Outcome {
        let mut out = Outcome::default();
        let mut ctx = context!(self, now, &mut out);
        for group in self.groups.values_mut() {
            match group {
                Group::Consumer(group) => resume(&mut ctx, group),
                Group::Streams(group) => resume(&mut ctx, group),
                Group::Share(group) => resume(&mut ctx, group),
                Group::Classic(_) => {}
            }
        }
        let replayed = ctx.out.records.len();
        for group in self.groups.values_mut().filter_map(Group::classic_mut) {
            for member in group.members.values() {
                member.renew_session(&mut ctx, &group.id);
            }
            if group.members.len() > ctx.config.max_size {
                let reason = "the loaded group is larger than group.max.size allows";
                rebalance::prepare(&mut ctx, group, reason);
            } else if !group.members.is_empty() && group.state_timestamp_ms.is_none() {
                let reason = "the loaded group had not completed its rebalance";
                rebalance::prepare(&mut ctx, group, reason);
            }
        }
        let out = self.finish(now, out, replayed);
        self.mark_all_groups();
        self.update_charges(out)
    }

    fn handle(&mut self, now: Now, event: Event) -> Outcome {
        self.handle_for(now, None, event)
    }

    fn handle_for(&mut self, now: Now, requester: Owner, event: Event) -> Outcome {
        self.charges.requester = requester;
        self.mark_event(&event);
        let out = self.dispatch(now, event);
        let out = self.count_partitions(now, out);
        self.update_charges(out)
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next_deadline()
    }

    fn on_time(&mut self, now: Now) -> Outcome {
        let mut out = Outcome::default();
        let mut counts_all = false;
        while let Some(timer) = self.timers.pop_due(now.ms) {
            // The cleanup retries the updates that a pending offset or the memory limit has prevented.
            counts_all |= timer == TimerKey::Cleanup;
            let before = out.records.len();
            let is_replayed = self.replays_timer_at_once(&timer);
            self.mark_timer(&timer);
            self.on_timer(now, &mut out, timer);
            let replayed = if is_replayed { out.records.len() } else { before };
            out = self.finish(now, out, replayed);
        }
        out = self.count_partitions(now, out);
        if counts_all {
            self.to_count.append(&mut self.countable_groups());
        }
        out = self.count_scheduled(now, out);
        self.update_charges(out)
    }
}

impl GroupMachine {
    #[allow(clippy::too_many_lines, reason = "one arm for each event")]
    fn dispatch(&mut self, now: Now, event: Event) -> Outcome {
        let mut out = Outcome::default();
        let is_replayed = self.replays_event_at_once(&event);
        match event {
            Event::Join(token, join) => {
                let out = self.join(now, token, &join);
                return self.count_for_join(now, out, &join.request);
            }
            Event::Sync(token, request) => self.sync(now, &mut out, token, &request),
            Event::Heartbeat(token, request) => self.heartbeat(now, &mut out, token, &request),
            Event::Leave(token, request) => self.leave(now, &mut out, token, &request),
            Event::OffsetCommit(token, version, request) => {
                self.commit(now, &mut out, token, version, &request);
            }
            Event::CopyOffsets { token, mode, request } => {
                let result = self.copy_offsets(now, &mut out, mode, request);
                out.reply(token, GroupResponse::Copied(result));
            }
            Event::TxnOffsetCommit(token, commit) => {
                return self.commit_in_transaction(now, token, &commit);
            }
            Event::EndTransaction(token, end) => self.end_transaction(&mut out, token, end),
            Event::OffsetFetch(token, request) => out.reply(token, self.fetch(&request)),
            Event::OffsetDelete(token, request) => {
                self.delete_offsets(now, &mut out, token, &request);
            }
            Event::DescribeGroups(token, version, group_ids) => {
                out.reply(token, self.describe_groups(version, &group_ids));
            }
            Event::ListGroups(token) => out.reply(token, self.list_groups()),
            Event::DeleteGroups(token, group_ids) => {
                self.delete_groups(now, &mut out, token, &group_ids);
            }
            Event::ConsumerHeartbeat(token, beat) => {
                self.consumer_heartbeat(now, &mut out, token, &beat);
            }
            Event::DescribeConsumers(token, group_ids) => {
                let describe = |group: &ConsumerGroup| group.describe(&self.config, &self.image);
                out.reply(
                    token,
                    GroupResponse::DescribeConsumers(self.describe(&group_ids, describe)),
                );
            }
            Event::RenewSession { token, group_id, member_id } => {
                self.renew_session(now, &mut out, &group_id, &member_id);
                out.reply(token, GroupResponse::Heartbeat(heartbeat::Response::default()));
            }
            Event::StreamsHeartbeat(token, beat) => {
                self.streams_heartbeat(now, &mut out, token, &beat);
            }
            Event::DescribeStreams(token, group_ids) => {
                let described = self.describe(&group_ids, StreamsGroup::describe);
                out.reply(token, GroupResponse::DescribeStreams(described));
            }
            Event::ShareHeartbeat(token, beat) => {
                self.share_heartbeat(now, &mut out, token, &beat);
            }
            Event::SharesFailing(token, group_id, partitions) => {
                self.shares_failing(now, &mut out, token, &group_id, &partitions);
            }
            Event::DescribeShares(token, group_ids) => {
                let describe = |group: &ShareGroup| group.describe(&self.image);
                out.reply(
                    token,
                    GroupResponse::DescribeShares(self.describe(&group_ids, describe)),
                );
            }
            Event::ShareStates { token, group_id, is_change } => {
                out.reply(
                    token,
                    GroupResponse::ShareStates(self.share_states(&group_id, is_change)),
                );
            }
            Event::DeleteShares(token, group_id, topics, deletion) => {
                let states = self.delete_shares(now, &mut out, &group_id, &topics, deletion);
                out.reply(token, GroupResponse::ShareStates(states));
            }
            Event::BumpShareEpoch(token, group_id, partitions) => {
                let states = self.bump_share_epoch(now, &mut out, &group_id, &partitions);
                out.reply(token, GroupResponse::ShareStates(states));
            }
            Event::InitializeShares(token, group_id, partitions) => {
                let states = self.initialize_shares(now, &mut out, &group_id, &partitions);
                out.reply(token, GroupResponse::ShareStates(states));
            }
            Event::TaskDone { group_id, epoch, result } => {
                self.on_task_result(now, &mut out, &group_id, epoch, result);
            }
            Event::SetHabit(token, group_id, habit) => {
                let exists = self.groups.contains_key(&group_id);
                out.records.extend(exists.then(|| GroupRecord::habit(&group_id, Some(habit))));
                out.reply(token, GroupResponse::HabitSet);
            }
            Event::OffsetsFinished(token, group_id, finished) => {
                self.expire_finished(now, &mut out, &group_id, &finished);
                out.reply(token, GroupResponse::OffsetsChecked);
            }
            Event::TopicsDeleted(topics) => {
                let mut ctx = context!(self, now, &mut out);
                offsets::delete::delete_of_topics(&mut ctx, &self.offsets, &topics);
            }
        }
        let replayed = if is_replayed { out.records.len() } else { 0 };
        self.finish(now, out, replayed)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    pub(super) fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    pub(super) fn habit(&self, group_id: &str) -> Option<&GroupHabitValue> {
        self.habits.get(group_id)
    }

    fn on_timer(&mut self, now: Now, out: &mut Outcome, timer: TimerKey) {
        match timer {
            TimerKey::Session { group, member } => match self.groups.get_mut(&group) {
                Some(Group::Classic(group)) => {
                    session::on_session_timer(&mut context!(self, now, out), group, &member);
                }
                _ => self.expire_member(now, out, &group, &member, "the member session expired."),
            },
            TimerKey::Join { group } => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&group) {
                    rebalance::on_join_timer(&mut context!(self, now, out), group);
                }
            }
            TimerKey::Sync { group } => {
                if let Some(Group::Classic(group)) = self.groups.get_mut(&group) {
                    session::on_sync_timer(&mut context!(self, now, out), group);
                }
            }
            TimerKey::Revocation { group, member } => {
                let reason = "it failed to revoke its partitions within the rebalance timeout.";
                self.expire_member(now, out, &group, &member, reason);
            }
            TimerKey::Assignment { group } | TimerKey::InitialRebalance { group } => {
                self.assign(now, out, &group);
            }
            TimerKey::Refresh => self.refresh(now, out),
            // `on_time` handles it after the other timers.
            TimerKey::PartitionCounts => {}
            TimerKey::Cleanup => self.clean_up(now, out),
        }
    }

    /// Returns a group, creating a simple group if it is missing.
    fn group_entry(&mut self, group_id: &StrBytes) -> &mut Group {
        self.groups.entry(owned_str(group_id)).or_insert_with_key(Group::simple)
    }

    fn remove_group(&mut self, group_id: &StrBytes) {
        self.timers.cancel(&TimerKey::Assignment { group: group_id.clone() });
        self.timers.cancel(&TimerKey::InitialRebalance { group: group_id.clone() });
        match self.groups.remove(group_id) {
            Some(Group::Classic(group)) => self.cancel_classic_timers(&group),
            Some(Group::Consumer(group)) => {
                self.cancel_member_timers(&group.id, group.members.keys())
            }
            Some(Group::Streams(group)) => {
                self.cancel_member_timers(&group.id, group.members.keys())
            }
            Some(Group::Share(group)) => self.cancel_member_timers(&group.id, group.members.keys()),
            None => {}
        }
        let has_offsets = self.offsets.group(group_id).is_some()
            || self.offsets.pending_of(group_id).next().is_some();
        if has_offsets {
            // The group is changing its type and keeps its offsets.
            self.group_entry(group_id);
        }
    }

    /// Cancels the member timers of a KIP-848 style group.
    fn cancel_member_timers<'a>(
        &mut self,
        group_id: &StrBytes,
        members: impl Iterator<Item = &'a StrBytes>,
    ) {
        for member in members {
            let group = group_id.clone();
            let member = member.clone();
            self.timers.cancel(&TimerKey::Session { group: group.clone(), member: member.clone() });
            self.timers.cancel(&TimerKey::Revocation { group, member });
        }
    }

    fn cancel_classic_timers(&mut self, group: &ClassicGroup) {
        self.timers.cancel(&TimerKey::Join { group: group.id.clone() });
        self.timers.cancel(&TimerKey::Sync { group: group.id.clone() });
        for member in group.members.keys().chain(group.pending_join.iter()) {
            let key = TimerKey::Session { group: group.id.clone(), member: member.clone() };
            self.timers.cancel(&key);
        }
    }

    /// Returns whether the records of an event are replayed as they are written, as KIP-848 style groups do. Other
    /// records are replayed at the end of the event.
    fn replays_event_at_once(&self, event: &Event) -> bool {
        match event {
            Event::ConsumerHeartbeat(..)
            | Event::ShareHeartbeat(..)
            | Event::SharesFailing(..)
            | Event::StreamsHeartbeat(..)
            | Event::DeleteShares(..)
            | Event::BumpShareEpoch(..)
            | Event::InitializeShares(..)
            | Event::TaskDone { .. } => true,
            // In a KIP-848 style group, this comes from a classic member or an admin client.
            Event::Leave(_, request) => {
                self.groups.get(&request.group_id).is_some_and(|group| group.classic().is_none())
            }
            Event::Join(..)
            | Event::Sync(..)
            | Event::Heartbeat(..)
            | Event::OffsetCommit(..)
            | Event::CopyOffsets { .. }
            | Event::OffsetFetch(..)
            | Event::OffsetDelete(..)
            | Event::DescribeGroups(..)
            | Event::ListGroups(..)
            | Event::DeleteGroups(..)
            | Event::DescribeConsumers(..)
            | Event::RenewSession { .. }
            | Event::DescribeStreams(..)
            | Event::DescribeShares(..)
            | Event::ShareStates { .. }
            | Event::TxnOffsetCommit(..)
            | Event::EndTransaction(..)
            | Event::TopicsDeleted(_)
            | Event::OffsetsFinished(..)
            | Event::SetHabit(..) => false,
        }
    }

    /// Returns whether the records that a timer causes are replayed as they are written.
    fn replays_timer_at_once(&self, timer: &TimerKey) -> bool {
        match timer {
            TimerKey::Session { group, .. } => {
                self.groups.get(group).is_some_and(|group| group.classic().is_none())
            }
            TimerKey::Revocation { .. }
            | TimerKey::Assignment { .. }
            | TimerKey::InitialRebalance { .. }
            | TimerKey::Refresh
            | TimerKey::PartitionCounts => true,
            TimerKey::Join { .. } | TimerKey::Sync { .. } | TimerKey::Cleanup => false,
        }
    }

    /// Ends an event: replays its records from index `replayed` on, and schedules the cleanup.
    fn finish(&mut self, now: Now, out: Outcome, replayed: usize) -> Outcome {
        for record in out.records.iter().skip(replayed) {
            self.replay(record);
        }
        if self.groups.is_empty() {
            self.timers.cancel(&TimerKey::Cleanup);
        } else if !self.timers.is_set(&TimerKey::Cleanup) {
            let at_ms = now.ms.saturating_add(self.config.retention_check_interval_ms);
            self.timers.set(TimerKey::Cleanup, at_ms);
        }
        if cfg!(debug_assertions) {
            self.check();
        }
        out
    }

    fn check(&self) {
        for (group_id, group) in &self.groups {
            assert_eq!(group_id, group.id());
            group.check();
        }
        for (group_id, _) in self.offsets.groups() {
            assert!(self.groups.contains_key(group_id), "an offset has its group");
        }
    }
}
