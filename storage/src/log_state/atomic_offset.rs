//! An offset that threads share without a lock.

use std::sync::atomic::{AtomicI64, Ordering};

use protocol_codec::Offset;

/// An [`Offset`] that one thread at a time stores and any thread loads.
#[derive(Debug)]
pub(crate) struct AtomicOffset(AtomicI64);

impl AtomicOffset {
    pub(crate) fn new(offset: Offset) -> Self {
        Self(AtomicI64::new(offset.0))
    }

    #[inline]
    pub(crate) fn load(&self, order: Ordering) -> Offset {
        Offset(self.0.load(order))
    }

    #[inline]
    pub(crate) fn store(&self, offset: Offset, order: Ordering) {
        self.0.store(offset.0, order);
    }
}
