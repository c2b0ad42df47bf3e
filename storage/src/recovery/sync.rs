//! Writes the files that recovery has rebuilt, and makes the recovered log durable.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;

use super::{LogLoader, OpenLogError, io_error};
use crate::checkpoint::SAVE_BYTES_MIN;
use crate::files::checkpoint::epochs;
use crate::files::names::{OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX};
use crate::files::partition_metadata;
use crate::files::sealed_checksums::{self, SealedChecksums};
use crate::fs::{OpenMode, is_out_of_space, replace_file, replace_file_unsynced, rewrite_at};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::segment::Segment;

impl LogLoader<'_> {
    /// Fsyncs the segments from index `first` on and their directory entries, and writes the indexes of all but the
    /// last. With `sync_later`, nothing is fsynced.
    pub(crate) fn sync(&self, first: usize) -> Result<(), OpenLogError> {
        let recovered = &self.segments[first..];
        let count = recovered.len();
        let sync_now = !self.open.sync_later;
        if sync_now {
            for segment in recovered {
                segment.sync_whole(self.fs).map_err(|error| segment.io_error(error))?;
            }
            // Without it, the log could be mistaken for that of a recreated topic.
            partition_metadata::sync(self.fs, self.path, None).map_err(io_error(self.path))?;
            // The directory entries may have been created just before the crash.
            for dir in [Some(self.path), self.path.parent()].into_iter().flatten() {
                self.fs.sync_dir(dir).map_err(io_error(dir))?;
            }
        }
        for (at, segment) in recovered.iter().enumerate() {
            let failed = |error| segment.io_error(error);
            // The old indexes may point into truncated data. No startup trusts an index until the next clean shutdown,
            // which fsyncs the directory again.
            segment.empty_index_files(self.fs).map_err(failed)?;
            if at + 1 < count {
                self.seal(segment).map_err(failed)?;
            }
        }
        if count > 1 && sync_now {
            self.sync_names()?;
        }
        self.refresh_checksums(&recovered[..count.saturating_sub(1)]).map_err(io_error(self.path))
    }

    /// Records the rebuilt indexes of `sealed` in `barnabas-sealed`. Their entries can differ from the original ones, which
    /// depend on the topic's `index.interval.bytes` at the time, on restarts, and on whether Kafka wrote them.
    fn refresh_checksums(&self, sealed: &[Arc<Segment>]) -> io::Result<()> {
        if sealed.is_empty() {
            return Ok(());
        }
        let mut checksums = SealedChecksums::read(self.fs, self.path).unwrap_or_default();
        let mut has_changed = false;
        for segment in sealed {
            has_changed |= checksums.refresh_indexes(self.fs, self.path, segment.base_offset())?;
        }
        if has_changed { sealed_checksums::replace(self.fs, self.path, &checksums) } else { Ok(()) }
    }

    pub(super) fn sync_names(&self) -> Result<(), OpenLogError> {
        self.fs.sync_dir(self.path).map_err(io_error(self.path))
    }

    /// Writes a segment's indexes. On a full disk they stay in memory and are rebuilt when next needed.
    fn seal(&self, segment: &Segment) -> io::Result<()> {
        match segment.seal(self.fs) {
            Ok(_) if self.open.sync_later => Ok(()),
            Ok(files) => files.into_iter().flatten().try_for_each(|file| file.sync_data()),
            Err(error) if is_out_of_space(&error) => segment.remove_index_files(self.fs),
            Err(error) => Err(error),
        }
    }

    /// Writes the leader epochs if the scan changed them, because the recovery point will pass their batches. Returns
    /// whether the file is up to date, which it is not on a full disk or if it can wait. `names` are the log's files.
    pub(crate) fn write_epochs(
        &self,
        next_offset: Offset,
        names: &[String],
    ) -> Result<bool, OpenLogError> {
        if self.epochs_changed && self.can_defer_epochs(names) {
            return Ok(false);
        }
        let path = self.path.join(LEADER_EPOCH_CHECKPOINT);
        if !self.epochs_changed || self.segments.is_empty() {
            // A shutdown or a recovery that failed may have replaced the file without an fsync.
            let is_unsure = !self.open.clean_shutdown && next_offset > self.open.recovery_point;
            if is_unsure && !self.epochs_lost {
                self.rewrite_epochs(&path).map_err(io_error(&path))?;
            }
            if self.lacks_epochs_copy && !self.epochs_changed {
                epochs::write_copy(self.fs, &path, &self.epoch_file).map_err(io_error(&path))?;
            }
            return Ok(!self.epochs_changed);
        }
        let replace = if self.open.sync_later { replace_file_unsynced } else { replace_file };
        match epochs::write(self.fs, &path, &self.epochs.encode(), replace) {
            Ok(()) => Ok(true),
            Err(error) if is_out_of_space(&error) => Ok(false),
            Err(source) => Err(OpenLogError::Io { path, source }),
        }
    }

    /// Returns whether this is one of many small logs that have never been flushed. Creating a file for each takes longer
    /// than scanning them again after another crash, so they stay without a recovery point until their first flush.
    fn can_defer_epochs(&self, names: &[String]) -> bool {
        self.open.sync_later
            && self.open.durable_end() == Offset::ZERO
            && matches!(&self.segments[..], [only] if only.size() < SAVE_BYTES_MIN)
            && !names.iter().any(|name| name == LEADER_EPOCH_CHECKPOINT)
    }

    fn rewrite_epochs(&self, path: &Path) -> io::Result<()> {
        let file = self.fs.open(path, OpenMode::ReadWrite)?;
        rewrite_at(&*file, &self.epoch_file, 0)?;
        if self.open.sync_later { Ok(()) } else { file.sync_data() }
    }
}

/// Requests an inspection, which writes the indexes, of each sealed segment that has no index among the sorted `names`.
/// Recovery has written those of the last `scanned` segments, and a read rebuilds the others only in memory.
pub(super) fn request_missing_indexes(segments: &[Arc<Segment>], scanned: usize, names: &[String]) {
    for segment in segments.iter().rev().skip(scanned.max(1)).filter(|it| it.size() > 0) {
        let is_missing = |suffix| {
            names.binary_search(&format!("{:020}{suffix}", segment.base_offset())).is_err()
        };
        if is_missing(OFFSET_INDEX_SUFFIX) || is_missing(TIME_INDEX_SUFFIX) {
            segment.request_inspection();
        }
    }
}
