//! Deletes the committed part of a segment that ends above the high watermark, to free space on a full disk.
//!
//! [`crate::retention`] explains why this is needed. The uncommitted records are copied to a new segment, and the old
//! one is deleted. If they do not fit into the remaining space, as after `acks=1` writes without followers, the
//! segment stays.
//!
//! | step | on disk | startup after a crash |
//! |---|---|---|
//! | 1 | the `.log.tail` file, its producer snapshot and the directory are fsynced | deletes it, because an earlier segment exists |
//! | 2 | the old `.log` file is removed; directory fsynced | renames it |
//! | 3 | the `.tail` suffix is removed; directory fsynced | nothing to do |

use std::sync::Arc;
use std::{io, slice};

use super::PartitionDir;
use super::removal::{DELETE, remove_segment};
use super::saved_tail::copy_range;
use crate::data_dirs::reserve;
use crate::data_dirs::reserve::AppendPriority;
use crate::files::names;
use crate::files::names::{LOG_SUFFIX, TAIL_SUFFIX};
use crate::fs::remove_if_exists;
use crate::producers;
use crate::segment::Segment;
use crate::segment_change::{ChangeError, ExpiredPrefix};

impl PartitionDir<'_> {
    /// Returns whether the rest after `prefix` is worth copying, and fits into the remaining space. This may release
    /// the reserve.
    pub(crate) fn can_split(&self, prefix: &ExpiredPrefix) -> bool {
        let bytes = prefix.segment.size().saturating_sub(prefix.position);
        let fits =
            || reserve::admit(self.fs(), self.log_dir(), AppendPriority::Coordination, bytes);
        if bytes >= prefix.position {
            return false;
        }
        if !fits() {
            reserve::release(self.fs(), self.log_dir());
            return fits();
        }
        true
    }

    /// Runs step 1.
    pub(crate) fn write_tail(&self, prefix: &ExpiredPrefix) -> Result<(), ChangeError> {
        let ExpiredPrefix { segment, end_offset, position, .. } = prefix;
        let fs = self.fs();
        let dir = self.path();
        let state = producers::state_before(fs, dir, slice::from_ref(segment), *end_offset)?;
        let file = segment.file(fs)?;
        let path = names::path(dir, *end_offset, TAIL_SUFFIX);
        let written = copy_range(fs, &*file, *position, segment.size(), &path)
            .and_then(|()| self.persist_state(*end_offset, Some(&state)));
        written.map_err(|source| {
            // A later deletion of the old segment would make startup adopt the file.
            let removed = remove_if_exists(fs, &path).and_then(|()| fs.sync_dir(dir));
            match removed {
                Ok(()) => self.postponed(DELETE, source),
                Err(error) => self.interrupted(DELETE, error),
            }
        })
    }

    /// Runs steps 2 and 3, and returns the new segment. The caller has invalidated the checksums of the old one.
    pub(crate) fn switch_to_tail(&self, prefix: &ExpiredPrefix) -> io::Result<Arc<Segment>> {
        let fs = self.fs();
        let dir = self.path();
        fs.remove_file(&prefix.segment.path(LOG_SUFFIX))?;
        fs.sync_dir(dir)?;
        let path = |suffix| names::path(dir, prefix.end_offset, suffix);
        self.with_reserve(|| fs.rename(&path(TAIL_SUFFIX), &path(LOG_SUFFIX)))?;
        fs.sync_dir(dir)?;
        let tail = self.existing_segment(prefix.end_offset)?;
        // Build all indexes before any is written, because a missing transaction index would then count as empty.
        producers::ensure_txn_index(fs, dir, slice::from_ref(&tail), 0)
            .map_err(io::Error::other)?;
        drop(tail.indexes(fs).map_err(io::Error::other)?);
        Ok(tail)
    }

    /// Removes the remaining files of the old segment, and writes the indexes of `tail`.
    pub(crate) fn finish_split(&self, old: &Segment, tail: Arc<Segment>) -> io::Result<()> {
        tracing::info!(
            log = %self.partition,
            segment = %old,
            "Deleting a segment whose uncommitted records from offset {} on were moved to a new one",
            tail.base_offset()
        );
        remove_segment(self.fs(), old)?;
        if let Err((error, operation)) = self.seal(&[tail]) {
            // Missing indexes are rebuilt.
            self.log_dir().handle_write_error(&error, &operation);
        }
        Ok(())
    }
}
