//! The only code that parses the record batches of a file.
//!
//! The reader knows neither the segment nor the offsets that the batches should have. [`super::scan`] adds these for
//! the reads of an open log, and [`super::verify`] for the search for damage.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::records::header::CRC_START;
use protocol_codec::records::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};
use thiserror::Error;

use super::SegmentError;
use crate::fs::{Crc, File, Fs, OpenMode, WINDOW_BYTES, read_at_most, read_salvaged};

/// The read size for finding one batch. With the default `index.interval.bytes`, one read covers the headers between
/// two index entries.
pub(super) const SHORT_READ_BYTES: usize = 4096 + 512;

/// After skipping this many bytes, the reader makes a short read, because the next batch may be skipped too. A system
/// call costs as much as copying some tens of kilobytes.
const SKIPPED_BYTES_MIN: u64 = 64 << 10;

/// A larger batch, which no Kafka default allows, probably has a corrupt length. It is loaded only if its CRC matches.
const UNVERIFIED_BYTES_MAX: usize = 128 << 20;

/// A batch header and its position in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchAt {
    pub position: u64,
    pub header: BatchHeader,
}

impl BatchAt {
    /// Returns the position after the batch.
    pub fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// An error while reading a batch. All but `Io` show that the file is corrupt.
#[derive(Debug, Error)]
pub enum BatchReadError {
    #[error(transparent)]
    Io(io::Error),
    /// The disk keeps failing to read a block.
    #[error(transparent)]
    BadBlock(io::Error),
    /// The bytes are not a complete, valid batch.
    #[error(transparent)]
    Invalid(#[from] BatchError),
}

impl From<io::Error> for BatchReadError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Self::BadBlock(error),
            _ => Self::Io(error),
        }
    }
}

impl BatchReadError {
    /// Adds the file and the position of the batch.
    pub(crate) fn at(self, path: &Path, position: u64) -> SegmentError {
        let path = path.to_owned();
        match self {
            Self::Io(source) => SegmentError::Io { path, source },
            corruption => SegmentError::Corrupt { path, position, reason: corruption.to_string() },
        }
    }
}

/// Reads consecutive batches in a range of a file, through a window of type `W`.
///
/// A reader of headers can keep its window on the stack. A `Vec` grows to hold a whole batch.
#[derive(Debug)]
pub struct BatchReader<W = Vec<u8>> {
    file: Arc<dyn File>,
    /// The bytes from the next batch on.
    unread: Range<u64>,
    window: W,
    /// The file position of the window.
    window_start: u64,
    /// The number of bytes in the window that are from the file.
    window_len: usize,
    bytes_read: u64,
    reads_bad_blocks_as_zeros: bool,
}

impl<W: AsRef<[u8]> + AsMut<[u8]>> BatchReader<W> {
    /// Starts to read `positions`, which must begin with a batch. The window must be able to hold a header.
    #[inline]
    pub(super) fn with_window(file: Arc<dyn File>, positions: Range<u64>, window: W) -> Self {
        Self {
            file,
            window_start: positions.start,
            unread: positions,
            window,
            window_len: 0,
            bytes_read: 0,
            reads_bad_blocks_as_zeros: false,
        }
    }

    /// Returns the position of the next batch.
    pub fn position(&self) -> u64 {
        self.unread.start
    }

    /// Continues at `position`.
    pub(super) fn seek(&mut self, position: u64) {
        self.unread.start = position;
    }

    /// Returns the header of the next batch without verifying its CRC, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the header is unreadable or invalid, or if the batch is incomplete. The position then stays the same.
    #[inline]
    pub fn next_header(&mut self) -> Result<Option<BatchAt>, BatchReadError> {
        let Range { start: position, end } = self.unread;
        if position >= end {
            return Ok(None);
        }
        let header = BatchHeader::read(self.bytes_at(position, BATCH_OVERHEAD)?)?;
        let batch = BatchAt { position, header };
        if batch.end() > end {
            let available = (end - position) as usize;
            return Err(BatchError::Truncated { needed: header.size(), available }.into());
        }
        self.unread.start = batch.end();
        Ok(Some(batch))
    }

    /// Returns `len` bytes at `position`, or fewer at the end. `len` must not exceed the size of the window.
    #[inline]
    pub(super) fn bytes_at(&mut self, position: u64, len: usize) -> io::Result<&[u8]> {
        let remaining = self.unread.end.saturating_sub(position);
        let remaining = usize::try_from(remaining).unwrap_or(usize::MAX);
        let len = len.min(remaining);
        if self.buffered_from(position).len() < len {
            self.move_window(position, len, remaining)?;
        }
        let bytes = self.buffered_from(position);
        Ok(bytes.get(..len).unwrap_or(bytes))
    }

    /// Returns the bytes that the window has from `position` on.
    #[inline]
    fn buffered_from(&self, position: u64) -> &[u8] {
        // A position before the window wraps around to one after it.
        let start = usize::try_from(position.wrapping_sub(self.window_start)).unwrap_or(usize::MAX);
        self.window.as_ref().get(start..self.window_len).unwrap_or_default()
    }

