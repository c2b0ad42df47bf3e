//! Filters the records of one batch during compaction and rewrites the batch.
//!
//! A record is retained if it is the latest for its key in the mapped range, or lies after that range. A tombstone is
//! retained until the batch's delete horizon passes (KIP-534); the first cleaning that sees it stores the horizon in
//! the base timestamp. Tombstones after a batch that is too large to decompress are retained. While a replica is
//! outside the ISR, tombstones and transaction markers are retained too: it may lack them and later become leader with
//! the records that they deleted or aborted.
//!
//! A rewritten batch keeps its offset range, sequences, producer, leader epoch and compression. An emptied batch is
//! dropped, except that the last batch of an active producer remains as a header, so that a restart recovers the
//! sequence. A fully retained batch is not rewritten.
//!
//! Unlike in Kafka, the headers of an idempotent producer's four preceding batches remain too. They may still be in
//! flight, and a replica that copies the compacted log must recognize their retries.
//!
//! Otherwise the output matches Kafka's byte for byte, except for compressed records, which depend on the
//! compressor.

use std::collections::HashMap;

use protocol_codec::records::compression::{CompressError, DecompressError, compress};
use protocol_codec::records::control::{ControlRecordType, control_type};
use protocol_codec::records::header::NO_TIMESTAMP;
use protocol_codec::records::varint::{
    VarintError, read_varint, read_varlong, varlong_len, write_varint, write_varlong,
};
use protocol_codec::records::{
    Attributes, BATCH_OVERHEAD, BatchHeader, BatchView, Compression, LOG_OVERHEAD, MalformedRecord,
    PlainRecords, RecordView, TimestampType,
};
use protocol_codec::{Offset, ProducerId};
use storage_types::{AbortedTxn, Compaction};
use thiserror::Error;

use super::obsolete::FilterState;
use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::cleaner::log_summary::LastRecord;
use crate::clock_reading::ClockReading;

/// Control records are tiny, and never compressed by Kafka.
const CONTROL_BYTES_MAX: usize = 1 << 20;

/// The inputs that are the same for all batches of a cleaning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FilterRules<'a> {
    pub(crate) map: &'a OffsetMap,
    pub(crate) last_records: &'a HashMap<ProducerId, LastRecord>,
    pub(crate) high_watermark: Offset,
    /// All replicas are in the ISR, so they have every record below the high watermark.
    pub(crate) replicas_in_sync: bool,
    pub(crate) delete_retention_ms: i64,
    pub(crate) now: ClockReading,
    /// Maximum decompressed size of the records of one batch.
    pub(crate) decompressed_bytes_max: usize,
}

impl FilterRules<'_> {
    /// Returns whether the batch must be retained even if it has no records.
    fn retains_empty(&self, header: &BatchHeader) -> bool {
        let is_needed =
            self.last_records.get(&ProducerId(header.producer_id)).is_some_and(|last| {
                // Only completed transactions are cleaned, and their batches are no longer retried.
                let is_retriable = !header.attributes.is_transactional()
                    && last.retriable_from.is_some_and(|from| Offset(header.base_offset) >= from);
                is_retriable
                    || last.last_data_offset.map_or_else(
                        || {
                            header.attributes.is_control()
                                && header.producer_epoch == last.producer_epoch
                        },
                        |offset| Offset(header.last_offset()) == offset,
                    )
            });
        header.has_producer_id() && is_needed || Offset(header.next_offset()) == self.high_watermark
    }

    /// Returns whether the tombstones or the marker of the batch may be deleted.
    pub(super) fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        // The horizon itself may lie after a jump of the clock although it was set before.
        let set_ms = header.base_timestamp.saturating_sub(self.delete_retention_ms);
        header.attributes.has_delete_horizon()
            && self.now.age_ms(set_ms) >= self.delete_retention_ms
            && self.replicas_in_sync
    }

    /// Returns whether every record of a data batch was mapped and is superseded by a later record.
    pub(crate) fn are_superseded(&self, header: &BatchHeader) -> bool {
        !header.attributes.is_control()
            && self.map.is_superseded(Offset(header.base_offset), Offset(header.last_offset()))
    }
}

