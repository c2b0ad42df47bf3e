//! The first offset that has not been compacted.

use std::sync::atomic::{AtomicI64, Ordering};

use protocol_codec::Offset;

/// The first offset that has not been compacted, or -1. The cleaner sets it, a follower raises it, and a truncation
/// lowers it. Each change is one atomic operation.
#[derive(Debug)]
pub(crate) struct FirstDirtyOffset(AtomicI64);

impl Default for FirstDirtyOffset {
    fn default() -> Self {
        Self(AtomicI64::new(-1))
    }
}

impl FirstDirtyOffset {
    pub(crate) fn get(&self) -> Option<Offset> {
        Offset::from_wire(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn set(&self, offset: Offset) {
        self.0.store(offset.0, Ordering::Release);
    }

    pub(crate) fn raise(&self, offset: Offset) {
        self.0.fetch_max(offset.0, Ordering::AcqRel);
    }

    /// Records a truncation to `offset`.
    pub(crate) fn truncate(&self, offset: Offset) {
        self.0.fetch_min(offset.0, Ordering::AcqRel);
    }
}
