//! The aborted transactions whose markers are in a segment.
//!
//! The transaction index is loaded lazily, so logs without transactions pay nothing. The active segment keeps its
//! entries in memory and writes them with the other indexes. A sealed segment reads them from the file.
//!
//! An index is unloaded, stale or loaded. The log rebuilds a stale index, because that needs the producer state.

use std::io;
use std::sync::Arc;

use protocol_codec::Offset;
use storage_types::AbortedTxn;

use super::{Segment, SegmentError};
use crate::files::names::{OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::fs::watch::{Latency, lock_shared, run_blocking};
use crate::fs::{File, Fs};
use crate::segment::index::Index;

/// The state of a segment's transaction index.
#[derive(Debug)]
pub(crate) enum TxnIndexState {
    /// Not loaded yet. The file is trusted if it passes validation.
    OnDisk,
    /// The file, if any, cannot be trusted.
    Stale,
    Loaded(Index<AbortedTxn>),
}

impl TxnIndexState {
    pub(crate) const NONE: Self = Self::Loaded(Index::EMPTY);
}

/// The aborted transactions that a segment has for an offset range.
#[derive(Debug, Default)]
pub(crate) struct AbortedTxnSearch {
    pub(crate) aborted: Vec<AbortedTxn>,
    /// No later marker belongs to a transaction of the range.
    pub(crate) complete: bool,
}

impl Segment {
    /// Returns whether the log must rebuild the transaction index before using it.
    pub(crate) fn is_aborted_stale(&self) -> bool {
        matches!(*self.aborted.read(), TxnIndexState::Stale)
    }

    /// Loads the transaction index, or calls `rebuild` if the file is unusable.
    ///
    /// A missing file means that no transaction was aborted, unless the other indexes are missing too or the time
    /// index, which is written last, is empty.
    pub(crate) fn load_aborted(
        &self,
        fs: &dyn Fs,
        rebuild: impl FnOnce() -> Result<Vec<AbortedTxn>, SegmentError>,
    ) -> Result<(), SegmentError> {
        if matches!(*lock_shared(&self.aborted), TxnIndexState::Loaded(_)) {
            return Ok(());
        }
        run_blocking(Latency::Long, || {
            let mut aborted = self.aborted.write();
            let found = match *aborted {
                TxnIndexState::Loaded(_) => return Ok(()),
                TxnIndexState::Stale => None,
                TxnIndexState::OnDisk => self.read_aborted(fs)?,
            };
            *aborted = TxnIndexState::Loaded(match found {
                Some(found) => found,
                None => Index::Memory(rebuild()?),
            });
            Ok(())
        })
    }

    /// Reads the index file. Returns `None` if it cannot be trusted.
    fn read_aborted(&self, fs: &dyn Fs) -> Result<Option<Index<AbortedTxn>>, SegmentError> {
        if self.size() == 0 {
            return Ok(Some(Index::EMPTY));
        }
        let path = self.path(TXN_INDEX_SUFFIX);
        let failed = |error| self.io_error(error);
        let index = match Index::<AbortedTxn>::open(self.lazy_file(TXN_INDEX_SUFFIX), &path) {
            Ok(index) => index,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let sealed = fs.exists(&self.path(OFFSET_INDEX_SUFFIX)).map_err(failed)?
                    && match fs.metadata(&self.path(TIME_INDEX_SUFFIX)) {
                        Ok(times) => times.len > 0,
                        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                        Err(error) => return Err(failed(error)),
                    };
                return Ok(sealed.then_some(Index::EMPTY));
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "Rebuilding a transaction index");
                return Ok(None);
            }
            Err(error) => return Err(failed(error)),
        };
        let mut before = None;
        for at in 0..index.len() {
            let Some(entry) = index.get(at).map_err(failed)? else { break };
            if !entry.is_plausible(self.base_offset, before) {
                let path = path.display();
                tracing::warn!(%path, at, "Rebuilding a transaction index: an entry is corrupt");
                return Ok(None);
            }
            before = Some(entry.last_offset);
        }
        Ok(Some(index))
    }

    /// Loads the entries into memory before the file is renamed. A stale index is rebuilt from the `.log` file later.
    pub(super) fn pin_aborted(&self, fs: &dyn Fs) -> Result<(), SegmentError> {
        let mut aborted = self.aborted.write();
        if let TxnIndexState::OnDisk = *aborted {
            *aborted = self.read_aborted(fs)?.map_or(TxnIndexState::Stale, TxnIndexState::Loaded);
        }
        if let TxnIndexState::Loaded(index) = &mut *aborted {
            *index = index.to_memory().map_err(|error| self.io_error(error))?;
        }
        Ok(())
    }

    /// Resets the index after a scan of the batches. It is stale if there were control batches, and otherwise empty.
    pub(crate) fn reset_aborted(&self, has_control_batches: bool) {
        let state = if has_control_batches { TxnIndexState::Stale } else { TxnIndexState::NONE };
        *self.aborted.write() = state;
    }

    /// Moves the entries into memory, so that one can be added. The index must be loaded.
    pub(crate) fn make_aborted_writable(&self) -> io::Result<()> {
        self.truncate_aborted(Offset::MAX)
    }

    /// Adds a transaction whose marker was just written. Call [`Segment::make_aborted_writable`] first.
    pub(crate) fn push_aborted(&self, txn: AbortedTxn) {
        if let TxnIndexState::Loaded(index) = &mut *self.aborted.write() {
            index.push(txn);
        }
    }

    /// Removes the transactions whose markers are at or after `end_offset`. The index must be loaded. It moves into
    /// memory, because the segment becomes active again.
    pub(crate) fn truncate_aborted(&self, end_offset: Offset) -> io::Result<()> {
        if let TxnIndexState::Loaded(index) = &mut *self.aborted.write() {
            if let Index::Disk { .. } = index {
                *index = index.to_memory()?;
            }
            index.retain_front(|txn| txn.last_offset < end_offset);
        }
        Ok(())
    }

    /// Returns this segment's aborted transactions that overlap `from..to`. The index must be loaded.
    pub(crate) fn collect_aborted(&self, from: Offset, to: Offset) -> io::Result<AbortedTxnSearch> {
        let aborted = self.aborted.read();
        let TxnIndexState::Loaded(index) = &*aborted else {
            return Ok(AbortedTxnSearch::default());
        };
        let mut collected = AbortedTxnSearch::default();
        for at in index.search(|txn| txn.last_offset < from)?.count..index.len() {
            let Some(txn) = index.get(at)? else { break };
            if txn.first_offset < to {
                collected.aborted.push(txn);
            }
            if txn.last_stable_offset >= to {
                collected.complete = true;
                break;
            }
        }
        Ok(collected)
    }

    /// Returns `false` only if the index is loaded and empty.
    pub(super) fn may_have_aborted(&self) -> bool {
        !matches!(&*self.aborted.read(), TxnIndexState::Loaded(index) if index.len() == 0)
    }

    /// Returns the number of entries of a loaded index, for the roll decision.
    pub(super) fn aborted_len(&self) -> usize {
        match &*self.aborted.read() {
            TxnIndexState::Loaded(index) => index.len(),
            TxnIndexState::OnDisk | TxnIndexState::Stale => 0,
        }
    }

    /// Writes the in-memory entries, if any, without an fsync.
    pub(super) fn write_aborted(&self, fs: &dyn Fs) -> io::Result<Option<Arc<dyn File>>> {
        match &*self.aborted.read() {
            TxnIndexState::Loaded(index) if index.len() > 0 => {
                index.write_out(fs, &self.path(TXN_INDEX_SUFFIX))
            }
            _ => Ok(None),
        }
    }

    /// Drops the in-memory entries and reads them from `file` from now on.
    pub(super) fn seal_aborted(&self, file: Arc<dyn File>) {
        if let TxnIndexState::Loaded(index) = &mut *self.aborted.write() {
            index.seal(file);
        }
    }

    /// Returns an upper bound for the base offsets of the batches that start before `position`, or `None` if `position`
    /// is after the last index entry.
    ///
    /// The bound is the offset of the first entry at or after `position`. As in Kafka, an exact match with the index's
    /// first entry is skipped.
    pub(crate) fn offset_bound(
        &self,
        fs: &dyn Fs,
        position: u64,
    ) -> Result<Option<Offset>, SegmentError> {
        let indexes = self.indexes(fs)?;
        let failed = |error| self.io_error(error);
        let offsets = &indexes.offsets;
        let boundary = offsets.search(|entry| u64::from(entry.position) < position);
        let boundary = boundary.map_err(failed)?;
        let mut found = boundary.after;
        if boundary.count == 0 && found.is_some_and(|entry| u64::from(entry.position) == position) {
            found = offsets.get(1).map_err(failed)?;
        }
        Ok(found.map(|entry| self.base_offset + i64::from(entry.relative_offset)))
    }
}
