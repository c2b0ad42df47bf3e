//! Fetched records, without control batches and aborted transactions.
//!
//! Batches stay compressed until they are read, and only one record is decompressed at a time.

use std::collections::HashSet;

use broker_client::list_offsets::Isolation;
use bytes::Bytes;
use protocol_codec::messages::fetch::PartitionData;
use protocol_codec::records::compression::{DecompressError, Decompressor};
use protocol_codec::records::header::NO_PARTITION_LEADER_EPOCH;
use protocol_codec::records::legacy::{self, LegacyError};
use protocol_codec::records::varint::{MAX_VARINT_LEN, read_varint, read_varlong};
use protocol_codec::records::{
    Batch, BatchError, BatchHeader, Compression, Headers, MalformedRecord, RecordView, SplitError,
    split_batches,
};
use protocol_codec::wire::Records;

/// The fetched records of one partition, in offset order.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub partition: i32,
    /// The next offset to fetch.
    pub next_offset: i64,
    /// The number of requested offsets before these records that were already deleted.
    pub deleted: u64,
    batches: Vec<Batch>,
    from: i64,
    until: Option<i64>,
}

/// Reads the records of a [`Fetched`] one at a time.
#[derive(Debug)]
pub struct RecordReader<'a> {
    fetched: &'a Fetched,
    batches: std::slice::Iter<'a, Batch>,
    /// The header and the payload of the current batch.
    current: Option<(&'a BatchHeader, Decompressor<'a>)>,
    /// The number of unread records in the current batch.
    records_left: i32,
    /// The size of the current record if it is at the start of the decompressor's window, or 0 if it is in `buffer`.
    window_bytes: usize,
    buffer: Vec<u8>,
    /// The limit for the decompressed bytes of all batches, and the bytes of the batches before the current one.
    limit: usize,
    finished_bytes: usize,
}

/// A record that borrows from the fetched data.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerRecord<'a> {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Headers<'a>,
}

impl ConsumerRecord<'_> {
    /// Returns `partition 0 at offset 5`, for a message about this record.
    pub fn location(&self) -> String {
        format!("partition {} at offset {}", self.partition, self.offset)
    }
}

/// An error in decoding fetched records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableRecords {
    #[error(transparent)]
    Split(#[from] SplitError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    #[error(transparent)]
    Record(#[from] MalformedRecord),
    #[error(transparent)]
    Legacy(#[from] LegacyError),
}

impl Fetched {
    /// Selects the batches of a fetch response that the consumer should see, and verifies their checksums.
    ///
    /// # Errors
    /// A batch is malformed or has a wrong checksum.
    pub fn read(
        data: PartitionData,
        (from, until): (i64, Option<i64>),
        isolation: Isolation,
    ) -> Result<Self, UnreadableRecords> {
        let mut this = Self { until, ..Self::deleted(data.partition_index, from, from) };
        this.select(data, isolation).map(|()| this)
    }

    /// Like [`Self::read`], but ends before an invalid batch unless that is the first one.
    pub(super) fn read_valid_prefix(
        data: PartitionData,
        (from, until): (i64, Option<i64>),
        isolation: Isolation,
    ) -> Result<Self, UnreadableRecords> {
        let mut this = Self { until, ..Self::deleted(data.partition_index, from, from) };
        match this.select(data, isolation) {
            Err(error) if this.next_offset == from => Err(error),
            _ => Ok(this),
        }
    }

    fn select(
        &mut self,
        data: PartitionData,
        isolation: Isolation,
    ) -> Result<(), UnreadableRecords> {
        let bytes = match data.records {
            Some(Records::Memory(bytes)) => legacy::convert(bytes, NO_PARTITION_LEADER_EPOCH)?,
            _ => Bytes::new(),
        };
        let aborted = data.aborted_transactions.unwrap_or_default();
        let mut aborted: Vec<(i64, i64)> =
            aborted.iter().map(|txn| (txn.first_offset, txn.producer_id)).collect();
        // Descending order, so that `pop` returns the earliest transaction.
        aborted.sort_unstable_by(|a, b| b.cmp(a));
        let mut aborted_producers = HashSet::new();
        for batch in split_batches(bytes) {
            let batch = match batch {
                Ok(batch) => batch,
                // The response was cut off at the fetch size limit.
                Err(SplitError::Torn { .. }) => break,
                Err(corrupt) => return Err(corrupt.into()),
            };
            let header = *batch.header();
            while let Some((_, producer)) =
                aborted.pop_if(|(first_offset, _)| *first_offset <= header.last_offset())
            {
                aborted_producers.insert(producer);
            }
            let is_control = header.attributes.is_control();
            if is_control {
                // The marker ends the transaction. The producer's next one may commit.
                aborted_producers.remove(&header.producer_id);
            }
            let is_aborted = isolation == Isolation::ReadCommitted
                && header.attributes.is_transactional()
                && aborted_producers.contains(&header.producer_id);
            if !is_control && !is_aborted && header.last_offset() >= self.from {
                batch.view().verify_checksum()?;
                self.batches.push(batch);
            }
            self.next_offset = self.next_offset.max(header.next_offset());
        }
        Ok(())
    }

    /// Creates a result without records, which reports that the offsets from `from` to `start` were deleted.
    pub(super) fn deleted(partition: i32, from: i64, start: i64) -> Self {
        let deleted = start.abs_diff(from);
        let batches = Vec::new();
        let until = None;
        Self { partition, next_offset: start, deleted, batches, from: start, until }
    }

    /// Returns the records from offset `from` until the exclusive offset `until`.
    pub(super) fn slice(&self, from: i64, until: i64) -> Self {
        let batches = self.batches.iter().filter(|batch| batch.header().last_offset() >= from);
        let batches = batches.cloned().collect();
        let partition = self.partition;
        let next_offset = until;
        Self { partition, next_offset, deleted: 0, batches, from, until: Some(until) }
    }

    /// Returns whether there are no batches and no deleted offsets to report.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.deleted == 0
    }

    /// Returns a reader for the records. Its memory depends on the largest record, not on the size of a batch.
    pub fn records(&self) -> RecordReader<'_> {
        self.records_within(usize::MAX)
    }

    /// Returns a reader that fails with [`DecompressError::TooLarge`] instead of decompressing more than `limit` bytes.
    pub fn records_within(&self, limit: usize) -> RecordReader<'_> {
        RecordReader {
            fetched: self,
            batches: self.batches.iter(),
            current: None,
            records_left: 0,
            window_bytes: 0,
            buffer: Vec::new(),
            limit,
            finished_bytes: 0,
        }
    }
}

