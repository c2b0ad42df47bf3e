//! A sequential reader of the batches in a `.log` file.

use std::io;
use std::path::Path;

use protocol_codec::records::header::CRC_START;
use protocol_codec::records::{BATCH_OVERHEAD, BatchError, BatchHeader, BatchView};
use thiserror::Error;

use crate::fs::{Crc, Fs, WINDOW_BYTES, WindowReader};

/// The largest batch that is loaded into memory to inspect its records. Larger batches, which no Kafka default allows,
/// only have their checksum verified.
pub const BATCH_BYTES_MAX: usize = 128 << 20;

/// An error reading the next batch of a file.
#[derive(Debug, Error)]
pub enum BatchReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file ends inside a batch, or with only zeros, which indicates an incomplete write.
    #[error("the file ends inside a batch: {0}")]
    Torn(String),
    /// The bytes are not a valid batch.
    #[error("{0}")]
    Corrupt(String),
}

/// A batch as read from a file. Its checksum has been computed; its records are not validated.
#[derive(Debug)]
pub struct ScannedBatch<'a> {
    /// The position of the batch in the file.
    pub position: u64,
    pub header: BatchHeader,
    /// The computed checksum. It equals the header's if the batch is intact.
    pub computed_crc: u32,
    /// The whole batch, unless it is larger than [`BATCH_BYTES_MAX`].
    pub view: Option<BatchView<'a>>,
}

impl ScannedBatch<'_> {
    /// Returns whether the checksum matches.
    pub fn is_valid(&self) -> bool {
        self.header.crc == self.computed_crc
    }
}

/// Reads a file of batches sequentially.
#[derive(Debug)]
pub struct BatchReader {
    reader: WindowReader,
    position: u64,
}

impl BatchReader {
    /// Opens the file. Bytes appended later are not read.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn open(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        Ok(Self { reader: WindowReader::open(fs, path)?, position: 0 })
    }

    /// Like `open`, but also computes the checksum of the whole file.
    pub(crate) fn open_with_checksum(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        Ok(Self { reader: WindowReader::open(fs, path)?.with_checksum(), position: 0 })
    }

    /// Seeks to `position`, which must be the start of a batch.
    pub fn skip_to(&mut self, position: u64) {
        self.position = position;
    }

    /// Returns the position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the length of the file when it was opened.
    pub fn end(&self) -> u64 {
        self.reader.end()
    }

    /// Returns the next position and header, or `None` at the end, and skips the batch without verifying it.
    pub(crate) fn next_header(&mut self) -> Result<Option<(u64, BatchHeader)>, BatchReadError> {
        let position = self.position;
        if position >= self.reader.end() {
            return Ok(None);
        }
        let bytes = self.reader.bytes_at(position, BATCH_OVERHEAD)?;
        let header = match BatchHeader::read(bytes) {
            Ok(header) => header,
            Err(error) => return Err(self.classify_error(position, error)?),
        };
        let remaining = self.reader.end().saturating_sub(position);
        let size = header.size() as u64;
        if size > remaining {
            let text = format!("it needs {size} bytes but only {remaining} remain");
            return Err(BatchReadError::Torn(text));
        }
        self.position = position + size;
        Ok(Some((position, header)))
    }

    /// Returns the next batch, or `None` at the end of the file.
    ///
    /// # Errors
    /// Fails if the batch is unreadable, torn or corrupt. The position is then that of the corruption.
    pub fn next_batch(&mut self) -> Result<Option<ScannedBatch<'_>>, BatchReadError> {
        let Some((position, header)) = self.next_header()? else { return Ok(None) };
        let size = header.size();
        if size > BATCH_BYTES_MAX {
            let end = position + size as u64;
            let computed_crc = batch_crc(&mut self.reader, position, end)?;
            return Ok(Some(ScannedBatch { position, header, computed_crc, view: None }));
        }
        let bytes = self.reader.bytes_at(position, size)?;
        let view = match BatchView::read(bytes) {
            Ok(view) => view,
            // The file was truncated between the two reads.
            Err(error) => {
                self.position = position;
                return Err(BatchReadError::Torn(error.to_string()));
            }
        };
        let computed_crc = match view.verify_checksum() {
            Err(BatchError::Checksum { computed, .. }) => computed,
            _ => header.crc,
        };
        Ok(Some(ScannedBatch { position, header, computed_crc, view: Some(view) }))
    }

    /// Classifies the invalid bytes at `position` as a torn write or as corruption.
    fn classify_error(&mut self, position: u64, error: BatchError) -> io::Result<BatchReadError> {
        let text = error.to_string();
        Ok(match error {
            BatchError::Truncated { .. } => BatchReadError::Torn(text),
            BatchError::InvalidLength { length: 0 } if self.is_zero_from(position)? => {
                BatchReadError::Torn("only zeros follow".to_owned())
            }
            _ => BatchReadError::Corrupt(text),
        })
    }

    fn is_zero_from(&mut self, position: u64) -> io::Result<bool> {
        let mut at = position;
        while at < self.reader.end() {
            let bytes = self.reader.bytes_at(at, 64 << 10)?;
            if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
                return Ok(bytes.is_empty());
            }
            at += bytes.len() as u64;
        }
        Ok(true)
    }

    /// Reads the rest of the file and returns its size and CRC-32C. Requires `open_with_checksum`.
    pub(crate) fn finish_checksum(self) -> io::Result<(u64, u32)> {
        self.reader.finish_checksum()
    }
}

/// Computes the CRC-32C of a batch in chunks, for batches too large to load.
fn batch_crc(reader: &mut WindowReader, position: u64, end: u64) -> io::Result<u32> {
    let mut crc = Crc::new();
    let mut at = position + CRC_START as u64;
    while at < end {
        let len = (end - at).min(WINDOW_BYTES as u64) as usize;
        let bytes = reader.bytes_at(at, len)?;
        if bytes.is_empty() {
            break;
        }
        crc.update(bytes);
        at += bytes.len() as u64;
    }
    Ok(crc.value())
}
