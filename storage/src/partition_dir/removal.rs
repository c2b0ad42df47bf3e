//! Removes the files of segments, at once or after `file.delete.delay.ms`.
//!
//! A delayed deletion first renames the files to `*.deleted`, which hides them from a restart, so that slow readers can
//! finish. On a full disk they are removed at the next tick.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Offset;

use super::PartitionDir;
use crate::delay::Delay;
use crate::files::names::{DELETED_SUFFIX, SEGMENT_SUFFIXES};
use crate::fs::{Fs, is_out_of_space, remove_if_exists};
use crate::lazy_box::{LazyBox, shared_default};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::lock::Mutex;
use crate::producers;
use crate::segment::cleaned::suffixed;
use crate::segment::{Segment, SegmentError};
use crate::segment_change::ChangeError;

/// The renamed files that await their removal. The lock is never held during I/O.
#[derive(Debug, Default)]
pub(crate) struct DeletedFiles(Mutex<LazyBox<Vec<PendingRemoval>>>);

#[derive(Debug)]
struct PendingRemoval {
    delay: Delay,
    paths: Vec<PathBuf>,
}

shared_default!(Vec<PendingRemoval>);

impl DeletedFiles {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Removes the files whose delay has elapsed, or all of them if the disk `needs_space`. A failure is logged, and the
    /// next startup removes the file.
    pub(crate) fn remove_due(&self, fs: &dyn Fs, now_ms: i64, needs_space: bool) {
        let is_due =
            |deletion: &mut PendingRemoval| deletion.delay.has_elapsed(now_ms) || needs_space;
        let due: Vec<PendingRemoval> = match self.0.lock().allocated_mut() {
            Some(deletions) => deletions.extract_if(.., is_due).collect(),
            None => return,
        };
        for path in due.into_iter().flat_map(|deletion| deletion.paths) {
            // Repeated compaction of a segment reuses these names, so the file may be gone already.
            if let Err(error) = remove_if_exists(fs, &path) {
                tracing::warn!(path = %path.display(), %error, "Failed to remove a deleted file");
            }
        }
    }

    /// Renames the files at `paths`, and removes them after `delay`.
    pub(super) fn delete_later(
        &self,
        fs: &dyn Fs,
        paths: Vec<PathBuf>,
        delay: Delay,
    ) -> io::Result<()> {
        let mut renamed = Vec::new();
        for path in paths {
            let to = suffixed(&path, DELETED_SUFFIX);
            match fs.rename(&path, &to) {
                Ok(()) => renamed.push(to),
                // The longer name may need a new directory block.
                Err(error) if is_out_of_space(&error) => fs.remove_file(&path)?,
                // Some files are optional, and the whole partition may be under deletion.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        self.0.lock().push(PendingRemoval { delay, paths: renamed });
        Ok(())
    }
}

impl PartitionDir<'_> {
    /// Writes the leader epochs of a tiered log, which recovery cannot rebuild from deleted segments. An outdated file
    /// would make the log appear to have diverged from the bucket, so a full disk removes the file instead.
    pub(crate) fn persist_remote_epochs(&self, content: &[u8]) -> io::Result<()> {
        match self.write_epochs(content) {
            Err(error) if is_out_of_space(&error) => {
                remove_if_exists(self.fs(), &self.path().join(LEADER_EPOCH_CHECKPOINT))?;
                self.fs().sync_dir(self.path())
            }
            written => written,
        }
    }

    /// Persists the producer state at `first`, the segment after `old`. Corruption or a full disk is only logged, so
    /// that it does not prevent the deletion.
    pub(crate) fn persist_producers(
        &self,
        old: &[Arc<Segment>],
        first: &Segment,
    ) -> Result<(), ChangeError> {
        let offset = first.base_offset();
        let warn = |reason: &dyn std::fmt::Display| {
            let log = self.partition;
            tracing::warn!(%log, %reason, "Failed to persist the producer state of deleted segments");
        };
        let state = match producers::missing_snapshot(self.fs(), self.path(), old, offset) {
            Err(corruption @ SegmentError::Corrupt { .. }) => {
                warn(&corruption);
                return Ok(());
            }
            state => state?,
        };
        match self.persist_state(offset, state.as_ref()) {
            Err(error) if is_out_of_space(&error) => {
                warn(&error);
                Ok(())
            }
            kept => kept.map_err(|source| self.postponed(DELETE, source)),
        }
    }

    /// Renames the files of the oldest segments `old`, which have left the log. The caller fsyncs the directory.
    pub(crate) fn delete_segments(
        &self,
        old: &[Arc<Segment>],
        end_offset: Offset,
        deleted: &DeletedFiles,
        delay: Delay,
    ) -> Result<(), ChangeError> {
        // A copy-on-write file system can lack the space to remove a file. The next startup loads such segments again.
        let failed = |source| match source {
            source if is_out_of_space(&source) => {
                ChangeError::Io { action: DELETE, log: self.partition.to_string(), source }
            }
            source => self.interrupted(DELETE, source),
        };
        // A power failure may undo only some renames. The checksums would then report the others as lost segments.
        drop(
            self.log_dir()
                .sealed()
                .invalidate(self.fs(), self.path(), |base| base < end_offset)
                .map_err(failed)?,
        );
        for segment in old {
            tracing::info!(log = %self.partition, %segment, "Deleting segment");
            let paths = retire(self.fs(), segment, delay).map_err(failed)?;
            deleted.delete_later(self.fs(), paths, delay).map_err(failed)?;
        }
        Ok(())
    }
}

/// The action in the errors of retention.
pub(crate) const DELETE: &str = "delete segments of";

/// Detaches `segment` from its files, and returns the paths of those that exist, including its producer snapshot.
fn retire(fs: &dyn Fs, segment: &Segment, delay: Delay) -> io::Result<Vec<PathBuf>> {
    segment.retire(delay);
    let paths = SEGMENT_SUFFIXES.iter().map(|suffix| segment.path(suffix));
    let mut existing = Vec::new();
    for path in paths.chain([producers::path_of_segment(segment)]) {
        if fs.exists(&path)? {
            existing.push(path);
        }
    }
    Ok(existing)
}

/// Removes the files of `segment` immediately.
pub(crate) fn remove_segment(fs: &dyn Fs, segment: &Segment) -> io::Result<()> {
    retire(fs, segment, Delay::NONE)?.iter().try_for_each(|path| fs.remove_file(path))
}
