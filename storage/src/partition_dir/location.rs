//! The log directory and path of a log, which change when it moves to another log directory.
//!
//! A log that has moved keeps one location for each log directory. References to a location therefore stay valid, and
//! reading the current one takes no lock.
//!
//! Invariant: the location changes only while the log is [frozen](crate::log::FrozenLog).

use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use crate::commit::SyncQueue;
use crate::data_dirs::log_dir::LogDir;
use crate::fs::Fs;
use crate::producer_state::eviction::ProducerCount;
use crate::segment::lazy_files::SegmentDir;
use crate::segment::open_files::OpenFiles;
use crate::segment::read_ahead::ReadAhead;

/// State shared by the logs of one log directory.
#[derive(Debug, Clone)]
pub struct LogContext {
    pub fs: Arc<dyn Fs>,
    pub dir: Arc<LogDir>,
    /// The file descriptor budget for segments, shared with the other directories.
    pub open_files: OpenFiles,
    pub read_ahead: ReadAhead,
    pub sync_queue: SyncQueue,
    /// The number of producer state entries in all logs, including those of other directories.
    pub producer_count: Arc<ProducerCount>,
}

impl LogContext {
    /// Returns the segment directory for the log at `path`.
    pub(crate) fn segment_dir(&self, path: &Arc<Path>) -> Arc<SegmentDir> {
        SegmentDir::new(&self.fs, &self.dir, &self.open_files, path)
    }
}

/// An index that refers to no log directory.
const NO_DIR: usize = usize::MAX;

/// A partition directory, and the shared state of its log directory.
#[derive(Debug)]
pub(crate) struct Location {
    pub(crate) context: Arc<LogContext>,
    pub(crate) segment_dir: Arc<SegmentDir>,
}

/// The possible locations of a log, in the order of `log.dirs`.
#[derive(Debug)]
pub(crate) struct Locations {
    all: Box<[Location]>,
    /// The index of the current location, or [`NO_DIR`] until the first move is complete.
    current: AtomicUsize,
    /// The other directory of a switch, whose disk can also block the writer lock. It stays set while it is hung, so
    /// that no change overtakes those that were deferred.
    peer: AtomicUsize,
    /// Incremented at the start and the end of a switch, so it is odd while the files are being renamed.
    switches: AtomicU64,
}

impl Locations {
    pub(crate) fn new(contexts: &[Arc<LogContext>], dir_name: &str) -> Self {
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

    pub(crate) fn get(&self, index: usize) -> Option<&Location> {
        self.all.get(index)
    }

    /// Marks the start or the end of a switch. The caller holds the writer lock for the whole switch.
    pub(crate) fn toggle_switch(&self) {
        self.switches.fetch_add(1, Ordering::SeqCst);
    }

    /// Makes `destination` the current location, during a switch.
    pub(crate) fn switch(&self, destination: usize) {
        self.current.store(destination, Ordering::SeqCst);
    }
}

/// The current location of a log.
#[derive(Debug)]
pub(crate) struct LogLocation {
    /// The location in which the log was opened or created.
    first: Location,
    /// Set by the first move to another log directory.
    moved: OnceLock<Arc<Locations>>,
}

/// A log directory whose hang counts as a hang of a moving log, until [`Peer::release`] succeeds.
#[derive(Debug)]
pub(crate) struct Peer {
    locations: Arc<Locations>,
    index: usize,
}

impl Peer {
    /// Treats a hang of the log directory at `index` as a hang of the log. The caller holds the writer lock.
    pub(crate) fn new(locations: &Arc<Locations>, index: usize) -> Self {
        locations.peer.store(index, Ordering::SeqCst);
        Self { locations: Arc::clone(locations), index }
    }

    /// Stops treating a hang of the directory as a hang of the log. Returns `false` and does nothing while it is hung.
    pub(crate) fn release(&self) -> bool {
        let Self { locations, index } = self;
        if locations.get(*index).is_some_and(|location| location.context.dir.is_hung()) {
            return false;
        }
        // A later move may have set another directory.
        let _ = locations.peer.compare_exchange(*index, NO_DIR, Ordering::SeqCst, Ordering::SeqCst);
        true
    }
}

impl LogLocation {
    pub(crate) fn new(first: Location) -> Self {
        Self { first, moved: OnceLock::new() }
    }

    #[inline]
    pub(crate) fn get(&self) -> &Location {
        let moved = self.moved.get().and_then(|it| it.all.get(it.current.load(Ordering::SeqCst)));
        moved.unwrap_or(&self.first)
    }

    /// Returns the locations of the partition directory `dir_name` in the log directories `contexts`.
    pub(crate) fn all(&self, contexts: &[Arc<LogContext>], dir_name: &str) -> &Arc<Locations> {
        self.moved.get_or_init(|| Arc::new(Locations::new(contexts, dir_name)))
    }

    /// Returns a counter that is odd during a switch, and changes with each.
    pub(crate) fn switches(&self) -> u64 {
        self.moved.get().map_or(0, |moved| moved.switches.load(Ordering::SeqCst))
    }

    /// Returns the hung log directory that may block the writer lock: the log's own, or the other one of a switch.
    #[inline]
    pub(crate) fn hung_dir(&self) -> Option<&Arc<LogDir>> {
        let Some(moved) = self.moved.get() else {
            return Some(&self.first.context.dir).filter(|dir| dir.is_hung());
        };
        let peer = moved.all.get(moved.peer.load(Ordering::SeqCst));
        let hung_peer = peer.map(|peer| &peer.context.dir).filter(|dir| dir.is_hung());
        hung_peer.or_else(|| Some(&self.get().context.dir).filter(|dir| dir.is_hung()))
    }
}
