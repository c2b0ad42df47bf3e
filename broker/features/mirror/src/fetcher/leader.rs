//! The state of a mirror partition that this broker leads.
//!
//! Invariant: at most one [`Assignment`] of a partition is current, and only that one can change its status.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use broker_replication::Partition;
use broker_replication::copying::CopyingLeader;
use broker_replication::node::NodeContext;
use controller::command::{MirrorChange, MirrorReport};
use controller::features::mirror::image::{
    Mirror, MirrorPartition, MirrorState, MirrorTopic, PartitionId,
};
use parking_lot::{Mutex, MutexGuard};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::Log;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::rate::{Limit, Throughput};

/// The first delay before a partition is assigned again. It doubles up to [`BACKOFF_DOUBLINGS_MAX`] times.
const BACKOFF_MIN: Duration = Duration::from_millis(30);
const BACKOFF_DOUBLINGS_MAX: u32 = 5;

/// The partitions of one mirror that this broker leads.
pub(super) type Leaders = Arc<BTreeMap<PartitionId, Arc<Leader>>>;

/// The state that the tasks of one mirror share.
pub(super) struct Shared {
    pub(super) name: Arc<str>,
    pub(super) node: Arc<NodeContext>,
    pub(super) limit: Mutex<Limit>,
    pub(super) needs_routing: Notify,
    pub(super) needs_report: Notify,
    pub(super) bytes: AtomicU64,
    pub(super) records: AtomicU64,
    pub(super) missed_offsets: AtomicU64,
}

impl Shared {
    pub(super) fn new(name: Arc<str>, node: Arc<NodeContext>) -> Self {
        let limit = Mutex::default();
        let (needs_routing, needs_report) = Default::default();
        let (bytes, records, missed_offsets) = Default::default();
        Self { name, node, limit, needs_routing, needs_report, bytes, records, missed_offsets }
    }
}

/// The work that the metadata requires of a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Idle,
    Fetch,
    Truncate,
    /// Holds the first local epoch.
    CutOver(LeaderEpoch),
}

impl Phase {
    /// Returns `None` for a topic that is neither copied nor in `CuttingOver`.
    pub(super) fn of(
        mirror: &Mirror,
        topic: &MirrorTopic,
        partition: Option<&MirrorPartition>,
    ) -> Option<Self> {
        Some(match (&topic.state, partition) {
            (state, _) if !state.is_copying() && *state != MirrorState::CuttingOver => return None,
            (MirrorState::CuttingOver, Some(partition)) if partition.cutover.is_none() => {
                partition.first_local_epoch.map_or(Self::Idle, Self::CutOver)
            }
            (MirrorState::Truncating, Some(partition)) if partition.truncate_to.is_some() => {
                Self::Truncate
            }
            (state, _) if state.is_fetching() && !mirror.is_paused => Self::Fetch,
            _ => Self::Idle,
        })
    }
}

/// The reason why a task returns a partition to the router.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Problem {
    /// Another attempt may succeed.
    Retriable(String),
    /// The source's log does not continue the local one, unless the response is from a deposed leader.
    Diverged(String),
    /// The topic must fail.
    Fatal(String),
    /// The local leader epoch must be raised above this epoch of the source.
    EpochTooLow(LeaderEpoch),
    /// The metadata must record that the topic has transactions.
    FirstTransaction,
}

/// A mirror partition in one leader epoch of this broker.
pub(super) struct Leader {
    pub(super) shared: Arc<Shared>,
    pub(super) partition: Arc<Partition>,
    pub(super) log: Arc<Log>,
    pub(super) epoch: LeaderEpoch,
    pub(super) elected_at: Instant,
    pub(super) source_topic_id: Uuid,
    /// The value of [`MirrorTopic::complete_at_ms`] at the election.
    pub(super) complete_at_ms: i64,
    /// Held from the check of the log end offset until after the write, because a revoked task may still be writing.
    pub(super) appending: Mutex<()>,
    pub(super) status: Mutex<Status>,
}

