//! The share coordinator: stores share partition state in `__share_group_state`. Partition leaders and the group
//! coordinator call it; clients never do. It runs in the coordinator [runtime](crate::runtime).
//!
//! A write is rejected if a newer leader has read the state, or if its leader has not read the state since it was last
//! initialized.
//!
//! Every record is a full snapshot, whereas Kafka also writes updates. The topic can therefore be compacted, with no
//! tracking of obsolete offsets. Both record types are read.
//!
//! - [`event`]: requests and responses; [`record`]: the records
//! - [`api`]: entry points for leaders and the group coordinator
//! - [`stamp`]: the fence against delayed and duplicated requests

pub(crate) mod api;
pub mod event;
mod packed;
pub(crate) mod record;
pub mod stamp;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_config::BrokerConfig;
use controller::{ApiError, MetadataImage};
use node_common::internal_topics::SHARE_STATE_TOPIC;
use protocol_codec::{ErrorCode, Uuid};

use self::event::{Event, Outcome, StateRequest, StateResponse, StateSummary};
use self::record::{ShareSnapshot, ShareStateRecord, StateChange, UNREAD};
use self::stamp::Stamp;
use super::key::ShareKey;
use super::leader_memory::UNLOADED_RANGES_MAX;
use super::state::{NO_OFFSET, PersistedState, persisted_state};
use crate::runtime::budget::{Charge, Size, StateBudget};
use crate::runtime::{CoordinatorRuntime, Now, StateMachine};

/// An estimate for one stored range of records, in a B-tree whose nodes are half full.
const RANGE_BYTES: usize = 64;

/// The state of all share partitions whose coordinator is this broker.
pub type ShareCoordinator = CoordinatorRuntime<ShareStateMachine>;

/// The config of the share coordinator.
#[derive(Debug, Clone)]
pub struct ShareCoordinatorConfig {
    /// `share.coordinator.state.topic.num.partitions`; used only to create the topic.
    pub topic_partitions: i32,
    /// `share.coordinator.write.timeout.ms`
    pub write_timeout: Duration,
    /// The memory limit that all coordinators share. [`ShareCoordinatorConfig::new`] sets no limit.
    pub budget: Arc<StateBudget>,
}

impl ShareCoordinatorConfig {
    /// Builds the config from the broker config.
    pub fn new(broker: &BrokerConfig) -> Self {
        Self {
            topic_partitions: broker.share.state_topic_num_partitions,
            write_timeout: broker.coordinators.share_write_timeout,
            budget: Arc::default(),
        }
    }
}

/// The share partition states in one partition of `__share_group_state`.
#[derive(Debug)]
pub struct ShareStateMachine {
    config: Arc<ShareCoordinatorConfig>,
    /// The [`fragmentation`] of all states. Requests to this coordinator name no principal, so it has no owner.
    charge: Charge,
    states: HashMap<ShareKey, ShareSnapshot>,
    /// The keys whose latest record is a Kafka update instead of a snapshot.
    needs_snapshot: HashSet<ShareKey>,
    image: Arc<MetadataImage>,
    /// The keys of deleted topics, whose state is to be removed.
    orphans: Vec<ShareKey>,
}

impl StateMachine for ShareStateMachine {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;

    type Config = ShareCoordinatorConfig;
    type Record = ShareStateRecord;
    type Event = Event;
    type Response = StateResponse;
    type Task = !;

    fn partition_count(config: &ShareCoordinatorConfig) -> i32 {
        config.topic_partitions
    }

    fn new(config: Arc<ShareCoordinatorConfig>) -> Self {
        let charge = Charge::new(&config.budget, None);
        let (states, needs_snapshot, image, orphans) = Default::default();
        Self { config, charge, states, needs_snapshot, image, orphans }
    }

    fn replay(&mut self, record: &ShareStateRecord) {
        if !self.needs_snapshot.is_empty() {
            self.needs_snapshot.remove(&record.key);
        }
        let before = fragmentation(self.states.get(&record.key));
        match &record.change {
            StateChange::Snapshot(snapshot) => {
                _ = self.states.insert(record.key.clone(), snapshot.clone())
            }
            StateChange::Update(update) => {
                if let Some(snapshot) = self.states.get_mut(&record.key) {
                    snapshot.leader_epoch = update.leader_epoch;
                    snapshot.merge(&update.state);
                    self.needs_snapshot.insert(record.key.clone());
                }
            }
            StateChange::Tombstone => _ = self.states.remove(&record.key),
        }
        let after = fragmentation(self.states.get(&record.key));
        self.charge.resize((self.charge.size() + after).saturating_sub(before));
    }

    /// No transaction writes to this topic.
    fn replay_pending(
        &mut self,
        _producer_id: i64,
        _producer_epoch: i16,
        record: ShareStateRecord,
    ) {
        self.replay(&record);
    }

    fn replay_end(&mut self, _producer_id: i64, _committed: bool) {}

