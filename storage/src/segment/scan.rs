//! Iterates over the batch headers of a segment.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::{BATCH_OVERHEAD, BatchHeader, BatchView};

use super::{Segment, SegmentError, relative};
use crate::files::names::LOG_SUFFIX;
use crate::fs::{File, Fs, read_at_most, read_exact_at};

/// Read size for finding one batch. With the default `index.interval.bytes`, one read covers the headers between two
/// index entries.
pub(super) const WINDOW_BYTES: usize = 4096 + 512;
/// Read size for scanning a whole segment.
const BULK_WINDOW_BYTES: usize = 64 << 10;

/// A batch header and its position in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchAt {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

impl BatchAt {
    pub(crate) fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// Reads consecutive batch headers in a range of positions, without verifying checksums.
#[derive(Debug)]
pub(crate) struct HeaderScan<'a, W = [u8; WINDOW_BYTES]> {
    segment: &'a Segment,
    file: Arc<dyn File>,
    position: u64,
    end: u64,
    /// The smallest base offset that the next batch may have.
    offset_min: Offset,
    window: W,
    window_start: u64,
    window_len: usize,
}

impl Segment {
    /// Starts a short scan from `position`, which must be the start of a batch, up to `end`.
    pub(crate) fn scan(
        &self,
        fs: &dyn Fs,
        position: u64,
        end: u64,
    ) -> Result<HeaderScan<'_>, SegmentError> {
        self.scan_with(fs, position, end, [0; WINDOW_BYTES])
    }

    /// Reads the header of the batch at `position`, or returns `None` if that is not before `end`.
    pub(super) fn header_at(
        &self,
        fs: &dyn Fs,
        position: u64,
        end: u64,
    ) -> Result<Option<BatchAt>, SegmentError> {
        self.scan_with(fs, position, end, [0; BATCH_OVERHEAD])?.next()
    }

    /// Starts a scan to the end of the segment, with a large buffer.
    pub(crate) fn scan_in_bulk(
        &self,
        fs: &dyn Fs,
        position: u64,
    ) -> Result<HeaderScan<'_, Vec<u8>>, SegmentError> {
        self.scan_with(fs, position, self.size(), vec![0; BULK_WINDOW_BYTES])
    }

    fn scan_with<W>(
        &self,
        fs: &dyn Fs,
        position: u64,
        end: u64,
        window: W,
    ) -> Result<HeaderScan<'_, W>, SegmentError> {
        Ok(HeaderScan {
            segment: self,
            file: self.file(fs)?,
            position,
            end,
            offset_min: self.base_offset,
            window,
            window_start: 0,
            window_len: 0,
        })
    }

    pub(crate) fn io_error(&self, source: io::Error) -> SegmentError {
        self.read_error(0, source)
    }

    /// Returns the error for a failed read of the batch at `position`. A bad block counts as corruption.
    pub(crate) fn read_error(&self, position: u64, source: io::Error) -> SegmentError {
        if source.kind() == io::ErrorKind::InvalidData {
            return self.corrupt(position, source);
        }
        SegmentError::Io { path: self.log_path(), source }
    }

    /// Fails if `batch` overlaps the next one.
    pub(crate) fn check_successor(&self, fs: &dyn Fs, batch: &BatchAt) -> Result<(), SegmentError> {
        match self.header_at(fs, batch.end(), self.size()) {
            Ok(Some(next)) if next.header.base_offset < batch.header.next_offset() => {
                Err(self.corrupt(batch.position, "the batch overlaps the next one"))
            }
            // The next batch is verified on its own.
            Ok(_) | Err(SegmentError::Corrupt { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the error for a corruption, and requests an inspection of the segment.
    pub(crate) fn corrupt(&self, position: u64, reason: impl ToString) -> SegmentError {
        self.suspect();
        let reason = reason.to_string();
        SegmentError::Corrupt { path: self.log_path(), position, reason }
    }

    fn log_path(&self) -> PathBuf {
        self.path(LOG_SUFFIX)
    }
}

impl<W: AsRef<[u8]> + AsMut<[u8]>> HeaderScan<'_, W> {
    /// Sets the smallest base offset that the next batch may have.
    pub(crate) fn set_offset_min(&mut self, offset_min: Offset) {
        self.offset_min = offset_min;
    }

    /// Returns the next batch, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<BatchAt>, SegmentError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let position = self.position;
        let bytes = self.header_bytes()?;
        let header =
            BatchHeader::read(bytes).map_err(|error| self.segment.corrupt(position, error))?;
        let batch = BatchAt { position, header };
        if batch.end() > self.end {
            let available = self.end - position;
            let text =
                format!("the batch has {} bytes, but only {available} remain", header.size());
            return Err(self.segment.corrupt(position, text));
        }
        let in_order =
            Offset(header.base_offset) >= self.offset_min && header.last_offset_delta >= 0;
        if !in_order || relative(self.segment.base_offset, Offset(header.last_offset())).is_none() {
            let text = format!(
                "the batch has offsets {} to {}, expected at least {}",
                header.base_offset,
                header.last_offset(),
                self.offset_min
            );
            return Err(self.segment.corrupt(position, text));
        }
        self.offset_min = Offset(header.next_offset());
        self.position = batch.end();
        Ok(Some(batch))
    }

    /// Verifies the checksum of the batch that `next` just returned, and returns its bytes.
    pub(crate) fn verify<'b>(
        &'b mut self,
        batch: &BatchAt,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], SegmentError> {
        let size = batch.header.size();
        let segment = self.segment;
        let bytes = if size <= self.window.as_ref().len() {
            self.bytes_at(batch.position, size)?
        } else {
            buffer.resize(size, 0);
            read_exact_at(&*self.file, buffer, batch.position)
                .map_err(|error| segment.read_error(batch.position, error))?;
            buffer
        };
        BatchView::read(bytes)
            .and_then(|view| view.verify_checksum())
            .map_err(|error| segment.corrupt(batch.position, error))?;
        Ok(bytes)
    }

    fn header_bytes(&mut self) -> Result<&[u8], SegmentError> {
        self.bytes_at(self.position, BATCH_OVERHEAD)
    }

    /// Returns `len` bytes at `position`, or fewer at the end. `len` must not exceed the window size.
    fn bytes_at(&mut self, position: u64, len: usize) -> Result<&[u8], SegmentError> {
        let remaining = usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = len.min(remaining) as u64;
        let start = position.checked_sub(self.window_start);
        let inside = start.is_some_and(|start| start + wanted <= self.window_len as u64);
        if !inside {
            let window = self.window.as_mut();
            let mut read = |len: usize| {
                let len = len.min(window.len());
                read_at_most(&*self.file, &mut window[..len], position)
            };
            self.window_len = 0;
            // A bad block may lie after the wanted bytes.
            self.window_len = read(remaining)
                .or_else(|_| read(wanted as usize))
                .map_err(|error| self.segment.read_error(position, error))?;
            self.window_start = position;
        }
        let start = (position - self.window_start) as usize;
        let end = (start + len).min(self.window_len);
        Ok(self.window.as_ref().get(start..end).unwrap_or_default())
    }
}