/// An error that makes a batch, and therefore its partition, uncleanable.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum FilterError {
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    #[error(transparent)]
    Compress(#[from] CompressError),
    #[error(transparent)]
    Malformed(#[from] MalformedRecord),
    #[error("{0}")]
    StateRecord(String),
    #[error("the batch would exceed 2147483647 bytes")]
    TooLarge,
}

impl From<VarintError> for FilterError {
    fn from(error: VarintError) -> Self {
        Self::Malformed(error.into())
    }
}

/// The part of a batch that survives filtering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Retained {
    #[default]
    Nothing,
    /// The batch is unchanged. Nothing was written to the output.
    Whole,
    /// A rewritten batch with this header was written to the output.
    Rewritten(BatchHeader),
}

/// The result of filtering one batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FilterResult {
    pub(crate) retained: Retained,
    pub(crate) records_read: u64,
    pub(crate) records_kept: u64,
    /// Number of records without a key. They are invalid in a compacted log and are dropped.
    pub(crate) keyless: u64,
    /// An aborted transaction that belongs in the transaction index of the cleaned segment.
    pub(crate) aborted: Option<AbortedTxn>,
}

/// A retained record and its byte range within the batch's records.
#[derive(Clone, Copy, Debug)]
struct RetainedRecord {
    start: usize,
    end: usize,
    timestamp: i64,
    offset: Offset,
    is_tombstone: bool,
    /// The log's compaction filter allows discarding the record.
    is_obsolete: bool,
    /// The key hash, if the record still has to be looked up in the offset map.
    lookup_hash: Option<[u64; 2]>,
}

/// The decision for a record before any offset map lookup.
enum RecordRetention {
    Discard,
    Retain,
    /// Depends on the offset map's entry for this key hash.
    Lookup([u64; 2]),
}

/// The decision for a batch as a whole, made before its records are read.
struct BatchRetention {
    discard_records: bool,
    /// Retain the header even if no record is retained.
    retain_empty: bool,
    /// The batch is a marker whose transaction has no data left.
    can_discard_marker: bool,
}

/// Filters the batches of one cleaning in log order, reusing its buffers.
#[derive(Debug, Default)]
pub(crate) struct BatchFilter {
    /// An earlier batch was too large to inspect and was retained. It may contain any key, so deleting a later
    /// tombstone could resurrect that key.
    has_skipped_batch: bool,
    pub(super) custom: Option<FilterState>,
    kept: Vec<RetainedRecord>,
    plain: Vec<u8>,
}

impl BatchFilter {
    /// Returns `None` if the log must not be compacted.
    pub(super) fn new(compaction: &Compaction) -> Option<Self> {
        let custom = match compaction {
            Compaction::ByKey => None,
            Compaction::NeedsFilter => return None,
            Compaction::Filtered(filter) => Some(FilterState::new(filter.clone())),
        };
        Some(Self { custom, ..Self::default() })
    }

