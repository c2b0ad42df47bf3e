//! Applies a leader's Fetch response to one partition. The decision logic is in [`crate::follower`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol_codec::messages::fetch::PartitionData;
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use storage::leader_epoch_cache::EpochEndOffset;
use storage::{ChangeError, CommitLimit, Log, LogJob, truncation};

use super::session::FollowerPosition;
use super::{RETRY_BACKOFF, key};
use crate::Partition;
use crate::copying::{must_defer_copy, must_recopy_instead};
use crate::fetch_tags::{FollowerTags, LeaderTags};
use crate::follower::{FollowerAction, LeaderResponse, LocalOffsets, WaitReason, next_action};
use crate::remote_log::{Bootstrap, RemoteLog};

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
    /// The records below this offset are only in tiered storage, so the log needs a [`Bootstrap`].
    Bootstrap(Offset),
}

/// The state of the leader's log in one response.
#[derive(Clone, Copy, Debug)]
struct LeaderLog {
    epoch: LeaderEpoch,
    start: Option<Offset>,
    tags: LeaderTags,
}

/// Returns the position for a partition's next fetch, or `None` if its log is unavailable.
pub(crate) fn position(partition: &Partition) -> Option<FollowerPosition> {
    let log = partition.log().filter(|log| log.failure().is_none())?;
    // Read the epoch first: an end offset read earlier might not be valid in that epoch.
    let leader_epoch = partition.leadership().epoch;
    let end = log.acknowledgeable_end();
    Some(FollowerPosition {
        leader_epoch,
        offset: end,
        last_fetched_epoch: log.epoch_for_offset(end - 1),
        // The leader relies on this offset for DeleteRecords.
        log_start_offset: log.durable_start_offset(),
        tags: FollowerTags::of(log, end, partition.health()),
    })
}

/// Returns a bootstrap if the follower should skip the uploaded records. An in-sync follower has them all.
pub(crate) fn optional_bootstrap(
    remote: &Arc<dyn RemoteLog>,
    partition: &Partition,
) -> Option<Box<dyn Bootstrap>> {
    let log = partition.log().filter(|_| !partition.replication().is_in_sync_here)?;
    remote.should_skip(key(partition), log).then(|| remote.clone().bootstrap(key(partition)))
}

/// Applies a response from the leader of `epoch`.
pub(crate) fn follow(
    partition: &Partition,
    epoch: LeaderEpoch,
    data: &PartitionData,
    now_ms: i64,
) -> Followup {
    let Some(log) = partition.log() else { return Followup::Backoff(WRITE_FAILURE_BACKOFF) };
    let diverging = &data.diverging_epoch;
    let response = LeaderResponse {
        error: ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError),
        diverging: LeaderEpoch::from_wire(diverging.epoch)
            .map(|epoch| EpochEndOffset { epoch, end_offset: Offset(diverging.end_offset) }),
        log_start_offset: Offset::from_wire(data.log_start_offset),
        high_watermark: Offset::from_wire(data.high_watermark),
    };
    let leader =
        LeaderLog { epoch, start: response.log_start_offset, tags: LeaderTags::decode(data) };
    let start = log.local_log_start_offset();
    let end = log.log_end_offset();
    let verified_end =
        if partition.replication().is_electable_here { end } else { log.high_watermark() };
    let own = LocalOffsets { start, end, verified_end };
    match next_action(&response, own, |epoch| log.end_offset_for_epoch(epoch)) {
        FollowerAction::Append { high_watermark, log_start_offset } => {
            partition.progress().note_leader_high_watermark(high_watermark);
            if let Some(followup) = check_tombstones(partition, log, &leader, high_watermark) {
                return followup;
            }
            let records = data.records.as_ref().and_then(|records| records.in_memory());
            let append = |records| append_from_leader(partition, log, epoch, records, now_ms);
            let followup = records.map_or(Followup::UpToDate, append);
            // A full disk may have rejected the records, and only these offsets let it delete older ones.
            if !matches!(followup, Followup::Backoff(_))
                || (log.dir().is_full() || must_defer_copy(partition, log))
                    && partition.leadership().epoch == epoch
            {
                log.set_committed(CommitLimit::UpTo(high_watermark));
                follow_log_start(log, log_start_offset);
            }
            followup
        }
        FollowerAction::Truncate { to } if must_recopy_instead(partition, log, to) => {
            restart(log, &leader, to, "compaction may have applied the removed records")
        }
        FollowerAction::Truncate { to } => {
            let end = own.end.0;
            let committed = log.high_watermark().0;
            tracing::info!(
                partition = %partition.topic_partition(), epoch = epoch.0, end, committed,
                "Truncating to offset {to}, where the log diverges from the leader's"
            );
            if log.dir().is_full() {
                // The truncation may have to wait for the space that this frees.
                follow_log_start(log, leader.start);
            }
            Followup::Truncate { to }
        }
        // This response may have been delayed while another fetcher completed the copy and rejoined the ISR.
        _ if leader.tags.must_recopy && partition.replication().is_in_sync_here => {
            Followup::Backoff(RETRY_BACKOFF)
        }
        FollowerAction::StartAt(_) if leader.tags.must_recopy => recopy(partition, log, &leader),
        FollowerAction::StartAt(offset) => {
            restart(log, &leader, offset, "no local record is known to match the leader's log")
        }
        FollowerAction::Bootstrap => {
            leader.tags.local_start.map_or(Followup::Backoff(RETRY_BACKOFF), Followup::Bootstrap)
        }
        FollowerAction::Wait(WaitReason::ForMetadata | WaitReason::ForLeader(_)) => {
            Followup::Backoff(RETRY_BACKOFF)
        }
    }
}

