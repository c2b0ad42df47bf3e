//! The owner of the offsets that determine where a log starts. See docs/internals/start-offset.md.
//!
//! [`StartOffsets`] is the state and its transitions. [`LogStart`] shares it between threads: every change runs under
//! one lock, which is never held during I/O or while another lock is taken. Requests read published copies of the
//! results instead, and limit them to the log end offset, because a follower can be behind the remote range.

pub(crate) mod file;
mod offsets;

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol_codec::Offset;

use self::offsets::StartOffsets;
use super::Log;
use super::atomic_offset::AtomicOffset;
use super::tiering::RemoteRange;
use super::waiters::AdvancedOffset;
use super::writer::Writer;

/// The [`StartOffsets`] of a log. The atomic fields are derived from them, and only [`LogStart::update`] writes them.
#[derive(Debug)]
pub(super) struct LogStart {
    offsets: Mutex<StartOffsets>,
    log_start: AtomicOffset,
    local_log_start: AtomicOffset,
    durable_start: AtomicOffset,
    removal: AtomicOffset,
    has_remote: AtomicBool,
}

impl LogStart {
    /// Creates the state of a log whose first segment begins at `base_offset`.
    pub(super) fn new(base_offset: Offset) -> Self {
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
    pub(super) fn get(&self) -> StartOffsets {
        *self.offsets.lock()
    }

    /// Applies `change`, checks the invariants and publishes the result.
    pub(super) fn update(&self, change: impl FnOnce(&mut StartOffsets)) {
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
}

impl Log {
    /// Returns the first readable offset, which may be in the bucket.
    #[inline]
    pub fn log_start_offset(&self) -> Offset {
        self.limited_to_end(&self.start.log_start)
    }

    /// Returns the first offset that [`Log::read`] serves. It is at least the log start offset.
    #[inline]
    pub fn local_log_start_offset(&self) -> Offset {
        self.limited_to_end(&self.start.local_log_start)
    }

    /// Returns the offset below which no record reappears after a crash. It is at most the log start offset, and reaches
    /// it with the next [`crate::LogManager::checkpoint_log_start_offsets`].
    #[inline]
    pub fn durable_start_offset(&self) -> Offset {
        self.log_start_offset().min(self.start.durable_start.load(Ordering::Acquire))
    }

    #[inline]
    fn limited_to_end(&self, offset: &AtomicOffset) -> Offset {
        // Read the end first: a truncation lowers the start offsets before the log grows again.
        self.log_end_offset().min(offset.load(Ordering::Acquire))
    }

    /// Returns the log start offset and the local log start offset of one moment.
    pub(super) fn readable_starts(&self) -> (Offset, Offset) {
        let end = self.log_end_offset();
        let offsets = self.start.get();
        (offsets.log_start().min(end), offsets.local_log_start().min(end))
    }

    /// Returns the offset below which tombstones and transaction markers may be missing, or zero.
    #[inline]
    pub fn removal_offset(&self) -> Offset {
        self.start.removal.load(Ordering::Acquire)
    }

    /// Returns the range that [`Log::set_remote`] has set.
    #[inline]
    pub fn remote(&self) -> Option<RemoteRange> {
        if self.start.has_remote.load(Ordering::Acquire) { self.load_remote() } else { None }
    }

    fn load_remote(&self) -> Option<RemoteRange> {
        self.start.offsets.lock().remote()
    }

    /// Returns the start offset of the local data regardless of the remote range. Checkpoints store this offset.
    pub(crate) fn stored_start_offset(&self) -> Offset {
        self.log_end_offset().min(self.start.get().local())
    }

    /// Returns whether the checkpoint must have an entry for this log.
    pub(crate) fn needs_start_checkpoint(&self) -> bool {
        self.start.get().needs_checkpoint()
    }

    /// Records that the checkpoint has the start offset `offset`.
    pub(crate) fn on_start_checkpointed(&self, offset: Offset) {
        self.make_start_durable(|offsets| offsets.on_checkpointed(offset));
    }

    /// Applies `change`, and calls the listener if the durable start offset has advanced.
    pub(super) fn make_start_durable(&self, change: impl FnOnce(&mut StartOffsets)) {
        let before = self.durable_start_offset();
        self.start.update(change);
        if self.durable_start_offset() > before {
            self.notify_start_listener();
        }
    }

    /// Applies a `change` that may delete local records.
    pub(super) fn move_start(&self, writer: &mut Writer, change: impl FnOnce(&mut StartOffsets)) {
        let before = self.start.get().local();
        self.start.update(change);
        let local = self.start.get().local();
        assert!(local <= writer.next_offset, "the log start offset exceeds the log end offset");
        if local > before {
            self.on_start_changed(writer);
        }
    }

    /// Drops the leader epochs below the log start offset, and calls the listener.
    pub(super) fn on_start_changed(&self, writer: &mut Writer) {
        let local = self.stored_start_offset();
        let start = if self.is_tiered() {
            self.remote().map_or(Offset::ZERO, |range| range.start_offset.min(local))
        } else {
            local
        };
        writer.truncate_epochs_from_start(start);
        self.notify_start_listener();
    }

    fn notify_start_listener(&self) {
        let listener = self.waiters.lock().listener();
        if let Some(listener) = listener {
            listener(AdvancedOffset::LogStart);
        }
    }
}
