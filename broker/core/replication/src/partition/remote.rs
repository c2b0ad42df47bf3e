//! Prepares the log of a new leader that contradicts the bucket, which is authoritative below the committed end offset.
//!
//! Such a leader was elected uncleanly, belongs to a restored cluster, or has lost its producer snapshots. It rejects all
//! requests until a [`Bootstrap`] has given it the state at the committed end offset, and the markers of the uploaded
//! transactions.
//!
//! The truncation before a leader copies another cluster (`copying.rs`) runs in the same step.

use std::sync::Arc;
use std::task::Wake;
use std::time::Duration;

use controller::command::InSyncReplica;
use controller::image::topics::PartitionRegistration;
use protocol_codec::LeaderEpoch;
use storage::log::truncate::TruncateError;
use storage::{Log, LogJob, RemoteAgreement, RemoteRange};

use super::Partition;
use super::copying::truncate_to_common_end;
use super::state::Role;
use crate::leader::IsrProposal;
use crate::remote_log::{Bootstrap, BootstrapRole, BootstrapStep, RemoteLog};

/// The time after which a leader that waits for its producer snapshot resigns. A healthy store responds much sooner.
const RESIGN_AFTER_MS: i64 = 2_000;

/// The running bootstrap of a new leader.
pub(crate) struct LeaderBootstrap {
    /// The remote range for which it was started.
    range: RemoteRange,
    running: Box<dyn Bootstrap>,
    resign_ms: i64,
}

impl Partition {
    /// Returns whether this leader rejects requests until [`Partition::reset_to_remote`] succeeds.
    pub(crate) fn awaits_reset(&self) -> bool {
        self.state.load().role() == Role::Resetting
    }

    /// Prepares the log if that is necessary, and starts leading. The caller repeats it with the same `bootstrap` while
    /// [`Partition::awaits_reset`] is true. Returns the time until the next check of a download.
    pub(crate) fn reset_to_remote(
        self: &Arc<Self>,
        registration: &PartitionRegistration,
        remote_log: Option<&Arc<dyn RemoteLog>>,
        bootstrap: &mut Option<LeaderBootstrap>,
    ) -> Option<Duration> {
        let log = self.log.as_ref().filter(|log| log.failure().is_none())?;
        let leader_epoch = registration.leader_epoch;
        let now_ms = self.shared.clock.monotonic_ms();
        bootstrap.take_if(|it| Some(it.range) != log.remote());
        if bootstrap.is_none() && !self.prepare_locally(log, leader_epoch)? {
            let key = (self.topic_id, self.topic_partition.partition);
            let mut running = remote_log?.clone().bootstrap(key);
            running.require(BootstrapRole::Leader);
            let resign_ms = now_ms + RESIGN_AFTER_MS;
            *bootstrap = Some(LeaderBootstrap { range: log.remote()?, running, resign_ms });
        }
        if let Some(LeaderBootstrap { range, running, resign_ms }) = bootstrap
            && let BootstrapStep::Wait(time) = running.advance(log, leader_epoch)
        {
            let agrees = || log.try_check_remote(range) == Some(RemoteAgreement::Agrees);
            if now_ms >= *resign_ms && !log.has_remote_producers() && agrees() {
                *resign_ms = now_ms + RESIGN_AFTER_MS;
                self.resign(registration);
            }
            return Some(time);
        }
        *bootstrap = None;
        self.state.set_role(self.take_role(registration, true));
        self.update_hwm_and_isr();
        self.waiters.wake_all();
        None
    }

    /// Proposes to the controller that another in-sync replica replaces this leader, if one exists.
    fn resign(self: &Arc<Self>, registration: &PartitionRegistration) {
        let others = registration.isr.iter().filter(|id| **id != self.shared.node_id);
        let proposal = IsrProposal {
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            isr: others.map(|id| InSyncReplica { broker_id: *id, broker_epoch: -1 }).collect(),
            flushed: false,
            resign: true,
            is_repeated: false,
            incomplete: registration.incomplete_replicas.clone(),
        };
        if !proposal.isr.is_empty() {
            tracing::warn!(partition = %self.topic_partition, "Resigning, because the store has not supplied the lost producer state");
            self.shared.isr_changes.push(self.clone(), proposal);
        }
    }

    /// Makes the changes that need no download. Returns whether the log can lead, or `None` after a failure.
    fn prepare_locally(&self, log: &Arc<Log>, leader_epoch: LeaderEpoch) -> Option<bool> {
        let expected = log.remote();
        let common_end = self.common_end();
        let job = move |log: LogJob<'_>| -> Result<bool, TruncateError> {
            if let Some(point) = common_end {
                truncate_to_common_end(log, point, leader_epoch)?;
            }
            let Some(remote) = log.remote() else { return Ok(true) };
            // A hung disk can delay this job until a later leader has uploaded records, which this log may simply fetch.
            if Some(remote) != expected || remote.commit_epoch > Some(leader_epoch) {
                return Ok(false);
            }
            let agreement = log.check_remote(&remote)?;
            if !agreement.needs_reset() {
                // The snapshot in the bucket is useless if a gap follows it.
                let needs_producers =
                    agreement == RemoteAgreement::Agrees && !log.has_remote_producers();
                return Ok(!needs_producers && log.has_uploaded_markers(leader_epoch));
            }
            if remote.has_records() {
                return Ok(false);
            }
            let offset = remote.end_offset;
            tracing::info!(
                partition = %log.topic_partition(), epoch = leader_epoch.0, end = log.log_end_offset().0,
                "Starting the leader's log at offset {offset}: all earlier records are deleted"
            );
            log.reset(offset, &[], None, leader_epoch).map(|()| true)
        };
        let report = |error: &TruncateError| {
            tracing::error!(
                partition = %self.topic_partition,
                "The partition is unavailable until its log is truncated, or reset to the end of the remote log: {error}"
            );
        };
        log.run_job(job)?.inspect_err(report).ok()
    }
}

/// A download of remote records wakes the fetches that wait for them.
impl Wake for Partition {
    fn wake(self: Arc<Self>) {
        self.wake_waiters();
    }
}

/// Returns whether a log lacks the committed end offset, has diverged below it, may lack the producers or the markers
/// of uploaded records, or cannot be checked without the disk.
pub(super) fn may_need_reset(log: &Log, epoch: LeaderEpoch) -> bool {
    let Some(remote) = log.remote() else {
        return false;
    };
    log.try_check_remote(&remote).is_none_or(RemoteAgreement::needs_reset)
        || !log.has_remote_producers()
        || !log.has_uploaded_markers(epoch)
}
