//! Group commit: makes the new bytes of many logs durable together.
//!
//! A log takes part if it has few new bytes and its directory entries and `partition.metadata` are durable. Otherwise
//! another thread flushes it on its own (`durable.rs`), so that it does not delay the group.
//!
//! The new bytes take one of two paths, as `policy.rs` decides. The journal needs one fsync for all logs, but writes
//! each byte twice. The segments need one fsync each, and these run concurrently (`segments.rs`).
//!
//! The commit holds each log's `sync_lock` from planning to publishing, so that none is truncated or closed meanwhile.
//! It only tries to take the locks: a busy log waits for the next commit instead of delaying the others. Waiters are
//! notified after all locks are released.

pub(super) mod policy;
pub(super) mod segments;

use std::mem;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::MutexGuard;
use protocol_codec::LeaderEpoch;

use super::Log;
use super::waiters::Notifications;
use super::writer::durability::SyncPoint;
use crate::fs::read_exact_at;
use crate::journal::{CommitError, DirtyRange, Frame, Journal, PartitionKey};
use crate::segment::Segment;
use policy::{CommitPath, CommitSummary, SEGMENTS_MAX};
use segments::SegmentSyncs;

/// A log with more new bytes is flushed on its own. Cloud volumes count up to 256 KiB as one operation, so from about
/// half of that on, a second copy costs more than an fsync.
const LOG_BYTES_MAX: u64 = 128 << 10;
/// Maximum total size of one commit. A default producer has up to five requests of 1 MiB in flight.
const GROUP_BYTES_MAX: u64 = 6 << 20;
/// Upper bound for the header of a log's entry in the journal.
const ENTRY_HEAD_BYTES_MAX: u64 = 320;

/// One log's share of a commit.
struct CommitPart<'a> {
    log: &'a Arc<Log>,
    key: PartitionKey,
    active: Arc<Segment>,
    leader_epoch: Option<LeaderEpoch>,
    /// The part of `active` that is not durable yet.
    range: Range<SyncPoint>,
    _no_sync: MutexGuard<'a, ()>,
}

/// The outcome of a commit for one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommitOutcome {
    /// The log is durable.
    Done,
    /// The log must be flushed on its own, which also reports any error to its waiters.
    ByFiles,
    /// Another thread holds the log's `sync_lock`, or the commit is full. The log must be retried.
    Postponed,
}

/// The result of [`commit`].
#[derive(Default)]
pub(super) struct GroupCommit<'a> {
    pub(super) outcomes: Vec<(&'a Arc<Log>, CommitOutcome)>,
    /// The journal had no space.
    pub(super) is_full: bool,
    pub(super) summary: CommitSummary,
    /// The callbacks that the caller must run.
    pub(super) notifications: Vec<(&'a Log, Notifications)>,
}

/// Makes the eligible `logs` durable. With `wait`, blocks on busy logs instead of skipping them. `share` offers the
/// fsyncs of segments to the given number of other threads. An error is permanent for the directory.
pub(super) fn commit<'a>(
    journal: &Journal,
    logs: &'a [Arc<Log>],
    wait: bool,
    path: CommitPath,
    share: &dyn Fn(&Arc<SegmentSyncs>, usize),
) -> Result<GroupCommit<'a>, CommitError> {
    let mut group = GroupCommit::default();
    let mut parts = Vec::with_capacity(logs.len());
    let mut budget = GROUP_BYTES_MAX;
    for log in logs {
        match log.plan_commit(journal, wait, &mut budget) {
            Ok(part) => parts.push(part),
            Err(outcome) => group.outcomes.push((log, outcome)),
        }
    }
    group.summary.bytes = parts.iter().map(CommitPart::bytes).sum();
    group.summary.logs = parts.len();
    let direct = take_direct(journal, &mut parts, path);
    if direct.is_empty() {
        return group.write_frame(journal, parts).map(|()| group);
    }
    let syncs = SegmentSyncs::prepare(direct.iter().map(|part| (part.log, &part.active)));
    share(&syncs, direct.len() - usize::from(parts.is_empty()));
    let written = group.write_frame(journal, parts);
    let are_synced = syncs.finish();
    written?;
    for part in direct {
        if are_synced {
            journal.mark_flushed(part.key, journal.last_sequence());
            journal.note_durable_end(
                part.key,
                &part.log.topic_partition.topic,
                part.range.end.offset,
            );
            group.publish(&part);
            // If other files must be written first, the next checkpoint advances the recovery point.
            part.log.try_finish_flush(part.range.end);
        } else {
            group.outcomes.push((part.log, CommitOutcome::ByFiles));
        }
    }
    Ok(group)
}

