//! Verifies the batches of a segment against the offsets and the leader epochs of its log.

use std::ops::Range;
use std::sync::Arc;

use protocol_codec::Offset;

use crate::cleaner;
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::checksum_file;
use crate::fs::watch::{Latency, run_blocking};
use crate::log::Log;
use crate::log_segments::{LogSlices, ReadEnd, ReadError};
use crate::segment::health::{Damage, DamageKind};
use crate::segment::verify::{Expected, Verified};
use crate::segment::{Segment, SegmentError};

/// Verifying more bytes than this takes too long for a worker of an async runtime.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Like [`Log::read`]. If the log is replicated, it returns only whole batches that it has verified, and requests
/// the repair of an invalid one. Unlike [`Log::read`], it reads the records.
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
        let read = segments.read(offset, max_bytes, upper_bound, min_one_batch)?;
        verify_read(log, segments.list(), read, offset)
    })
}

/// Returns the verified batches from `offset` on for the [`patch`](super::patch()) of another replica, or none if this log
/// cannot supply them. Their size is at most `max_bytes`, unless the first batch is larger.
///
/// `offset` may precede the log start offset, because a patch also restores the deleted batches of the first segment.
pub fn read_for_patch(log: &Log, offset: Offset, max_bytes: usize) -> LogSlices {
    let slices = log.with_segments(|segments| {
        let read = segments.read_stored(offset, max_bytes, Offset::MAX, true)?;
        verify_read(log, segments.list(), read, offset)
    });
    slices.unwrap_or_default()
}

/// Returns the valid batches of a read from `offset`. Only a replicated log verifies them.
fn verify_read(
    log: &Log,
    segments: &[Arc<Segment>],
    (mut slices, end): (LogSlices, Option<ReadEnd>),
    offset: Offset,
) -> Result<LogSlices, ReadError> {
    let Some(end) = end.filter(|_| log.view().is_replicated) else { return Ok(slices) };
    // Each region is in another segment, and only empty segments lie between them.
    let last = end.segment.base_offset();
    let sources = segments.iter().filter(|it| it.base_offset() <= last && it.size() > 0);
    let mut sources: Vec<_> = sources.rev().take(slices.regions.len()).collect();
    sources.reverse();
    if slices.len() > INLINE_BYTES_MAX {
        run_blocking(Latency::Long, || keep_valid(log, &mut slices, &sources, offset))?;
    } else {
        keep_valid(log, &mut slices, &sources, offset)?;
    }
    Ok(slices)
}

/// Shortens `slices` to its valid batches. Fails if the first batch is invalid.
fn keep_valid(
    log: &Log,
    slices: &mut LogSlices,
    sources: &[&Arc<Segment>],
    offset: Offset,
) -> Result<(), SegmentError> {
    let mut next_offset = offset;
    let mut kept = LogSlices::default();
    for (mut region, segment) in slices.regions.drain(..).zip(sources) {
        let positions = region.position..region.position + region.len as u64;
        let verified = verify_batches(log, segment, positions, next_offset, &|_| true)?;
        region.len = (verified.position - region.position) as usize;
        next_offset = verified.next_offset;
        kept.regions.extend((region.len > 0).then_some(region));
        if let Some(finding) = verified.findings.first() {
            // A gap belongs to the segment before it.
            super::suspect(log, next_offset, next_offset + 1);
            let error = segment.corrupt(finding.position, &finding.reason);
            if kept.is_empty() {
                return Err(error);
            }
            slices.next_offset = None;
            break;
        }
    }
    slices.regions = kept.regions;
    Ok(())
}

/// Returns whether all batches of a segment are valid, and requests the repair of an invalid one. `pace` receives the
/// size of each batch, and returns whether to continue.
pub(crate) fn scrub_batches(
    log: &Log,
    segment: &Segment,
    pace: &dyn Fn(usize) -> bool,
) -> Result<bool, SegmentError> {
    let size = segment.size();
    let verified = verify_batches(log, segment, 0..size, segment.base_offset(), pace)?;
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
        verify_batches(log, segment, 0..size, base, &|_| !log.is_closed())?;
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
        has_bad_block: checksum_file(log.fs(), &path)
            .is_err_and(|error| error.kind() == std::io::ErrorKind::InvalidData),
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

/// Verifies the whole batches in `positions`, of which the first must contain `offset` unless the log is compacted.
fn verify_batches(
    log: &Log,
    segment: &Segment,
    positions: Range<u64>,
    offset: Offset,
    pace: &dyn Fn(usize) -> bool,
) -> Result<Verified, SegmentError> {
    // An append publishes its bytes before its offsets, and a snapshot waits until it has published both.
    let epochs = log.snapshot().epochs;
    let is_compacted = cleaner::may_be_compacted(log);
    let has_epochs = !segment.has_unordered_epochs();
    let expected = Expected {
        offsets: offset..end_offset_of(log, segment),
        end_position: positions.end,
        allows_gap: &|_| is_compacted,
        epoch_at: &|offset| epochs.epoch_for_offset(offset).filter(|_| has_epochs),
        ..Expected::segment(segment.base_offset())
    };
    segment
        .verify(log.fs(), positions.start, &expected, &mut |at, _| Ok(pace(at.header.size())))
        .inspect_err(|_| segment.suspect())
}
