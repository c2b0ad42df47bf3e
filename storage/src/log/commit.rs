//! Group commit through the journal: makes the new bytes of many logs durable with one write and one fsync.
//!
//! A log takes part if it has few new bytes and its directory entries and `partition.metadata` are durable. Otherwise
//! other threads fsync its own files, which also makes it clean in the journal. Large appends would be written twice
//! for no gain, and a newly rolled segment needs a directory fsync anyway.
//!
//! The commit holds each log's `sync_lock` from planning to publishing, so that none is truncated or closed meanwhile.
//! It only tries to take the locks: a busy log waits for the next commit instead of delaying the others. Waiters are
//! notified after all locks are released.

use std::sync::Arc;

use parking_lot::MutexGuard;
use protocol_codec::{LeaderEpoch, Offset};

use super::Log;
use super::deferred_wakes::with_deferred_wakes;
use super::high_watermark::Notifications;
use crate::fs::read_exact_at;
use crate::journal::{CommitError, DirtyRange, Frame, Journal, PartitionKey};
use crate::segment::Segment;

/// A log with more new bytes fsyncs its own files. Writing 64 KiB twice costs about as much as the fsync that it saves
/// on a local disk (100 us or more, at about 1 GB/s), and a quarter of it on cloud volumes (1-3 ms, at 100-200 MB/s).
const LOG_BYTES_MAX: u64 = 64 << 10;
/// Maximum total size of one commit.
const GROUP_BYTES_MAX: u64 = 1 << 20;

/// How a log becomes durable.
enum SyncMethod<'a> {
    Journal(CommitPart<'a>),
    Files,
    /// The log is already durable.
    None,
    /// Another thread holds the log's `sync_lock`.
    Busy,
}

/// One log's share of a commit.
struct CommitPart<'a> {
    log: &'a Arc<Log>,
    key: PartitionKey,
    active: Arc<Segment>,
    leader_epoch: Option<LeaderEpoch>,
    position: u64,
    bytes: usize,
    base_offset: Offset,
    end: Offset,
    _no_sync: MutexGuard<'a, ()>,
}

/// The outcome of a commit for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    /// The log is durable and its waiters have been notified.
    Done,
    /// The log must fsync its own files.
    ByFiles,
    /// The log was busy and must be retried.
    Busy,
}

#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// In the order of the logs.
    pub(super) outcomes: Vec<CommitOutcome>,
    /// The journal had no space.
    pub(super) is_full: bool,
}

/// Makes the eligible `logs` durable through the journal and notifies their waiters. With `wait`, blocks on busy logs
/// instead of skipping them. An error is permanent for the directory.
pub(super) fn commit(
    journal: &Journal,
    logs: &[Arc<Log>],
    wait: bool,
) -> Result<GroupCommit, CommitError> {
    let mut outcomes = Vec::with_capacity(logs.len());
    let mut parts = Vec::with_capacity(logs.len());
    let mut budget = GROUP_BYTES_MAX;
    for (index, log) in logs.iter().enumerate() {
        outcomes.push(match log.plan_commit(journal, wait, budget) {
            SyncMethod::Journal(part) => {
                budget -= part.bytes as u64;
                parts.push((index, part));
                CommitOutcome::Done
            }
            SyncMethod::Files => CommitOutcome::ByFiles,
            SyncMethod::None => CommitOutcome::Done,
            SyncMethod::Busy => CommitOutcome::Busy,
        });
    }
    if parts.is_empty() {
        return Ok(GroupCommit { outcomes, ..GroupCommit::default() });
    }
    let mut by_files = |index: usize| {
        if let Some(outcome) = outcomes.get_mut(index) {
            *outcome = CommitOutcome::ByFiles;
        }
    };
    let mut frame = journal.begin_frame();
    parts.retain(|(index, part)| {
        let added = part.add_to(&mut frame).is_ok();
        if !added {
            // Fsyncing the log's own files will report the error.
            by_files(*index);
        }
        added
    });
    match frame.commit() {
        Ok(()) => {}
        Err(CommitError::Full) => {
            parts.iter().for_each(|(index, _)| by_files(*index));
            return Ok(GroupCommit { outcomes, is_full: true });
        }
        Err(error) => return Err(error),
    }
    // Publish everything first, so that all locks are released before the first callback runs.
    let published: Vec<_> = parts.into_iter().map(|(_, part)| part.publish()).collect();
    with_deferred_wakes(|| published.into_iter().for_each(|(log, published)| published.call(log)));
    Ok(GroupCommit { outcomes, is_full: false })
}

impl Log {
    fn plan_commit(self: &Arc<Self>, journal: &Journal, wait: bool, budget: u64) -> SyncMethod<'_> {
        let guard = if wait { Some(self.sync_lock.lock()) } else { self.sync_lock.try_lock() };
        let Some(_no_sync) = guard else { return SyncMethod::Busy };
        // The log may have moved to another log directory since it was queued.
        let own = self.journal().filter(|(own, _)| std::ptr::eq(Arc::as_ptr(own), journal));
        let Some((_, key)) = own else { return SyncMethod::Files };
        if self.check_writable().is_err() {
            return SyncMethod::Files;
        }
        let mut writer = self.lock_writer();
        if !writer.names.request_durable() || !writer.rolled.unsynced.is_empty() {
            return SyncMethod::Files;
        }
        let (base_offset, end) = (self.durable_end(), writer.next_offset);
        if base_offset == end {
            return SyncMethod::None;
        }
        let (position, size) = (writer.durable_bytes, writer.active.size());
        let bytes = size.saturating_sub(position);
        if bytes == 0 || bytes > LOG_BYTES_MAX.min(budget) {
            return SyncMethod::Files;
        }
        writer.begin_sync();
        SyncMethod::Journal(CommitPart {
            log: self,
            key,
            active: Arc::clone(&writer.active),
            leader_epoch: writer.epochs.latest().map(|latest| latest.epoch),
            position,
            bytes: bytes as usize,
            base_offset,
            end,
            _no_sync,
        })
    }
}

impl<'a> CommitPart<'a> {
    /// Copies the new bytes from the segment, where they are in the page cache.
    fn add_to(&self, frame: &mut Frame<'_>) -> Result<(), std::io::Error> {
        let dirty = DirtyRange {
            key: self.key,
            topic: &self.log.topic_partition.topic,
            leader_epoch: self.leader_epoch,
            segment_base: self.active.base_offset(),
            position: self.position,
            bytes: self.bytes,
            base_offset: self.base_offset,
            end_offset: self.end,
        };
        let file = self.active.open(self.log.fs())?;
        frame.add(&dirty, |buffer| read_exact_at(&*file, buffer, self.position))
    }

    fn publish(self) -> (&'a Log, Notifications) {
        let log = self.log;
        let bytes = self.position + self.bytes as u64;
        let published = log.publish_durable_end(log.lock_writer(), self.end, &self.active, bytes);
        (log, published)
    }
}
