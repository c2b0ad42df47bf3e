//! Verifies the batches of a segment against the offsets and the leader epochs of its log.

use protocol_codec::Offset;

use crate::cleaner;
use crate::files::names::LOG_SUFFIX;
use crate::log::Log;
use crate::log_segments::{LogSlices, ReadError};
use crate::segment::health::{Damage, DamageKind};
use crate::segment::verify::Verified;
use crate::segment::{Segment, SegmentError};

/// Like [`Log::read`], but a replicated log verifies recent batches too, and therefore returns only whole ones.
///
/// # Errors
/// The errors of [`Log::read`].
pub fn read_checked(
    log: &Log,
    offset: Offset,
    max_bytes: usize,
    upper_bound: Offset,
    min_one_batch: bool,
) -> Result<LogSlices, ReadError> {
    log.with_segments(|segments| {
        let segments = segments.verifying_recent(log.view().is_replicated);
        Ok(segments.read(offset, max_bytes, upper_bound, min_one_batch)?.0)
    })
}

/// Returns the verified batches from `offset` on for the [`patch`](super::patch()) of another replica, or none if this log
/// cannot supply them. Their size is at most `max_bytes`, unless the first batch is larger.
///
/// `offset` may precede the log start offset, because a patch also restores the deleted batches of the first segment.
pub fn read_for_patch(log: &Log, offset: Offset, max_bytes: usize) -> LogSlices {
    let read = log.with_segments(|segments| {
        segments.verifying_recent(true).read_stored(offset, max_bytes, Offset::MAX, true)
    });
    read.map(|(slices, _)| slices).unwrap_or_default()
}

/// Returns whether all batches of a segment are valid, and requests the repair of an invalid one. `pace` receives the
/// size of each batch, and returns whether to continue.
pub(crate) fn scrub_batches(
    log: &Log,
    segment: &Segment,
    pace: &dyn Fn(usize) -> bool,
) -> Result<bool, SegmentError> {
    let size = segment.size();
    let verified = verify_batches(log, segment, size, pace)?;
    segment.note_scrubbed(verified.findings.is_empty());
    Ok(verified.position == size)
}

/// Verifies the active segment and the leader epochs, which have no checksums, and requests any necessary repair.
/// `pace` is that of [`scrub_batches`].
pub(crate) fn scrub_unsealed(log: &Log, pace: &dyn Fn(usize) -> bool) -> Result<(), SegmentError> {
    let segments = log.segment_list();
    if let Some(active) = segments.last().filter(|active| active.size() > 0) {
        scrub_batches(log, active, pace)?;
    }
    let epochs = log.snapshot().epochs;
    let start = log.local_log_start_offset();
    let edges = epochs.entries().iter().flat_map(|it| [it.start_offset - 1, it.start_offset]);
    for offset in edges.filter(|offset| *offset >= start) {
        if let Err(ReadError::Segment(error @ SegmentError::Io { .. })) =
            read_checked(log, offset, 1, Offset::MAX, true)
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Returns the first damaged range of a segment. `recorded_bytes` is its size according to `barnabas-sealed`, and
/// `differs` is true if it does not match its checksum there.
pub(crate) fn find_damage(
    log: &Log,
    segment: &Segment,
    recorded_bytes: Option<u64>,
    differs: bool,
) -> Result<Option<Damage>, SegmentError> {
    let base = segment.base_offset();
    let end = log.snapshot().end;
    let path = segment.path(LOG_SUFFIX);
    let is_active = end.segment_base == base;
    let size = if is_active { end.position } else { segment.size() };
    let end_offset = if is_active { end.offset } else { end_offset_of(log, segment) };
    let Verified { position, next_offset, findings } =
        verify_batches(log, segment, size, &|_| !log.is_closed())?;
    let is_compacted = cleaner::may_be_compacted(log);
    let missing = || format!("the offsets from {next_offset} to {end_offset} are missing");
    // Compaction writes new indexes, so an entry for a missing offset proves a loss too.
    let was_longer = || match recorded_bytes {
        Some(bytes) => bytes > size,
        None => segment.is_indexed_from(next_offset),
    };
    let (kind, reason) = match findings.into_iter().next() {
        Some(finding) => (finding.kind, finding.reason),
        // The log has been closed.
        None if position < size => return Ok(None),
        None if next_offset < end_offset && was_longer() => (DamageKind::Invalid, missing()),
        None if next_offset < end_offset && !is_compacted => (DamageKind::Gap, missing()),
        // Without compaction, the checks above cover every byte of the open file, so the checksum is outdated.
        None if differs && (is_compacted || !log.fs().exists(&path).unwrap_or(false)) => {
            return Ok(Some(Damage::unlocated(size, base..end_offset)));
        }
        None => return Ok(None),
    };
    let next_valid = segment.find_valid_batch(log.fs(), position + 1, next_offset)?;
    let (end_position, end_offset) = match next_valid.filter(|valid| *valid < size) {
        Some(valid) => {
            let batch = segment.scan(log.fs(), valid, size)?.next()?;
            (valid, batch.map_or(end_offset, |batch| Offset(batch.header.base_offset)))
        }
        None if is_active => (size, end_offset),
        None => (recorded_bytes.map_or(u64::MAX, |bytes| bytes.max(size)), end_offset),
    };
    Ok(Some(Damage {
        positions: position..end_position,
        offsets: next_offset..end_offset,
        next: (position, next_offset),
        kind,
        reason,
    }))
}

/// Returns the base offset of the segment after `segment`, or the log end offset.
fn end_offset_of(log: &Log, segment: &Segment) -> Offset {
    let end = log.log_end_offset();
    let segments = log.segment_list();
    let after = segments.partition_point(|it| it.base_offset() <= segment.base_offset());
    segments.get(after).map_or(end, |next| next.base_offset())
}

/// Verifies the first `size` bytes of a segment.
fn verify_batches(
    log: &Log,
    segment: &Segment,
    size: u64,
    pace: &dyn Fn(usize) -> bool,
) -> Result<Verified, SegmentError> {
    let base = segment.base_offset();
    log.with_segments(|segments| segments.verify(segment, 0..size, base, Offset::ZERO, pace))
}
