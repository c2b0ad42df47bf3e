//! The counters with which [`super::reserve`] estimates the free space between two checks.

use std::sync::atomic::{AtomicBool, AtomicU64};

/// The byte counts that relate a directory's appends to its free space.
#[derive(Debug, Default)]
pub(super) struct SpaceBudget {
    /// The directory's count of appended bytes at which the free space is checked again, or 0 before the first check.
    pub(super) next_check: AtomicU64,
    /// The unused part of the released reserve. The file system does not report it as free while the blocks that it
    /// keeps for root are in use.
    pub(super) released: AtomicU64,
    /// Whether too little was free for deferrable appends at the last check.
    pub(super) is_low: AtomicBool,
    /// Whether an append has been deferred since the space became low.
    pub(super) is_awaited: AtomicBool,
}
