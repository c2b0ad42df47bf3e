//! Reads the batches of a segment in an open log. An invalid batch is an error, and makes the segment suspect.

use std::io;
use std::ops::Range;

use protocol_codec::Offset;
use protocol_codec::records::{BATCH_OVERHEAD, BatchView};

pub(crate) use super::reader::BatchAt;
use super::reader::{BatchReadError, BatchReader, SHORT_READ_BYTES};
use super::verify::check_order;
use super::{Segment, SegmentError};
use crate::files::names::LOG_SUFFIX;
use crate::fs::Fs;

/// The read size for scanning a whole segment.
pub(super) const BULK_READ_BYTES: usize = 64 << 10;

/// Reads consecutive batches of a segment, whose offsets must ascend.
#[derive(Debug)]
pub(crate) struct SegmentScan<'a, W = Vec<u8>> {
    segment: &'a Segment,
    reader: BatchReader<W>,
    /// The smallest base offset that the next batch may have.
    offset_min: Offset,
}

impl Segment {
    /// Starts a short scan of headers from `position`, which must be the start of a batch, up to `end`.
    pub(crate) fn scan(
        &self,
        fs: &dyn Fs,
        position: u64,
        end: u64,
    ) -> Result<SegmentScan<'_, [u8; SHORT_READ_BYTES]>, SegmentError> {
        self.scan_with(fs, position..end, [0; SHORT_READ_BYTES])
    }

    /// Reads the header of the batch at `position`, or returns `None` if that is not before `end`.
    pub(super) fn header_at(
        &self,
        fs: &dyn Fs,
        position: u64,
        end: u64,
    ) -> Result<Option<BatchAt>, SegmentError> {
        self.scan_with(fs, position..end, [0; BATCH_OVERHEAD])?.next()
    }

    /// Starts a scan to the end of the segment, with a large window.
    pub(crate) fn scan_in_bulk(
        &self,
        fs: &dyn Fs,
        position: u64,
    ) -> Result<SegmentScan<'_>, SegmentError> {
        self.scan_with(fs, position..self.size(), vec![0; BULK_READ_BYTES])
    }

    /// Starts a scan whose reads have the size of `window`.
    #[inline]
    pub(crate) fn scan_with<W: AsRef<[u8]> + AsMut<[u8]>>(
        &self,
        fs: &dyn Fs,
        positions: Range<u64>,
        window: W,
    ) -> Result<SegmentScan<'_, W>, SegmentError> {
        let reader = BatchReader::with_window(self.file(fs)?, positions, window);
        Ok(SegmentScan { segment: self, reader, offset_min: self.base_offset })
    }

    pub(crate) fn io_error(&self, source: io::Error) -> SegmentError {
        self.read_error(0, source.into())
    }

    /// Returns the error for a failed read of the batch at `position`.
    #[cold]
    pub(super) fn read_error(&self, position: u64, error: BatchReadError) -> SegmentError {
        match error {
            BatchReadError::Io(source) => SegmentError::Io { path: self.path(LOG_SUFFIX), source },
            corruption => self.corrupt(position, corruption),
        }
    }

    /// Returns the error for a corruption, and requests an inspection of the segment.
    #[cold]
    pub(crate) fn corrupt(&self, position: u64, reason: impl ToString) -> SegmentError {
        self.suspect();
        SegmentError::Corrupt { path: self.path(LOG_SUFFIX), position, reason: reason.to_string() }
    }
}

impl<W: AsRef<[u8]> + AsMut<[u8]>> SegmentScan<'_, W> {
    /// Returns the next header without verifying the CRC of its batch, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<BatchAt>, SegmentError> {
        let segment = self.segment;
        let position = self.reader.position();
        let next =
            self.reader.next_header().map_err(|error| segment.read_error(position, error))?;
        let Some(batch) = next else { return Ok(None) };
        check_order(&batch.header, segment.base_offset, self.offset_min)
            .map_err(|error| segment.corrupt(position, error))?;
        self.offset_min = Offset(batch.header.next_offset());
        Ok(Some(batch))
    }

    /// Continues with the first batch of the segment.
    pub(super) fn rewind(&mut self) {
        self.reader.seek(0);
        self.offset_min = self.segment.base_offset;
    }
}

impl SegmentScan<'_> {
    /// Loads the batch that `next` has just returned, and verifies its CRC.
    pub(crate) fn read(&mut self, batch: &BatchAt) -> Result<BatchView<'_>, SegmentError> {
        self.reader.read(batch).map_err(|error| self.segment.read_error(batch.position, error))
    }

    /// Returns the number of bytes that were read from the file since the last call.
    pub(crate) fn take_bytes_read(&mut self) -> u64 {
        self.reader.take_bytes_read()
    }
}
