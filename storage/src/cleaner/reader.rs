//! Reads the batches of a segment sequentially, in large chunks.

use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};

use crate::fs::{File, Fs, read_at_most};
use crate::segment::{Segment, SegmentError};

/// Minimum number of skipped bytes that justifies a separate read of the next header. A system call costs as much as
/// copying some tens of kilobytes.
const SKIPPED_BYTES_MIN: usize = 64 << 10;

/// Reads batches from a position to the end of a segment and verifies their checksums.
#[derive(Debug)]
pub(crate) struct BatchReader<'a> {
    segment: &'a Segment,
    file: Arc<dyn File>,
    buffer: &'a mut Vec<u8>,
    /// Bytes of `buffer` that were read from the file.
    filled: usize,
    /// Index of the next batch in `buffer`. Exceeds `filled` after skipping past the buffered data.
    start: usize,
    /// File position of the start of `buffer`.
    position: u64,
    end: u64,
    next_offset: Offset,
}

/// The result of [`BatchReader::next`].
pub(crate) enum ReadStep<'b> {
    /// A batch and its file position.
    Batch(BatchView<'b>, u64),
    /// The header and file position of a skipped batch.
    Skipped(BatchHeader, u64),
    /// This many bytes were read from the file.
    Read(usize),
    End,
}

impl<'a> BatchReader<'a> {
    /// The length of `buffer` is the read size. It grows to fit a larger batch.
    pub(crate) fn new(
        fs: &dyn Fs,
        segment: &'a Segment,
        position: u64,
        buffer: &'a mut Vec<u8>,
    ) -> Result<Self, SegmentError> {
        Ok(Self {
            segment,
            file: Arc::clone(&segment.file(fs)?),
            buffer,
            filled: 0,
            start: 0,
            position,
            end: segment.size(),
            next_offset: segment.base_offset(),
        })
    }

    /// Returns the next batch, or `Read` after refilling the buffer.
    pub(crate) fn next(&mut self) -> Result<ReadStep<'_>, SegmentError> {
        self.next_unless(&|_| false)
    }

    /// Like `next`, but does not read batches that match `skip`. Only their header is validated.
    pub(crate) fn next_unless(
        &mut self,
        skip: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<ReadStep<'_>, SegmentError> {
        let at = self.position + self.start as u64;
        if at >= self.end {
            return Ok(ReadStep::End);
        }
        let buffered = self.buffer.get(self.start..self.filled).unwrap_or_default();
        let needed = match BatchHeader::read(buffered) {
            Ok(header) if header.size() as u64 <= self.end - at && skip(&header) => {
                self.next_offset = offset_after(self.segment, at, &header, self.next_offset)?;
                self.start += header.size();
                return Ok(ReadStep::Skipped(header, at));
            }
            Ok(header) if header.size() <= buffered.len() => {
                let batch = self.take(at, header.size())?;
                return Ok(ReadStep::Batch(batch, at));
            }
            Ok(header) => header.size(),
            Err(BatchError::Truncated { .. }) => BATCH_OVERHEAD,
            Err(_) if buffered.len() < BATCH_OVERHEAD => BATCH_OVERHEAD,
            Err(error) => return Err(self.segment.corrupt(at, error)),
        };
        let left = self.end - at;
        if needed as u64 > left {
            let text = format!("the batch needs {needed} bytes but only {left} remain");
            return Err(self.segment.corrupt(at, text));
        }
        self.fill(needed).map(ReadStep::Read)
    }

    fn take(&mut self, at: u64, size: usize) -> Result<BatchView<'_>, SegmentError> {
        let bytes = self.buffer.get(self.start..self.start + size).unwrap_or_default();
        let corrupt = |error| self.segment.corrupt(at, error);
        let batch = BatchView::read(bytes).map_err(corrupt)?;
        // A rewritten batch gets a new checksum, which would hide existing corruption.
        batch.verify_checksum().map_err(corrupt)?;
        self.next_offset = offset_after(self.segment, at, batch.header(), self.next_offset)?;
        self.start += size;
        Ok(batch)
    }

    /// Moves the unread bytes to the front and fills the rest of the buffer.
    fn fill(&mut self, needed: usize) -> Result<usize, SegmentError> {
        // After a skipped batch, read only the next header: that batch may be skipped too.
        let skipped = self.start.saturating_sub(self.filled);
        let is_peek = skipped >= SKIPPED_BYTES_MIN && needed == BATCH_OVERHEAD;
        self.buffer.copy_within(self.start.min(self.filled)..self.filled, 0);
        self.filled = self.filled.saturating_sub(self.start);
        self.position += self.start as u64;
        self.start = 0;
        if self.buffer.len() < needed {
            self.buffer.resize(needed, 0);
        }
        let at = self.position + self.filled as u64;
        let unread = usize::try_from(self.end - at).unwrap_or(usize::MAX);
        let limit = if is_peek { needed } else { self.buffer.len() };
        let to = limit.min(self.filled.saturating_add(unread));
        let target = self.buffer.get_mut(self.filled..to).unwrap_or_default();
        let read =
            read_at_most(&*self.file, target, at).map_err(|error| self.segment.io_error(error))?;
        self.filled += read;
        if self.filled < needed {
            return Err(self.segment.corrupt(at, "unexpected end of file"));
        }
        Ok(read)
    }
}

/// Returns the offset after the batch, which must start at `expected` or later.
fn offset_after(
    segment: &Segment,
    at: u64,
    header: &BatchHeader,
    expected: Offset,
) -> Result<Offset, SegmentError> {
    if Offset(header.base_offset) < expected || header.last_offset_delta < 0 {
        let text = format!("found offset {}, expected at least {expected}", header.base_offset);
        return Err(segment.corrupt(at, text));
    }
    Ok(Offset(header.next_offset()))
}
