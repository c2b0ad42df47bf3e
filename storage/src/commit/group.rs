//! Group commit: makes the new bytes of many logs durable together.
//!
//! A log takes part if it has few new bytes, and its directory entries and `partition.metadata` are durable or journal replay
//! can create them (`journal/creation.rs`). Otherwise another thread flushes it on its own, so that it does not delay the group.
//!
//! The new bytes take one of two paths, as `policy.rs` decides. The journal needs one fsync for all logs, but writes
//! each byte twice. The segments need one fsync each, and these run concurrently (`segments.rs`).
//!
//! No log is truncated or closed between planning and publishing. A busy log waits for the next commit instead of delaying the others. Waiters are
//! notified after all locks are released.

use std::mem;
use std::sync::Arc;

use super::policy::{CommitPath, CommitSummary, LOG_BYTES_MAX, SEGMENTS_MAX};
use super::segments::SegmentSyncs;
use super::target::{CommitOutcome, CommitPlan, SyncTarget};
use crate::fs::read_exact_at;
use crate::journal::{CommitError, DirtyRange, Frame, Journal, UnsyncedFrame};
use crate::log_state::waiters::Notifications;

/// Maximum total size of one commit. A default producer has up to five requests of 1 MiB in flight.
const GROUP_BYTES_MAX: u64 = 6 << 20;

/// Upper bound for the header of a log's entry in the journal.
const ENTRY_HEAD_BYTES_MAX: u64 = 320;

/// One log's share of a commit.
struct CommitPart<'a> {
    log: &'a Arc<dyn SyncTarget>,
    plan: CommitPlan<'a>,
}

