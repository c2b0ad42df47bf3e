//! The share coordinator: stores share partition state in `__share_group_state`. Partition leaders and the group
//! coordinator call it; clients never do. It runs in the runtime of [`crate::coordinator`].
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
//! - [`compaction`]: enables compaction on a topic imported from Kafka

pub mod api;
pub mod event;
pub mod record;
pub mod stamp;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use broker_common::internal_topics::SHARE_STATE_TOPIC;
use broker_config::BrokerConfig;
use controller::MetadataImage;
use protocol_codec::ErrorCode;

use self::event::{Answer, Event, Outcome, Question, Refusal, Summary};
use self::record::{Change, Known, Record, UNREAD};
use self::stamp::Stamp;
use super::key::ShareKey;
use super::state::{KeptState, NO_OFFSET, kept};
use crate::runtime::{CoordinatorRuntime, Limits, Now, StateMachine};

/// The state of all share partitions whose coordinator is this broker.
pub type ShareCoordinator = CoordinatorRuntime<Machine>;

/// The config of the share coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareCoordinatorConfig {
    /// `share.coordinator.state.topic.num.partitions`; used only to create the topic.
    pub topic_partitions: i32,
    /// The maximum batch size of the internal topic (`message.max.bytes`).
    pub record_bytes_max: usize,
    /// `share.coordinator.write.timeout.ms`
    pub write_timeout: Duration,
}

impl ShareCoordinatorConfig {
    /// Builds the config from the broker config.
    pub fn new(broker: &BrokerConfig) -> Self {
        Self {
            topic_partitions: broker.share.state_topic_num_partitions,
            record_bytes_max: usize::try_from(broker.log.max_message_bytes).unwrap_or(0),
            write_timeout: broker.coordinators.share_write_timeout,
        }
    }
}

/// The share partition states in one partition of `__share_group_state`.
#[derive(Debug, Default)]
pub struct Machine {
    states: HashMap<ShareKey, Known>,
    /// The keys whose latest record is a Kafka update instead of a snapshot.
    in_parts: HashSet<ShareKey>,
    image: Arc<MetadataImage>,
    /// The keys of deleted topics, whose state is to be removed.
    orphans: Vec<ShareKey>,
}

impl StateMachine for Machine {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;

    type Config = ShareCoordinatorConfig;
    type Record = Record;
    type Event = Event;
    type Answer = Answer;
    type Order = std::convert::Infallible;

    fn limits(config: &ShareCoordinatorConfig) -> Limits {
        let partition_count = config.topic_partitions;
        Limits { partition_count, batch_bytes_max: config.record_bytes_max }
    }

    fn new(_config: Arc<ShareCoordinatorConfig>) -> Self {
        Self::default()
    }

    fn replay(&mut self, record: &Record) {
        if !self.in_parts.is_empty() {
            self.in_parts.remove(&record.key);
        }
        match &record.change {
            Change::Whole(known) => _ = self.states.insert(record.key.clone(), known.clone()),
            Change::Part(part) => {
                if let Some(known) = self.states.get_mut(&record.key) {
                    known.leader_epoch = part.leader_epoch;
                    known.take(&part.state);
                    self.in_parts.insert(record.key.clone());
                }
            }
            Change::Gone => _ = self.states.remove(&record.key),
        }
    }

    /// No transaction writes to this topic.
    fn replay_pending(&mut self, _producer_id: i64, _producer_epoch: i16, record: Record) {
        self.replay(&record);
    }

    fn replay_end(&mut self, _producer_id: i64, _committed: bool) {}

    fn learn(&mut self, _now: Now, image: &Arc<MetadataImage>) {
        self.image = Arc::clone(image);
        let is_orphan = |key: &&ShareKey| image.topics.by_id(&key.topic_id).is_none();
        self.orphans = self.states.keys().filter(is_orphan).cloned().collect();
    }

    fn on_loaded(&mut self, now: Now) -> Outcome {
        let mut out = Outcome::default();
        for key in std::mem::take(&mut self.in_parts) {
            if let Some(known) = self.states.get(&key) {
                let whole = Change::Whole(known.next(now.wall_ms));
                self.change(&mut out, &key, whole);
            }
        }
        out
    }

    fn handle(&mut self, now: Now, event: Event) -> Outcome {
        let mut out = Outcome::default();
        let Event { token, key, question, stamp } = event;
        let answer = self.answer(now, &mut out, &key, question, stamp);
        out.reply(token, answer);
        out
    }

    fn next_deadline(&self) -> Option<i64> {
        (!self.orphans.is_empty()).then_some(i64::MIN)
    }

    fn on_time(&mut self, _now: Now) -> Outcome {
        let mut out = Outcome::default();
        for key in std::mem::take(&mut self.orphans) {
            if self.states.contains_key(&key) {
                self.change(&mut out, &key, Change::Gone);
            }
        }
        out
    }
}

