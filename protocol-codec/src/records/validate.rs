//! Validation of a produced batch before it is appended.
//!
//! The checks and their order follow Kafka 4.4 (`ProduceRequest`, `UnifiedLog` and `LogValidator`), and the Java
//! consumer can read every accepted batch. Kafka stores some batches that consumers cannot read completely. Those with
//! wrong offset deltas or trailing bytes are repaired (`repair.rs`). Those with corrupt compressed data or inconsistent
//! record sizes are rejected. A payload that cannot be decompressed gets `INVALID_RECORD`, where Kafka returns
//! `UNKNOWN_SERVER_ERROR`.
//!
//! Validating a well-formed batch does not allocate. Records are read in place or, if compressed, through a fixed
//! window.

use std::fmt::Display;
use std::ops::ControlFlow;

use bytes::Bytes;
use thiserror::Error;

use super::batch::{Batch, BatchView};
use super::compression::DecompressError;
use super::header::{BatchError, BatchHeader, Compression, TimestampType};
use super::stream::{self, DecompressLimits, PayloadSizes, ReadError};
use super::validated::ValidatedBatch;
use crate::ErrorCode;
use check::RecordCheck;
use recompress::recompress;
use repair::repair;

mod check;
mod plain;
mod recompress;
mod repair;

/// The smallest batch length in any message format. Kafka does not treat shorter data as a batch.
const MIN_LENGTH_OF_ANY_MAGIC: i32 = 14;
/// The first version of Produce that may carry zstd (KIP-110).
const ZSTD_FROM_VERSION: i16 = 7;

/// How thoroughly compressed batches are validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressedCheck {
    /// Decompresses and checks every record.
    #[default]
    Records,
    /// The header and the checksum only (`barnabas.validate.compressed=header`).
    Header,
}

