//! The state that replication changes: the role, the high watermark and the log start offset.
//!
//! These changes take the writer lock, which orders them with the appends. While the log directory is hung, they are
//! deferred so that the caller does not block, and appends are rejected until they are applied.
//!
//! A change publishes the offsets under the writer lock and only then takes the lock of the waiters. A new waiter reads the
//! offsets under that lock, so either it sees the change or the change finds it.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use super::Log;
use super::writer::{Writer, notify_start_listener};
use crate::commit::SyncRequest;
use crate::commit::target::SyncTarget;
use crate::leader_epoch_cache::EpochEntry;
use crate::log_state::commit_state::CommitLimit;
use crate::log_state::lifecycle::Unwritable;
use crate::log_state::start_offsets::{RemoteRange, StartOffsets};
use crate::log_state::waiters::{DurableCallback, OffsetListener, report_high_watermark};
use crate::{Durability, Violation};

/// An error advancing the log start offset.
#[derive(Debug, Error)]
pub enum DeleteRecordsError {
    /// Kafka's OFFSET_OUT_OF_RANGE (1).
    #[error("cannot delete records up to offset {offset}: the high watermark is {limit}")]
    OffsetOutOfRange { offset: Offset, limit: Offset },
    #[error("the log is tiered, so only the controller can advance its start offset")]
    Tiered,
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
}

impl Log {
    /// Makes this replica the leader in `epoch`, which starts at the log end offset.
    ///
    /// The epoch is persisted only with its first record. Recovery drops an epoch that starts at the log end anyway,
    /// and a leader change must not cost a write per log.
    ///
    /// The high watermark stays where it is until [`Log::set_committed`] is called.
    pub fn become_leader(self: &Arc<Self>, epoch: LeaderEpoch) {
        // A deferred change must not use a later view.
        let is_copying = epoch < self.view().first_local_epoch;
        change_or_defer(self, move |log, mut writer| {
            writer.become_leader(epoch, is_copying);
            log.waiters.lock().begin_term(epoch);
            if writer.durability.first_required() < writer.next_offset {
                // The fetcher that has appended these records may be stuck on another disk before it could queue
                // their fsync.
                log.request_sync();
            }
        });
    }

    /// Makes a leader reject further client appends, so that its successor can catch up completely.
    pub fn resign(self: &Arc<Self>) {
        change_or_defer(self, |_, mut writer| writer.commit.resign());
    }