    /// Filters `batch` and appends the result to `out`, unless the batch is unchanged.
    pub(crate) fn filter(
        &mut self,
        batch: &BatchView<'_>,
        rules: &FilterRules<'_>,
        transactions: &mut CleanedTransactions,
        out: &mut Vec<u8>,
    ) -> Result<FilterResult, FilterError> {
        let header = batch.header();
        let mut result = FilterResult::default();
        let decision = check_batch_retention(batch, rules, transactions, &mut result)?;
        if decision.discard_records && !decision.retain_empty {
            return Ok(result);
        }
        let records = match bounded_records(batch, rules.decompressed_bytes_max) {
            Err(DecompressError::TooLarge { .. }) => {
                self.has_skipped_batch |= !decision.discard_records;
                result.retained =
                    if decision.discard_records { empty(header, out) } else { Retained::Whole };
                return Ok(result);
            }
            records => records?,
        };
        let has_tombstone = self.select_records(header, &records, rules, &decision, &mut result)?;
        if self.kept.is_empty() {
            if decision.retain_empty {
                result.retained = empty(header, out);
            }
            return Ok(result);
        }
        let had_horizon = header.attributes.has_delete_horizon();
        let needs_horizon = (has_tombstone || decision.can_discard_marker) && !had_horizon;
        if result.records_kept == result.records_read && !needs_horizon {
            result.retained = Retained::Whole;
            return Ok(result);
        }
        // If the horizon overflows, tombstones are retained forever.
        let new_horizon = rules.now.latest_ms.checked_add(rules.delete_retention_ms);
        let horizon = if had_horizon {
            Some(header.base_timestamp)
        } else {
            new_horizon.filter(|_| needs_horizon)
        };
        result.retained =
            Retained::Rewritten(self.rewrite(header, records.bytes(), horizon, out)?);
        Ok(result)
    }

    /// Like `filter`, for a data batch whose records are all superseded. Needs only the header.
    pub(crate) fn filter_superseded(
        header: &BatchHeader,
        rules: &FilterRules<'_>,
        transactions: &mut CleanedTransactions,
        out: &mut Vec<u8>,
    ) -> FilterResult {
        transactions.on_batch(header);
        let retains_empty = rules.retains_empty(header);
        let left = if retains_empty { empty(header, out) } else { Retained::Nothing };
        let records_read = u64::try_from(header.records_count).unwrap_or(0);
        FilterResult { retained: left, records_read, ..FilterResult::default() }
    }

    /// Collects the records to retain. Returns whether they include a tombstone, or a record that acts as one.
    fn select_records(
        &mut self,
        header: &BatchHeader,
        records: &PlainRecords<'_>,
        rules: &FilterRules<'_>,
        decision: &BatchRetention,
        result: &mut FilterResult,
    ) -> Result<bool, FilterError> {
        self.kept.clear();
        let discard_tombstones = rules.is_past_horizon(header) && !self.has_skipped_batch;
        let total_len = records.bytes().len();
        let mut rest = records.bytes();
        for _ in 0..header.records_count {
            let start = total_len - rest.len();
            let record = RecordView::read(&mut rest)?;
            result.records_read += 1;
            let is_control = header.attributes.is_control();
            let offset = Offset(header.offset_of(record.offset_delta));
            let mut key = record.key;
            let mut is_obsolete = false;
            if let Some(custom) = self.custom.as_mut().filter(|_| !is_control) {
                is_obsolete = custom.is_obsolete(header, &record);
                if key.is_none() {
                    if is_obsolete {
                        continue;
                    }
                    key = Some(custom.implicit_key(offset));
                }
            }
            result.keyless += u64::from(!is_control && key.is_none());
            let is_tombstone = record.value.is_none();
            let is_expired = is_tombstone && discard_tombstones;
            let lookup_hash = match record_retention(offset, key, is_expired, rules) {
                _ if decision.discard_records => continue,
                _ if is_control => None,
                RecordRetention::Discard => continue,
                RecordRetention::Retain => None,
                RecordRetention::Lookup(hash) => Some(hash),
            };
            self.kept.push(RetainedRecord {
                start,
                end: total_len - rest.len(),
                timestamp: header.timestamp_of(record.timestamp_delta),
                offset,
                is_tombstone,
                is_obsolete,
                lookup_hash,
            });
        }
        if !rest.is_empty() {
            return Err(MalformedRecord::TrailingRecords(rest.len()).into());
        }
        self.drop_superseded(rules.map);
        let has_replacement = self.drop_obsolete(header, rules);
        result.records_kept = self.kept.len() as u64;
        Ok(has_replacement || self.kept.iter().any(|record| record.is_tombstone))
    }

