//! Removes the files of segments, at once or after `file.delete.delay.ms`.
//!
//! A delayed deletion first renames the files to `*.deleted`, which hides them from a restart, so that slow readers can
//! finish. On a full disk they are removed at the next tick.

use std::io;
use std::path::PathBuf;

use parking_lot::Mutex;

use super::{Log, producers};
use crate::delay::Delay;
use crate::files::names::{DELETED_SUFFIX, SEGMENT_SUFFIXES};
use crate::fs::{Fs, is_out_of_space, remove_if_exists};
use crate::lazy_box::{LazyBox, shared_default};
use crate::segment::Segment;
use crate::segment::cleaned::suffixed;

/// The renamed files that await their removal. The lock is never held during I/O or while another one is taken.
#[derive(Debug, Default)]
pub(super) struct DeletedFiles(Mutex<LazyBox<Vec<Deletion>>>);

#[derive(Debug)]
struct Deletion {
    delay: Delay,
    paths: Vec<PathBuf>,
}

shared_default!(Vec<Deletion>);

impl DeletedFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Removes the files whose delay has elapsed, or all of them if the disk `needs_space`. A failure is logged, and the
    /// next startup removes the file.
    pub(super) fn remove_due(&self, fs: &dyn Fs, now_ms: i64, needs_space: bool) {
        let is_due = |deletion: &mut Deletion| deletion.delay.has_elapsed(now_ms) || needs_space;
        let due: Vec<Deletion> = match self.0.lock().allocated_mut() {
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
}

impl Log {
    /// Renames the files at `paths`, and removes them after `delay`.
    pub(super) fn delete_later(&self, paths: Vec<PathBuf>, delay: Delay) -> io::Result<()> {
        let mut renamed = Vec::new();
        for path in paths {
            let to = suffixed(&path, DELETED_SUFFIX);
            match self.fs().rename(&path, &to) {
                Ok(()) => renamed.push(to),
                // The longer name may need a new directory block.
                Err(error) if is_out_of_space(&error) => self.fs().remove_file(&path)?,
                // Some files are optional, and the whole partition may be under deletion.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        self.deleted_files.0.lock().push(Deletion { delay, paths: renamed });
        self.mark_changed();
        Ok(())
    }
}

/// Detaches `segment` from its files, and returns the paths of those that exist, including its producer snapshot.
pub(super) fn retire(fs: &dyn Fs, segment: &Segment) -> io::Result<Vec<PathBuf>> {
    segment.retire();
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
pub(super) fn remove_segment(fs: &dyn Fs, segment: &Segment) -> io::Result<()> {
    retire(fs, segment)?.iter().try_for_each(|path| fs.remove_file(path))
}
