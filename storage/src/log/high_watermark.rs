//! Commits records, and waits for that.
//!
//! `writer/commit_state.rs` computes the high watermark, and `waiters.rs` holds the callbacks. A change publishes the
//! offsets under the writer lock and only then takes the lock of the waiters. A new waiter reads the offsets under that
//! lock, so either it sees the change or the change finds it.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::waiters::{
    DurableCallback, NotDurable, Notifications, OffsetListener, report_high_watermark,
};
use super::writer::WriterGuard;
use super::{CommitLimit, Log, Unwritable};

impl Log {
    /// Sets the committed offset, and runs the callbacks that wait for it before returning. If the log
    /// directory is hung, the change is deferred until the directory resumes.
    pub fn set_committed(self: &Arc<Self>, limit: CommitLimit) {
        self.change_or_defer(move |log, writer| log.apply_committed(writer, limit));
    }

    fn apply_committed(self: &Arc<Self>, mut writer: WriterGuard<'_>, limit: CommitLimit) {
        let log_end = writer.next_offset;
        if !writer.commit.set_limit(limit, log_end) {
            return;
        }
        let before = self.high_watermark();
        self.publish_high_watermark(&mut writer);
        let is_sole_replica = writer.commit.is_sole_replica();
        let has_unsynced = writer.durability.first_unsynced_acks_all().is_some();
        let notifications = self.complete_waiters(writer, before);
        // A waiter may also be waiting for a batch that was not `acks=all` and relied on replication.
        if is_sole_replica && (has_unsynced || self.waiters.lock().waits_beyond(self.durable_end()))
        {
            // No fsync was requested while other replicas were in sync.
            self.sync_queue().push(self);
        }
        notifications.call(&self.topic_partition);
    }

    /// Sets the callback for the changes in [`AdvancedOffset`](crate::AdvancedOffset). It is not called when an append
    /// advances the high watermark, because the caller sees that itself.
    pub fn set_offset_listener(&self, listener: OffsetListener) {
        self.waiters.lock().set_listener(listener);
    }

    /// Runs `callback` once the records below `end`, appended in `leader_epoch`, are committed and survive a power
    /// failure of any one machine. Runs it immediately if they already are.
    pub fn when_committed(
        self: &Arc<Self>,
        end: Offset,
        leader_epoch: LeaderEpoch,
        callback: DurableCallback,
    ) {
        let mut waiters = self.waiters.lock();
        let result = waiters.check(end, leader_epoch, self.high_watermark(), self.durable_end());
        let Some(result) = result.or_else(|| self.failure().map(|error| Err(error.into()))) else {
            waiters.add(end, callback);
            let needs_fsync = waiters.is_sole_replica();
            drop(waiters);
            if needs_fsync {
                self.sync_queue().push(self);
            }
            return;
        };
        // The thread that has advanced the high watermark may not have called the listener yet.
        let listener = if result.is_ok() { waiters.listener() } else { None };
        drop(waiters);
        report_high_watermark(listener, &self.topic_partition);
        callback(result);
    }

    /// Runs `callback` on a sync thread, without locks, when the next fsync of this log completes. It replaces an earlier
    /// callback, and requests no fsync. The awaited one may have completed already, so check the offsets after this call.
    pub fn after_next_sync(&self, callback: impl FnOnce() + Send + 'static) {
        self.waiters.lock().set_after_sync(Box::new(callback));
    }

    /// Returns the value for `replication-offset-checkpoint`, given the current one.
    pub(crate) fn high_watermark_to_checkpoint(
        &self,
        checkpointed: Option<Offset>,
    ) -> Option<Offset> {
        let writer = self.writer.lock();
        writer.commit.to_checkpoint(checkpointed, self.durable_end())
    }

    /// Collects the notifications after the high watermark or durable end offset has been published. `before` is the
    /// previous high watermark.
    pub(super) fn complete_waiters(
        &self,
        writer: WriterGuard<'_>,
        before: Offset,
    ) -> Notifications {
        let has_advanced = self.high_watermark() > before;
        let mut waiters = self.waiters.lock();
        waiters.set_sole_replica(writer.commit.is_sole_replica());
        drop(writer);
        waiters.complete(self.high_watermark(), self.durable_end(), has_advanced)
    }

    /// Fails all waiters because the log or its directory has failed.
    pub(crate) fn fail_waiters(&self) -> NotDurable {
        let closed = || Unwritable::Closed(self.topic_partition.clone());
        let error = NotDurable::from(self.failure().unwrap_or_else(closed));
        let notifications = self.waiters.lock().reject_all(error.clone());
        notifications.call(&self.topic_partition);
        error
    }
}
