//! Prepares the log of a new leader that contradicts the bucket, which is authoritative below the committed end offset.
//!
//! Such a leader was elected uncleanly, belongs to a restored cluster, or has lost its producer snapshots. It rejects all
//! requests until a [`Bootstrap`] has given it the state at the committed end offset, and the markers of the uploaded
//! transactions.
//!
//! The truncation before a leader copies another cluster ([`crate::copying`]) runs in the same step.

use std::sync::Arc;
use std::time::Duration;

use controller::command::InSyncReplica;
use controller::features::mirror::image::CutoverPoint;
use controller::image::topics::PartitionRegistration;
use protocol_codec::{LeaderEpoch, Offset};
use storage::{ChangeError, Log, LogJob, RemoteAgreement, RemoteRange, tiering, truncation};

use crate::divergence::{excess_start, remote_end};
use crate::leader::IsrProposal;
use crate::partition::{Partition, ReplicaContext};
use crate::remote_log::{Bootstrap, BootstrapRole, BootstrapStep, RemoteLog};

/// The time after which a leader that waits for its producer snapshot resigns. A healthy store responds much sooner.
const RESIGN_AFTER_MS: i64 = 2_000;

/// The running bootstrap of a new leader.
struct LeaderBootstrap {
    /// The remote range for which it was started.
    range: RemoteRange,
    running: Box<dyn Bootstrap>,
    resign_ms: i64,
}

/// A leader that [awaits a reset](Partition::awaits_reset), with its current metadata.
pub(crate) struct LeaderReset {
    partition: Arc<Partition>,
    registration: Arc<PartitionRegistration>,
    bootstrap: Option<LeaderBootstrap>,
}

impl LeaderReset {
    pub(crate) fn new(partition: Arc<Partition>, registration: Arc<PartitionRegistration>) -> Self {
        Self { partition, registration, bootstrap: None }
    }

    pub(crate) fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Prepares the log if that is necessary, and starts leading. The caller repeats it while
    /// [`Partition::awaits_reset`] is true. Returns the time until the next check of a download.
    pub(crate) fn advance(
        &mut self,
        shared: &ReplicaContext,
        remote_log: Option<&Arc<dyn RemoteLog>>,
    ) -> Option<Duration> {
        let Self { partition, registration, bootstrap } = self;
        let log = partition.log().filter(|log| log.failure().is_none())?;
        let leader_epoch = registration.leader_epoch;
        let now_ms = shared.clock.monotonic_ms();
        bootstrap.take_if(|it| Some(it.range) != log.remote());
        if bootstrap.is_none() && !prepare_locally(log, partition.common_end(), leader_epoch)? {
            let key = (partition.topic_id(), partition.topic_partition().partition);
            let mut running = remote_log?.clone().bootstrap(key);
            running.require(BootstrapRole::Leader);
            let resign_ms = now_ms + RESIGN_AFTER_MS;
            *bootstrap = Some(LeaderBootstrap { range: log.remote()?, running, resign_ms });
        }
        if let Some(LeaderBootstrap { range, running, resign_ms }) = bootstrap
            && let BootstrapStep::Wait(time) = running.advance(log, leader_epoch)
        {
            let agrees = || tiering::try_check_remote(log, range) == Some(RemoteAgreement::Agrees);
            if now_ms >= *resign_ms && !tiering::has_remote_producers(log) && agrees() {
                *resign_ms = now_ms + RESIGN_AFTER_MS;
                resign(partition, shared, registration);
            }
            return Some(time);
        }
        *bootstrap = None;
        partition.finish_reset(registration);
        None
    }
}

/// Proposes to the controller that another in-sync replica replaces this leader, if one exists.
pub(crate) fn resign(
    partition: &Arc<Partition>,
    shared: &ReplicaContext,
    registration: &PartitionRegistration,
) {
    let others = registration.isr.iter().filter(|id| **id != shared.node_id);
    let proposal = IsrProposal {
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        isr: others.map(|id| InSyncReplica { broker_id: *id, broker_epoch: -1 }).collect(),
        flushed: false,
        resign: true,
        is_repeated: false,
        incomplete: registration.incomplete_replicas.clone(),
        slow_replica: registration.slow_replica,
    };
    if !proposal.isr.is_empty() {
        tracing::warn!(partition = %partition.topic_partition(), "Resigning, because the store has not supplied the lost producer state");
        shared.isr_changes.push_unawaited(partition.clone(), proposal);
    }
}

/// Makes the changes that need no download. Returns whether the log can lead, or `None` after a failure.
fn prepare_locally(
    log: &Arc<Log>,
    common_end: Option<CutoverPoint>,
    leader_epoch: LeaderEpoch,
) -> Option<bool> {
    let expected = log.remote();
    let job = move |log: LogJob<'_>| -> Result<bool, ChangeError> {
        if let Some(point) = common_end {
            truncate_to_common_end(log, point, leader_epoch)?;
        }
        let Some(remote) = log.remote() else { return Ok(true) };
        // A hung disk can delay this job until a later leader has uploaded records, which this log may simply fetch.
        if Some(remote) != expected || remote.commit_epoch > Some(leader_epoch) {
            return Ok(false);
        }
        let agreement = tiering::check_remote(&log, &remote)?;
        if !agreement.needs_reset() {
            // The snapshot in the bucket is useless if a gap follows it.
            let needs_producers =
                agreement == RemoteAgreement::Agrees && !tiering::has_remote_producers(&log);
            return Ok(!needs_producers && tiering::has_uploaded_markers(&log, leader_epoch));
        }
        if remote.has_records() {
            return Ok(false);
        }
        let offset = remote.end_offset;
        tracing::info!(
            partition = %log.topic_partition(), epoch = leader_epoch.0, end = log.log_end_offset().0,
            "Starting the leader's log at offset {offset}: all earlier records are deleted"
        );
        truncation::reset(log, offset, &[], None, leader_epoch).map(|()| true)
    };
    let report = |error: &ChangeError| {
        tracing::error!(
            partition = %log.topic_partition(),
            "The partition is unavailable until its log is truncated, or reset to the end of the remote log: {error}"
        );
    };
    log.run_job(job)?.inspect_err(report).ok()
}

/// Removes the records after `point`, unless they are uploaded. The log must have the follower role in `epoch`.
fn truncate_to_common_end(
    log: LogJob<'_>,
    point: CutoverPoint,
    epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    let Some(offset) = excess_start(&log, point).filter(|it| *it >= remote_end(&log)) else {
        return Ok(());
    };
    // If compaction has removed the batch before `offset`, followers could not reach the new log end offset.
    let restarts = offset < log.log_start_offset()
        || storage::mirroring::may_be_compacted_past(&log, offset - 1);
    let to =
        if restarts { log.remote().map_or(Offset::ZERO, |range| range.end_offset) } else { offset };
    tracing::warn!(
        partition = %log.topic_partition(), epoch = epoch.0, end = log.log_end_offset().0,
        "Truncating to offset {to}, because the source cluster lacks the records from offset {offset} on"
    );
    if restarts {
        truncation::restart_copy(log, to, to, epoch)
    } else {
        truncation::truncate_to(log, to, epoch).map(|_| ())
    }
}