    /// Drops the records that are not the latest for their key.
    fn drop_superseded(&mut self, map: &OffsetMap) {
        map.prefetch(self.kept.iter().filter_map(|record| record.lookup_hash));
        self.kept.retain(|record| {
            let last = record.lookup_hash.and_then(|hash| map.get(hash));
            let Some(replacement) = last.filter(|last| record.offset < *last) else { return true };
            if let Some(custom) = &mut self.custom {
                custom.add_replacement(replacement);
            }
            false
        });
    }

    /// Drops the obsolete records that no replica needs. Returns whether a retained record has replaced another one
    /// in this cleaning.
    fn drop_obsolete(&mut self, header: &BatchHeader, rules: &FilterRules<'_>) -> bool {
        let Some(custom) = &self.custom else { return false };
        let is_replacement = |record: &RetainedRecord| custom.is_replacement(record.offset);
        if rules.replicas_in_sync && !self.has_skipped_batch {
            if !header.attributes.has_delete_horizon() {
                self.kept.retain(|record| !record.is_obsolete || is_replacement(record));
            } else if rules.is_past_horizon(header) {
                self.kept.retain(|record| !record.is_obsolete);
            }
        }
        self.kept.iter().any(is_replacement)
    }

    /// Writes a batch of the retained records.
    fn rewrite(
        &mut self,
        header: &BatchHeader,
        records: &[u8],
        horizon: Option<i64>,
        out: &mut Vec<u8>,
    ) -> Result<BatchHeader, FilterError> {
        let first = self.kept.first().map_or(NO_TIMESTAMP, |record| record.timestamp);
        let base_timestamp = horizon.unwrap_or(first);
        debug_assert!(header.attributes.compression().is_ok(), "the records have been decoded");
        let compression = header.attributes.compression().unwrap_or_default();
        let start = out.len();
        out.extend_from_slice(&[0; BATCH_OVERHEAD]);
        if compression == Compression::None {
            write_records(&self.kept, records, base_timestamp, out)?;
        } else {
            self.plain.clear();
            write_records(&self.kept, records, base_timestamp, &mut self.plain)?;
            compress(compression, None, &self.plain, out)?;
        }
        let latest = self.kept.iter().map(|record| record.timestamp).fold(NO_TIMESTAMP, i64::max);
        let max_timestamp = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => latest,
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let attributes =
            header.attributes.without_unused_bits().with_delete_horizon(horizon.is_some());
        let count = i32::try_from(self.kept.len()).map_err(|_| FilterError::TooLarge)?;
        let new = BatchHeader {
            attributes,
            base_timestamp,
            max_timestamp,
            records_count: count,
            ..*header
        };
        finish(new, start, out).ok_or(FilterError::TooLarge)
    }
}

/// Returns the records of a batch, unless they or the filter's notes about them would take more than `limit` bytes.
/// A note is several times as large as an empty record.
pub(super) fn bounded_records<'a>(
    batch: &BatchView<'a>,
    limit: usize,
) -> Result<PlainRecords<'a>, DecompressError> {
    let count = usize::try_from(batch.header().records_count).unwrap_or(0);
    if count > limit / size_of::<RetainedRecord>() {
        return Err(DecompressError::TooLarge { limit });
    }
    batch.plain_records(limit)
}

/// Decides the retention of the whole batch and updates the transaction state.
fn check_batch_retention(
    batch: &BatchView<'_>,
    rules: &FilterRules<'_>,
    transactions: &mut CleanedTransactions,
    result: &mut FilterResult,
) -> Result<BatchRetention, FilterError> {
    let header = batch.header();
    let mut can_discard_marker = false;
    let discard_records = if header.attributes.is_control() {
        let decision = transactions.on_control(header, control_kind(batch)?);
        result.aborted = decision.aborted;
        can_discard_marker = decision.can_discard;
        can_discard_marker && rules.is_past_horizon(header)
    } else {
        transactions.on_batch(header)
    };
    let retain_empty = rules.retains_empty(header);
    Ok(BatchRetention { discard_records, retain_empty, can_discard_marker })
}

