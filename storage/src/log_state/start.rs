//! The owner of the offsets that determine where a log starts. See docs/internals/storage.md#the-log-start-offset.
//!
//! [`StartOffsets`] is the state and its transitions. [`LogStart`] shares it between threads: every change runs under
//! one lock, which is never held during I/O. Requests read published copies of the results instead, and limit them to
//! the log end offset, because a follower can be behind the remote range.

use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::Offset;

use super::atomic_offset::AtomicOffset;
use super::start_offsets::{RemoteRange, StartOffsets};
use crate::lock::Mutex;

/// The [`StartOffsets`] of a log. The atomic fields are derived from them, and only [`LogStart::update`] writes them.
#[derive(Debug)]
pub(crate) struct LogStart {
    offsets: Mutex<StartOffsets>,
    log_start: AtomicOffset,
    local_log_start: AtomicOffset,
    durable_start: AtomicOffset,
    removal: AtomicOffset,
    has_remote: AtomicBool,
}

impl LogStart {
    /// Creates the state of a log whose first segment begins at `base_offset`.
    pub(crate) fn new(base_offset: Offset) -> Self {
        let offsets = StartOffsets::new(base_offset);
        Self {
            log_start: AtomicOffset::new(offsets.log_start()),
            local_log_start: AtomicOffset::new(offsets.local_log_start()),
            durable_start: AtomicOffset::new(offsets.durable_start()),
            removal: AtomicOffset::new(offsets.stored().removal),
            has_remote: AtomicBool::new(offsets.remote().is_some()),
            offsets: Mutex::new(offsets),
        }
    }

    /// Returns a consistent copy of the offsets.
    pub(crate) fn get(&self) -> StartOffsets {
        *self.offsets.lock()
    }

    /// Applies `change`, checks the invariants and publishes the result.
    pub(crate) fn update(&self, change: impl FnOnce(&mut StartOffsets)) {
        let mut offsets = self.offsets.lock();
        change(&mut offsets);
        self.publish(&offsets);
    }

    fn publish(&self, offsets: &StartOffsets) {
        offsets.assert_invariants();
        self.has_remote.store(offsets.remote().is_some(), Ordering::Release);
        self.removal.store(offsets.stored().removal, Ordering::Release);
        self.durable_start.store(offsets.durable_start(), Ordering::Release);
        self.local_log_start.store(offsets.local_log_start(), Ordering::Release);
        self.log_start.store(offsets.log_start(), Ordering::Release);
    }

    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        self.log_start.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn local_log_start(&self) -> Offset {
        self.local_log_start.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn durable_start(&self) -> Offset {
        self.durable_start.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn removal(&self) -> Offset {
        self.removal.load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn remote(&self) -> Option<RemoteRange> {
        if self.has_remote.load(Ordering::Acquire) { self.offsets.lock().remote() } else { None }
    }
}
