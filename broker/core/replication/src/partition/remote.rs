//! Resets the log of a new leader that contradicts the bucket, which is authoritative below the committed end offset.
//!
//! Such a leader was elected uncleanly, or belongs to a restored cluster. It rejects all requests until its log starts
//! at the committed end offset. The reset does not wait for the object store, so the producer state is lost.
//! A leader that may only lack the markers of uploaded transactions keeps its log, and reads those from the bucket.
//!
//! The truncation before a leader copies another cluster (`copying.rs`) runs in the same step.

use std::sync::Arc;
use std::task::Wake;

use controller::image::topics::PartitionRegistration;
use protocol_codec::LeaderEpoch;
use storage::log::leader_epoch_cache::EpochEntry;
use storage::log::truncate::TruncateError;
use storage::{Log, LogJob, RemoteAgreement};

use super::Partition;
use super::copying::truncate_to_common_end;
use super::state::Role;

impl Partition {
    /// Returns whether this leader rejects requests until [`Partition::reset_to_remote`] succeeds.
    pub(crate) fn awaits_reset(&self) -> bool {
        self.state.load().role() == Role::Resetting
    }

    /// Resets the log if that is necessary, and starts leading. After a failure, [`Partition::awaits_reset`] stays
    /// true.
    pub(crate) fn reset_to_remote(self: &Arc<Self>, registration: &PartitionRegistration) {
        let Some(log) = self.log.as_ref().filter(|log| log.failure().is_none()) else { return };
        let leader_epoch = registration.leader_epoch;
        let expected = log.remote();
        let common_end = self.common_end();
        let job = move |log: LogJob<'_>| -> Result<(), TruncateError> {
            if let Some(point) = common_end {
                truncate_to_common_end(log, point, leader_epoch)?;
            }
            // A hung disk can delay this job until a later leader has uploaded records, which this log may simply fetch.
            let Some(remote) = log.remote() else { return Ok(()) };
            if Some(remote) != expected || remote.commit_epoch > Some(leader_epoch) {
                return Ok(());
            }
            if !needs_reset(log.check_remote(&remote)?) {
                return log.release_uploaded_transactions(leader_epoch);
            }
            let offset = remote.end_offset;
            let end = log.log_end_offset().0;
            // This entry makes a follower that has another epoch there truncate below the committed end offset.
            let last =
                remote.last_epoch.map(|epoch| EpochEntry { epoch, start_offset: offset - 1 });
            log.reset(offset, last.as_slice(), None, leader_epoch)?;
            tracing::info!(
                partition = %log.topic_partition(), epoch = leader_epoch.0, end,
                "Starting the leader's log at offset {offset}, where the records in tiered storage end"
            );
            Ok(())
        };
        match log.run_job(job) {
            None => {}
            Some(Ok(())) => {
                self.state.set_role(self.take_role(registration, false));
                self.update_hwm_and_isr();
                self.waiters.wake_all();
            }
            Some(Err(error)) => tracing::error!(
                partition = %self.topic_partition,
                "The partition is unavailable until its log is truncated, or reset to the end of the remote log: {error}"
            ),
        }
    }
}

/// A download of remote records wakes the fetches that wait for them.
impl Wake for Partition {
    fn wake(self: Arc<Self>) {
        self.wake_waiters();
    }
}

/// Returns whether a log lacks the committed end offset, has diverged below it, may lack the markers of uploaded
/// transactions, or cannot be checked without the disk.
pub(super) fn may_need_reset(log: &Log, epoch: LeaderEpoch) -> bool {
    let Some(remote) = log.remote() else {
        return false;
    };
    log.try_check_remote(&remote).is_none_or(needs_reset) || !log.check_uploaded_transactions(epoch)
}

fn needs_reset(agreement: RemoteAgreement) -> bool {
    matches!(agreement, RemoteAgreement::Behind | RemoteAgreement::Diverged)
}
