//! Consumer lag of a log, excluding offsets that a consumer cannot read.

use protocol_codec::Offset;
use protocol_codec::records::{BatchHeader, TimestampType};
use storage_types::AbortedTxn;

use crate::log::Log;
use crate::log_segments::ReadError;

/// Largest lag that is checked for consisting only of transaction markers. A larger lag is assumed to include records.
const MARKERS_MAX: i64 = 100;

/// Read size that fits `MARKERS_MAX` markers of 78 bytes each.
const MARKER_BYTES_MAX: usize = 8 << 10;

/// The number of batches after which [`next_record`] returns without a result.
const SKIPPED_BATCHES_MAX: usize = 1_000;

/// The result of a search for the next record that a consumer has to process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRecord {
    /// The record's timestamp in milliseconds since the Unix epoch, which is negative if it has none.
    Timestamp(i64),
    /// There is no such record before this offset.
    NotBefore(Offset),
}

/// Returns the timestamp of a batch for a consumer at `from`, or `None` if the batch has no records for it.
///
/// This is the first record's timestamp if that record is unconsumed and the header has it, and otherwise the largest.
pub fn unconsumed_timestamp(header: &BatchHeader, from: Offset) -> Option<i64> {
    let attributes = header.attributes;
    if attributes.is_control() || header.records_count == 0 || header.last_offset() < from.0 {
        return None;
    }
    let has_first = from.0 <= header.base_offset
        && attributes.timestamp_type() == TimestampType::CreateTime
        && !attributes.has_delete_horizon();
    Some(if has_first { header.base_timestamp } else { header.max_timestamp })
}

/// Returns whether a batch belongs to one of the `aborted` transactions.
pub fn is_aborted(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    aborted.iter().any(|txn| {
        txn.producer_id.0 == header.producer_id
            && (txn.first_offset..=txn.last_offset).contains(&Offset(header.base_offset))
    })
}

/// Searches the batch headers in `from..to` for a record that is neither a marker nor aborted. A long search ends
/// before `to`, and can be continued at the returned offset.
///
/// # Errors
/// As for [`Log::read`].
pub fn next_record(log: &Log, from: Offset, to: Offset) -> Result<NextRecord, ReadError> {
    log.with_segments(|segments| {
        let start = segments.readable_index(from)?;
        let mut skipped = 0;
        for (segment, next_base) in segments.iter_from(start) {
            if segment.base_offset() >= to {
                break;
            }
            let limit = segments.limit(segment, next_base, segments.end().offset)?;
            let position = segment.position_before(segments.fs(), from)?;
            let mut scan = segment.scan(segments.fs(), position.min(limit), limit)?;
            while let Some(batch) = scan.next()? {
                let base = Offset(batch.header.base_offset);
                if base >= to || skipped == SKIPPED_BATCHES_MAX {
                    return Ok(NextRecord::NotBefore(base.min(to)));
                }
                if let Some(timestamp) = unconsumed_timestamp(&batch.header, from)
                    && !is_batch_aborted(log, &batch.header)?
                {
                    return Ok(NextRecord::Timestamp(timestamp));
                }
                skipped += usize::from(base >= from);
            }
        }
        Ok(NextRecord::NotBefore(to))
    })
}

fn is_batch_aborted(log: &Log, header: &BatchHeader) -> Result<bool, ReadError> {
    if !header.attributes.is_transactional() {
        return Ok(false);
    }
    let base = Offset(header.base_offset);
    Ok(is_aborted(header, &log.aborted_transactions(base, base + 1)?))
}

/// Returns the number of offsets from `committed` to the last stable offset, or 0 if they are all transaction
/// markers.
///
/// Clients never deliver markers, so many do not commit past them. Open transactions and deleted records do
/// not count as lag.
pub fn consumer_lag(log: &Log, committed: Offset) -> i64 {
    let committed = committed.max(log.log_start_offset());
    let end = log.last_stable_offset();
    let lag = end.0.saturating_sub(committed.0).max(0);
    if (1..=MARKERS_MAX).contains(&lag) && has_only_markers(log, committed, end) { 0 } else { lag }
}

fn has_only_markers(log: &Log, from: Offset, to: Offset) -> bool {
    let read = log.read(from, MARKER_BYTES_MAX, to, false);
    let Some(bytes) = read.ok().and_then(|slices| slices.to_bytes().ok()) else { return false };
    let mut rest = &*bytes;
    let mut next = from;
    while next < to {
        match BatchHeader::read(rest) {
            Ok(header) if header.attributes.is_control() => {
                next = Offset(header.last_offset()) + 1;
                rest = rest.get(header.size()..).unwrap_or_default();
            }
            _ => return false,
        }
    }
    true
}
