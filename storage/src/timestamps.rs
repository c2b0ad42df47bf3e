//! Offset lookup by timestamp, exact to the record even in compressed batches.

use std::sync::Arc;

use protocol_codec::records::header::NO_TIMESTAMP;
use protocol_codec::records::{Batch, BatchView, ReadError, TimestampAndOffset};
use protocol_codec::{LeaderEpoch, Offset};

use crate::log::Log;
use crate::log_segments::LogSegments;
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
        if is_before_start || max_timestamp(segments, segment)? < timestamp {
            continue;
        }
        let pick = |batch: &BatchView<'_>| batch.first_since(timestamp, start_offset.0);
        if let Some(found) = search(segments, (segment, next_base), timestamp, start_offset, &pick)?
        {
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
    let mut best = None;
    let mut largest = NO_TIMESTAMP;
    for (segment, next_base) in segments.iter_from(0) {
        let max = max_timestamp(segments, segment)?;
        if max > largest {
            largest = max;
            best = Some((segment, next_base));
        }
    }
    let Some(best) = best else { return Ok(None) };
    search(segments, best, largest, Offset::ZERO, &|batch| batch.max_timestamp_record())
}

fn max_timestamp(segments: LogSegments<'_>, segment: &Segment) -> Result<i64, SegmentError> {
    segment.ensure_complete()?;
    Ok(segment.max_timestamp(segments.fs())?.timestamp)
}

/// Returns the first record that `pick` selects in the batches from `start_offset` on that reach `timestamp`.
fn search(
    segments: LogSegments<'_>,
    (segment, next_base): (&Arc<Segment>, Option<Offset>),
    timestamp: i64,
    start_offset: Offset,
    pick: &dyn Fn(&BatchView<'_>) -> Result<Option<TimestampAndOffset>, ReadError>,
) -> Result<Option<TimestampLookup>, SegmentError> {
    let fs = segments.fs();
    let limit = segments.limit(segment, next_base, segments.end().offset)?;
    if limit == 0 {
        return Ok(None);
    }
    let start = segment.position_for_timestamp(fs, timestamp, start_offset)?.min(limit);
    let mut scan = segment.scan(fs, start, limit)?;
    let mut found = None;
    let mut end = start;
    while found.is_none()
        && let Some(at) = scan.next()?
    {
        end = at.end();
        if at.header.max_timestamp >= timestamp && at.header.last_offset() >= start_offset.0 {
            let batch = segment.read_batch(fs, &at)?;
            let picked =
                pick(&batch.view()).map_err(|error| segment.corrupt(at.position, error))?;
            found = picked.map(|picked| with_epoch(picked, &batch));
        }
    }
    // A damaged header may have hidden an earlier record.
    let first = start_offset.max(segment.base_offset());
    segments.ensure_valid(segment, start..end, first, Offset::ZERO)?;
    Ok(found)
}

fn with_epoch(found: TimestampAndOffset, batch: &Batch) -> TimestampLookup {
    let TimestampAndOffset { timestamp, offset } = found;
    let leader_epoch = LeaderEpoch::from_wire(batch.header().partition_leader_epoch);
    TimestampLookup { timestamp, offset: Offset(offset), leader_epoch }
}
