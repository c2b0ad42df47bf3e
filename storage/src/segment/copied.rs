//! The segment that takes over when a log switches to its copy in another log directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use super::lazy_files::SegmentDir;
use super::{Indexes, Segment, SegmentError};
use crate::fs::Fs;
use crate::lock::RwLock;

impl Segment {
    /// Returns the segment for the copy of this one in `dir`, without accessing that directory. The copy of a sealed
    /// segment has index files. Any other takes over the indexes in memory, and its transaction index must be loaded.
    pub(crate) fn copied_to(
        &self,
        fs: &dyn Fs,
        dir: Arc<SegmentDir>,
        is_sealed: bool,
    ) -> Result<Self, SegmentError> {
        let mut copy = Self::new(dir, self.base_offset);
        copy.size = AtomicU64::new(self.size());
        copy.has_file = AtomicBool::new(self.has_file());
        copy.created_ms = AtomicI64::new(self.created_ms.load(Ordering::Relaxed));
        let failed = |error| self.io_error(error);
        copy.aborted = RwLock::new(self.copy_aborted(is_sealed).map_err(failed)?);
        if is_sealed {
            copy.set_indexes(Indexes::empty(self.base_offset, false));
            return Ok(copy);
        }
        let indexes = self.indexes(fs)?.to_memory().map_err(failed)?;
        copy.set_indexes(indexes);
        Ok(copy)
    }
}
