//! Runs one group commit: takes the queued logs, lets the next commit begin as early as possible, and notifies the waiters.

use std::mem;
use std::sync::Arc;
use std::time::Instant;

use super::commits::RunningCommit;
use super::deferred_wakes::with_deferred_wakes;
use super::group::{self, GroupCommit};
use super::policy::{CommitPath, LOG_BYTES_MAX};
use super::segments::SegmentSyncs;
use super::target::{CommitOutcome, SyncState, SyncTarget};
use super::{QueueGuard, SyncQueue};
use crate::isolate::isolated;
use crate::journal::{CommitError, Journal};

impl SyncQueue {
    /// Commits the queued logs, and locks the queue again. Without `wait`, busy logs are requeued. Without a `path`, the
    /// policy chooses one.
    pub(super) fn commit<'a>(
        &'a self,
        mut queue: QueueGuard<'a>,
        wait: bool,
        path: Option<CommitPath>,
    ) -> QueueGuard<'a> {
        let Some(journal) = self.journal() else {
            unreachable!("only a queue with a journal has logs to commit")
        };
        let logs = queue.take_commit_group();
        let start = Instant::now();
        let running = queue.commits.begin(start);
        queue.commits.policy.may_overlap = journal.is_overlap_allowed();
        let path = path.unwrap_or(queue.commits.policy.path());
        let flush_step = queue.commits.policy.flush_step();
        drop(queue);
        let share = |syncs: &Arc<SegmentSyncs>, threads| {
            let mut queue = self.shared.queue.lock();
            queue.segments = Arc::downgrade(syncs);
            self.wake_fsync_threads(&mut queue, threads);
        };
        let begun = or_fail(journal, &logs, || group::begin(journal, &logs, wait, path, &share));
        let mut commit = begun.unwrap_or_else(|| GroupCommit::failed(&logs));
        let is_overlapping = commit.admit_next();
        if is_overlapping {
            self.end_writing(&running, &mut commit);
        }
        let is_small = commit.summary.bytes <= LOG_BYTES_MAX;
        let urgent = is_small.then(|| journal.dir().io().start_urgent_sync());
        or_fail(journal, &logs, || commit.finish());
        drop(urgent);
        let end = Instant::now();
        self.shared.queue.lock().commits.record(&running, commit.summary, end);
        if commit.summary.bytes > 0 {
            journal.dir().note_commit(end - start);
        }
        if !is_overlapping {
            self.end_writing(&running, &mut commit);
        }
        with_deferred_wakes(|| {
            let notifications = mem::take(&mut commit.notifications).into_iter();
            notifications.for_each(|(log, published)| published.call(log.partition()));
        });
        self.queue_flushes(journal, commit.is_full, flush_step);
        // Dropping a log may need the lock.
        drop(commit);
        drop(logs);
        let mut queue = self.shared.queue.lock();
        queue.commits.end(running);
        if queue.stopped {
            self.shared.wake_commit.notify_all();
        }
        queue
    }

    /// Releases the logs of `commit` for their next fsync, and lets the next commit begin.
    fn end_writing(&self, running: &RunningCommit, commit: &mut GroupCommit<'_>) {
        let logs = commit.outcomes.len();
        let mut postponed = Vec::new();
        let mut moved = Vec::new();
        let mut queue = self.shared.queue.lock();
        for (log, outcome) in commit.outcomes.drain(..) {
            let log = Arc::clone(log);
            match outcome {
                CommitOutcome::Done => moved.extend(self.finish(&mut queue, log)),
                CommitOutcome::ByFiles => {
                    *log.queue_state().0.lock() = SyncState::Queued;
                    queue.files.push_back(log);
                    self.wake_fsync_threads(&mut queue, 1);
                }
                CommitOutcome::Postponed => {
                    *log.queue_state().0.lock() = SyncState::Queued;
                    postponed.push(log);
                }
            }
        }
        let is_blocked = postponed.len() == logs && queue.to_commit.is_empty();
        queue.commits.end_writing(running, is_blocked, Instant::now());
        // These logs come first, so that a full commit does not postpone them again.
        queue.to_commit.splice(..0, postponed);
        self.wake_committer(queue);
        moved.iter().for_each(|log| log.queue().push(Arc::clone(log)));
    }
}

/// Runs a step of a commit. After an error or a panic, it fails the waiters of all `logs`.
fn or_fail<T>(
    journal: &Journal,
    logs: &[Arc<dyn SyncTarget>],
    step: impl FnOnce() -> Result<T, CommitError>,
) -> Option<T> {
    match isolated(step) {
        Ok(Ok(result)) => return Some(result),
        Ok(Err(error)) => {
            journal.dir().take_offline(&error.to_string());
            logs.iter().for_each(|log| drop(log.fail(None)));
        }
        Err(panic) => logs.iter().for_each(|log| log.panicked("synced", &panic.message)),
    }
    None
}
