//! A batch that may be appended to a log.
//!
//! [`validate_produce`](super::validate::validate_produce) creates one from client data, and
//! [`ValidatedBatch::internal`] from a batch that this process built. The header may differ from the received one in
//! its timestamps. The records differ only if they were repaired or recompressed. Otherwise they are written directly
//! from the request buffer, as `[head, payload]`.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::batch::{Batch, BatchView};
use super::compression::{Decompressor, compress};
use super::header::{
    BATCH_OVERHEAD, BatchError, BatchHeader, Compression, LOG_OVERHEAD, NO_TIMESTAMP, TimestampType,
};
use super::stream::{DecompressLimits, ReadError, is_subset, walk};

/// A record batch that has passed validation.
#[derive(Clone, Debug)]
pub struct ValidatedBatch {
    // Final except for the base offset and leader epoch, which the CRC does not cover.
    header: BatchHeader,
    payload: Bytes,
    max_timestamp_delta: i32,
    decompressed_bytes: usize,
}

impl ValidatedBatch {
    /// Wraps a batch that this process built. The header, size and checksum are verified, and the records are trusted.
    ///
    /// # Errors
    /// The batch is truncated or corrupt.
    pub fn internal(bytes: &Bytes) -> Result<Self, BatchError> {
        let batch = Batch::read(bytes)?;
        batch.view().verify_checksum()?;
        let header = *batch.header();
        header.attributes.compression()?;
        Ok(Self::assemble(header, batch.payload(), header.last_offset_delta, 0))
    }

    /// Compresses an uncompressed batch. It stays as it is unless it becomes smaller, so it never outgrows a size limit.
    #[must_use]
    pub fn compressed(self, codec: Compression, level: Option<i32>) -> Self {
        let mut payload = Vec::new();
        let is_smaller = codec != Compression::None
            && compress(codec, level, &self.payload, &mut payload).is_ok()
            && payload.len() < self.payload.len();
        let length = i32::try_from(BATCH_OVERHEAD - LOG_OVERHEAD + payload.len());
        let (true, Ok(batch_length)) = (is_smaller, length) else { return self };
        let attributes = self.header.attributes.with_compression(codec);
        let mut header = BatchHeader { attributes, batch_length, ..self.header };
        header.crc = header.checksum(&payload);
        Self { header, payload: payload.into(), ..self }
    }

    /// The caller guarantees that `header` matches `payload`, except possibly for the CRC of a changed header.
    pub(super) fn assemble(
        header: BatchHeader,
        payload: Bytes,
        max_timestamp_delta: i32,
        decompressed_bytes: usize,
    ) -> Self {
        debug_assert_eq!(header.size(), BATCH_OVERHEAD + payload.len());
        Self { header, payload, max_timestamp_delta, decompressed_bytes }
    }

    /// Returns the header. Its base offset and leader epoch are not assigned yet.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the 61 header bytes to write before the [`payload`](Self::payload).
    #[must_use]
    pub fn head(&self, base_offset: i64, leader_epoch: i32) -> [u8; BATCH_OVERHEAD] {
        let assigned =
            BatchHeader { base_offset, partition_leader_epoch: leader_epoch, ..self.header };
        assigned.to_bytes()
    }

