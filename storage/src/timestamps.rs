//! Offset lookup by timestamp, exact to the record even in compressed batches.

use protocol_codec::records::header::NO_TIMESTAMP;
use protocol_codec::records::{Batch, TimestampAndOffset};
use protocol_codec::{LeaderEpoch, Offset};

use crate::fs::Fs;
use crate::log::Log;
use crate::log_segments::LogSegments;
use crate::segment::scan::BatchAt;
use crate::segment::{Segment, SegmentError};

/// The result of a timestamp lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampLookup {
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub offset: Offset,
    /// The leader epoch of the record's batch, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Returns the first record with a timestamp of at least `timestamp`, if any. It searches from the local log start
/// offset to the log end offset; the caller applies the high watermark.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn offset_for_timestamp(
    log: &Log,
    timestamp: i64,
) -> Result<Option<TimestampLookup>, SegmentError> {
    log.with_segments(|segments| offset_in(segments, timestamp, log.local_log_start_offset()))
}

fn offset_in(
    segments: LogSegments<'_>,
    timestamp: i64,
    start_offset: Offset,
) -> Result<Option<TimestampLookup>, SegmentError> {
    for (segment, next_base) in segments.iter_from(0) {
        let is_before_start = next_base.is_some_and(|next| next <= start_offset);
        if is_before_start || segment.max_timestamp(segments.fs())?.timestamp < timestamp {
            continue;
        }
        let limit = segments.limit(segment, next_base, segments.end().offset)?;
        if limit == 0 {
            continue;
        }
        if let Some(found) = search(segments.fs(), segment, timestamp, start_offset, limit)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the first local record with the largest timestamp, or `None` if no record has one.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn max_timestamp_offset(log: &Log) -> Result<Option<TimestampLookup>, SegmentError> {
    log.with_segments(max_timestamp_in)
}

fn max_timestamp_in(segments: LogSegments<'_>) -> Result<Option<TimestampLookup>, SegmentError> {
    let mut best: Option<(&Segment, i64, u64)> = None;
    for (segment, next_base) in segments.iter_from(0) {
        let max = segment.max_timestamp(segments.fs())?.timestamp;
        if max > best.map_or(NO_TIMESTAMP, |(_, max, _)| max) {
            let limit = segments.limit(segment, next_base, segments.end().offset)?;
            best = Some((segment, max, limit));
        }
    }
    let Some((segment, max, limit)) = best else { return Ok(None) };
    let position = segment.position_for_timestamp(segments.fs(), max - 1, Offset::ZERO)?;
    let mut scan = segment.scan(segments.fs(), position.min(limit), limit)?;
    while let Some(at) = scan.next()? {
        if at.header.max_timestamp == max {
            let batch = segment.read_batch(segments.fs(), &at)?;
            let found = batch.view().max_timestamp_record();
            let found = found.map_err(|error| segment.corrupt(at.position, error))?;
            return Ok(found.map(|found| with_epoch(found, &batch)));
        }
    }
    Ok(None)
}

fn search(
    fs: &dyn Fs,
    segment: &Segment,
    timestamp: i64,
    start_offset: Offset,
    limit: u64,
) -> Result<Option<TimestampLookup>, SegmentError> {
    let position = segment.position_for_timestamp(fs, timestamp, start_offset)?;
    let mut scan = segment.scan(fs, position.min(limit), limit)?;
    while let Some(at) = scan.next()? {
        if at.header.max_timestamp < timestamp || at.header.last_offset() < start_offset.0 {
            continue;
        }
        let found = first_since(fs, segment, &at, timestamp, start_offset)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn first_since(
    fs: &dyn Fs,
    segment: &Segment,
    at: &BatchAt,
    timestamp: i64,
    start_offset: Offset,
) -> Result<Option<TimestampLookup>, SegmentError> {
    let batch = segment.read_batch(fs, at)?;
    let found = batch.view().first_since(timestamp, start_offset.0);
    let found = found.map_err(|error| segment.corrupt(at.position, error))?;
    Ok(found.map(|found| with_epoch(found, &batch)))
}

fn with_epoch(found: TimestampAndOffset, batch: &Batch) -> TimestampLookup {
    let TimestampAndOffset { timestamp, offset } = found;
    let leader_epoch = LeaderEpoch::from_wire(batch.header().partition_leader_epoch);
    TimestampLookup { timestamp, offset: Offset(offset), leader_epoch }
}
