//! Applies a leader's Fetch response to one partition. The decision logic is in [`crate::replication::follower`].

use std::sync::Arc;
use std::time::Duration;

use broker_tier::Tier;
use broker_tier::bootstrap::FollowerBootstrap;
use bytes::Bytes;
use protocol_codec::messages::fetch::PartitionData;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use storage::log::leader_epoch_cache::EpochEndOffset;
use storage::{CommitLimit, Log};

use super::session::FollowerPosition;
use super::{RETRY_BACKOFF, key};
use crate::replication::Partition;
use crate::replication::follower::{
    FollowerAction, LeaderResponse, LocalOffsets, WaitReason, next_action,
};

/// The backoff before fetching a partition again after a local write failure.
pub(super) const WRITE_FAILURE_BACKOFF: Duration = Duration::from_secs(1);

/// The fetcher's next action for a partition after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Followup {
    /// The next fetch uses the same offset.
    UpToDate,
    Advanced,
    Backoff(Duration),
    /// The log must be truncated to this offset first.
    Truncate {
        to: Offset,
    },
    /// The next records are only in tiered storage, so the log needs a [`FollowerBootstrap`].
    Bootstrap,
}

/// Returns the position for a partition's next fetch, or `None` if its log is unavailable.
pub(crate) fn position(partition: &Partition) -> Option<FollowerPosition> {
    let log = partition.log().filter(|log| log.failure().is_none())?;
    // Read the epoch first: an end offset read earlier might not be valid in that epoch.
    let leader_epoch = partition.leadership().epoch;
    let end = log.log_end_offset();
    Some(FollowerPosition {
        leader_epoch,
        offset: end,
        last_fetched_epoch: log.epoch_for_offset(end - 1),
        log_start_offset: log.log_start_offset(),
    })
}

/// Returns a bootstrap if the follower should skip the uploaded records. An in-sync follower has them all.
pub(crate) fn optional_bootstrap(tier: &Tier, partition: &Partition) -> Option<FollowerBootstrap> {
    let log = partition.log().filter(|_| !partition.replication().is_in_sync_here)?;
    FollowerBootstrap::optional(tier, key(partition), log)
}

impl Partition {
    /// Applies a response from the leader of `epoch`.
    pub(crate) fn follow(&self, epoch: LeaderEpoch, data: &PartitionData, now_ms: i64) -> Followup {
        let Some(log) = self.log() else { return Followup::Backoff(WRITE_FAILURE_BACKOFF) };
        let diverging = &data.diverging_epoch;
        let response = LeaderResponse {
            error: ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError),
            diverging: LeaderEpoch::from_wire(diverging.epoch)
                .map(|epoch| EpochEndOffset { epoch, end_offset: Offset(diverging.end_offset) }),
            log_start_offset: Offset::from_wire(data.log_start_offset),
            high_watermark: Offset::from_wire(data.high_watermark),
        };
        let own = LocalOffsets { start: log.local_log_start_offset(), end: log.log_end_offset() };
        match next_action(&response, own, |epoch| log.end_offset_for_epoch(epoch)) {
            FollowerAction::Append { high_watermark, log_start_offset } => {
                self.note_leader_high_watermark(high_watermark);
                let records = data.records.as_ref().and_then(|records| records.in_memory());
                let records = records.cloned().unwrap_or_default();
                let followup = self.append_from_leader(log, epoch, &records, now_ms);
                // A full disk may have rejected the records, and only these offsets let it delete older ones.
                if !matches!(followup, Followup::Backoff(_))
                    || log.dir().is_full() && self.leadership().epoch == epoch
                {
                    log.set_committed(CommitLimit::UpTo(high_watermark));
                    follow_log_start(log, log_start_offset);
                }
                followup
            }
            FollowerAction::Truncate { to } => {
                let (end, committed) = (own.end.0, log.high_watermark().0);
                tracing::info!(
                    partition = %self.topic_partition(), epoch = epoch.0, end, committed,
                    "Truncating to offset {to}, where the log diverges from the leader's"
                );
                if log.dir().is_full() {
                    // The truncation may have to wait for the space that this frees.
                    follow_log_start(log, response.log_start_offset);
                }
                Followup::Truncate { to }
            }
            FollowerAction::StartAt(offset) => self.start_at(log, offset, epoch),
            FollowerAction::Bootstrap => Followup::Bootstrap,
            FollowerAction::Wait(WaitReason::ForMetadata | WaitReason::ForLeader(_)) => {
                Followup::Backoff(RETRY_BACKOFF)
            }
        }
    }

    fn start_at(&self, log: &Arc<Log>, offset: Offset, epoch: LeaderEpoch) -> Followup {
        tracing::warn!(
            partition = %self.topic_partition(), epoch = epoch.0, end = log.log_end_offset().0,
            "Truncating the log fully and starting at offset {offset}: no local record is known to \
             match the leader's log"
        );
        let emptied = Arc::clone(log);
        let empty = move || emptied.truncate_fully_and_start_at(offset, epoch);
        match log.dir().io().run_unless_hung(empty) {
            Some(Ok(())) => Followup::Advanced,
            None => Followup::Backoff(WRITE_FAILURE_BACKOFF),
            Some(Err(error)) => {
                tracing::error!(partition = %self.topic_partition(), "Failed to truncate the log fully: {error}");
                if log.dir().is_full() {
                    // Unlike the truncation, this needs no free space.
                    follow_log_start(log, Some(offset.min(log.high_watermark())));
                }
                Followup::Backoff(WRITE_FAILURE_BACKOFF)
            }
        }
    }

    fn append_from_leader(
        &self,
        log: &Arc<Log>,
        epoch: LeaderEpoch,
        records: &Bytes,
        now_ms: i64,
    ) -> Followup {
        if !log.check_uploaded_transactions(epoch) {
            let own = Arc::clone(log);
            let release = move || own.release_uploaded_transactions(epoch);
            let released = log.dir().io().run_unless_hung(release);
            if let Some(Err(error)) = &released {
                tracing::warn!(partition = %self.topic_partition(), epoch = epoch.0, "Failed to release the uploaded transactions: {error}");
            }
            if !matches!(released, Some(Ok(()))) {
                return Followup::Backoff(WRITE_FAILURE_BACKOFF);
            }
        }
        if records.is_empty() {
            return Followup::UpToDate;
        }
        self.note_initial_copy(log);
        match log.append_as_follower(records, epoch, now_ms) {
            Ok(_) => Followup::Advanced,
            Err(error) => {
                tracing::warn!(partition = %self.topic_partition(), epoch = epoch.0, "Failed to append records from the leader: {error}");
                Followup::Backoff(WRITE_FAILURE_BACKOFF)
            }
        }
    }
}

/// Advances the log start offset to the leader's, once the local high watermark has reached it. A tiered log takes
/// its start offset from the metadata image instead.
fn follow_log_start(log: &Log, leader_log_start: Option<Offset>) {
    if let Some(leader_log_start) = leader_log_start
        && leader_log_start > log.log_start_offset()
        && leader_log_start <= log.high_watermark()
        && !log.is_tiered()
        && let Err(error) = log.delete_records_before(leader_log_start)
    {
        tracing::warn!(log = %log.topic_partition(), "Failed to advance the log start offset: {error}");
    }
}
