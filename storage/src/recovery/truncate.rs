//! Truncates a log at a corruption that lies above its durable end offset.
//!
//! The removed bytes are saved durably first. If a crash loses the truncation, the next startup finds the same
//! corruption, reuses the saved file and truncates again.

use protocol_codec::Offset;

use super::{LogLoader, OpenLogError, io_error};
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::names::LOG_SUFFIX;
use crate::fs::remove_if_exists;
use crate::partition_dir::saved_tail::SavedTail;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;
use crate::segment::{Segment, SegmentError};

impl LogLoader<'_> {
    /// Truncates the log after the first `valid_bytes` of `segment`, which end at `next_offset`. Fails if that offset was
    /// durable.
    pub(super) fn truncate(
        &mut self,
        segment: &Segment,
        valid_bytes: u64,
        next_offset: Offset,
        corruption: SegmentError,
    ) -> Result<(), OpenLogError> {
        if next_offset < self.open.durable_end() {
            return Err(self.durable_data_error(corruption));
        }
        let kept = self.segments.partition_point(|it| it.base_offset() <= segment.base_offset());
        let removed = self.segments.split_off(kept);
        let file = segment.file(self.fs)?;
        let mut tail = SavedTail::default();
        tail.copy(self.fs, &segment.path(LOG_SUFFIX), &*file, valid_bytes, segment.size())
            .map_err(|error| segment.io_error(error))?;
        for later in &removed {
            let path = later.path(LOG_SUFFIX);
            let move_file = || tail.move_file(self.fs, &path, later.size());
            retry_with_reserve(self.fs, self.log_dir, move_file).map_err(io_error(&path))?;
        }
        self.sync_names()?;

        self.invalidate_last_checksums()?;
        let checkpoint = self.path.join(INDEX_CHECKPOINT_FILE);
        remove_if_exists(self.fs, &checkpoint).map_err(io_error(&checkpoint))?;
        let mut bytes_truncated = segment.size() - valid_bytes;
        file.set_len(valid_bytes).map_err(|error| segment.io_error(error))?;
        segment.set_size(valid_bytes);
        for later in removed {
            bytes_truncated += later.size();
            later.remove_index_files(self.fs).map_err(|error| later.io_error(error))?;
        }
        self.recovery.bytes_truncated = bytes_truncated;
        self.recovery.bytes_saved = tail.bytes();
        tracing::warn!(
            log = %self.open.topic_partition, %corruption, next_offset = next_offset.0,
            bytes_truncated, saved_in = %tail,
            "Truncated the log at an incomplete write or a hole"
        );
        Ok(())
    }
}