/// Removes the parts that become durable in their segments. The fsync of a dirty log also writes its journaled bytes,
/// so only one such log changes its path per commit.
fn take_direct<'a>(
    journal: &Journal,
    parts: &mut Vec<CommitPart<'a>>,
    path: CommitPath,
) -> Vec<CommitPart<'a>> {
    if path == CommitPath::Journal || parts.len() > SEGMENTS_MAX {
        return Vec::new();
    }
    let mut may_flush = true;
    parts.extract_if(.., |part| !journal.is_dirty(part.key) || mem::take(&mut may_flush)).collect()
}

impl<'a> GroupCommit<'a> {
    fn write_frame(
        &mut self,
        journal: &Journal,
        mut parts: Vec<CommitPart<'a>>,
    ) -> Result<(), CommitError> {
        if parts.is_empty() {
            return Ok(());
        }
        let by_files = |part: CommitPart<'a>| (part.log, CommitOutcome::ByFiles);
        let mut frame = journal.begin_frame();
        let unreadable = parts.extract_if(.., |part| part.add_to(&mut frame).is_err());
        self.outcomes.extend(unreadable.map(by_files));
        match frame.commit() {
            Ok(()) => {
                self.summary.journaled_bytes = parts.iter().map(CommitPart::bytes).sum();
                parts.iter().for_each(|part| self.publish(part));
            }
            Err(CommitError::Full) => {
                self.is_full = true;
                self.outcomes.extend(parts.into_iter().map(by_files));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn publish(&mut self, part: &CommitPart<'a>) {
        self.notifications.push((part.log, part.log.end_sync(part.range.end)));
        self.outcomes.push((part.log, CommitOutcome::Done));
    }
}

impl Log {
    /// Returns the log's part and subtracts it from `budget`, or returns the outcome of a log that takes no part.
    fn plan_commit(
        self: &Arc<Self>,
        journal: &Journal,
        wait: bool,
        budget: &mut u64,
    ) -> Result<CommitPart<'_>, CommitOutcome> {
        let guard = if wait { Some(self.sync_lock.lock()) } else { self.sync_lock.try_lock() };
        let _no_sync = guard.ok_or(CommitOutcome::Postponed)?;
        // The log may have moved to another log directory since it was queued.
        let own = self.journal().filter(|(own, _)| std::ptr::eq(Arc::as_ptr(own), journal));
        let (_, key) = own.ok_or(CommitOutcome::ByFiles)?;
        if self.check_writable().is_err() {
            return Err(CommitOutcome::ByFiles);
        }
        let mut writer = self.lock_writer();
        let end = writer.end();
        let range = writer.durability.plan_commit(end).ok_or(CommitOutcome::ByFiles)?;
        if range.start.offset == range.end.offset {
            return Err(CommitOutcome::Done);
        }
        let bytes = range.end.bytes.saturating_sub(range.start.bytes);
        if bytes == 0 || bytes > LOG_BYTES_MAX {
            return Err(CommitOutcome::ByFiles);
        }
        *budget =
            budget.checked_sub(bytes + ENTRY_HEAD_BYTES_MAX).ok_or(CommitOutcome::Postponed)?;
        writer.durability.begin_commit();
        writer.unflushed.clear();
        Ok(CommitPart {
            log: self,
            key,
            active: Arc::clone(&writer.active),
            leader_epoch: writer.epochs.latest().map(|latest| latest.epoch),
            range,
            _no_sync,
        })
    }
}

impl CommitPart<'_> {
    fn bytes(&self) -> u64 {
        self.range.end.bytes - self.range.start.bytes
    }

    /// Copies the new bytes from the segment, where they are in the page cache.
    fn add_to(&self, frame: &mut Frame<'_>) -> Result<(), std::io::Error> {
        let dirty = DirtyRange {
            key: self.key,
            topic: &self.log.topic_partition.topic,
            leader_epoch: self.leader_epoch,
            segment_base: self.active.base_offset(),
            position: self.range.start.bytes,
            bytes: self.bytes() as usize,
            base_offset: self.range.start.offset,
            end_offset: self.range.end.offset,
        };
        let file = self.active.open(self.log.fs())?;
        frame.add(&dirty, |buffer| read_exact_at(&*file, buffer, dirty.position))
    }
}
