//! Finds the intact batches of a file that has damaged parts.

use std::io;
use std::ops::Range;

use protocol_codec::Offset;
use protocol_codec::records::{BATCH_OVERHEAD, BatchHeader, BatchView};

use super::relative;
use super::scan::BatchAt;
use crate::fs::{File, read_salvaged};

/// The minimum size of a read.
const WINDOW_BYTES: usize = 1 << 20;

/// The position of the magic byte in a batch.
const MAGIC_POSITION: usize = 16;

/// Reads the batches that have a valid CRC, and skips all other bytes.
#[derive(Debug)]
pub(crate) struct IntactBatches<'a> {
    file: &'a dyn File,
    base_offset: Offset,
    positions: Range<u64>,
    window: Vec<u8>,
    window_start: u64,
    /// The position and the offset after the last result of [`Self::next_in_order`].
    in_order_end: (u64, Offset),
}

impl<'a> IntactBatches<'a> {
    /// Starts to read the `positions` of `file`, whose bytes belong to the segment with `base_offset`.
    pub(crate) fn new(file: &'a dyn File, base_offset: Offset, positions: Range<u64>) -> Self {
        let in_order_end = (positions.start, base_offset);
        Self { file, base_offset, positions, window: Vec::new(), window_start: 0, in_order_end }
    }

    /// Returns the next batch with a valid CRC, or `None` at the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<BatchAt>> {
        while self.positions.start < self.positions.end {
            if let Some(batch) = self.header_at(self.positions.start)? {
                let bytes = self.bytes_at(batch.position, batch.header.size())?;
                if BatchView::read(bytes).and_then(|view| view.verify_checksum()).is_ok() {
                    self.positions.start = batch.end();
                    return Ok(Some(batch));
                }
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
        let (base_offset, end) = (self.base_offset, self.positions.end);
        let bytes = self.bytes_at(position, BATCH_OVERHEAD)?;
        // The magic byte alone rules out almost all positions.
        if bytes.get(MAGIC_POSITION) != Some(&2) {
            return Ok(None);
        }
        let is_plausible = |batch: &BatchAt| {
            let header = &batch.header;
            batch.end() <= end
                && header.last_offset_delta >= 0
                && header.records_count >= 0
                && relative(base_offset, Offset(header.base_offset)).is_some()
                && relative(base_offset, Offset(header.last_offset())).is_some()
        };
        let batch = BatchHeader::read(bytes).ok().map(|header| BatchAt { position, header });
        Ok(batch.filter(is_plausible))
    }

    /// Returns `len` bytes at `position`, or fewer at the end.
    fn bytes_at(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let remaining = self.positions.end.saturating_sub(position);
        let len = remaining.min(len as u64) as usize;
        let window_end = self.window_start + self.window.len() as u64;
        if position < self.window_start || position + len as u64 > window_end {
            self.window.resize(remaining.min(len.max(WINDOW_BYTES) as u64) as usize, 0);
            let read = read_salvaged(self.file, &mut self.window, position)?;
            self.window.truncate(read);
            self.window_start = position;
        }
        let rest = self.window.get((position - self.window_start) as usize..).unwrap_or_default();
        Ok(rest.get(..len).unwrap_or(rest))
    }
}