/// Returns the type of a control batch, or `None` if the batch is empty.
pub(crate) fn control_kind(
    batch: &BatchView<'_>,
) -> Result<Option<ControlRecordType>, FilterError> {
    let records = batch.plain_records(CONTROL_BYTES_MAX)?;
    let Some(record) = records.iter().next() else { return Ok(None) };
    // An unreadable key counts as an unknown control type.
    Ok(Some(control_type(&record?).unwrap_or(ControlRecordType::Unknown(-1))))
}

fn record_retention(
    offset: Offset,
    key: Option<&[u8]>,
    is_expired_tombstone: bool,
    rules: &FilterRules<'_>,
) -> RecordRetention {
    if Some(offset) > rules.map.latest_offset() {
        return RecordRetention::Retain;
    }
    let Some(key) = key else { return RecordRetention::Discard };
    if is_expired_tombstone {
        return RecordRetention::Discard;
    }
    match rules.map.is_newest(offset) {
        Some(true) => RecordRetention::Retain,
        Some(false) => RecordRetention::Discard,
        None => RecordRetention::Lookup(rules.map.hash(key)),
    }
}

/// Writes the records with new timestamp deltas, the only field that depends on the rewritten header.
fn write_records(
    kept: &[RetainedRecord],
    records: &[u8],
    base_timestamp: i64,
    out: &mut Vec<u8>,
) -> Result<(), FilterError> {
    for record in kept {
        let mut body = records.get(record.start..record.end).unwrap_or_default();
        read_varint(&mut body)?;
        let mut body = body.get(1..).unwrap_or_default();
        read_varlong(&mut body)?;
        let delta = record.timestamp.wrapping_sub(base_timestamp);
        let len = 1 + varlong_len(delta) + body.len();
        write_varint(out, i32::try_from(len).map_err(|_| FilterError::TooLarge)?);
        // Record attributes are unused; Kafka writes zero.
        out.push(0);
        write_varlong(out, delta);
        out.extend_from_slice(body);
    }
    Ok(())
}

/// Reduces a batch to its header. Returns `Whole` if it already was just that header.
fn empty(header: &BatchHeader, out: &mut Vec<u8>) -> Retained {
    let start = out.len();
    let new = write_empty(header, out);
    if new == *header {
        out.truncate(start);
        return Retained::Whole;
    }
    Retained::Rewritten(new)
}

/// Writes an empty batch.
fn write_empty(header: &BatchHeader, out: &mut Vec<u8>) -> BatchHeader {
    let kept = header.attributes;
    let attributes = Attributes::default()
        .with_timestamp_type(kept.timestamp_type())
        .with_transactional(kept.is_transactional())
        .with_control(kept.is_control());
    let empty =
        BatchHeader { attributes, base_timestamp: NO_TIMESTAMP, records_count: 0, ..*header };
    let start = out.len();
    out.extend_from_slice(&[0; BATCH_OVERHEAD]);
    // A header always fits.
    finish(empty, start, out).unwrap_or(empty)
}

/// Sets the length and checksum, and writes the header at `start`, in front of the records.
fn finish(mut header: BatchHeader, start: usize, out: &mut [u8]) -> Option<BatchHeader> {
    let (head, payload) = out.get_mut(start..)?.split_first_chunk_mut::<BATCH_OVERHEAD>()?;
    let length = BATCH_OVERHEAD - LOG_OVERHEAD + payload.len();
    header.batch_length = i32::try_from(length).ok()?;
    header.crc = header.checksum(payload);
    *head = header.to_bytes();
    Some(header)
}

#[cfg(test)]
mod tests;