    /// Returns the records that follow the header, as a slice of the buffer in which they arrived (not a copy).
    #[must_use]
    pub const fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// Returns the size of the whole batch in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.header.size()
    }

    /// Returns the log append time in ms, or -1 for `CreateTime`.
    #[must_use]
    pub fn log_append_time_ms(&self) -> i64 {
        match self.header.attributes.timestamp_type() {
            TimestampType::CreateTime => NO_TIMESTAMP,
            TimestampType::LogAppendTime => self.header.max_timestamp,
        }
    }

    /// Returns a copy whose records have the log append time `at_ms`, or `None` if they already have it. The copy shares
    /// the payload, which is read for the new checksum.
    #[must_use]
    pub fn with_log_append_time(&self, at_ms: i64) -> Option<Self> {
        let attributes = self.header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        let mut header = BatchHeader { attributes, max_timestamp: at_ms, ..self.header };
        if header == self.header {
            return None;
        }
        header.crc = header.checksum(&self.payload);
        Some(Self { header, ..self.clone() })
    }

    /// Returns the offset delta of the first record with the max timestamp, or of the last record if the records were
    /// not read. As in Kafka, time indexes store the batch's *last* offset instead.
    #[must_use]
    pub const fn max_timestamp_delta(&self) -> i32 {
        self.max_timestamp_delta
    }

    /// Returns the number of bytes that validation decompressed, or 0 if there were none.
    #[must_use]
    pub const fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }

    /// Returns whether `other` has each record of this batch, with the same offset delta, key, value and headers. Their
    /// timestamps and compression may differ. A compacted batch is a subset of the batch that was produced.
    ///
    /// # Errors
    /// A batch is malformed, or decompresses to more than `limit` bytes.
    pub fn is_subset_of(&self, other: &Self, limit: usize) -> Result<bool, ReadError> {
        Ok(self.payload == other.payload || is_subset(self.records(limit)?, other.records(limit)?)?)
    }

    /// Returns whether the timestamp of any record differs from `time_ms` by at most `tolerance_ms`.
    ///
    /// # Errors
    /// The batch is malformed, or decompresses to more than `limit` bytes.
    pub fn has_timestamp_near(
        &self,
        time_ms: i64,
        tolerance_ms: u64,
        limit: usize,
    ) -> Result<bool, ReadError> {
        let is_near = |timestamp: i64| timestamp.abs_diff(time_ms) <= tolerance_ms;
        if is_near(self.header.max_timestamp) {
            return Ok(true);
        }
        let mut is_found = false;
        let limits = DecompressLimits { total: limit, record: limit };
        let count = self.header.records_count;
        walk::<ReadError>(&self.payload, self.codec(), count, limits, None, |record| {
            is_found = is_near(self.header.timestamp_of(record.timestamp_delta));
            Ok(if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(is_found)
    }

    /// Returns the stream of the records, and their number.
    fn records(&self, limit: usize) -> Result<(Decompressor<'_>, i32), ReadError> {
        Ok((Decompressor::new(self.codec(), &self.payload, limit)?, self.header.records_count))
    }

    fn codec(&self) -> Compression {
        // Validation has rejected an unknown compression.
        self.header.attributes.compression().unwrap_or(Compression::None)
    }

    /// Copies the batch into one buffer with this base offset and leader epoch. Mainly for tests.
    #[must_use]
    pub fn to_bytes(&self, base_offset: i64, leader_epoch: i32) -> Bytes {
        let mut bytes = Vec::with_capacity(self.size());
        bytes.extend_from_slice(&self.head(base_offset, leader_epoch));
        bytes.extend_from_slice(&self.payload);
        debug_assert!(BatchView::read(&bytes).is_ok_and(|view| view.verify_checksum().is_ok()));
        bytes.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, BatchView};

    fn batch() -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.append(5, None, Some(b"a"), &[]).unwrap();
        builder.append(9, None, Some(b"b"), &[]).unwrap();
        builder.build().unwrap()
    }

    #[test]
    fn offset_and_epoch_are_assigned_without_touching_the_records() {
        let bytes = batch();
        let valid = ValidatedBatch::internal(&bytes).unwrap();
        assert_eq!(valid.payload().as_ptr(), bytes[61..].as_ptr());
        assert_eq!(valid.log_append_time_ms(), -1);
        let written = valid.to_bytes(1000, 7);
        let view = BatchView::read(&written).unwrap();
        view.verify_checksum().unwrap();
        assert_eq!((view.header().base_offset, view.header().last_offset()), (1000, 1001));
        assert_eq!(view.header().partition_leader_epoch, 7);
    }

    #[test]
    fn content_is_compared_without_timestamps_and_compression() {
        let build = |kind, step_ms: i64, last: u8| {
            let mut builder = BatchBuilder::new().compression(kind, None);
            // The value spans several windows of a decompressor.
            builder.append(5, Some(b"k"), Some(&vec![7; 1 << 20]), &[]).unwrap();
            builder.append(5 + step_ms, None, Some(&[last]), &[]).unwrap();
            ValidatedBatch::internal(&builder.build().unwrap()).unwrap()
        };
        let original = build(Compression::Gzip, 0, 1);
        for kind in [Compression::None, Compression::Gzip, Compression::Lz4, Compression::Zstd] {
            let compare = |last| original.is_subset_of(&build(kind, 900, last), usize::MAX);
            assert_eq!([compare(1), compare(2)], [Ok(true), Ok(false)], "{kind:?}");
        }
        let shorter = ValidatedBatch::internal(&batch()).unwrap();
        assert_eq!(original.is_subset_of(&shorter, usize::MAX), Ok(false));
        assert!(original.is_subset_of(&build(Compression::Zstd, 0, 1), 100).is_err());
    }

    #[test]
    fn the_records_of_a_compacted_batch_are_compared_by_offset() {
        let compacted = |offset, value: &[u8]| {
            let mut builder = BatchBuilder::new().compression(Compression::Gzip, None);
            builder.skip_to(offset).unwrap();
            builder.append(0, None, Some(value), &[]).unwrap();
            ValidatedBatch::internal(&builder.build().unwrap()).unwrap()
        };
        let whole = ValidatedBatch::internal(&batch()).unwrap();
        let cases = [(0, b"a", true), (1, b"b", true), (1, b"a", false), (2, b"b", false)];
        for (offset, value, expected) in cases {
            assert_eq!(compacted(offset, value).is_subset_of(&whole, usize::MAX), Ok(expected));
        }
        assert_eq!(whole.is_subset_of(&compacted(0, b"a"), usize::MAX), Ok(false));
    }

    #[test]
    fn the_timestamp_of_any_record_can_be_near() {
        let valid = ValidatedBatch::internal(&batch()).unwrap();
        let is_near = |time_ms: &i64| valid.has_timestamp_near(*time_ms, 1, usize::MAX).unwrap();
        assert_eq!((0..20).filter(is_near).collect::<Vec<i64>>(), [4, 5, 6, 8, 9, 10]);
    }

    #[test]
    fn internal_rejects_truncated_or_corrupt_batch() {
        let bytes = batch();
        let truncated = ValidatedBatch::internal(&bytes.slice(..bytes.len() - 1)).unwrap_err();
        assert!(matches!(truncated, BatchError::Truncated { .. }));
        let mut flipped = bytes.to_vec();
        flipped[70] ^= 1;
        let flipped = ValidatedBatch::internal(&flipped.into()).unwrap_err();
        assert!(matches!(flipped, BatchError::Checksum { .. }));
    }
}
