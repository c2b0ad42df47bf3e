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

use controller::image::topics::PartitionRegistration;
use protocol_codec::LeaderEpoch;
use storage::log::truncate::TruncateError;
use storage::{Log, LogJob, RemoteAgreement, RemoteRange};

use super::Partition;
use super::copying::truncate_to_common_end;
use super::state::Role;
use crate::remote_log::{Bootstrap, BootstrapRole, BootstrapStep, RemoteLog};

/// The bootstrap of a new leader, and the remote range for which it was started.
pub(crate) type LeaderBootstrap = Option<(RemoteRange, Box<dyn Bootstrap>)>;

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
        bootstrap: &mut LeaderBootstrap,
    ) -> Option<Duration> {
        let log = self.log.as_ref().filter(|log| log.failure().is_none())?;
        let leader_epoch = registration.leader_epoch;
        bootstrap.take_if(|(range, _)| Some(*range) != log.remote());
        if bootstrap.is_none() && !self.prepare_locally(log, leader_epoch)? {
            let key = (self.topic_id, self.topic_partition.partition);
            let mut started = remote_log?.clone().bootstrap(key);
            started.require(BootstrapRole::Leader);
            *bootstrap = Some((log.remote()?, started));
        }
        if let Some((_, running)) = bootstrap
            && let BootstrapStep::Wait(time) = running.advance(log, leader_epoch)
        {
            return Some(time);
        }
        *bootstrap = None;
        self.state.set_role(self.take_role(registration, true));
        self.update_hwm_and_isr();
        self.waiters.wake_all();
        None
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