/// A commit whose bytes have been written. [`GroupCommit::finish`] makes them durable.
#[derive(Default)]
pub(crate) struct GroupCommit<'a> {
    pub(crate) outcomes: Vec<(&'a Arc<dyn SyncTarget>, CommitOutcome)>,
    /// The journal had no space.
    pub(crate) is_full: bool,
    pub(crate) summary: CommitSummary,
    /// The callbacks that the caller must run.
    pub(crate) notifications: Vec<(&'a dyn SyncTarget, Notifications)>,
    unsynced: Option<(UnsyncedFrame<'a>, Vec<CommitPart<'a>>)>,
}

/// Starts to commit the eligible `logs`. With `wait`, blocks on busy logs instead of skipping them. `share` offers the
/// fsyncs of segments to the given number of other threads. An error is permanent for the directory.
pub(crate) fn begin<'a>(
    journal: &'a Journal,
    logs: &'a [Arc<dyn SyncTarget>],
    wait: bool,
    path: CommitPath,
    share: &dyn Fn(&Arc<SegmentSyncs>, usize),
) -> Result<GroupCommit<'a>, CommitError> {
    let mut group = GroupCommit::default();
    let mut parts = Vec::with_capacity(logs.len());
    let mut budget = GROUP_BYTES_MAX;
    let mut admit = |bytes: u64| {
        if bytes == 0 || bytes > LOG_BYTES_MAX {
            return Err(CommitOutcome::ByFiles);
        }
        budget =
            budget.checked_sub(bytes + ENTRY_HEAD_BYTES_MAX).ok_or(CommitOutcome::Postponed)?;
        Ok(())
    };
    for log in logs {
        match log.begin_commit(journal, wait, &mut admit) {
            Ok(plan) => parts.push(CommitPart { log, plan }),
            Err(outcome) => group.outcomes.push((log, outcome)),
        }
    }
    group.summary.bytes = parts.iter().map(CommitPart::bytes).sum();
    group.summary.logs = parts.len();
    let mut direct = take_direct(journal, &mut parts, path);
    // The fsync of its segment would not make a new log durable.
    direct.extract_if(.., |part| part.plan.is_new).for_each(|part| group.cancel(&part));
    if parts.iter().find(|part| part.creates_log()).is_some_and(|part| !part.log.sync_log_dir()) {
        parts.extract_if(.., |part| part.plan.is_new).for_each(|part| group.cancel(&part));
    }
    if direct.is_empty() {
        return group.write_frame(journal, parts).map(|()| group);
    }
    // The next frame of these logs would continue bytes that the journal lacks, so it must wait for these fsyncs.
    let syncs = SegmentSyncs::prepare(direct.iter().map(|part| (part.log, &part.plan.active)));
    share(&syncs, direct.len() - usize::from(parts.is_empty()));
    let written = group.write_frame(journal, parts).and_then(|()| group.finish());
    let are_synced = syncs.finish();
    written?;
    for part in direct {
        if are_synced {
            journal.mark_flushed(part.plan.key, journal.last_sequence());
            journal.note_durable_end(
                part.plan.key,
                &part.log.partition().topic,
                part.plan.range.end.offset,
            );
            group.outcomes.push((part.log, CommitOutcome::Done));
            group.publish(&part);
            // If other files must be written first, the next checkpoint advances the recovery point.
            part.log.finish_flush(part.plan.range.end, false);
        } else {
            group.cancel(&part);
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
    parts
        .extract_if(.., |part| !journal.is_dirty(part.plan.key) || mem::take(&mut may_flush))
        .collect()
}

impl<'a> GroupCommit<'a> {
    /// Returns a commit of `logs` whose waiters have been failed.
    pub(crate) fn failed(logs: &'a [Arc<dyn SyncTarget>]) -> Self {
        let outcomes = logs.iter().map(|log| (log, CommitOutcome::Done)).collect();
        Self { outcomes, ..Self::default() }
    }

    /// Lets the next commit begin before this one has finished if that is possible, and returns whether it is.
    pub(crate) fn admit_next(&mut self) -> bool {
        self.unsynced.as_mut().is_some_and(|(frame, _)| frame.admit_next())
    }

    /// Fsyncs the frame, and publishes the result. An error is permanent for the directory.
    pub(crate) fn finish(&mut self) -> Result<(), CommitError> {
        let Some((frame, parts)) = self.unsynced.take() else { return Ok(()) };
        frame.sync()?;
        parts.iter().for_each(|part| self.publish(part));
        Ok(())
    }

    fn write_frame(
        &mut self,
        journal: &'a Journal,
        mut parts: Vec<CommitPart<'a>>,
    ) -> Result<(), CommitError> {
        if parts.is_empty() {
            return Ok(());
        }
        let mut frame = journal.begin_frame();
        for unreadable in parts.extract_if(.., |part| part.add_to(&mut frame).is_err()) {
            self.cancel(&unreadable);
        }
        match frame.write() {
            Ok(frame) => {
                self.summary.journaled_bytes = parts.iter().map(CommitPart::bytes).sum();
                self.outcomes.extend(parts.iter().map(|part| (part.log, CommitOutcome::Done)));
                self.unsynced = Some((frame, parts));
            }
            Err(CommitError::Full) => {
                self.is_full = true;
                parts.iter().for_each(|part| self.cancel(part));
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn cancel(&mut self, part: &CommitPart<'a>) {
        part.log.cancel_commit(part.plan.range.start);
        self.outcomes.push((part.log, CommitOutcome::ByFiles));
    }

    fn publish(&mut self, part: &CommitPart<'a>) {
        self.notifications.push((&**part.log, part.log.end_sync(part.plan.range.end)));
    }
}

impl CommitPart<'_> {
    fn bytes(&self) -> u64 {
        self.plan.range.end.bytes - self.plan.range.start.bytes
    }

    fn creates_log(&self) -> bool {
        self.plan.is_new && self.plan.range.start.bytes == 0
    }

    /// Copies the new bytes from the segment, where they are in the page cache.
    fn add_to(&self, frame: &mut Frame<'_>) -> Result<(), std::io::Error> {
        let dirty = DirtyRange {
            key: self.plan.key,
            topic: &self.log.partition().topic,
            leader_epoch: self.plan.leader_epoch,
            segment_base: self.plan.active.base_offset(),
            position: self.plan.range.start.bytes,
            bytes: self.bytes() as usize,
            base_offset: self.plan.range.start.offset,
            end_offset: self.plan.range.end.offset,
            creates_log: self.creates_log(),
        };
        let file = self.plan.active.open(self.plan.fs)?;
        frame.add(&dirty, |buffer| read_exact_at(&*file, buffer, dirty.position))
    }
}
