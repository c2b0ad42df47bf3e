//! Replaces segments with their cleaned version, using Kafka's crash-safe swap protocol.
//!
//! | step | on disk | startup after a crash |
//! |---|---|---|
//! | 1 | the new `.cleaned` files and the directory are fsynced | deletes them |
//! | 2 | each is renamed to `.swap`; directory fsynced | deletes all if any is still `.cleaned` |
//! | 3 | the old files are renamed to `.deleted`; directory fsynced | completes the swap |
//! | 4 | the `.swap` suffix is removed; directory fsynced | nothing to do |
//!
//! `leftovers.rs` has the startup side. The in-memory segment list is replaced last. The old files are opened before
//! they are renamed, so readers of the old list can still use them.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Offset;
use thiserror::Error;

use super::writer::WriterGuard;
use super::{Log, Unwritable, producers};
use crate::data_dirs::reserve::retry_with_reserve;
use crate::delay::Delay;
use crate::files::names::{CLEANED_SUFFIX, LOG_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX};
use crate::fs::is_out_of_space;
use crate::segment::cleaned::CleanedSegment;
use crate::segment::{Segment, SegmentError};
use crate::{Violation, ensure_invariant};

/// The outcome of replacing segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplaceOutcome {
    Done,
    /// Nothing was replaced, because retention has removed one of the segments, the log was truncated, tiering was enabled,
    /// or a replica that needs the removed tombstones has left the ISR.
    SegmentsChanged,
}

/// An error replacing segments.
#[derive(Debug, Error)]
pub(crate) enum ReplaceError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Invariant(#[from] Violation),
    #[error("cannot replace segments of {log}: {source}")]
    Io { log: String, source: io::Error },
}

impl Log {
    /// Replaces the adjacent, fsynced segments `old` with the finished segment `cleaned`. Deletes the files of
    /// `cleaned` if the swap does not happen. `truncations` is [`Log::truncations`] from before the cleaner read the log.
    pub(crate) fn replace_segments(
        self: &Arc<Self>,
        old: &[Arc<Segment>],
        cleaned: &CleanedSegment,
        truncations: u64,
        now_ms: i64,
    ) -> Result<ReplaceOutcome, ReplaceError> {
        // Exclude other renames in the partition directory, and sealing.
        let _maintenance = self.maintenance_lock.lock();
        // The directory of a deleted partition may already belong to another topic.
        drop(self.lock_to_write()?);
        // Invalidate the old checksums first. The new segment is checksummed later.
        let is_old = |base| old.iter().any(|segment| segment.base_offset() == base);
        let checksums_guard =
            self.context().dir.sealed().invalidate(self.fs(), self.path(), is_old);
        let _checksums_guard = checksums_guard
            .map_err(|source| self.replace_error(source, "invalidate the checksums of"))?;
        let ready = self.prepare_to_replace(old, cleaned, truncations);
        if !matches!(ready, Ok(ReplaceOutcome::Done)) {
            let removed = cleaned.remove(self.fs(), &[CLEANED_SUFFIX, SWAP_SUFFIX]);
            if let Err(source) = removed {
                return Err(self.replace_error(source, "remove"));
            }
            return ready;
        }
        // From here on the swap cannot be undone: after a crash, startup completes it.
        let new = self.swap_files(old, cleaned, now_ms);
        let new = new.map_err(|source| self.replace_error(source, "exchange"))?;
        let mut writer = self.lock_writer();
        self.swap_segments(&mut writer, old, Arc::clone(&new));
        drop(writer);
        self.queue_checksums(&[new]);
        for segment in old {
            segment.retire();
        }
        Ok(ReplaceOutcome::Done)
    }

    /// Steps 1 and 2.
    fn prepare_to_replace(
        &self,
        old: &[Arc<Segment>],
        cleaned: &CleanedSegment,
        truncations: u64,
    ) -> Result<ReplaceOutcome, ReplaceError> {
        let writer = self.lock_to_write()?;
        let are_sealed =
            old.iter().all(|segment| writer.durability.is_sealed(segment.base_offset()));
        // A truncation may have removed the records that superseded the discarded ones.
        if writer.durability.truncations() != truncations || !are_sealed || self.is_tiered() {
            return Ok(ReplaceOutcome::SegmentsChanged);
        }
        drop(writer);
        let Some(index) = self.index_of_segments(old) else {
            return Ok(ReplaceOutcome::SegmentsChanged);
        };
        let segments = self.segments.load_full();
        let (Some(first), Some(next)) = (old.first(), segments.get(index + old.len())) else {
            return Ok(ReplaceOutcome::SegmentsChanged);
        };
        self.check_replacement(first.base_offset()..next.base_offset(), cleaned)?;
        for (number, segment) in old.iter().enumerate() {
            // Keep the file open for readers of the old segment list.
            segment.pin(self.fs())?;
            self.ensure_txn_index(&segments, index + number)?;
            segment.make_aborted_writable().map_err(|error| segment.io_error(error))?;
        }
        // Journal replay must not write bytes of the old segments into the new one.
        let below =
            old.last().map_or(Offset::ZERO, |last| Offset(last.base_offset().0.saturating_add(1)));
        let no_sync = self.sync_lock.lock();
        self.invalidate_replaced(below)?;
        drop(no_sync);
        let failed = |source| ReplaceError::Io { log: self.topic_partition.to_string(), source };
        if cleaned.next_offset() < next.base_offset() {
            self.raise_compacted_offset(next.base_offset()).map_err(failed)?;
        }
        if let Some(offset) = cleaned.removal_offset {
            self.raise_removal_offset(offset).map_err(failed)?;
            if !self.view().are_replicas_in_sync {
                return Ok(ReplaceOutcome::SegmentsChanged);
            }
        }
        // Make all `.cleaned` names durable, so that a power failure cannot leave only some `.swap` files.
        self.fs().sync_dir(self.path()).map_err(failed)?;
        for suffix in cleaned.suffixes() {
            let from = cleaned.path(suffix, CLEANED_SUFFIX);
            self.fs().rename(&from, &cleaned.path(suffix, SWAP_SUFFIX)).map_err(failed)?;
        }
        self.fs().sync_dir(self.path()).map_err(failed)?;
        Ok(ReplaceOutcome::Done)
    }

