//! Compares a log with its remote range, and restores the state of uploaded records that a replica has lost.
//!
//! The remote range comes from the metadata image and is kept only in memory. The files and checkpoints of a log
//! describe only its local data, except for the leader epochs, which also cover the remote range.
//!
//! Invariant: a tiered log deletes a record only if it is below the log start offset, or if it is in the remote range,
//! the local log agrees with that range, and the broker has verified its bucket. Until [`Log::set_remote`] is called, it
//! therefore deletes no readable record.

mod export;
mod lost_markers;

pub use export::{
    Export, LocalSegment, export, export_after, local_segments, sealed_after, size_from,
    uploadable_end,
};
pub use lost_markers::{
    UploadedTransaction, has_uploaded_markers, may_commit_from, restore_markers,
    truncate_contradicting_markers,
};

use protocol_codec::{LeaderEpoch, Offset};

use crate::log::{Log, Maintenance};
use crate::log_state::snapshot::LogSnapshot;
use crate::log_state::start_offsets::RemoteRange;
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::producers;
use crate::segment::SegmentError;
use crate::segment_change::{ChangeError, SegmentChange, StateChange};

/// The relation between a local log and a remote range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAgreement {
    /// The local log continues the remote range.
    Agrees,
    /// The local log ends before the remote range does.
    Behind,
    /// The local log has a record of another leader epoch at the end of the remote range.
    Diverged,
    /// The local log starts after the end of the remote range. Its records are valid, but there is a gap before them.
    StartsLater,
}

impl RemoteAgreement {
    /// Returns whether a leader must restart its log at the end of the remote range.
    pub fn needs_reset(self) -> bool {
        matches!(self, Self::Behind | Self::Diverged)
    }
}

/// Compares the local log with `range`. It reads the disk only if the leader epochs differ.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn check_remote(log: &Log, range: &RemoteRange) -> Result<RemoteAgreement, SegmentError> {
    let agreement = compare_remote(&log.snapshot(), range);
    if agreement == RemoteAgreement::Diverged
        && log.with_segments(|segments| segments.is_in_gap(range.end_offset - 1))?
    {
        return Ok(RemoteAgreement::Agrees);
    }
    Ok(agreement)
}

/// Like [`check_remote`], but performs no I/O. Returns `None` if the log directory is hung, or if the leader
/// epochs differ, because only a read can distinguish a divergence from a gap that compaction has left.
pub fn try_check_remote(log: &Log, range: &RemoteRange) -> Option<RemoteAgreement> {
    Some(compare_remote(&log.snapshot_unless_hung()?, range))
        .filter(|it| *it != RemoteAgreement::Diverged)
}

fn compare_remote(snapshot: &LogSnapshot, range: &RemoteRange) -> RemoteAgreement {
    if snapshot.start.local().min(snapshot.end.offset) > range.end_offset {
        return RemoteAgreement::StartsLater;
    }
    if snapshot.end.offset < range.end_offset {
        return RemoteAgreement::Behind;
    }
    let remote = range.last_epoch.filter(|_| range.has_records());
    let local = snapshot.epochs.epoch_for_offset(range.end_offset - 1);
    if remote.zip(local).is_some_and(|(remote, local)| remote != local) {
        RemoteAgreement::Diverged
    } else {
        RemoteAgreement::Agrees
    }
}

/// Returns whether the leader epochs start before the first segment. Returns `false` if the directory is hung.
pub(crate) fn has_remote_epochs(log: &Log) -> bool {
    log.snapshot_unless_hung().is_some_and(|snapshot| {
        let first = snapshot.epochs.entries().first().zip(snapshot.segments.first());
        first.is_some_and(|(entry, segment)| entry.start_offset < segment.base_offset())
    })
}

/// Returns whether the log needs [`Log::restore_remote_epochs`], because recovery can rebuild only the leader epochs of
/// local records. Returns `false` if the directory is hung.
pub fn lacks_remote_epochs(log: &Log) -> bool {
    log.snapshot_unless_hung().is_some_and(|snapshot| snapshot.are_epochs_missing)
}

/// Returns whether this is a leader for which `epoch` may end among the remote records whose epochs it lacks.
/// [`Log::end_offset_for_epoch`] is then only an upper bound, which would hide a divergence.
pub fn is_epoch_end_unknown(log: &Log, epoch: LeaderEpoch) -> bool {
    let Some(range) = log.remote() else { return false };
    let snapshot = log.snapshot();
    // The in-sync followers of a log without local records have this epoch, and must not depend on the bucket.
    let ends_range = range.last_epoch == Some(epoch) && range.end_offset == snapshot.epochs_start;
    let is_earlier = snapshot.epochs.entries().first().is_none_or(|first| epoch < first.epoch);
    snapshot.commit.leader_epoch().is_some()
        && is_earlier
        && !ends_range
        && snapshot.are_epochs_missing
}

/// Returns whether the producer state covers all records in the bucket. It performs no I/O, and returns `false` if the
/// directory is hung.
///
/// A state that is rebuilt without a snapshot starts at the first local segment. It would accept the retries of earlier
/// records, and overlook their open transactions.
pub fn has_remote_producers(log: &Log) -> bool {
    log.snapshot_unless_hung().is_some_and(|snapshot| snapshot.are_producers_complete)
}

/// Replaces an incomplete producer state with the `snapshot` of a remote segment that ends at `offset`, and applies the
/// later local records. It does nothing unless the log continues the remote range and has all records from `offset` on.
///
/// It also does nothing on a leader, which would lose its marker fences and could not end the reopened transactions.
///
/// # Errors
/// Fails on an I/O error or corruption, or if the log is not writable.
pub fn restore_producers(log: &Log, offset: Offset, snapshot: &[u8]) -> Result<(), ChangeError> {
    let maintenance = Maintenance::begin(log)?;
    let Some(range) = log.remote() else { return Ok(()) };
    if has_remote_producers(log)
        || !(log.stored_start_offset()..=range.end_offset).contains(&offset)
        || check_remote(log, &range)? != RemoteAgreement::Agrees
    {
        return Ok(());
    }
    let mut state = ProducerStateManager::from_entries(snapshot::decode(snapshot)?);
    // Appends wait only for the replay of the records that arrive after this one.
    let offsets = offset..log.log_end_offset();
    producers::replay(log.fs(), &log.segment_list(), offsets.clone(), &mut state, &mut |_| {})?;
    if maintenance.apply(SegmentChange::State(StateChange::SetProducers {
        state,
        snapshot,
        offsets,
    }))? {
        tracing::info!(partition = %log.topic_partition(), "Restored the producer state from tiered storage");
    }
    Ok(())
}
