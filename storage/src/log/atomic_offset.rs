//! An offset that threads share without a lock.

use std::sync::atomic::{AtomicI64, Ordering};

use protocol_codec::Offset;

/// An [`Offset`] with the operations of [`AtomicI64`].
#[derive(Debug)]
pub(super) struct AtomicOffset(AtomicI64);

impl AtomicOffset {
    pub(super) fn new(offset: Offset) -> Self {
        Self(AtomicI64::new(offset.0))
    }

    #[inline]
    pub(super) fn load(&self, order: Ordering) -> Offset {
        Offset(self.0.load(order))
    }

    #[inline]
    pub(super) fn store(&self, offset: Offset, order: Ordering) {
        self.0.store(offset.0, order);
    }

    pub(super) fn fetch_min(&self, offset: Offset, order: Ordering) -> Offset {
        Offset(self.0.fetch_min(offset.0, order))
    }

    pub(super) fn fetch_max(&self, offset: Offset, order: Ordering) -> Offset {
        Offset(self.0.fetch_max(offset.0, order))
    }
}
