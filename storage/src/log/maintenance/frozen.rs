//! Switches a log to its copy in another log directory.
//!
//! The [`Log`] itself stays the same, so its role, producers, high watermark and waiting requests are unaffected. Only
//! its segments are replaced. File regions that readers hold stay valid until `Segment::retire` closes them, and a failed
//! read retries on the new segments.

use std::sync::Arc;

use crate::lock::{MutexGuard, RwLockWriteGuard, rank};
use crate::log::Log;
use crate::log::flush::retire;
use crate::log::writer::{Writer, snapshot_of};
use crate::log_state::checkpoint::CheckpointState;
use crate::log_state::snapshot::LogSnapshot;
use crate::partition_dir::location::{Locations, LogContext, Peer};
use crate::segment::Segment;
use crate::segment::lazy_files::SegmentDir;

type Guards<'a> = (
    RwLockWriteGuard<'a, (), rank::LogSync>,
    MutexGuard<'a, (), rank::LogFiles>,
    MutexGuard<'a, (), rank::Maintenance>,
);

/// A log that is locked against all changes. Dropping this unlocks it.
pub(crate) struct FrozenLog<'a> {
    log: &'a Log,
    locations: &'a Arc<Locations>,
    is_switching: bool,
    writer: Writer<'a>,
    _guards: Guards<'a>,
}

impl<'a> FrozenLog<'a> {
    pub(super) fn new(
        log: &'a Log,
        contexts: &[Arc<LogContext>],
        writer: Writer<'a>,
        guards: Guards<'a>,
    ) -> Self {
        let locations = log.location.all(contexts, &log.topic_partition.dir_name());
        Self { is_switching: false, log, locations, writer, _guards: guards }
    }

    pub(crate) fn snapshot(&self) -> LogSnapshot {
        snapshot_of(self.log, &self.writer)
    }

    /// Treats a hang of the log directory at `index` as a hang of the log. Call it before writing there.
    pub(crate) fn add_peer(&self, index: usize) -> Peer {
        Peer::new(self.locations, index)
    }

    /// Returns the partition directory in the log directory at `index`.
    pub(crate) fn segment_dir(&self, index: usize) -> Option<&'a Arc<SegmentDir>> {
        self.locations.get(index).map(|location| &location.segment_dir)
    }

    /// Makes a read that fails wait until the log is unlocked. Call it before the old files are renamed.
    pub(crate) fn begin_switch(&mut self) {
        if !std::mem::replace(&mut self.is_switching, true) {
            self.locations.toggle_switch();
        }
    }

    /// Discards what readers have concluded from missing files, after the old directory has regained its name. As after a
    /// switch, a failed read then retries on new segments.
    pub(crate) fn cancel_switch(&mut self) {
        let log = self.log;
        let first_unsealed = self.snapshot().first_unsealed;
        let dir = &log.location.get().segment_dir;
        let mut segments = log.segment_list().to_vec();
        let mut replaced = Vec::new();
        for segment in &mut segments {
            // An unsealed segment must keep its open file for the next fsync, and the switch has loaded its indexes.
            if segment.base_offset() < first_unsealed
                && let Ok(reloaded) = segment.copied_to(log.fs(), Arc::clone(dir), true)
            {
                reloaded.inherit_health(segment);
                replaced.push(std::mem::replace(segment, Arc::new(reloaded)));
            } else if segment.is_suspect() {
                // A running inspection must start over.
                segment.note_rewritten(0);
            }
        }
        self.writer.set_segments(segments);
        retire(log, &replaced);
    }

    /// Makes the log use `segments`, which are durable in the log directory at `destination`. Returns the new peer.
    pub(crate) fn switch(
        &mut self,
        source: usize,
        destination: usize,
        segments: Vec<Arc<Segment>>,
    ) -> Peer {
        let log = self.log;
        if let Some((journal, key)) = log.journal() {
            // Replay skips the entries that remain, because their partition directory no longer exists.
            journal.remove(key);
            log.context().sync_queue.unregister(key, log);
        }
        let peer = self.add_peer(source);
        self.locations.switch(destination);
        if let Some((_, key)) = log.journal() {
            log.context().sync_queue.register(key, log.this.clone());
        }
        retire(log, &self.writer.set_segments(segments));
        **log.checkpoint.lock() = CheckpointState::default();
        // Releasing the writer lock then adds the log to the destination's list of changed logs.
        log.set_changed(false);
        peer
    }
}

impl Drop for FrozenLog<'_> {
    fn drop(&mut self) {
        if self.is_switching {
            self.locations.toggle_switch();
        }
    }
}
