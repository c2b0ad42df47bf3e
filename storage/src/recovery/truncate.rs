//! Truncates a log at a corruption that lies above its durable end offset.
//!
//! The removed bytes are saved durably first. If a crash loses the truncation, the next startup finds the same
//! corruption, reuses the saved file and truncates again.

use std::io;

use protocol_codec::Offset;

use super::scan::LogCorruption;
use super::{LogLoader, OpenLogError};
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::names::LOG_SUFFIX;
use crate::partition_dir::saved_tail::SavedTail;
use crate::segment::SegmentError;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;

impl LogLoader<'_> {
    /// Truncates the log at `corruption`, which starts at `next_offset`. Fails if that offset was durable.
    pub(crate) fn truncate(
        &mut self,
        corruption: LogCorruption,
        next_offset: Offset,
    ) -> Result<(), OpenLogError> {
        let LogCorruption { segment: number, valid_bytes, error } = corruption;
        let durable_end = self.open.durable_end();
        if next_offset < durable_end {
            let log_dir = self.open.log_dir();
            return Err(OpenLogError::DurableDataCorrupt {
                corruption: error,
                durable_end,
                log_dir,
            });
        }
        let follows = self.next_valid_batch(number, valid_bytes, next_offset)?;
        let tail = self.save_tail(number, valid_bytes)?;
        self.remove(number, valid_bytes)?;
        let bytes_truncated = self.recovery.bytes_truncated;
        let saved_in = tail.to_string();
        let summary = match &follows {
            None => "Truncating an incomplete write",
            Some(_) => {
                "Truncating the log at a hole: the data after it was written but never fsynced"
            }
        };
        let follows = follows.as_deref().unwrap_or("nothing");
        tracing::warn!(
            log = %self.open.topic_partition, corruption = %error, next_offset = next_offset.0,
            bytes_truncated, follows, saved_in, "{summary}"
        );
        Ok(())
    }

    /// Describes the location of the first valid batch after the corruption, if any.
    fn next_valid_batch(
        &self,
        number: usize,
        valid_bytes: u64,
        next_offset: Offset,
    ) -> Result<Option<String>, OpenLogError> {
        let later = &self.segments[number..];
        for (at, segment) in later.iter().enumerate() {
            let position = if at == 0 { valid_bytes } else { 0 };
            if let Some(position) = segment.find_valid_batch(self.fs, position, next_offset)? {
                return Ok(Some(format!("{segment} at position {position}")));
            }
        }
        Ok(None)
    }

    /// Saves the bytes to be truncated in separate files.
    fn save_tail(&mut self, number: usize, valid_bytes: u64) -> Result<SavedTail, OpenLogError> {
        let mut tail = SavedTail::default();
        let Some(segment) = self.segments.get(number) else { return Ok(tail) };
        let file = segment.file(self.fs)?;
        tail.copy(self.fs, &segment.path(LOG_SUFFIX), &*file, valid_bytes, segment.size())
            .map_err(|error| segment.io_error(error))?;
        for later in &self.segments[number + 1..] {
            let path = later.path(LOG_SUFFIX);
            let moved = retry_with_reserve(self.fs, self.log_dir, || {
                tail.move_file(self.fs, &path, later.size())
            });
            moved.map_err(|source| OpenLogError::Io { path, source })?;
        }
        self.fs.sync_dir(&self.path).map_err(|error| self.io_error(&self.path, error))?;
        self.recovery.bytes_saved = tail.bytes();
        Ok(tail)
    }

    /// Truncates the corrupt segment and drops the later ones.
    fn remove(&mut self, number: usize, valid_bytes: u64) -> Result<(), OpenLogError> {
        let Some(segment) = self.segments.get(number) else { return Ok(()) };
        self.invalidate_checksums_from(number)?;
        let saved = self.path.join(INDEX_CHECKPOINT_FILE);
        match self.fs.remove_file(&saved) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(self.io_error(&saved, error));
            }
            _ => {}
        }
        self.recovery.bytes_truncated = segment.size() - valid_bytes;
        let file = segment.file(self.fs)?;
        file.set_len(valid_bytes).map_err(|error| segment.io_error(error))?;
        segment.set_size(valid_bytes);
        for later in self.segments.drain(number + 1..) {
            self.recovery.bytes_truncated += later.size();
            let removed = later.remove_index_files(self.fs);
            removed.map_err(|error| SegmentError::Io {
                path: later.path(LOG_SUFFIX),
                source: error,
            })?;
        }
        Ok(())
    }
}
