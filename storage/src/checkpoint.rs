//! Advances the recovery point of a running log. It also saves a producer snapshot and the active segment's indexes
//! (see [`crate::segment::index_checkpoint`]), so that recovery scans only later appends.
//!
//! A checkpoint first captures a draft of this state. It saves the draft once a flush has passed it, so a log that is
//! flushed anyway needs no further fsync.
//!
//! Invariant: the saved state describes only durable records, and a truncation removes it.

use std::sync::Arc;

use protocol_codec::Offset;

use crate::commit::target::SyncTarget;
use crate::files::names;
use crate::log::{Log, Maintenance};
use crate::log_state::waiters::NotDurable;
use crate::producers;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment_change::{SegmentChange, StateChange};

/// The minimum number of new bytes for which the indexes are saved again.
pub(crate) const SAVE_BYTES_MIN: u64 = 1 << 20;

/// The new bytes must also be this fraction (1/n) of the segment, because its whole indexes are rewritten.
const SAVE_SHARE: u64 = 16;

/// Returns the bytes of the active segment that a recovery would have to scan, or 0 if it is unchanged since
/// startup.
pub(crate) fn bytes_since_checkpoint(log: &Log) -> u64 {
    let (base_offset, size) = active_position(log);
    let (opened, saved) = log.with_checkpoint(|state| (state.opened, state.saved));
    let saved = saved.filter(|(base, _)| *base == base_offset).map_or(0, |(_, size)| size);
    if opened == (base_offset, size) { 0 } else { size.saturating_sub(saved) }
}

fn active_position(log: &Log) -> (Offset, u64) {
    let segments = log.segment_list();
    segments.last().map(|active| (active.base_offset(), active.size())).unwrap_or_default()
}

/// Records the position after recovery. A log that stays there needs no checkpoint.
pub(crate) fn record_opened_position(log: &Log) {
    let position = active_position(log);
    log.with_checkpoint(|state| state.opened = position);
}

/// Works towards a checkpoint without an fsync: drafts one after `interval_bytes`, and saves it once it is durable.
/// Returns the bytes that were appended after a draft that still waits for a flush.
pub(crate) fn advance_checkpoint(log: &Log, interval_bytes: u64) -> Option<u64> {
    let maintenance = Maintenance::begin(log).ok()?;
    if log.with_checkpoint(|state| state.draft.is_none()) {
        draft_if_due(log, &maintenance, interval_bytes);
    }
    save_draft_if_durable(log, &maintenance);
    let drafted = log.with_checkpoint(|state| state.draft.as_ref().map(|draft| draft.size))?;
    Some(active_position(log).1.saturating_sub(drafted))
}

/// Flushes the log and saves its recovery state.
pub(crate) fn checkpoint(log: &Arc<Log>) -> Result<(), NotDurable> {
    if let Ok(maintenance) = Maintenance::begin(log) {
        draft_if_due(log, &maintenance, SAVE_BYTES_MIN);
    }
    let end = log.log_end_offset();
    // Unlike a full flush, this does not delay the commits of a log that uses the journal.
    <dyn SyncTarget>::flush_dirty(&**log)?;
    if log.recovery_point() < end {
        log.flush()?;
    }
    if let Ok(maintenance) = Maintenance::begin(log) {
        save_draft_if_durable(log, &maintenance);
    }
    Ok(())
}

/// Captures the current state as a draft if enough bytes have been appended since the last checkpoint.
fn draft_if_due(log: &Log, maintenance: &Maintenance<'_>, interval_bytes: u64) {
    if bytes_since_checkpoint(log) < interval_bytes.max(active_position(log).1 / SAVE_SHARE) {
        return;
    }
    if let Ok(Some(draft)) = maintenance.draft_checkpoint() {
        log.with_checkpoint(|state| state.draft = Some(draft));
    }
}

fn save_draft_if_durable(log: &Log, maintenance: &Maintenance<'_>) {
    let recovery_point = log.recovery_point();
    let draft = log.with_checkpoint(|state| state.draft.take_if(|it| it.offset <= recovery_point));
    let Some(draft) = draft else { return };
    let Ok(true) = maintenance.apply(SegmentChange::State(StateChange::SaveCheckpoint(&draft)))
    else {
        return;
    };
    let old = log.with_checkpoint(|state| {
        state.saved = Some((draft.base_offset, draft.size));
        state.snapshot.replace(draft.offset)
    });
    if let Some(old) =
        old.filter(|old| *old != draft.offset && !log.segment_offsets().contains(old))
    {
        producers::remove(log.fs(), &names::path(log.path(), old, SNAPSHOT_SUFFIX));
    }
}