impl Machine {
    fn answer(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        question: Question,
        stamp: Option<Stamp>,
    ) -> Answer {
        // As in Kafka, a read or write of an uninitialized share partition does not reveal whether the topic exists.
        let is_begun = self.states.contains_key(key)
            || !matches!(question, Question::Read { .. } | Question::Write { .. });
        let topic = self.image.topics.by_id(&key.topic_id);
        if is_begun && topic.and_then(|topic| topic.partition(key.partition)).is_none() {
            return question.refused(ErrorCode::UnknownTopicOrPartition.into());
        }
        match self.compare_stamp(key, &question, stamp) {
            Some(Ordering::Less) => return question.refused(Refusal::DELAYED),
            Some(Ordering::Equal) if !matches!(question, Question::Read { .. }) => {
                return Answer::Done(Ok(()));
            }
            Some(Ordering::Equal | Ordering::Greater) | None => {}
        }
        match question {
            Question::Initialize { state_epoch, start_offset } => {
                Answer::Done(self.initialize(now, out, key, state_epoch, start_offset, stamp))
            }
            Question::Read { leader_epoch } => {
                Answer::State(self.read(now, out, key, leader_epoch, stamp))
            }
            Question::Write { state_epoch, leader_epoch, state } => {
                Answer::Done(self.write(now, out, key, (state_epoch, leader_epoch), &state, stamp))
            }
            Question::Summarize => Answer::Summary(Ok(self.summary(key))),
            Question::Delete => {
                if self.states.contains_key(key) {
                    self.change(out, key, Change::Gone);
                }
                Answer::Done(Ok(()))
            }
        }
    }

    /// Compares a request's stamp with the last one from the same kind of sender. Returns `None` if either
    /// is missing, or if the leader epochs differ and decide instead.
    fn compare_stamp(
        &self,
        key: &ShareKey,
        question: &Question,
        stamp: Option<Stamp>,
    ) -> Option<Ordering> {
        let known = self.states.get(key)?;
        let last = match question {
            Question::Initialize { .. } | Question::Delete => known.group_stamp,
            Question::Read { leader_epoch } | Question::Write { leader_epoch, .. } => {
                known.leader_stamp.filter(|_| known.leader_epoch == *leader_epoch)
            }
            Question::Summarize => None,
        };
        Some(stamp?.cmp(&last?))
    }

    /// Creates a share partition's state, or resets it to a new start offset.
    fn initialize(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
        stamp: Option<Stamp>,
    ) -> Result<(), Refusal> {
        let before = self.states.get(key);
        if before.is_some_and(|known| known.state_epoch > state_epoch) {
            return Err(Refusal::OLD_STATE);
        }
        let mut known = Known::new(now.wall_ms, state_epoch, start_offset);
        known.group_stamp = stamp;
        if let Some(before) = before {
            known.snapshot_epoch = before.snapshot_epoch.wrapping_add(1);
        }
        self.change(out, key, Change::Whole(known));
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
    ) -> Result<(i32, KeptState), Refusal> {
        let known = self.states.get(key).ok_or(Refusal::READS_NOTHING)?;
        if known.leader_epoch > leader_epoch {
            return Err(Refusal::OLD_LEADER);
        }
        let state = kept(known.start_offset, known.complete_count, &known.records);
        let answer = (known.state_epoch, state);
        // The stamp is stored so that an earlier write cannot change what the leader has just read.
        if known.leader_epoch < leader_epoch || known.leader_stamp < stamp {
            let mut known = known.next(now.wall_ms);
            known.leader_stamp = stamp;
            known.leader_epoch = leader_epoch;
            self.change(out, key, Change::Whole(known));
        }
        Ok(answer)
    }

    fn write(
        &mut self,
        now: Now,
        out: &mut Outcome,
        key: &ShareKey,
        (state_epoch, leader_epoch): (i32, i32),
        state: &KeptState,
        stamp: Option<Stamp>,
    ) -> Result<(), Refusal> {
        let known = self.states.get(key).ok_or(Refusal::WRITES_NOWHERE)?;
        if known.leader_epoch > leader_epoch {
            return Err(Refusal::OLD_LEADER);
        }
        // A recreated group reuses its epochs, so the leader must also have read this state.
        if known.state_epoch > state_epoch || known.leader_epoch == UNREAD {
            return Err(Refusal::OLD_STATE);
        }
        let mut known = known.next(now.wall_ms);
        known.state_epoch = state_epoch;
        known.leader_epoch = leader_epoch;
        known.leader_stamp = stamp;
        known.take(state);
        self.change(out, key, Change::Whole(known));
        Ok(())
    }

    fn summary(&self, key: &ShareKey) -> Summary {
        let unknown = || Summary {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: NO_OFFSET,
            complete_count: -1,
        };
        self.states.get(key).map_or_else(unknown, Summary::from)
    }

    /// Returns the summary of every initialized share partition.
    pub fn summaries(&self) -> impl Iterator<Item = (&ShareKey, Summary)> {
        self.states.iter().map(|(key, known)| (key, known.into()))
    }

    fn change(&mut self, out: &mut Outcome, key: &ShareKey, change: Change) {
        let record = Record { key: key.clone(), change };
        self.replay(&record);
        out.records.push(record);
    }
}

impl From<&Known> for Summary {
    fn from(known: &Known) -> Self {
        Self {
            state_epoch: known.state_epoch,
            leader_epoch: known.leader_epoch.max(0),
            start_offset: known.start_offset,
            complete_count: known.complete_count,
        }
    }
}

impl Refusal {
    const OLD_STATE: Self = Self {
        error: ErrorCode::FencedStateEpoch,
        message: Some(
            "The coordinator rejected the request because the state epoch did not match.",
        ),
    };
    const OLD_LEADER: Self = Self {
        error: ErrorCode::FencedLeaderEpoch,
        message: Some("The leader epoch in the request is older than the epoch on the broker."),
    };
    const DELAYED: Self = Self {
        error: ErrorCode::FencedStateEpoch,
        message: Some(
            "The coordinator has already applied a later request for this share partition.",
        ),
    };
    const READS_NOTHING: Self = Self {
        error: ErrorCode::InvalidRequest,
        message: Some("Read operation on uninitialized share partition not allowed."),
    };
    const WRITES_NOWHERE: Self = Self {
        error: ErrorCode::InvalidRequest,
        message: Some("Write operation on uninitialized share partition not allowed."),
    };
}