    /// Moves the window to `position`, and fills it with `needed` to `remaining` bytes. No byte is read twice.
    fn move_window(&mut self, position: u64, needed: usize, remaining: usize) -> io::Result<()> {
        let kept = self.buffered_from(position).len();
        let window = self.window.as_mut();
        let mut wanted = remaining.min(window.len());
        if kept > 0 {
            window.copy_within(self.window_len - kept..self.window_len, 0);
        } else if position >= self.window_start + self.window_len as u64 + SKIPPED_BYTES_MIN {
            wanted = wanted.min(needed.max(SHORT_READ_BYTES));
        }
        self.window_start = position;
        self.window_len = kept;
        let file = &*self.file;
        let at = position + kept as u64;
        let read = match read_at_most(file, &mut window[kept..wanted], at) {
            Ok(read) => read,
            Err(_) if self.reads_bad_blocks_as_zeros => {
                read_salvaged(file, &mut window[kept..wanted], at)?
            }
            // A bad block may lie after the needed bytes.
            Err(_) => read_at_most(file, &mut window[kept..needed], at)?,
        };
        self.window_len += read;
        self.bytes_read += read as u64;
        Ok(())
    }
}

impl BatchReader {
    /// Starts to read `positions` in steps of `read_bytes`.
    pub(super) fn new(file: Arc<dyn File>, positions: Range<u64>, read_bytes: usize) -> Self {
        let len = positions.end.saturating_sub(positions.start).min(read_bytes as u64);
        Self::with_window(file, positions, vec![0; BATCH_OVERHEAD.max(len as usize)])
    }

    /// Opens a file. Bytes that are appended later are not read.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn open(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        Self::open_range(fs, path, 0..u64::MAX)
    }

    /// Like [`Self::open`], for the part of the file in `positions`.
    pub(crate) fn open_range(fs: &dyn Fs, path: &Path, positions: Range<u64>) -> io::Result<Self> {
        let file = fs.open(path, OpenMode::Read)?;
        let end = file.len()?.min(positions.end);
        Ok(Self::new(file, positions.start..end, WINDOW_BYTES))
    }

    /// Makes the reader continue after a bad block, as if that consisted of zeros.
    pub(super) fn reading_bad_blocks_as_zeros(self) -> Self {
        Self { reads_bad_blocks_as_zeros: true, ..self }
    }

    /// Loads a batch whose header this reader has returned, and verifies its CRC.
    ///
    /// # Errors
    /// Fails if the batch is unreadable or corrupt.
    pub fn read(&mut self, batch: &BatchAt) -> Result<BatchView<'_>, BatchReadError> {
        let size = batch.header.size();
        if size > UNVERIFIED_BYTES_MAX {
            let mut crc = Crc::new();
            self.read_chunks(batch.position + CRC_START as u64..batch.end(), |it| crc.update(it))?;
            let stored = batch.header.crc;
            if crc.value() != stored {
                return Err(BatchError::Checksum { stored, computed: crc.value() }.into());
            }
        }
        self.window.resize(size.max(self.window.len()), 0);
        let view = BatchView::read(self.bytes_at(batch.position, size)?)?;
        view.verify_checksum()?;
        Ok(view)
    }

    /// Returns the header of the next batch if it is readable. Neither the position nor the window moves.
    pub(super) fn peek(&self) -> Option<BatchHeader> {
        BatchHeader::read(self.buffered_from(self.position())).ok().or_else(|| {
            let mut next = BatchReader::with_window(
                Arc::clone(&self.file),
                self.unread.clone(),
                [0; BATCH_OVERHEAD],
            );
            Some(next.next_header().ok()??.header)
        })
    }

    /// Returns whether the bytes from `position` on are the start of a batch or only zeros, as during an append.
    pub(crate) fn is_incomplete_from(&mut self, position: u64) -> bool {
        self.seek(position);
        match self.next_header() {
            Err(BatchReadError::Invalid(BatchError::Truncated { .. })) => true,
            Err(BatchReadError::Invalid(BatchError::InvalidLength { length: 0 })) => {
                let mut is_zero = true;
                let visit = |chunk: &[u8]| is_zero &= chunk.iter().all(|byte| *byte == 0);
                self.read_chunks(self.unread.clone(), visit).is_ok() && is_zero
            }
            _ => false,
        }
    }

    /// Returns the number of bytes that were read from the file since the last call.
    pub(super) fn take_bytes_read(&mut self) -> u64 {
        std::mem::take(&mut self.bytes_read)
    }

    fn read_chunks(&mut self, range: Range<u64>, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        let step = self.window.len();
        for position in range.clone().step_by(step) {
            visit(self.bytes_at(position, (range.end - position).min(step as u64) as usize)?);
        }
        Ok(())
    }
}
