//! The counters with which [`super::reserve`] estimates the free space between two checks.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// The byte counts that relate a directory's appends to its free space.
#[derive(Debug)]
pub(crate) struct SpaceBudget {
    /// The bytes that may be appended before the free space is checked again.
    pub(super) unchecked: AtomicI64,
    /// The unused part of the released reserve. The file system does not report it as free while the blocks that it
    /// keeps for root are in use.
    pub(super) released: AtomicU64,
    /// Whether too little was free for deferrable appends at the last check.
    pub(super) is_low: AtomicBool,
    /// Whether an append has been deferred since the space became low.
    pub(super) is_awaited: AtomicBool,
}

impl SpaceBudget {
    pub(crate) fn new() -> Self {
        Self {
            unchecked: AtomicI64::new(i64::MAX),
            released: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
            is_awaited: AtomicBool::new(false),
        }
    }

    pub(super) fn set_low(&self, is_low: bool) {
        self.is_low.store(is_low, Ordering::Relaxed);
        self.is_awaited.fetch_and(is_low, Ordering::Relaxed);
    }

    pub(crate) fn note_appended(&self, bytes: u64) {
        self.unchecked.fetch_sub(i64::try_from(bytes).unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns whether appends may have reached the headroom since the last call of [`super::reserve::maintain`].
    pub(crate) fn is_check_due(&self) -> bool {
        self.unchecked.load(Ordering::Relaxed) <= 0
    }
}
