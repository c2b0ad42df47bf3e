//! Truncates a follower's log that has diverged from the leader's, or restarts it at another offset.
//!
//! [`crate::partition_dir::truncation`] describes how the committed records that a truncation removes are kept.

use protocol_codec::{LeaderEpoch, Offset};

use crate::files::checkpoint::offsets::{CLEANER_CHECKPOINT, LOG_START_CHECKPOINT};
use crate::leader_epoch_cache::EpochEntry;
use crate::log::{Log, LogJob, Maintenance};
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::segment_change::{ChangeError, InheritedState, Restart, SegmentChange, StateChange};

/// Removes all records from `offset` on, including the whole batch that contains it. Returns whether any were removed.
///
/// The log then ends at that batch's base offset, whereas Kafka's ends at `offset` until a restart. Only a follower
/// truncates, so no waiter is affected.
///
/// # Errors
/// Fails if this is not a follower in `leader_epoch`, or on an I/O error or a full disk.
pub fn truncate_to(
    log: LogJob<'_>,
    offset: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<bool, ChangeError> {
    let maintenance = Maintenance::begin(&log)?;
    if log.segment_list().first().is_none_or(|first| first.base_offset() > offset) {
        drop(maintenance);
        return restart_copy(log, offset, offset, leader_epoch).map(|()| true);
    }
    let start_offset = log.stored_start_offset();
    let is_truncated = maintenance.apply(SegmentChange::Truncate { offset, leader_epoch })?;
    let end = log.log_end_offset().min(offset);
    // The cleaner may have set the first dirty offset during the truncation, which has lowered it to the new end.
    if is_truncated && (start_offset > end || log.first_dirty_offset() >= Some(end)) {
        lower_checkpoints(&log, end)?;
    }
    Ok(is_truncated)
}

/// Deletes all records and restarts the log at `offset`. It keeps the old segments in `*.log.cut-*` files if they have
/// a committed record at or after `lost_from`. Pass [`Offset::MAX`] if the leader has all records.
///
/// # Errors
/// The errors of [`truncate_to`].
pub fn restart_copy(
    log: LogJob<'_>,
    offset: Offset,
    lost_from: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    let restart = Restart { offset, lost_from, leader_epoch: Some(leader_epoch), inherited: None };
    Maintenance::begin(&log)?.apply(SegmentChange::Restart(restart))?;
    lower_checkpoints(&log, offset)
}

/// Deletes all local records and restarts the log at `offset`, with the `epochs` and the producer snapshot of the
/// records before it. The result is durable. A leader must become a follower for this call.
///
/// # Errors
/// The errors of [`truncate_to`], and `Snapshot` if the snapshot is corrupt.
pub fn reset(
    log: LogJob<'_>,
    offset: Offset,
    epochs: &[EpochEntry],
    producer_snapshot: Option<&[u8]>,
    leader_epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    let entries = producer_snapshot.map(snapshot::decode).transpose()?;
    let unknown = || ProducerStateManager::starting_at(offset);
    let state = InheritedState {
        epochs: epochs.iter().filter(|entry| entry.start_offset < offset).copied().collect(),
        producers: entries.map_or_else(unknown, ProducerStateManager::from_entries),
    };
    let restart = Restart {
        offset,
        lost_from: offset,
        leader_epoch: Some(leader_epoch),
        inherited: Some(state),
    };
    Maintenance::begin(&log)?.apply(SegmentChange::Restart(restart)).map(drop)
}

/// Durably raises the removal offset to that of the leader whose log this one is about to copy.
///
/// # Errors
/// Fails if this is not a follower in `leader_epoch`, or on an I/O error or a full disk.
pub fn inherit_removal_offset(
    log: LogJob<'_>,
    offset: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    Maintenance::begin(&log)?
        .apply(SegmentChange::State(StateChange::RaiseRemovalOffset { offset, leader_epoch }))
        .map(drop)
}

/// Lowers the log's entries in the log start offset and cleaner checkpoints to `offset`. After a crash, higher entries
/// would hide the records that follow a truncation, or declare them compacted.
fn lower_checkpoints(log: &Log, offset: Offset) -> Result<(), ChangeError> {
    for name in [LOG_START_CHECKPOINT, CLEANER_CHECKPOINT] {
        log.dir().write_checkpoint(log.fs(), name, |current| {
            let mut offsets = current.clone();
            if let Some(entry) = offsets.get_mut(log.topic_partition()) {
                entry.offset = offset.min(entry.offset);
            }
            offsets
        });
    }
    log.failure().map_or(Ok(()), |error| Err(error.into()))
}
