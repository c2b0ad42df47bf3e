//! Reads the records of compressed and uncompressed batches, and searches them by timestamp for ListOffsets.

use std::borrow::Cow;
use std::ops::ControlFlow;

use super::batch::BatchView;
use super::compression::{DecompressError, decompress};
use super::header::{BatchHeader, Compression, NO_TIMESTAMP, TimestampType};
use super::record::{MalformedRecord, RecordIter};
use super::stream::{DecompressLimits, ReadError, RecordMeta, walk};

/// The uncompressed records of a batch.
#[derive(Clone, Debug)]
pub struct PlainRecords<'a> {
    bytes: Cow<'a, [u8]>,
    count: i32,
}

impl PlainRecords<'_> {
    /// Returns an iterator over the records.
    #[must_use]
    pub fn iter(&self) -> RecordIter<'_> {
        RecordIter::new(&self.bytes, self.count)
    }

    /// Returns the encoded records.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl<'a> IntoIterator for &'a PlainRecords<'_> {
    type Item = Result<super::RecordView<'a>, MalformedRecord>;
    type IntoIter = RecordIter<'a>;

    fn into_iter(self) -> RecordIter<'a> {
        self.iter()
    }
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// Timestamp of the record in ms.
    pub timestamp: i64,
    /// Offset of the record.
    pub offset: i64,
}

impl BatchHeader {
    /// Returns the timestamp of a record with this delta. With `LogAppendTime` it is the batch's max timestamp.
    #[must_use]
    pub fn timestamp_of(&self, timestamp_delta: i64) -> i64 {
        match self.attributes.timestamp_type() {
            TimestampType::CreateTime => self.base_timestamp.wrapping_add(timestamp_delta),
            TimestampType::LogAppendTime => self.max_timestamp,
        }
    }

    /// Returns the offset of a record with this delta.
    #[must_use]
    pub fn offset_of(&self, offset_delta: i32) -> i64 {
        self.base_offset.wrapping_add(i64::from(offset_delta))
    }
}

impl<'a> BatchView<'a> {
    /// Returns the records, either borrowed or as a decompressed copy of at most `limit` bytes.
    ///
    /// # Errors
    /// Decompression fails. Malformed records are detected only when iterating.
    pub fn plain_records(&self, limit: usize) -> Result<PlainRecords<'a>, DecompressError> {
        let bytes = match self.compression()? {
            Compression::None => Cow::Borrowed(self.payload()),
            kind => Cow::Owned(decompress(kind, self.payload(), limit)?),
        };
        Ok(PlainRecords { bytes, count: self.header().records_count })
    }

    /// Returns the first record at or after `from_offset` whose timestamp is at least `target_ms`.
    ///
    /// # Errors
    /// The records cannot be read.
    pub fn first_since(
        &self,
        target_ms: i64,
        from_offset: i64,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let header = *self.header();
        if header.max_timestamp < target_ms || header.last_offset() < from_offset {
            return Ok(None);
        }
        self.find(|found| found.timestamp >= target_ms && found.offset >= from_offset)
    }

    /// Returns the first record with the batch's max timestamp, or `None` if the batch has no timestamps.
    ///
    /// # Errors
    /// The records cannot be read.
    pub fn max_timestamp_record(&self) -> Result<Option<TimestampAndOffset>, ReadError> {
        let max = self.header().max_timestamp;
        if max == NO_TIMESTAMP {
            return Ok(None);
        }
        self.find(|found| found.timestamp == max)
    }

    fn find(
        &self,
        predicate: impl Fn(&TimestampAndOffset) -> bool,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let header = *self.header();
        let mut result = None;
        self.walk(|shape| {
            let found = TimestampAndOffset {
                timestamp: header.timestamp_of(shape.timestamp_delta),
                offset: header.offset_of(shape.offset_delta),
            };
            if predicate(&found) {
                result = Some(found);
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        Ok(result)
    }

    /// Calls `each` with every record's offset delta, in bounded memory.
    ///
    /// # Errors
    /// The records cannot be read.
    pub fn offset_deltas(&self, mut each: impl FnMut(i32)) -> Result<(), ReadError> {
        self.walk(|shape| {
            each(shape.offset_delta);
            ControlFlow::Continue(())
        })
    }

    fn walk(&self, mut each: impl FnMut(RecordMeta) -> ControlFlow<()>) -> Result<(), ReadError> {
        let limits = DecompressLimits { total: usize::MAX, record: usize::MAX };
        let kind = self.compression()?;
        let count = self.header().records_count;
        walk(self.payload(), kind, count, limits, None, |shape| Ok::<_, ReadError>(each(shape)))?;
        Ok(())
    }

    fn compression(&self) -> Result<Compression, DecompressError> {
        let reason = "unknown compression";
        let unknown = DecompressError::Corrupt { kind: Compression::None, reason };
        self.header().attributes.compression().map_err(|_| unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::BatchBuilder;

    const LIMIT: usize = 1 << 20;

    fn batch(builder: BatchBuilder) -> bytes::Bytes {
        let mut builder = builder.base_offset(100);
        for timestamp in [10, 30, 20, 30, 5] {
            let value = vec![b'v'; 40_000];
            builder.append(timestamp, None, Some(&value), &[]).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn timestamps_are_found_in_every_codec() {
        for kind in Compression::ALL {
            let bytes = batch(BatchBuilder::new().compression(kind, None));
            let view = BatchView::read(&bytes).unwrap();
            let first = |target, from| {
                view.first_since(target, from).unwrap().map(|f| (f.timestamp, f.offset))
            };
            assert_eq!(first(0, 0), Some((10, 100)));
            assert_eq!(first(11, 0), Some((30, 101)));
            assert_eq!(first(11, 102), Some((20, 102)));
            assert_eq!(first(30, 102), Some((30, 103)));
            assert_eq!(first(30, 104), None);
            assert_eq!(first(31, 0), None);
            assert_eq!(first(0, 105), None);
            let max = view.max_timestamp_record().unwrap();
            assert_eq!(max, Some(TimestampAndOffset { timestamp: 30, offset: 101 }));
        }
    }

    #[test]
    fn log_append_time_applies_to_all_records() {
        let bytes = batch(BatchBuilder::new().log_append_time(77));
        let view = BatchView::read(&bytes).unwrap();
        let found = Some(TimestampAndOffset { timestamp: 77, offset: 100 });
        assert_eq!(view.max_timestamp_record().unwrap(), found);
        assert_eq!(view.first_since(60, 0).unwrap(), found);
    }

    #[test]
    fn a_batch_without_timestamps_has_no_max_timestamp_record() {
        let mut builder = BatchBuilder::new();
        builder.append(NO_TIMESTAMP, None, None, &[]).unwrap();
        let bytes = builder.build().unwrap();
        let view = BatchView::read(&bytes).unwrap();
        assert_eq!(view.max_timestamp_record().unwrap(), None);
    }

    #[test]
    fn plain_records_are_bounded() {
        for kind in Compression::ALL {
            let bytes = batch(BatchBuilder::new().compression(kind, None));
            let view = BatchView::read(&bytes).unwrap();
            let records = view.plain_records(LIMIT).unwrap();
            assert_eq!(records.iter().filter(Result::is_ok).count(), 5);
            assert!(records.bytes().len() > 200_000);
            let bounded = view.plain_records(1000);
            assert_eq!(bounded.is_err(), kind != Compression::None);
        }
    }
}