    /// Makes this replica a follower in `epoch`. Pending waiters fail with `NotLeader` before any truncation.
    pub fn become_follower(self: &Arc<Self>, epoch: LeaderEpoch) {
        let follow = move |log: &Self, mut writer: Writer<'_>| {
            writer.commit.become_follower(epoch);
            let notifications = log.waiters.lock().end_term();
            drop(writer);
            notifications.call(&log.topic_partition);
        };
        if !change_or_defer(self, follow) {
            // Pending produce requests must not wait for the disk to learn of the new leader.
            let notifications = self.waiters.lock().end_term();
            notifications.call(&self.topic_partition);
        }
    }

    /// Sets the committed offset, and runs the callbacks that wait for it before returning. If the log
    /// directory is hung, the change is deferred until the directory resumes.
    pub fn set_committed(self: &Arc<Self>, limit: CommitLimit) {
        change_or_defer(self, move |log, writer| apply_committed(log, writer, limit));
    }

    /// Sets the callback for the changes in [`AdvancedOffset`](crate::AdvancedOffset). It is not called when an append
    /// advances the high watermark, because the caller sees that itself.
    pub fn set_offset_listener(&self, listener: OffsetListener) {
        self.waiters.lock().set_listener(listener);
    }

    /// Runs `callback` once the records below `end`, appended in `leader_epoch`, are committed and survive a power
    /// failure of any one machine. Runs it immediately if they already are.
    pub fn when_committed(
        &self,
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
            if needs_fsync && let Some(log) = self.this.upgrade() {
                let is_repeated = self.config.load().durability == Durability::Fsync;
                self.queue().push_request(SyncRequest { log, is_repeated });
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

    /// Fails the log and its waiters. It rejects appends, truncation and retention until it is opened again.
    #[cold]
    pub fn stop(&self, violation: &Violation) {
        self.fail(Some(&violation.to_string()));
    }

    /// Advances the log start offset to `offset` and returns the new value. A lower offset changes nothing. The next
    /// retention pass deletes the segments before it.
    ///
    /// See [`Log::durable_start_offset`] for the effect of a crash.
    ///
    /// # Errors
    /// Fails if `offset` is above the high watermark, or if the log is tiered or not writable.
    pub fn delete_records_before(&self, offset: Offset) -> Result<Offset, DeleteRecordsError> {
        let mut writer = Writer::to_write(self)?;
        if self.is_tiered() {
            return Err(DeleteRecordsError::Tiered);
        }
        let limit = writer.commit.high_watermark();
        if offset > limit {
            return Err(DeleteRecordsError::OffsetOutOfRange { offset, limit });
        }
        writer.advance_start(offset);
        Ok(self.log_start_offset())
    }

    /// Sets the committed remote range. It performs no I/O, and does not wait for a hung directory.
    pub fn set_remote(self: &Arc<Self>, range: Option<RemoteRange>) {
        let previous = self.remote();
        self.start.update(|offsets| offsets.set_remote(range));
        let start = |range: Option<RemoteRange>| range.map(|range| range.start_offset);
        if start(range) != start(previous) {
            change_or_defer(self, |log, mut writer| {
                // The deleted records must stay deleted if tiering is disabled.
                log.start
                    .update(|offsets| offsets.delete_before_remote(writer.commit.high_watermark()));
                writer.on_start_changed();
            });
        }
    }

    /// Adds the `epochs` of the manifest that precede the known ones. It does nothing unless the log leads in
    /// `leader_epoch`, because only a leader is known to continue the bucket. The next flush writes the result.
    pub fn restore_remote_epochs(&self, epochs: &[EpochEntry], leader_epoch: LeaderEpoch) {
        let Some(mut writer) = Writer::unless_hung(self) else { return };
        if writer.commit.leader_epoch() != Some(leader_epoch)
            || !writer.are_epochs_missing(&self.start.get())
        {
            return;
        }
        let start = writer.epochs_start();
        let earlier = epochs.iter().filter(|entry| entry.start_offset < start);
        writer.epochs = earlier.chain(writer.epochs.entries()).copied().collect();
        writer.truncate_epochs_from_start(self.log_start_offset());
        writer.restored_epochs_start = writer.epochs_start();
        writer.durability.mark_epochs_changed();
    }
}

/// Records that the checkpoint has the start offset `offset`.
pub(crate) fn on_start_checkpointed(log: &Log, offset: Offset) {
    make_start_durable(log, |offsets| offsets.on_checkpointed(offset));
}

fn apply_committed(log: &Log, mut writer: Writer<'_>, limit: CommitLimit) {
    let log_end = writer.next_offset;
    let was_syncing_all = writer.commit.commits_only_durable();
    if !writer.commit.set_limit(limit, log_end) {
        return;
    }
    if writer.commit.commits_only_durable() && !was_syncing_all && log.durable_end() < log_end {
        // The earlier appends without `acks=all` have requested no fsync.
        log.request_sync();
    }
    let before = log.high_watermark();
    writer.publish_high_watermark();
    let is_sole_replica = writer.commit.is_sole_replica();
    let has_unsynced = writer.durability.first_unsynced_acks_all().is_some();
    let notifications = writer.complete_waiters(before);
    // A waiter may also be waiting for a batch that was not `acks=all` and relied on replication.
    if is_sole_replica && (has_unsynced || log.waiters.lock().waits_beyond(log.durable_end())) {
        // No fsync was requested while other replicas were in sync.
        log.request_sync();
    }
    notifications.call(&log.topic_partition);
}

/// Applies `change`, and calls the listener if the durable start offset has advanced.
pub(super) fn make_start_durable(log: &Log, change: impl FnOnce(&mut StartOffsets)) {
    let before = log.durable_start_offset();
    log.start.update(change);
    if log.durable_start_offset() > before {
        notify_start_listener(&log.waiters);
    }
}

/// Runs `change` under the writer lock, and returns whether it has finished. If the log is hung, `change` becomes a
/// job, and so runs before the log accepts its next append.
fn change_or_defer(
    log: &Arc<Log>,
    change: impl Fn(&Log, Writer<'_>) + Copy + Send + 'static,
) -> bool {
    // The caller may hold a lock that an earlier job needs, so it must not wait if the directory has just resumed.
    loop {
        if let Some(writer) = Writer::unless_hung(log) {
            change(log, writer);
            return true;
        }
        let deferred = Arc::clone(log);
        if log.job_dir().io().defer_if_hung(move || change(&deferred, Writer::lock(&deferred))) {
            return false;
        }
    }
}