impl<'a> RecordReader<'a> {
    /// Returns the next record, or `None` at the end. The reader must not be used after the end or an error.
    ///
    /// # Errors
    /// Returns an error if a batch is malformed or exceeds the reader's limit.
    pub fn next_record(&mut self) -> Result<Option<ConsumerRecord<'_>>, UnreadableRecords> {
        let Fetched { partition, from, until, .. } = *self.fetched;
        let (header, offset) = loop {
            let Some(header) = self.advance()? else { return Ok(None) };
            let offset = header.offset_of(offset_delta(self.record_bytes()?)?);
            if until.is_some_and(|until| offset >= until) {
                return Ok(None);
            }
            if offset >= from {
                break (header, offset);
            }
        };
        let RecordView { timestamp_delta, key, value, headers, .. } =
            RecordView::read(&mut self.record_bytes()?)?;
        let timestamp_ms = header.timestamp_of(timestamp_delta);
        Ok(Some(ConsumerRecord { partition, offset, timestamp_ms, key, value, headers }))
    }

    /// Returns the header of the batch that is being read.
    pub fn batch(&self) -> Option<&'a BatchHeader> {
        self.current.as_ref().map(|(header, _)| *header)
    }

    /// Returns the bytes that have been decompressed so far. Uncompressed batches do not count.
    pub fn decompressed_bytes(&self) -> usize {
        let current = self
            .current
            .as_ref()
            .filter(|(header, _)| header.attributes.compression() != Ok(Compression::None));
        self.finished_bytes + current.map_or(0, |(_, input)| input.produced())
    }

    /// Moves to the next record and returns the header of its batch.
    fn advance(&mut self) -> Result<Option<&'a BatchHeader>, UnreadableRecords> {
        loop {
            if let Some((header, input)) = &mut self.current {
                input.consume(std::mem::take(&mut self.window_bytes));
                if self.records_left > 0 {
                    self.records_left -= 1;
                    self.window_bytes = load_record(input, &mut self.buffer, self.limit)?;
                    return Ok(Some(*header));
                }
                let trailing = input.window()?.len();
                if trailing > 0 {
                    return Err(MalformedRecord::TrailingRecords(trailing).into());
                }
            }
            self.finished_bytes = self.decompressed_bytes();
            self.current = None;
            let Some(batch) = self.batches.next() else { return Ok(None) };
            let header = batch.header();
            if header.records_count < 0 {
                return Err(MalformedRecord::RecordCount(header.records_count).into());
            }
            let kind = header.attributes.compression()?;
            let remaining = if kind == Compression::None {
                usize::MAX
            } else {
                self.limit - self.finished_bytes
            };
            self.current =
                Some((header, Decompressor::new(kind, batch.view().payload(), remaining)?));
            self.records_left = header.records_count;
        }
    }

    /// Returns bytes that start with the current record.
    fn record_bytes(&mut self) -> Result<&[u8], DecompressError> {
        match &mut self.current {
            Some((_, input)) if self.window_bytes > 0 => input.window(),
            _ => Ok(&self.buffer),
        }
    }
}

/// Returns the size of the next record if the window contains all of it. Otherwise moves the record to `buffer` and returns
/// 0. A malformed record is left for the caller's parser to report.
fn load_record(
    input: &mut Decompressor<'_>,
    buffer: &mut Vec<u8>,
    limit: usize,
) -> Result<usize, DecompressError> {
    let record_size = |bytes: &[u8]| {
        let mut body = bytes;
        let length = usize::try_from(read_varint(&mut body).ok()?).ok()?;
        Some(bytes.len() - body.len() + length)
    };
    let window = input.window()?;
    if let Some(size) = record_size(window).filter(|size| *size <= window.len()) {
        return Ok(size);
    }
    buffer.clear();
    loop {
        // The length prefix can span windows too, so it is copied one byte at a time.
        let missing = match record_size(buffer) {
            Some(size) if size > limit => return Err(DecompressError::TooLarge { limit }),
            Some(size) => size - buffer.len(),
            None => usize::from(buffer.len() < MAX_VARINT_LEN),
        };
        if missing == 0 {
            return Ok(0);
        }
        let window = input.window()?;
        let part = window.get(..missing).unwrap_or(window);
        let count = part.len();
        if count == 0 {
            return Ok(0);
        }
        buffer.reserve_exact(missing);
        buffer.extend_from_slice(part);
        input.consume(count);
    }
}

/// Reads the offset delta of a record, which follows its length, attributes and timestamp delta.
fn offset_delta(mut record: &[u8]) -> Result<i32, MalformedRecord> {
    read_varint(&mut record)?;
    record = record.get(1..).unwrap_or_default();
    read_varlong(&mut record)?;
    Ok(read_varint(&mut record)?)
}
