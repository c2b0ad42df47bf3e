//! The log directory and path of a log, which change when it moves to another log directory (see `copy.rs`).
//!
//! A log that has moved keeps one location for each log directory. References to a location therefore stay valid, and
//! reading the current one takes no lock.
//!
//! Invariant: the location changes only while `maintenance_lock`, `sync_lock`, `file_lock` and the writer lock are
//! held.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::{Log, LogContext};
use crate::data_dirs::log_dir::LogDir;
use crate::segment::lazy_files::SegmentDir;

/// An index that refers to no log directory.
const NO_DIR: usize = usize::MAX;

/// A partition directory, and the shared state of its log directory.
#[derive(Debug)]
pub(super) struct Location {
    pub(super) context: Arc<LogContext>,
    pub(super) segment_dir: Arc<SegmentDir>,
}

/// The possible locations of a log, in the order of `log.dirs`.
#[derive(Debug)]
pub(super) struct Locations {
    all: Box<[Location]>,
    /// [`NO_DIR`] until the first move is complete.
    current: AtomicUsize,
    /// The other directory of a switch, whose disk can also block the writer lock. It stays set while it is hung, so
    /// that no change overtakes those that were deferred.
    peer: AtomicUsize,
    /// Incremented at the start and the end of a switch, so it is odd while the files are being renamed.
    switches: AtomicU64,
}

impl Locations {
    pub(super) fn new(contexts: &[Arc<LogContext>], dir_name: &str) -> Self {
        let location = |context: &Arc<LogContext>| Location {
            context: Arc::clone(context),
            segment_dir: context.segment_dir(&Arc::from(context.dir.path().join(dir_name))),
        };
        Self {
            all: contexts.iter().map(location).collect(),
            current: AtomicUsize::new(NO_DIR),
            peer: AtomicUsize::new(NO_DIR),
            switches: AtomicU64::new(0),
        }
    }

    pub(super) fn get(&self, index: usize) -> Option<&Location> {
        self.all.get(index)
    }

    /// Treats a hang of the directory `peer` as a hang of the log. The caller holds the writer lock.
    pub(super) fn set_peer(&self, peer: usize) {
        self.peer.store(peer, Ordering::SeqCst);
    }

    /// Undoes [`Locations::set_peer`]. Returns `false` and does nothing while `peer` is hung.
    pub(super) fn release_peer(&self, peer: usize) -> bool {
        if self.get(peer).is_some_and(|location| location.context.dir.is_hung()) {
            return false;
        }
        // A later move may have set another directory.
        let _ = self.peer.compare_exchange(peer, NO_DIR, Ordering::SeqCst, Ordering::SeqCst);
        true
    }

    /// Marks the start or the end of a switch. The caller holds the writer lock from the one to the other.
    pub(super) fn toggle_switch(&self) {
        self.switches.fetch_add(1, Ordering::SeqCst);
    }

    /// Makes `destination` the current location and `source` the peer, during a switch.
    pub(super) fn switch(&self, source: usize, destination: usize) {
        self.set_peer(source);
        self.current.store(destination, Ordering::SeqCst);
    }
}

impl Log {
    fn location(&self) -> &Location {
        let locations = self.locations.get();
        let moved = locations.and_then(|moved| moved.all.get(moved.current.load(Ordering::SeqCst)));
        moved.unwrap_or(&self.first_location)
    }

    pub(super) fn context(&self) -> &Arc<LogContext> {
        &self.location().context
    }

    pub(super) fn segment_dir(&self) -> &Arc<SegmentDir> {
        &self.location().segment_dir
    }

    /// Returns the partition directory.
    pub fn path(&self) -> &Path {
        self.segment_dir().path()
    }

    /// Returns the log directory that contains this log.
    pub fn dir(&self) -> &Arc<LogDir> {
        &self.context().dir
    }

    /// Returns whether a disk that does not respond may block this log. It then rejects appends, and queues other changes.
    pub fn is_hung(&self) -> bool {
        self.hung_dir().is_some()
    }

    /// Returns the hung log directory that may block the writer lock: the log's own, or the other one of a switch.
    pub(crate) fn hung_dir(&self) -> Option<&Arc<LogDir>> {
        let Some(moved) = self.locations.get() else {
            return Some(&self.first_location.context.dir).filter(|dir| dir.is_hung());
        };
        let peer = moved.all.get(moved.peer.load(Ordering::SeqCst));
        let hung_peer = peer.map(|peer| &peer.context.dir).filter(|dir| dir.is_hung());
        hung_peer.or_else(|| Some(self.dir()).filter(|dir| dir.is_hung()))
    }

    /// Waits for a running switch to another log directory, and returns a counter that changes with every switch. The
    /// old files cannot be opened during a switch, so a failed file access must call this before it counts as an error.
    pub(crate) fn await_switch(&self) -> u64 {
        let Some(locations) = self.locations.get() else { return 0 };
        let switches = locations.switches.load(Ordering::SeqCst);
        if switches.is_multiple_of(2) {
            return switches;
        }
        let _writer = self.writer.lock();
        locations.switches.load(Ordering::SeqCst)
    }

    /// Waits until the writer lock is free. Returns `false` if a hung directory prevents that.
    pub(crate) fn await_writer_unless_hung(&self) -> bool {
        self.writer_unless_hung().is_some()
    }
}