    fn on_metadata(&mut self, _now: Now, image: &Arc<MetadataImage>) {
        if image.last_applied < self.image.last_applied {
            return;
        }
        let previous = std::mem::replace(&mut self.image, Arc::clone(image));
        let is_gone = |topic_id: &Uuid| image.topics.by_id(topic_id).is_none();
        // A loaded machine does not know which deletions it has missed.
        if previous.topics.is_empty()
            || image.topics.placement_changes(&previous.topics).any(|topic| is_gone(&topic.id))
        {
            let is_orphan = |key: &&ShareKey| is_gone(&key.topic_id);
            self.orphans = self.states.keys().filter(is_orphan).cloned().collect();
        }
    }

    fn on_loaded(&mut self, now: Now) -> Outcome {
        let mut out = Outcome::default();
        for key in std::mem::take(&mut self.needs_snapshot) {
            if let Some(snapshot) = self.states.get(&key) {
                let change = StateChange::Snapshot(snapshot.next(now.wall_ms));
                self.change(&mut out, &key, change);
            }
        }
        out
    }

    fn handle(&mut self, now: Now, event: Event) -> Outcome {
        let mut out = Outcome::default();
        let Event { token, key, request, stamp } = event;
        let response = self.handle_request(now, &mut out, &key, request, stamp);
        out.reply(token, response);
        out
    }

    fn next_deadline(&self) -> Option<i64> {
        (!self.orphans.is_empty()).then_some(i64::MIN)
    }

    fn on_time(&mut self, _now: Now) -> Outcome {
        let mut out = Outcome::default();
        for key in std::mem::take(&mut self.orphans) {
            if self.states.contains_key(&key) {
                self.change(&mut out, &key, StateChange::Tombstone);
            }
        }
        out
    }
}

impl ShareStateMachine {
    fn handle_request(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        request: StateRequest,
        stamp: Option<Stamp>,
    ) -> StateResponse {
        // As in Kafka, a read or write of an uninitialized share partition does not reveal whether the topic exists.
        let checks_topic = self.states.contains_key(key)
            || !matches!(request, StateRequest::Read { .. } | StateRequest::Write { .. });
        let topic = self.image.topics.by_id(&key.topic_id);
        if checks_topic && topic.and_then(|topic| topic.partition(key.partition)).is_none() {
            return request.error_response(ErrorCode::UnknownTopicOrPartition.into());
        }
        match self.compare_stamp(key, &request, stamp) {
            Some(Ordering::Less) => return request.error_response(delayed_request()),
            Some(Ordering::Equal) if !matches!(request, StateRequest::Read { .. }) => {
                return StateResponse::Done(Ok(()));
            }
            Some(Ordering::Equal | Ordering::Greater) | None => {}
        }
        match request {
            StateRequest::Initialize { state_epoch, start_offset } => {
                let last_copy = self.summary(key).last_copy;
                let new = ShareSnapshot::new(now.wall_ms, state_epoch, start_offset);
                let snapshot = ShareSnapshot { last_copy, ..new };
                StateResponse::Done(self.initialize(out, key, snapshot, stamp))
            }
            StateRequest::Copy { state_epoch, start_offset } => {
                let new = ShareSnapshot::new(now.wall_ms, state_epoch, start_offset);
                let snapshot = ShareSnapshot { last_copy: start_offset, ..new };
                StateResponse::Done(self.initialize(out, key, snapshot, stamp))
            }
            StateRequest::Read { leader_epoch } => {
                StateResponse::State(self.read(now, out, key, leader_epoch, stamp))
            }
            StateRequest::Write { state_epoch, leader_epoch, state } => StateResponse::Done(
                self.write(now, out, key, (state_epoch, leader_epoch), &state, stamp),
            ),
            StateRequest::Summarize => StateResponse::Summary(Ok(self.summary(key))),
            StateRequest::Delete => {
                if self.states.contains_key(key) {
                    self.change(out, key, StateChange::Tombstone);
                }
                StateResponse::Done(Ok(()))
            }
        }
    }

    /// Compares a request's stamp with the last one from the same kind of sender. Returns `None` if either
    /// is missing, or if the leader epochs differ and decide instead.
    fn compare_stamp(
        &self,
        key: &ShareKey,
        request: &StateRequest,
        stamp: Option<Stamp>,
    ) -> Option<Ordering> {
        let snapshot = self.states.get(key)?;
        let last = match request {
            StateRequest::Initialize { .. } | StateRequest::Copy { .. } | StateRequest::Delete => {
                snapshot.group_stamp
            }
            StateRequest::Read { leader_epoch } | StateRequest::Write { leader_epoch, .. } => {
                snapshot.leader_stamp.filter(|_| snapshot.leader_epoch == *leader_epoch)
            }
            StateRequest::Summarize => None,
        };
        Some(stamp?.cmp(&last?))
    }

    /// Creates a share partition's state, or resets it to a new start offset.
    fn initialize(
        &mut self,
        out: &mut Outcome,
        key: &ShareKey,
        mut snapshot: ShareSnapshot,
        stamp: Option<Stamp>,
    ) -> Result<(), ApiError> {
        let before = self.states.get(key);
        if before.is_some_and(|before| before.state_epoch > snapshot.state_epoch) {
            return Err(fenced_state_epoch());
        }
        snapshot.group_stamp = stamp;
        if let Some(before) = before {
            snapshot.snapshot_epoch = before.snapshot_epoch.wrapping_add(1);
        }
        self.change(out, key, StateChange::Snapshot(snapshot));
        Ok(())
    }

