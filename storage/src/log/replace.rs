//! Putting a cleaned segment in the place of those that it was made from, by Kafka's protocol.
//!
//! | step | on the disk | a start that finds this |
//! |---|---|---|
//! | 1 | new files and their names are synced, these end in `.cleaned` | throws them away |
//! | 2 | each renamed to `.swap`; directory synced | `.cleaned` among them: throws all away |
//! | 3 | old files renamed to `.deleted`; directory synced | finishes with step 4 |
//! | 4 | `.swap` taken away from the names; directory synced | is done |
//!
//! `leftovers.rs` is the other side. The row of segments in memory is exchanged at the end; until
//! then, and for whoever holds the old row, the old files stay open: they are opened before they
//! lose their names.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;

use super::writer::WriterGuard;
use super::{Log, Unwritable, producers};
use crate::data_dirs::log_dir::is_out_of_space;
use crate::delay::Delay;
use crate::files::names::{
    CLEANED_SUFFIX, DELETED_SUFFIX, LOG_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX,
};
use crate::segment::cleaned::{CleanedSegment, suffixed};
use crate::segment::{Segment, SegmentError};

/// Whether segments were replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replaced {
    Done,
    /// Retention or a truncation has taken one of them away: nothing was done.
    RowHasChanged,
}

/// Why segments were not replaced.
#[derive(Debug, Error)]
pub(crate) enum ReplaceError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("cannot replace segments of {log}: {source}")]
    Io { log: String, source: io::Error },
}

impl Log {
    /// Puts `cleaned`, which is finished, in the place of `old`, neighbours in the log's row that
    /// were synced before. The files of `cleaned` are removed unless it comes into the row.
    pub(crate) fn replace_segments(
        self: &Arc<Self>,
        old: &[Arc<Segment>],
        cleaned: &CleanedSegment,
        now_ms: i64,
    ) -> Result<Replaced, ReplaceError> {
        // Nothing else changes names in the partition's directory, and nothing is sealed.
        let _no_sync = self.sync_lock.lock();
        // That of a deleted partition may be another topic's by now.
        drop(self.lock_to_write()?);
        // Their sums go before the files do, and come again for the new one.
        let is_old = |base| old.iter().any(|segment| segment.base_offset() == base);
        let sums = self.context.dir.sealed().forget(self.fs(), &self.path, is_old);
        let _sums =
            sums.map_err(|source| self.replace_error(source, "invalidate the checksums of"))?;
        let ready = self.prepare_to_replace(old, cleaned);
        if !matches!(ready, Ok(Replaced::Done)) {
            let removed = cleaned.remove(self.fs(), &[CLEANED_SUFFIX, SWAP_SUFFIX]);
            if let Err(source) = removed {
                return Err(self.replace_error(source, "remove"));
            }
            return ready;
        }
        // From here on a start finishes what is begun: there is no way back.
        let new = self.exchange_files(old, cleaned, now_ms);
        let new = new.map_err(|source| self.replace_error(source, "exchange"))?;
        let mut writer = self.lock_writer();
        self.exchange_row(&mut writer, old, Arc::clone(&new));
        drop(writer);
        self.sums_are_due(&[new]);
        for segment in old {
            segment.retire();
        }
        Ok(Replaced::Done)
    }

    /// Steps 1 and 2.
    fn prepare_to_replace(
        &self,
        old: &[Arc<Segment>],
        cleaned: &CleanedSegment,
    ) -> Result<Replaced, ReplaceError> {
        let writer = self.lock_to_write()?;
        if writer.rolled.has_any_of(old) {
            return Ok(Replaced::RowHasChanged);
        }
        drop(writer);
        let Some(place) = self.place_of(old) else { return Ok(Replaced::RowHasChanged) };
        let row = self.segments.load_full();
        for (number, segment) in old.iter().enumerate() {
            // Kept open for those who hold the old row.
            segment.pin(self.fs())?;
            self.know_aborted(&row, place + number)?;
            segment.hold_aborted().map_err(|error| segment.io_error(error))?;
        }
        // A start after a power cut must not write bytes of the old files into the new one.
        let below = old.last().map_or(0, |last| last.base_offset().saturating_add(1));
        self.forget_replaced(below)?;
        let failed = |source| ReplaceError::Io { log: self.topic_partition.to_string(), source };
        // With all of the first names in place, no cut leaves some of the second ones alone.
        self.fs().sync_dir(&self.path).map_err(failed)?;
        for suffix in cleaned.suffixes() {
            let from = cleaned.path(suffix, CLEANED_SUFFIX);
            self.fs().rename(&from, &cleaned.path(suffix, SWAP_SUFFIX)).map_err(failed)?;
        }
        self.fs().sync_dir(&self.path).map_err(failed)?;
        Ok(Replaced::Done)
    }

