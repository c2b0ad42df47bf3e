//! The interface through which the threads of a log directory make a log durable.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, TopicPartition};

use super::SyncQueue;
use crate::fs::{Fs, WritebackMode};
use crate::isolate::isolated;
use crate::journal::{Journal, PartitionKey};
use crate::lock::{Mutex, RwLockReadGuard, rank};
use crate::log_state::durability::SyncPoint;
use crate::log_state::waiters::{NotDurable, Notifications};
use crate::segment::Segment;

/// A log's state in the queue, which is accessed only under a queue's lock. A log that moves to another log directory
/// stays in the old queue until its pending fsync is done.
#[derive(Debug, Default)]
pub(crate) struct QueueState(pub(super) Mutex<SyncState>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SyncState {
    #[default]
    Idle,
    Queued,
    Syncing,
    /// The log is being flushed or copied into a frame, and another request is pending.
    SyncingAndRequested,
}

/// The outcome of a commit for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    /// The log is durable once the running commits have ended.
    Done,
    /// The log must be flushed on its own, which also reports any error to its waiters.
    ByFiles,
    /// Another thread is fsyncing or truncating the log, or the commit is full. The log must be retried.
    Postponed,
}

/// One log's share of a group commit. The log is not truncated, closed or flushed while this exists.
pub(crate) struct CommitPlan<'a> {
    pub(crate) fs: &'a dyn Fs,
    pub(crate) key: PartitionKey,
    pub(crate) active: Arc<Segment>,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    /// The part of `active` that no earlier commit covers.
    pub(crate) range: Range<SyncPoint>,
    /// The log's files are not durable, so the bytes must go to the journal, whose replay can create them.
    pub(crate) is_new: bool,
    pub(crate) _exclusion: RwLockReadGuard<'a, (), rank::LogSync>,
}

/// The result of [`SyncTarget::sync_dirty`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum DirtySync {
    /// The journal holds no bytes that the segments lack.
    Clean,
    /// The active segment has been fsynced up to this point.
    Synced(SyncPoint),
    /// A segment was rolled, so only [`SyncTarget::flush_records`] can make the log clean.
    NeedsFlush,
}

/// The pages that [`SyncTarget::write_back`] writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DirtyPages {
    /// As many as the disk writes in about 10 ms. The call waits for them.
    Step,
    All(WritebackMode),
}

/// A log, as the [`SyncQueue`] sees it.
pub(crate) trait SyncTarget: Debug + Send + Sync {
    fn partition(&self) -> &TopicPartition;

    /// Returns the queue of the log's current directory.
    fn queue(&self) -> &SyncQueue;

    fn queue_state(&self) -> &QueueState;

    /// Starts a group commit of the new bytes if `admit` accepts their number, or returns the outcome of a log that takes
    /// no part. With `wait`, it blocks while the log is busy.
    fn begin_commit(
        &self,
        journal: &Journal,
        wait: bool,
        admit: &mut dyn FnMut(u64) -> Result<(), CommitOutcome>,
    ) -> Result<CommitPlan<'_>, CommitOutcome>;

    /// Returns the bytes from `start` on to the next fsync, because the commit could not write them.
    fn cancel_commit(&self, start: SyncPoint);

    /// Makes the names of all new partition directories in the log's directory durable, and returns whether that has
    /// succeeded. If not, the log is no longer writable.
    fn sync_log_dir(&self) -> bool;

    /// Runs `sync` on one of the log's segments, and returns whether it has succeeded. If not, the log is no longer
    /// writable, so no fsync is retried.
    fn sync_segment(&self, segment: &Segment, sync: &dyn Fn() -> io::Result<()>) -> bool;

    /// Publishes that the running commit or flush has made the log durable up to `end`.
    fn end_sync(&self, end: SyncPoint) -> Notifications;

    /// Fsyncs the log's own files and notifies its waiters. Returns the argument for [`Self::finish_flush`].
    fn flush_records(&self) -> Result<SyncPoint, NotDurable>;

    /// Writes dirty pages of the active segment to the disk. Returns `false` if there are too few for a step, or after an
    /// error, which makes the log unwritable.
    fn write_back(&self, pages: DirtyPages) -> bool;

    /// Fsyncs the active segment, and the other files of a new log, if the log is dirty in the journal. It does not block the log's commits.
    fn sync_dirty(&self) -> Result<DirtySync, NotDurable>;

    /// Writes the indexes and leader epochs after a flush up to `flushed`, and advances the recovery point. Without
    /// `may_block`, it returns `false` instead of writing a file or waiting.
    fn finish_flush(&self, flushed: SyncPoint, may_block: bool) -> bool;

    /// Queues an fsync if records have been unflushed for `flush.ms`. Returns the next deadline, if there is one.
    fn flush_if_due(&self, now_ms: i64) -> Option<i64>;

    /// Fails the log for `reason`, if there is one. Then fails all its waiters, and returns their error.
    fn fail(&self, reason: Option<&str>) -> NotDurable;
}

impl dyn SyncTarget + '_ {
    /// Moves the bytes that are durable only in the journal to the log's own files, and advances the recovery point.
    pub(crate) fn flush_dirty(&self) -> Result<(), NotDurable> {
        let flushed = match self.sync_dirty()? {
            DirtySync::Clean => return Ok(()),
            DirtySync::Synced(flushed) => flushed,
            DirtySync::NeedsFlush => self.flush_records()?,
        };
        self.finish_flush(flushed, true);
        Ok(())
    }

    /// Runs `work`. If it panics, fails the log and all its waiters.
    pub(super) fn isolated<T>(&self, activity: &str, work: impl FnOnce() -> T) -> Option<T> {
        isolated(work).inspect_err(|panic| self.panicked(activity, &panic.message)).ok()
    }

    pub(super) fn panicked(&self, activity: &str, reason: &str) {
        self.fail(Some(&format!("a panic while it was {activity}: {reason}")));
    }
}
