//! Builds the footer of a remote segment while its batches are uploaded.
//!
//! The builder verifies the checksum and the offsets of every batch, so that corruption on the local disk is not copied
//! to the bucket, which may soon hold the only copy.

use std::mem;

use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::{BatchError, BatchView};
use storage_types::AbortedTxn;

use super::ObjectId;
use super::envelope::{self, FormatError};
use super::footer::{Block, Footer};
use super::segment::{BLOCK_BYTES, RemoteSegment};
use crate::segment::NO_TIMESTAMP;

/// Computes a footer from the record batches of a segment. It keeps at most two batches in memory.
#[derive(Debug)]
pub struct FooterBuilder {
    id: ObjectId,
    base_offset: Offset,
    block_bytes: u64,
    blocks: Vec<Block>,
    /// The position after the last complete batch.
    next_position: u64,
    /// The offset after the last complete batch.
    next_offset: Offset,
    /// The start of a batch that the next call completes.
    partial: Vec<u8>,
    first_timestamp_ms: i64,
    max_timestamp_ms: i64,
    /// The first batch with the largest timestamp. Only this batch has to be decompressed.
    newest: Vec<u8>,
}

impl FooterBuilder {
    /// Starts a segment at `base_offset`. Its first batch must end at or after that offset.
    pub fn new(id: ObjectId, base_offset: Offset) -> Self {
        Self {
            id,
            base_offset,
            block_bytes: BLOCK_BYTES,
            blocks: Vec::new(),
            next_position: 0,
            next_offset: base_offset,
            partial: Vec::new(),
            first_timestamp_ms: NO_TIMESTAMP,
            max_timestamp_ms: NO_TIMESTAMP,
            newest: Vec::new(),
        }
    }

    /// Replaces the default block size, [`BLOCK_BYTES`], with a smaller one.
    #[must_use]
    pub fn with_block_bytes(self, block_bytes: u64) -> Self {
        Self { block_bytes: block_bytes.min(BLOCK_BYTES), ..self }
    }

    /// Returns the number of bytes pushed.
    pub fn size(&self) -> u64 {
        self.next_position + self.partial.len() as u64
    }