    /// Steps 3 and 4.
    fn exchange_files(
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
                // The producers as they were where no segment begins any more.
                paths.push(producers::path_of_segment(segment));
            }
            self.rename_to_deleted(paths, delay)?;
            if segment.base_offset() >= cleaned.next_offset() {
                // A start would take this one up again, as it was. It must then also find those
                // behind it: a tombstone without which an older record would come back.
                self.fs().sync_dir(&self.path)?;
            }
        }
        self.fs().sync_dir(&self.path)?;
        for suffix in cleaned.suffixes() {
            self.fs().rename(&cleaned.path(suffix, SWAP_SUFFIX), &cleaned.path(suffix, ""))?;
        }
        self.fs().sync_dir(&self.path)?;
        if let Some(Ok(modified)) = modified {
            // Retention goes by it where records have no time: not worth a failure.
            let path = cleaned.path(LOG_SUFFIX, "");
            if let Err(error) = self.fs().set_modified(&path, modified.modified_ms) {
                tracing::warn!(path = %path.display(), %error, "Failed to set the modification time of a segment");
            }
        }
        let new =
            Segment::existing(self.fs(), Arc::clone(&self.segment_dir), cleaned.base_offset())?;
        Ok(Arc::new(new))
    }

    pub(super) fn rename_to_deleted(
        &self,
        paths: impl IntoIterator<Item = PathBuf>,
        delay: Delay,
    ) -> io::Result<()> {
        let mut renamed = Vec::new();
        for path in paths {
            let to = suffixed(&path, DELETED_SUFFIX);
            match self.fs().rename(&path, &to) {
                Ok(()) => renamed.push(to),
                // Not every segment has every file, and the whole partition may be being deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        self.delete_after(delay, renamed);
        Ok(())
    }

    fn exchange_row(&self, writer: &mut WriterGuard<'_>, old: &[Arc<Segment>], new: Arc<Segment>) {
        let is_old = |segment: &Arc<Segment>| old.iter().any(|other| Arc::ptr_eq(other, segment));
        assert!(!is_old(&writer.active), "the active segment is not replaced");
        debug_assert!(!writer.rolled.has_any_of(old));
        let mut row = Vec::clone(&self.segments.load());
        // A roll in the meantime changed the end of the row only.
        if let Some(place) = self.place_of(old) {
            row.splice(place..place + old.len(), [new]);
        }
        self.segments.store(Arc::new(row));
    }

    /// Where `old` lies in the row, whole and in one piece.
    fn place_of(&self, old: &[Arc<Segment>]) -> Option<usize> {
        let row = self.segments.load();
        let first = old.first()?;
        let place = row.iter().position(|segment| Arc::ptr_eq(segment, first))?;
        let there = row.get(place..place + old.len())?;
        let same = there.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b));
        // The last one of the row is active.
        (same && place + old.len() < row.len()).then_some(place)
    }

    fn replace_error(&self, source: io::Error, what: &str) -> ReplaceError {
        let log = self.topic_partition.to_string();
        if !is_out_of_space(&source) || what == "exchange" {
            // Half of it may have been done: which files the names stand for is not known.
            let text = format!("cannot {what} the files of a cleaned segment of {log}: {source}");
            self.context.dir.take_offline(&text);
        }
        ReplaceError::Io { log, source }
    }
}