/// Discards a damaged log at the request of the leader.
fn recopy(partition: &Partition, log: &Arc<Log>, leader: &LeaderLog) -> Followup {
    let followup = restart(log, leader, Offset::MAX, "a segment is damaged");
    if followup == Followup::Advanced {
        partition.note_recopy();
    }
    followup
}

/// Keeps this log from missing tombstones or markers. Returns `None` if the records of the response may be appended.
fn check_tombstones(
    partition: &Partition,
    log: &Arc<Log>,
    leader: &LeaderLog,
    high_watermark: Offset,
) -> Option<Followup> {
    if leader.tags.is_tiered && !log.is_tiered() {
        // Until the metadata arrives, local compaction could remove the tombstone of an uploaded record.
        return Some(Followup::Backoff(RETRY_BACKOFF));
    }
    let removal_offset = leader.tags.removal_offset?;
    let epoch = leader.epoch;
    if partition.progress().is_copy_of(epoch) && log.removal_offset() >= removal_offset {
        // All local records are from this leader, which has removed no tombstone since the first of them.
        return None;
    }
    // A log that lacks committed records is in neither the ISR nor the ELR, so no election relies on it. The high
    // watermark of a restarted leader can be too old to show that, so the metadata counts too.
    let is_dispensable =
        log.log_end_offset() < high_watermark || !partition.replication().is_electable_here;
    if log.size() > 0 && is_dispensable {
        let cause = format!(
            "the leader has removed tombstones or transaction markers below offset {removal_offset}"
        );
        return Some(restart(log, leader, Offset::MAX, &cause));
    }
    let is_empty = log.size() == 0;
    let inherit =
        move |log: LogJob<'_>| truncation::inherit_removal_offset(log, removal_offset, epoch);
    if !run_job(log, "store the leader's removal offset", inherit) {
        return Some(Followup::Backoff(WRITE_FAILURE_BACKOFF));
    }
    if is_empty {
        partition.progress().begin_copy(epoch);
    }
    None
}

fn append_from_leader(
    partition: &Partition,
    log: &Arc<Log>,
    epoch: LeaderEpoch,
    records: &Bytes,
    now_ms: i64,
) -> Followup {
    if records.is_empty() {
        return Followup::UpToDate;
    }
    if must_defer_copy(partition, log) {
        return Followup::Backoff(WRITE_FAILURE_BACKOFF);
    }
    if !partition.replication().is_in_sync_here && log.size() == 0 {
        partition.progress().note_initial_copy();
    }
    match log.append_as_follower(records, epoch, now_ms) {
        Ok(_) => Followup::Advanced,
        Err(error) => {
            tracing::warn!(partition = %partition.topic_partition(), epoch = epoch.0, "Failed to append records from the leader: {error}");
            Followup::Backoff(WRITE_FAILURE_BACKOFF)
        }
    }
}

/// Empties the log and restarts it at the leader's log start offset. The old segments are kept as files if they have
/// committed records from `lost_from` on.
fn restart(log: &Arc<Log>, leader: &LeaderLog, lost_from: Offset, cause: &str) -> Followup {
    let offset = leader.start.unwrap_or_default();
    let epoch = leader.epoch;
    tracing::warn!(
        partition = %log.topic_partition(), epoch = epoch.0, end = log.log_end_offset().0,
        "Truncating the log fully and starting at offset {offset}: {cause}"
    );
    let job = move |log: LogJob<'_>| truncation::restart_copy(log, offset, lost_from, epoch);
    if run_job(log, "truncate the log fully", job) {
        return Followup::Advanced;
    }
    if log.dir().is_full() {
        // Unlike the truncation, this needs no free space.
        follow_log_start(log, leader.start);
    }
    Followup::Backoff(WRITE_FAILURE_BACKOFF)
}

/// Deletes the committed records below the leader's log start offset. A tiered log takes its start offset from the
/// metadata image instead.
fn follow_log_start(log: &Log, leader_start: Option<Offset>) {
    let start = leader_start.unwrap_or_default().min(log.high_watermark());
    if start > log.log_start_offset()
        && !log.is_tiered()
        && let Err(error) = log.delete_records_before(start)
    {
        tracing::warn!(log = %log.topic_partition(), "Failed to advance the log start offset: {error}");
    }
}

/// Runs `job`, logs its error, and returns whether it has succeeded.
fn run_job(
    log: &Arc<Log>,
    action: &str,
    job: impl FnOnce(LogJob<'_>) -> Result<(), ChangeError> + Send + 'static,
) -> bool {
    let result = log.run_job(job);
    if let Some(Err(error)) = &result {
        tracing::error!(partition = %log.topic_partition(), "Failed to {action}: {error}");
    }
    matches!(result, Some(Ok(())))
}