    /// Returns the state to a new leader and fences earlier leaders.
    fn read(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        leader_epoch: i32,
        stamp: Option<Stamp>,
    ) -> Result<(i32, PersistedState), ApiError> {
        let snapshot = self.states.get(key).ok_or_else(|| uninitialized("Read"))?;
        if snapshot.leader_epoch > leader_epoch {
            return Err(fenced_leader_epoch());
        }
        let state =
            persisted_state(snapshot.start_offset, snapshot.complete_count, &snapshot.records);
        let response = (snapshot.state_epoch, state);
        // The stamp is stored so that an earlier write cannot change what the leader has just read.
        if snapshot.leader_epoch < leader_epoch || snapshot.leader_stamp < stamp {
            let mut snapshot = snapshot.next(now.wall_ms);
            snapshot.leader_stamp = stamp;
            snapshot.leader_epoch = leader_epoch;
            self.change(out, key, StateChange::Snapshot(snapshot));
        }
        Ok(response)
    }

    fn write(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        (state_epoch, leader_epoch): (i32, i32),
        state: &PersistedState,
        stamp: Option<Stamp>,
    ) -> Result<(), ApiError> {
        let snapshot = self.states.get(key).ok_or_else(|| uninitialized("Write"))?;
        if snapshot.leader_epoch > leader_epoch {
            return Err(fenced_leader_epoch());
        }
        // A recreated group reuses its epochs, so the leader must also have read this state.
        if snapshot.state_epoch > state_epoch || snapshot.leader_epoch == UNREAD {
            return Err(fenced_state_epoch());
        }
        let before = fragmentation(Some(snapshot));
        let mut snapshot = snapshot.next(now.wall_ms);
        snapshot.state_epoch = state_epoch;
        snapshot.leader_epoch = leader_epoch;
        snapshot.written_epoch = leader_epoch;
        snapshot.leader_stamp = stamp;
        snapshot.merge(state);
        let growth = fragmentation(Some(&snapshot)).saturating_sub(before);
        if let Err(error) = self.config.budget.check(&None, growth) {
            return Err(ApiError::new(ErrorCode::ReplicaNotAvailable, error.to_string()));
        }
        self.change(out, key, StateChange::Snapshot(snapshot));
        Ok(())
    }

    fn summary(&self, key: &ShareKey) -> StateSummary {
        let unknown = || StateSummary {
            state_epoch: 0,
            leader_epoch: 0,
            written_epoch: -1,
            start_offset: NO_OFFSET,
            complete_count: -1,
            last_copy: NO_OFFSET,
        };
        self.states.get(key).map_or_else(unknown, StateSummary::from)
    }

    /// Returns the summary of every initialized share partition.
    pub fn summaries(&self) -> impl Iterator<Item = (&ShareKey, StateSummary)> {
        self.states.iter().map(|(key, snapshot)| (key, snapshot.into()))
    }

    fn change(&mut self, out: &mut Outcome, key: &ShareKey, change: StateChange) {
        if let (StateChange::Snapshot(next), Some(before)) = (&change, self.states.get(key)) {
            debug_assert!(next.state_epoch >= before.state_epoch, "state epochs must not decrease");
        }
        let record = ShareStateRecord { key: key.clone(), change };
        self.replay(&record);
        out.records.push(record);
    }
}

impl From<&ShareSnapshot> for StateSummary {
    fn from(snapshot: &ShareSnapshot) -> Self {
        Self {
            state_epoch: snapshot.state_epoch,
            leader_epoch: snapshot.leader_epoch.max(0),
            written_epoch: snapshot.written_epoch,
            start_offset: snapshot.start_offset,
            complete_count: snapshot.complete_count,
            last_copy: snapshot.last_copy,
        }
    }
}

/// Returns the memory of a state beyond the fixed charge that the group coordinator has made for it.
fn fragmentation(snapshot: Option<&ShareSnapshot>) -> Size {
    let ranges = snapshot.map_or(0, |snapshot| snapshot.records.count());
    Size::retained(ranges.saturating_sub(UNLOADED_RANGES_MAX) * RANGE_BYTES)
}

fn fenced_state_epoch() -> ApiError {
    let message = "The coordinator rejected the request because the state epoch did not match.";
    ApiError::new(ErrorCode::FencedStateEpoch, message)
}

fn fenced_leader_epoch() -> ApiError {
    let message = "The leader epoch in the request is older than the epoch on the broker.";
    ApiError::new(ErrorCode::FencedLeaderEpoch, message)
}

fn delayed_request() -> ApiError {
    let message = "The coordinator has already applied a later request for this share partition.";
    ApiError::new(ErrorCode::FencedStateEpoch, message)
}

fn uninitialized(kind: &str) -> ApiError {
    ApiError::invalid(format!("{kind} operation on uninitialized share partition not allowed."))
}