/// The topic configs and request properties that a produced batch is validated against.
#[derive(Clone, Debug)]
pub struct ProduceRules {
    /// Version of the Produce request. zstd needs at least 7.
    pub produce_version: i16,
    /// `max.message.bytes`: bytes of a batch, header included.
    pub max_message_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how much older than now a record may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how much newer than now a record may be.
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` has `compact`: every record needs a key.
    pub compacted: bool,
    /// `max.decompressed.message.bytes`: bytes of one record of a compressed batch.
    pub max_record_bytes: usize,
    /// Limit on the decompressed size of one batch. Kafka has no such limit. It lets a latency-sensitive caller stop
    /// early and repeat the validation elsewhere.
    pub decompressed_budget: usize,
    /// How thoroughly compressed batches are validated.
    pub compressed_check: CompressedCheck,
    /// `compression.type` and its level, or `None` for `producer`. A batch with another codec is recompressed.
    pub compression: Option<(Compression, Option<i32>)>,
}

impl Default for ProduceRules {
    /// Kafka's defaults for a topic, and the newest Produce version.
    fn default() -> Self {
        Self {
            produce_version: 13,
            max_message_bytes: 1_048_588,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compacted: false,
            max_record_bytes: 2_147_483_639,
            decompressed_budget: usize::MAX,
            compressed_check: CompressedCheck::Records,
            compression: None,
        }
    }
}

/// A rejected record (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedRecord {
    /// Index of the record in its batch.
    pub batch_index: i32,
    /// The reason for the rejection.
    pub reason: RejectionReason,
}

/// The reason why a record was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionReason {
    /// It has no key, and the topic is compacted.
    NoKey,
    /// Its timestamp is too far from the broker's time.
    Timestamp {
        /// The record's timestamp.
        timestamp: i64,
        /// The earliest accepted timestamp.
        earliest: i64,
        /// The latest accepted timestamp.
        latest: i64,
    },
    /// The producer set the timestamp type to `LogAppendTime`.
    AppendTime,
}

impl RejectedRecord {
    /// Returns Kafka's error message for this record.
    #[must_use]
    pub fn message(&self, partition: &dyn Display) -> String {
        let index = self.batch_index;
        match self.reason {
            RejectionReason::NoKey => {
                format!(
                    "Compacted topic cannot accept message without key in topic partition {partition}"
                )
            }
            RejectionReason::Timestamp { timestamp, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {index} is out of range. \
                 The timestamp should be within [{earliest}, {latest}]"
            ),
            RejectionReason::AppendTime => "Invalid timestamp type in message. \
                 Producer should not set timestamp type to LogAppendTime."
                .to_owned(),
        }
    }
}

/// The reason why a produced batch was rejected. [`RecordError::code`] returns the error code.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum RecordError {
    /// The request has no complete batch.
    #[error("produce requests must have at least one record batch per partition")]
    NoBatch,
    /// The batch header is invalid or the CRC does not match.
    #[error(transparent)]
    Corrupt(BatchError),
    /// A batch of the formats before v2.
    #[error("produce requests are only allowed to contain record batches with magic version 2")]
    OldMagic,
    /// More than one batch.
    #[error("produce requests are only allowed to contain exactly one record batch per partition")]
    ManyBatches,
    /// The codec is unknown, or not allowed in this Produce version.
    #[error("{0}")]
    Compression(&'static str),
    /// The base offset is not 0.
    #[error("the baseOffset of the record batch should be 0, but it is {0}")]
    BaseOffset(i64),
    /// The batch is larger than the topic allows.
    #[error(
        "the record batch size is {size} bytes which exceeds the maximum configured value of {max}"
    )]
    TooLarge {
        /// Bytes of the batch.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// The record count is not positive, or does not match the last offset delta.
    #[error(
        "inconsistent batch offset range [0, {last_offset_delta}] and count of records {count}"
    )]
    Count {
        /// The last offset delta of the header.
        last_offset_delta: i32,
        /// The number of records of the header.
        count: i32,
    },
    /// A control batch, which only brokers may write.
    #[error("clients are not allowed to write control records")]
    Control,
    /// An idempotent batch without a sequence.
    #[error("invalid sequence number {sequence} in record batch with producerId {producer_id}")]
    Sequence {
        /// The base sequence of the header.
        sequence: i32,
        /// The producer id of the header.
        producer_id: i64,
    },
    /// The records are not well-formed, cannot be decompressed, or are larger than allowed.
    #[error(transparent)]
    Records(#[from] ReadError),
    /// A record's offset delta is not its index, in a compressed batch that keeps its compression.
    #[error("record {index} of the batch has offset delta {found}")]
    OffsetDelta {
        /// Index of the record.
        index: i32,
        /// Its offset delta.
        found: i32,
    },
    /// The batch could not be recompressed with the topic's `compression.type`.
    #[error("failed to recompress the batch with the topic's compression.type: {0}")]
    Recompress(String),
    /// Individual records were rejected, which rejects the whole batch.
    #[error("{total} records were rejected")]
    Rejected {
        /// Whether any record had an invalid timestamp, which determines the error code.
        timestamp: bool,
        /// Number of rejected records.
        total: usize,
        /// The first rejected records, up to a limit.
        records: Vec<RejectedRecord>,
    },
}

impl RecordError {
    /// Returns the error code for the partition's response.
    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Self::Corrupt(_) => ErrorCode::CorruptMessage,
            Self::TooLarge { .. }
            | Self::Records(ReadError::Decompress(DecompressError::TooLarge { .. })) => {
                ErrorCode::MessageTooLarge
            }
            Self::Compression(_) => ErrorCode::UnsupportedCompressionType,
            Self::Rejected { timestamp: true, .. } => ErrorCode::InvalidTimestamp,
            _ => ErrorCode::InvalidRecord,
        }
    }

    /// Returns the error message for the response. As in Kafka, there is one only for rejected records and for data
    /// that is not a batch in any format.
    #[must_use]
    pub fn message(&self, partition: &dyn Display) -> Option<String> {
        match self {
            Self::Rejected { timestamp: true, .. } => {
                Some("One or more records have been rejected due to invalid timestamp".to_owned())
            }
            Self::Rejected { total, records, .. } => {
                let named = records.iter().take(3).map(|record| {
                    let index = record.batch_index;
                    let message = record.message(partition);
                    format!("RecordError(batchIndex={index}, message='{message}')")
                });
                let named = named.collect::<Vec<_>>().join(", ");
                Some(format!(
                    "One or more records have been rejected due to {total} record errors in total, \
                     and only showing the first three errors at most: [{named}]"
                ))
            }
            Self::Corrupt(BatchError::UnsupportedMagic { magic }) => {
                Some(format!("Invalid magic found in record: {magic}"))
            }
            Self::Corrupt(BatchError::InvalidLength { length })
                if *length < MIN_LENGTH_OF_ANY_MAGIC =>
            {
                Some(format!(
                    "Record size {length} is less than the minimum record overhead ({MIN_LENGTH_OF_ANY_MAGIC})"
                ))
            }
            _ => None,
        }
    }

    /// Returns the rejected records to list in the response.
    #[must_use]
    pub fn rejected_records(&self) -> &[RejectedRecord] {
        match self {
            Self::Rejected { records, .. } => records,
            _ => &[],
        }
    }
}

/// Validates one partition's data in a Produce request, which must be exactly one batch that satisfies `rules`.
///
/// As in Kafka, the max timestamp of the result is `now_ms` for `LogAppendTime` topics. Otherwise it is the largest
/// record timestamp, regardless of the producer's header.
///
/// # Errors
/// The reason why the batch is rejected.
#[inline]
pub fn validate_produce(
    records: &Bytes,
    rules: &ProduceRules,
    now_ms: i64,
) -> Result<ValidatedBatch, RecordError> {
    validate_produce_copying(records, rules, now_ms, None)
}

/// Like [`validate_produce`], but also replaces `copy` with the decompressed records. It is left empty if the batch is not
/// decompressed or its records exceed 4 MiB.
///
/// # Errors
/// The reason why the batch is rejected.
pub fn validate_produce_copying(
    records: &Bytes,
    rules: &ProduceRules,
    now_ms: i64,
    mut copy: Option<&mut Vec<u8>>,
) -> Result<ValidatedBatch, RecordError> {
    if let Some(copy) = &mut copy {
        copy.clear();
    }
    let batch = one_batch(records, rules)?;
    let view = batch.view();
    check_header(&view, rules)?;
    let compression = view.header().attributes.compression().map_err(|_| {
        RecordError::Compression("the compression type of the record batch is unknown")
    })?;
    let scan = check_records(&view, compression, rules, now_ms, copy)?;

    let mut header = *view.header();
    set_timestamps(&mut header, &scan, rules, now_ms);
    let mut payload = batch.payload();
    let is_repaired = repair(&mut header, &mut payload, compression, &scan)?;
    if is_repaired || header != *view.header() {
        header.crc = header.checksum(&payload);
    }
    match rules.compression {
        Some((kind, level)) if kind != compression => {
            recompress(header, &payload, (kind, level), &scan, rules)
        }
        _ => Ok(scan.validated_batch(header, payload)),
    }
}

/// The result of scanning a batch's records.
#[derive(Clone, Copy, Debug)]
struct RecordScan {
    max_timestamp: i64,
    max_timestamp_delta: i32,
    /// Whether each record's offset delta is its index.
    is_sequential: bool,
    sizes: PayloadSizes,
}

impl RecordScan {
    fn validated_batch(&self, header: BatchHeader, payload: Bytes) -> ValidatedBatch {
        let Self { max_timestamp_delta, sizes, .. } = *self;
        ValidatedBatch::assemble(header, payload, max_timestamp_delta, sizes.decompressed_bytes)
    }
}

fn one_batch(records: &Bytes, rules: &ProduceRules) -> Result<Batch, RecordError> {
    let batch = Batch::read(records).map_err(|error| match error {
        BatchError::Truncated { .. } => RecordError::NoBatch,
        BatchError::UnsupportedMagic { magic: 0 | 1 } => RecordError::OldMagic,
        error => RecordError::Corrupt(error),
    })?;
    if rules.produce_version < ZSTD_FROM_VERSION
        && batch.header().attributes.compression() == Ok(Compression::Zstd)
    {
        return Err(RecordError::Compression(
            "produce requests before version 7 are not allowed to use ZStandard compression",
        ));
    }
    let rest = records.get(batch.bytes().len()..).unwrap_or_default();
    match BatchView::read(rest) {
        Ok(_) | Err(BatchError::UnsupportedMagic { magic: 0 | 1 }) => Err(RecordError::ManyBatches),
        Err(BatchError::InvalidLength { length }) if length >= MIN_LENGTH_OF_ANY_MAGIC => {
            Err(RecordError::ManyBatches)
        }
        // As in Kafka, a trailing partial batch is ignored.
        Err(BatchError::Truncated { .. }) => Ok(batch),
        Err(error) => Err(RecordError::Corrupt(error)),
    }
}

fn check_header(view: &BatchView<'_>, rules: &ProduceRules) -> Result<(), RecordError> {
    let header = view.header();
    if header.base_offset != 0 {
        return Err(RecordError::BaseOffset(header.base_offset));
    }
    let size = header.size();
    let max = rules.max_message_bytes;
    if size > max {
        return Err(RecordError::TooLarge { size, max });
    }
    view.verify_checksum().map_err(RecordError::Corrupt)?;
    let last_offset_delta = header.last_offset_delta;
    let count = header.records_count;
    if count <= 0 || last_offset_delta != count - 1 {
        return Err(RecordError::Count { last_offset_delta, count });
    }
    if header.attributes.is_control() {
        return Err(RecordError::Control);
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        let sequence = header.base_sequence;
        let producer_id = header.producer_id;
        return Err(RecordError::Sequence { sequence, producer_id });
    }
    Ok(())
}

fn check_records(
    view: &BatchView<'_>,
    compression: Compression,
    rules: &ProduceRules,
    now_ms: i64,
    copy: Option<&mut Vec<u8>>,
) -> Result<RecordScan, RecordError> {
    let header = view.header();
    let mut check = RecordCheck::new(header, rules, now_ms);
    let sizes = match (compression, rules.compressed_check) {
        (Compression::None, _) => {
            plain::check(view, &mut check)?;
            PayloadSizes::default()
        }
        // A record without a key would break compaction, so compacted topics are always fully checked.
        (_, CompressedCheck::Header) if !rules.compacted => {
            check.header_only(header);
            PayloadSizes::default()
        }
        (kind, _) => {
            let limits = DecompressLimits {
                total: rules.decompressed_budget,
                record: rules.max_record_bytes,
            };
            stream::walk(view.payload(), kind, header.records_count, limits, copy, |shape| {
                check.record(shape.timestamp_delta, shape.offset_delta, shape.has_key)?;
                Ok::<_, RecordError>(ControlFlow::Continue(()))
            })?
        }
    };
    check.finish(sizes)
}

fn set_timestamps(header: &mut BatchHeader, scan: &RecordScan, rules: &ProduceRules, now_ms: i64) {
    let max_timestamp = match rules.timestamp_type {
        TimestampType::CreateTime => scan.max_timestamp,
        TimestampType::LogAppendTime => now_ms,
    };
    let unchanged = header.attributes.timestamp_type() == rules.timestamp_type
        && header.max_timestamp == max_timestamp;
    if !unchanged {
        header.max_timestamp = max_timestamp;
        header.attributes =
            header.attributes.with_timestamp_type(rules.timestamp_type).without_unused_bits();
    }
}

#[cfg(test)]
mod tests;
