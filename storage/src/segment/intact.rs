//! Finds the intact batches of a file that has damaged parts.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::BATCH_OVERHEAD;

use super::reader::{BatchAt, BatchReadError, BatchReader};
use super::verify::check_order;
use crate::fs::{File, WINDOW_BYTES};

/// The position of the magic byte in a batch.
const MAGIC_POSITION: usize = 16;

/// Reads the batches that have a valid CRC, and skips all other bytes.
#[derive(Debug)]
pub(crate) struct IntactBatches {
    reader: BatchReader,
    base_offset: Offset,
    positions: Range<u64>,
    /// The position and the offset after the last result of [`Self::next_in_order`].
    in_order_end: (u64, Offset),
}

impl IntactBatches {
    /// Starts to read the `positions` of `file`, whose bytes belong to the segment with `base_offset`.
    pub(crate) fn new(file: Arc<dyn File>, base_offset: Offset, positions: Range<u64>) -> Self {
        let reader =
            BatchReader::new(file, positions.clone(), WINDOW_BYTES).reading_bad_blocks_as_zeros();
        Self { reader, base_offset, in_order_end: (positions.start, base_offset), positions }
    }

    /// Returns the next batch with a valid CRC, or `None` at the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<BatchAt>> {
        while self.positions.start < self.positions.end {
            if let Some(batch) = self.header_at(self.positions.start)?
                && unless_corrupt(self.reader.read(&batch))?.is_some()
            {
                self.positions.start = batch.end();
                return Ok(Some(batch));
            }
            self.positions.start += 1;
        }
        Ok(None)
    }

    /// Like [`Self::next`], but skips a batch whose base offset, which the CRC does not cover, contradicts its neighbors.
    pub(crate) fn next_in_order(&mut self) -> io::Result<Option<BatchAt>> {
        let (position, expected) = self.in_order_end;
        while let Some(batch) = self.next()? {
            let base_offset = Offset(batch.header.base_offset);
            let explains_gap = match self.header_at(batch.end())? {
                Some(next) => next.header.base_offset >= batch.header.next_offset(),
                None => batch.position > position,
            };
            if base_offset == expected || base_offset > expected && explains_gap {
                self.in_order_end = (batch.end(), Offset(batch.header.next_offset()));
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Returns the header at `position` if it could belong to a batch of this segment.
    fn header_at(&mut self, position: u64) -> io::Result<Option<BatchAt>> {
        // The magic byte alone rules out almost all positions.
        if self.reader.bytes_at(position, BATCH_OVERHEAD)?.get(MAGIC_POSITION) != Some(&2) {
            return Ok(None);
        }
        self.reader.seek(position);
        let base = self.base_offset;
        let batch = unless_corrupt(self.reader.next_header())?.flatten();
        Ok(batch.filter(|it| {
            it.header.records_count >= 0 && check_order(&it.header, base, base).is_ok()
        }))
    }
}

/// Turns a corruption into `None`.
pub(crate) fn unless_corrupt<T>(result: Result<T, BatchReadError>) -> io::Result<Option<T>> {
    match result {
        Err(BatchReadError::Io(error)) => Err(error),
        result => Ok(result.ok()),
    }
}