/// The mutable state of a [`Leader`]. Its lock is never held during I/O.
#[derive(Default)]
pub(super) struct Status {
    pub(super) phase: Phase,
    /// Identifies the current assignment.
    pub(super) generation: u64,
    pub(super) is_assigned: bool,
    /// The source's leader epoch in the latest assignment, if the source reports epochs.
    pub(super) source_epoch: Option<LeaderEpoch>,
    /// The number of attempts since the last successful fetch.
    pub(super) failures: u32,
    pub(super) retry_at: Option<Instant>,
    pub(super) error: Option<String>,
    /// The divergence that the leader of `source_epoch` has shown.
    pub(super) divergence: Option<String>,
    /// The number of consecutive Metadata responses that have supported a divergence.
    pub(super) confirmations: u32,
    /// The brokers of the source that have sent those responses.
    pub(super) witnesses: BTreeSet<i32>,
    /// The change that the controller has yet to accept.
    pub(super) change: Option<Box<MirrorChange>>,
    /// The source's log start offset and high watermark.
    pub(super) source: Option<Range<Offset>>,
    pub(super) fetched_at: Option<Instant>,
    /// The last time at which the log was empty, or at which the source had only records that are copied by now.
    pub(super) complete_at: Option<Instant>,
    /// The next value of `complete_at`, and the source's end offset at that time.
    pub(super) target: Option<(Instant, Offset)>,
    /// Whether the log may still lack records that the source had when the log was last empty.
    pub(super) is_initial_copy: bool,
    /// The time at which a fetch task last read the source's `delete.retention.ms`, and its value.
    pub(super) described_retention: Option<(Instant, i64)>,
    pub(super) throughput: Throughput,
    pub(super) missed_offsets: u64,
}

impl Status {
    /// Ends the current assignment.
    pub(super) fn revoke(&mut self) {
        self.generation += 1;
        self.is_assigned = false;
    }

    /// Records an error, and delays the next assignment.
    pub(super) fn back_off(&mut self, error: String) {
        let delay = BACKOFF_MIN * 2_u32.pow(self.failures.min(BACKOFF_DOUBLINGS_MAX));
        self.retry_at = Some(Instant::now() + delay);
        self.failures = self.failures.saturating_add(1);
        self.error = Some(error);
    }

    /// Records a successful fetch that was sent at `sent_at`, after which the log ends at `end`.
    pub(super) fn note_fetch(&mut self, sent_at: Instant, end: Offset) {
        self.fetched_at = Some(sent_at);
        self.failures = 0;
        self.error = None;
        let Some(latest) = self.source.as_ref().map(|source| (sent_at, source.end)) else { return };
        let target = *self.target.get_or_insert(latest);
        if let Some((at, _)) = [latest, target].into_iter().find(|it| end >= it.1) {
            self.complete_at = Some(at);
            self.target = Some(latest);
            self.is_initial_copy = false;
        }
    }
}

