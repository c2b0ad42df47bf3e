//! Replaces segments with their cleaned version, using Kafka's crash-safe swap protocol.
//!
//! | step | on disk | startup after a crash |
//! |---|---|---|
//! | 1 | the new `.cleaned` files and the directory are fsynced | deletes them |
//! | 2 | each is renamed to `.swap`; directory fsynced | deletes all if any is still `.cleaned` |
//! | 3 | the old files are renamed to `.deleted`; directory fsynced | completes the swap |
//! | 4 | the `.swap` suffix is removed; directory fsynced | nothing to do |
//!
//! `recovery/leftovers.rs` has the startup side. The in-memory segment list is replaced last. The old files are opened
//! before they are renamed, so readers of the old list can still use them.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Offset;

use super::PartitionDir;
use super::removal::DeletedFiles;
use crate::files::names::{CLEANED_SUFFIX, LOG_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX};
use crate::segment::Segment;
use crate::segment::cleaned::CleanedSegment;
use crate::segment_change::Replacement;
use crate::{Violation, ensure_invariant, producers};

impl PartitionDir<'_> {
    /// Checks that `cleaned` stays within the offsets `old`, because after a crash, startup deletes every segment that
    /// the swap file overlaps.
    pub(crate) fn check_replacement(
        &self,
        old: Range<Offset>,
        cleaned: &CleanedSegment,
    ) -> Result<(), Violation> {
        let base = cleaned.base_offset();
        let end = cleaned.next_offset();
        ensure_invariant!(
            base == old.start && end <= old.end,
            self.partition,
            "expected a compacted segment from offset {} to at most {}, but it is from {base} to {end}",
            old.start,
            old.end
        );
        Ok(())
    }

    /// Runs steps 1 and 2.
    pub(crate) fn stage_swap(&self, cleaned: &CleanedSegment) -> io::Result<()> {
        // Make all `.cleaned` names durable, so that a power failure cannot leave only some `.swap` files.
        self.fs().sync_dir(self.path())?;
        for suffix in cleaned.suffixes() {
            let from = cleaned.path(suffix, CLEANED_SUFFIX);
            self.fs().rename(&from, &cleaned.path(suffix, SWAP_SUFFIX))?;
        }
        self.fs().sync_dir(self.path())
    }

    /// Runs steps 3 and 4, and returns the new segment.
    pub(crate) fn swap_files(
        &self,
        Replacement { old, cleaned, delay, .. }: Replacement<'_>,
        deleted: &DeletedFiles,
    ) -> io::Result<Arc<Segment>> {
        let modified = old.last().map(|last| self.fs().metadata(&last.path(LOG_SUFFIX)));
        for segment in old {
            let mut paths: Vec<PathBuf> =
                SEGMENT_SUFFIXES.iter().map(|suffix| segment.path(suffix)).collect();
            if segment.base_offset() != cleaned.base_offset() {
                // No segment will start at this offset, so its producer snapshot is obsolete.
                paths.push(producers::path_of_segment(segment));
            }
            deleted.delete_later(self.fs(), paths, delay)?;
            if segment.base_offset() >= cleaned.next_offset() {
                // The swap file does not cover this segment, so startup would load it again. It must then also find the
                // later ones, or a lost tombstone could resurrect an older record.
                self.fs().sync_dir(self.path())?;
            }
        }
        self.fs().sync_dir(self.path())?;
        for suffix in cleaned.suffixes() {
            self.with_reserve(|| {
                self.fs().rename(&cleaned.path(suffix, SWAP_SUFFIX), &cleaned.path(suffix, ""))
            })?;
        }
        self.fs().sync_dir(self.path())?;
        if let Some(Ok(modified)) = modified {
            // Only the retention of records without timestamps uses this, so a failure is not fatal.
            let path = cleaned.path(LOG_SUFFIX, "");
            if let Err(error) = self.fs().set_modified(&path, modified.modified_ms) {
                tracing::warn!(
                    path = %path.display(),
                    %error,
                    "Failed to set the modification time of a segment"
                );
            }
        }
        self.existing_segment(cleaned.base_offset())
    }
}