    /// Adds the next bytes of the segment. They may start and end inside a batch.
    ///
    /// # Errors
    /// Fails if a batch is corrupt or its offsets do not increase. The builder must then be discarded.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), FormatError> {
        let mut rest = self.complete_partial(bytes)?;
        let mut newest = None;
        while !rest.is_empty() {
            let batch = match BatchView::read(rest) {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) => break,
                Err(error) => return Err(self.invalid(error)),
            };
            let (batch_bytes, after) = rest.split_at(batch.header().size());
            if self.add_batch(&batch)? {
                newest = Some(batch_bytes);
            }
            rest = after;
        }
        if let Some(newest) = newest {
            newest.clone_into(&mut self.newest);
        }
        self.partial.extend_from_slice(rest);
        Ok(())
    }

    /// Moves bytes to the incomplete batch, if there is one, and returns the remaining bytes.
    fn complete_partial<'a>(&mut self, mut bytes: &'a [u8]) -> Result<&'a [u8], FormatError> {
        let mut partial = mem::take(&mut self.partial);
        while !partial.is_empty() {
            match BatchView::read(&partial) {
                Ok(batch) => {
                    if self.add_batch(&batch)? {
                        self.newest.clone_from(&partial);
                    }
                    partial.clear();
                }
                Err(BatchError::Truncated { .. }) if bytes.is_empty() => break,
                Err(BatchError::Truncated { needed, available }) => {
                    let (head, rest) = bytes.split_at(bytes.len().min(needed - available));
                    partial.extend_from_slice(head);
                    bytes = rest;
                }
                Err(error) => return Err(self.invalid(error)),
            }
        }
        self.partial = partial;
        Ok(bytes)
    }

    /// Verifies and indexes a batch. Returns whether it raises the largest timestamp.
    fn add_batch(&mut self, batch: &BatchView<'_>) -> Result<bool, FormatError> {
        batch.verify_checksum().map_err(|error| self.invalid(error))?;
        let header = batch.header();
        if header.base_offset < 0 || header.next_offset() <= header.base_offset {
            return Err(self.invalid("its offsets are negative or overflow"));
        }
        let is_first = self.next_position == 0;
        // DeleteRecords can move the start of a log into a batch.
        let offset = Offset(if is_first { header.last_offset() } else { header.base_offset });
        if offset < self.next_offset {
            return Err(FormatError::OutOfOrder { offset, expected: self.next_offset });
        }
        if is_first {
            self.first_timestamp_ms = header.max_timestamp;
        }
        self.add_to_block(batch);
        self.next_position += header.size() as u64;
        self.next_offset = Offset(header.next_offset());
        let is_newest = header.max_timestamp > self.max_timestamp_ms;
        self.max_timestamp_ms = self.max_timestamp_ms.max(header.max_timestamp);
        Ok(is_newest)
    }

    fn add_to_block(&mut self, batch: &BatchView<'_>) {
        let header = batch.header();
        let size = batch.bytes().len() as u32;
        let last_offset = Offset(header.last_offset());
        let max_timestamp_ms = header.max_timestamp;
        match self.blocks.last_mut() {
            Some(block) if u64::from(block.size) + u64::from(size) <= self.block_bytes => {
                block.size += size;
                block.last_offset = last_offset;
                block.max_timestamp_ms = block.max_timestamp_ms.max(max_timestamp_ms);
                block.crc = crc32c::crc32c_append(block.crc, batch.bytes());
            }
            _ => {
                let position = self.next_position;
                let crc = crc32c::crc32c(batch.bytes());
                self.blocks.push(Block { position, size, last_offset, max_timestamp_ms, crc });
            }
        }
    }

    fn invalid(&self, reason: impl ToString) -> FormatError {
        FormatError::Batch { position: self.next_position, reason: reason.to_string() }
    }

    /// Returns the offset of the first record with the largest timestamp. If compaction has removed that record or the
    /// records are unreadable, it returns the batch's last offset, because such a batch must not block the upload.
    fn max_timestamp_offset(&self) -> Offset {
        let Ok(batch) = BatchView::read(&self.newest) else { return self.base_offset };
        let record = batch.max_timestamp_record().ok().flatten();
        Offset(record.map_or(batch.header().last_offset(), |record| record.offset))
    }

    /// Returns the manifest entry of the segment, and the footer, which follows the batches.
    ///
    /// `aborted` lists all aborted transactions that overlap the segment. `producer_snapshot` is the state at
    /// `end_offset`, and `modified_ms` is the time of the last append.
    ///
    /// # Errors
    /// Fails if the last batch is incomplete or ends after `end_offset`, or if the segment exceeds a size limit.
    pub fn finish(
        mut self,
        end_offset: Offset,
        aborted: &[AbortedTxn],
        producer_snapshot: &[u8],
        modified_ms: i64,
    ) -> Result<(RemoteSegment, Bytes), FormatError> {
        if !self.partial.is_empty() {
            return Err(self.invalid("it is incomplete"));
        }
        if end_offset < self.next_offset {
            return Err(FormatError::OutOfOrder { offset: end_offset, expected: self.next_offset });
        }
        let mut aborted = aborted.to_vec();
        aborted.sort_by_key(|txn| txn.first_offset);
        let index = Footer { blocks: mem::take(&mut self.blocks), aborted }.encode(self.id);
        let mut snapshot = Vec::new();
        self.id.encode(&mut snapshot);
        snapshot.extend_from_slice(producer_snapshot);
        let snapshot = envelope::wrap(envelope::SNAPSHOT, &snapshot);
        let segment = RemoteSegment {
            id: self.id,
            base_offset: self.base_offset,
            end_offset,
            size: self.next_position,
            index_size: u32::try_from(index.len()).unwrap_or(u32::MAX),
            snapshot_size: u32::try_from(snapshot.len()).unwrap_or(u32::MAX),
            first_timestamp_ms: self.first_timestamp_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            max_timestamp_offset: self.max_timestamp_offset(),
            modified_ms,
        };
        segment.validate()?;
        Ok((segment, [index, snapshot].concat().into()))
    }
}