    /// After a crash, startup deletes every segment that the swap file overlaps.
    fn check_replacement(
        &self,
        old: Range<Offset>,
        cleaned: &CleanedSegment,
    ) -> Result<(), Violation> {
        let (base, end) = (cleaned.base_offset(), cleaned.next_offset());
        ensure_invariant!(
            base == old.start && end <= old.end,
            self.topic_partition,
            "expected a compacted segment from offset {} to at most {}, but it is from {base} to {end}",
            old.start,
            old.end
        );
        Ok(())
    }

    /// Steps 3 and 4.
    fn swap_files(
        &self,
        old: &[Arc<Segment>],
        cleaned: &CleanedSegment,
        now_ms: i64,
    ) -> io::Result<Arc<Segment>> {
        let modified = old.last().map(|last| self.fs().metadata(&last.path(LOG_SUFFIX)));
        let delay_ms = self.config.load().file_delete_delay_ms;
        let delay = Delay::new(now_ms, delay_ms);
        for segment in old {
            let mut paths: Vec<PathBuf> =
                SEGMENT_SUFFIXES.iter().map(|suffix| segment.path(suffix)).collect();
            if segment.base_offset() != cleaned.base_offset() {
                // The producer snapshot at a base offset that no longer exists.
                paths.push(producers::path_of_segment(segment));
            }
            self.delete_later(paths, delay)?;
            if segment.base_offset() >= cleaned.next_offset() {
                // The swap file does not cover this segment, so startup would load it again. It must then also find the
                // later ones, or a lost tombstone could resurrect an older record.
                self.fs().sync_dir(self.path())?;
            }
        }
        self.fs().sync_dir(self.path())?;
        for suffix in cleaned.suffixes() {
            retry_with_reserve(self.fs(), self.dir(), || {
                self.fs().rename(&cleaned.path(suffix, SWAP_SUFFIX), &cleaned.path(suffix, ""))
            })?;
        }
        self.fs().sync_dir(self.path())?;
        if let Some(Ok(modified)) = modified {
            // Only the retention of records without timestamps uses this, so a failure is not fatal.
            let path = cleaned.path(LOG_SUFFIX, "");
            if let Err(error) = self.fs().set_modified(&path, modified.modified_ms) {
                tracing::warn!(path = %path.display(), %error, "Failed to set the modification time of a segment");
            }
        }
        let new =
            Segment::existing(self.fs(), Arc::clone(self.segment_dir()), cleaned.base_offset())?;
        Ok(Arc::new(new))
    }

    fn swap_segments(&self, writer: &mut WriterGuard<'_>, old: &[Arc<Segment>], new: Arc<Segment>) {
        let is_old = |segment: &Arc<Segment>| old.iter().any(|other| Arc::ptr_eq(other, segment));
        assert!(!is_old(&writer.active), "the active segment is not replaced");
        debug_assert!(writer.durability.is_sealed(new.base_offset()));
        let mut segments = Vec::clone(&self.segments.load());
        // A concurrent roll changes only the end of the list.
        if let Some(index) = self.index_of_segments(old) {
            segments.splice(index..index + old.len(), [new]);
        }
        self.segments.store(Arc::new(segments));
        writer.replacements += 1;
    }

    /// Returns the index of `old` in the segment list, if it is still there contiguously.
    fn index_of_segments(&self, old: &[Arc<Segment>]) -> Option<usize> {
        let segments = self.segments.load();
        let first = old.first()?;
        let index = segments.iter().position(|segment| Arc::ptr_eq(segment, first))?;
        let current = segments.get(index..index + old.len())?;
        let same = current.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b));
        // The last segment is active and must not be replaced.
        (same && index + old.len() < segments.len()).then_some(index)
    }

    fn replace_error(&self, source: io::Error, action: &str) -> ReplaceError {
        let log = self.topic_partition.to_string();
        if !is_out_of_space(&source) || action == "exchange" {
            // The swap may be half done, so the state of the files is unknown.
            let text = format!("cannot {action} the files of a cleaned segment of {log}: {source}");
            self.context().dir.take_offline(&text);
        }
        ReplaceError::Io { log, source }
    }
}