impl Leader {
    pub(super) fn copying(&self) -> CopyingLeader<'_> {
        CopyingLeader::new(&self.partition, self.epoch)
    }

    pub(super) fn new(
        shared: &Arc<Shared>,
        partition: &Arc<Partition>,
        log: &Arc<Log>,
        epoch: LeaderEpoch,
        topic: &MirrorTopic,
    ) -> Arc<Self> {
        Arc::new(Self {
            shared: shared.clone(),
            partition: partition.clone(),
            log: log.clone(),
            epoch,
            elected_at: Instant::now(),
            source_topic_id: topic.source_topic_id,
            complete_at_ms: topic.complete_at_ms,
            appending: Mutex::default(),
            status: Mutex::new(Status {
                is_initial_copy: topic.is_initial_copy,
                ..Status::default()
            }),
        })
    }

    pub(super) fn topic(&self) -> &str {
        &self.partition.topic_partition().topic
    }

    pub(super) fn index(&self) -> i32 {
        self.partition.topic_partition().partition
    }

    pub(super) fn id(&self) -> PartitionId {
        (self.partition.topic_id(), self.index())
    }

    /// Retires the state of an earlier epoch, and keeps its history.
    pub(super) fn succeed(&self, old: &Self) {
        old.retire();
        let old = old.status.lock();
        let mut status = self.status.lock();
        status.complete_at = old.complete_at;
        status.missed_offsets = old.missed_offsets;
        status.is_initial_copy = old.is_initial_copy;
    }

    /// Makes all tasks drop this partition.
    pub(super) fn retire(&self) {
        self.enter(Phase::Idle);
    }

    /// Sets the phase, and returns whether it has changed.
    pub(super) fn enter(&self, phase: Phase) -> bool {
        let mut status = self.status.lock();
        if status.phase == phase {
            return false;
        }
        status.revoke();
        status.phase = phase;
        status.error = None;
        status.change = None;
        if phase == Phase::Fetch {
            // A promotion must not rely on offsets from before a pause.
            status.source = None;
        }
        true
    }

    /// Makes a new assignment the current one. `status` must be unlocked before the result is dropped.
    pub(super) fn assign(self: &Arc<Self>, status: &mut Status) -> Assignment {
        status.revoke();
        status.is_assigned = true;
        let generation = status.generation;
        let source_epoch = status.source_epoch;
        Assignment { leader: self.clone(), generation, source_epoch }
    }

    /// Queues a report for the controller.
    fn report(&self, status: &mut Status, report: MirrorReport) {
        let change =
            MirrorChange::Report { partition: self.id(), leader_epoch: self.epoch, report };
        self.submit(status, change);
    }

    fn submit(&self, status: &mut Status, change: MirrorChange) {
        status.change = Some(Box::new(change));
        self.shared.needs_report.notify_one();
    }

    /// Ends the current assignment because of `problem`.
    pub(super) fn interrupt(&self, status: &mut Status, problem: Problem) {
        let name = self.partition.topic_partition();
        tracing::debug!(mirror = %self.shared.name, partition = %name, ?problem, "Mirroring was interrupted");
        let error = match problem {
            Problem::Retriable(error) => error,
            Problem::Diverged(error) => status.divergence.insert(error).clone(),
            Problem::Fatal(error) => {
                let reason = format!(
                    "partition {}: {error}. Fail the topic over to keep the local records, or delete it to mirror it again",
                    name.partition
                );
                tracing::error!(mirror = %self.shared.name, "Failed to mirror topic {}, {reason}", name.topic);
                self.report(status, MirrorReport::Failed(reason.into()));
                error
            }
            Problem::FirstTransaction => {
                self.report(status, MirrorReport::Transactional);
                "waiting for the controller to record that the topic has transactions".to_owned()
            }
            Problem::EpochTooLow(source_epoch) => {
                self.submit(
                    status,
                    MirrorChange::RaiseEpoch { partition: self.id(), source_epoch },
                );
                format!("waiting for a leader epoch above the source's epoch {}", source_epoch.0)
            }
        };
        status.revoke();
        status.back_off(error);
        self.shared.needs_routing.notify_one();
    }
}

/// The right of one task to work on a partition. Dropping it, also in a panic, returns the partition to the router.
pub(super) struct Assignment {
    pub(super) leader: Arc<Leader>,
    pub(super) source_epoch: Option<LeaderEpoch>,
    generation: u64,
}

impl Assignment {
    /// Locks the status, or returns `None` if the assignment has ended.
    pub(super) fn status(&self) -> Option<MutexGuard<'_, Status>> {
        let status = self.leader.status.lock();
        (status.generation == self.generation).then_some(status)
    }

    pub(super) fn is_current(&self) -> bool {
        self.status().is_some()
    }

    /// Shows `error` in the progress, and keeps the assignment.
    pub(super) fn set_error(&self, error: String) {
        if let Some(mut status) = self.status() {
            status.error = Some(error);
        }
    }

    /// Queues the report that ends the phase.
    pub(super) fn complete(&self, report: MirrorReport) {
        if let Some(mut status) = self.status() {
            status.error = None;
            self.leader.report(&mut status, report);
        }
    }

    /// Ends the assignment because of `problem`.
    pub(super) fn interrupt(&self, problem: Problem) {
        if let Some(mut status) = self.status() {
            self.leader.interrupt(&mut status, problem);
        }
    }
}

impl Drop for Assignment {
    fn drop(&mut self) {
        if let Some(mut status) = self.status() {
            status.revoke();
            self.leader.shared.needs_routing.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_constant_lag_does_not_accumulate() {
        let mut status = Status::default();
        let start = Instant::now();
        let at = |hour: i64| start + Duration::from_secs(3600 * hour.unsigned_abs());
        for hour in 0..48 {
            status.source = Some(Offset::ZERO..Offset(hour + 1));
            status.note_fetch(at(hour), Offset(hour));
            assert_eq!(status.complete_at, (hour > 0).then(|| at(hour - 1)));
        }
    }
}
