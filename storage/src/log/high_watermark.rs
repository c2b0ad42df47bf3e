//! The high watermark, and the callbacks that wait for records to be committed.
//!
//! The log does not track other replicas; [`Log::set_committed`] reports their progress. If it is the only in-sync
//! replica ([`CommitLimit::SoleReplica`]), the log waits for its own disk instead.
//!
//! Invariants:
//!
//! - The high watermark decreases only on truncation.
//! - A waiter belongs to the *term* of its append: the consecutive epochs in which this broker is leader. It fails
//!   when the term ends, whatever is later written at its offset.
//! - The offset listener runs before a waiter succeeds. Otherwise a fetch session could skip a partition as idle after
//!   the producer has received its acknowledgement.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use super::role::ReplicaRole;
use super::writer::{Writer, WriterGuard};
use super::{Log, Unwritable};
use crate::isolate::catch_panic;

/// The limit for the high watermark, as reported by the replication layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitLimit {
    /// This is the only in-sync replica. Records are committed up to the first `acks=all` batch that is not durable.
    SoleReplica,
    /// Like `SoleReplica`, but capped at this offset, because a replica that is joining the ISR has no more, or one
    /// replica is not enough.
    SoleReplicaUpTo(Offset),
    /// At least two replicas are in sync, and all have the records below this offset. On a follower that has not
    /// diverged, this is the leader's high watermark.
    UpTo(Offset),
}

impl CommitLimit {
    /// Returns whether durability depends only on the local disk.
    pub(super) fn is_sole_replica(self) -> bool {
        matches!(self, CommitLimit::SoleReplica | CommitLimit::SoleReplicaUpTo(_))
    }
}

/// Proof that the records below an offset survive a power failure of any one machine: they are on local stable storage,
/// or on two machines.
#[derive(Debug)]
pub struct Durable {
    end: Offset,
}

impl Durable {
    /// Creates the proof after an fsync that covered the records below `end`.
    pub(super) fn synced(end: Offset) -> Self {
        Self { end }
    }

    /// Returns the offset below which all records are durable.
    pub fn end(&self) -> Offset {
        self.end
    }
}

/// The reason why an offset will not become durable or committed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NotDurable {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// Leadership has moved, and the new leader decides whether the record survives.
    #[error("this broker no longer leads the partition")]
    NotLeader,
}

/// A callback that runs once: on a sync thread, in [`Log::set_committed`], or immediately in the caller.
pub type DurableCallback = Box<dyn FnOnce(Result<Durable, NotDurable>) + Send>;

/// The offset that an [`OffsetListener`] is called for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvancedOffset {
    /// An fsync or [`Log::set_committed`] has advanced the high watermark. One advance may be reported repeatedly.
    HighWatermark,
    /// The log start offset has advanced. The log is locked during this call.
    LogStart,
}

/// A callback that runs after an offset has advanced.
pub type OffsetListener = Arc<dyn Fn(AdvancedOffset) + Send + Sync>;

/// The callbacks that wait for an offset. Their number is bounded by the broker's requests in flight.
#[derive(Default)]
pub(super) struct CommitWaiters {
    /// The first epoch of the current term, or `None` on a follower.
    led_since: Option<LeaderEpoch>,
    /// Whether this is the only in-sync replica. Only then do waiters need the local fsync as well as the high
    /// watermark.
    is_sole_replica: bool,
    waiting: Vec<(Offset, DurableCallback)>,
    /// See [`Log::request_sync`].
    after_sync: Option<Box<dyn FnOnce() + Send>>,
}

/// Callbacks to run after all locks have been released.
#[must_use]
pub(super) struct Notifications {
    due: Vec<DurableCallback>,
    result: Result<Offset, NotDurable>,
    offset_listener: Option<OffsetListener>,
    after_sync: Option<Box<dyn FnOnce() + Send>>,
}

impl Notifications {
    /// Adds the callback of [`Log::request_sync`], if there is one.
    pub(super) fn after_sync(mut self, log: &Log) -> Self {
        self.after_sync = log.waiters.lock().after_sync.take();
        self
    }

    pub(super) fn call(self, log: &Log) {
        log.report_high_watermark(self.offset_listener);
        for callback in self.due {
            let result = self.result.clone().map(|end| Durable { end });
            // A panicking callback must not fail the log or the other waiters.
            catch_panic("a commit callback", || callback(result));
        }
        if let Some(after_sync) = self.after_sync {
            catch_panic("the callback of a requested fsync", after_sync);
        }
    }
}

impl std::fmt::Debug for CommitWaiters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Waiters({})", self.waiting.len())
    }
}

impl CommitWaiters {
    /// Starts a term. Consecutive epochs of this broker continue the current one.
    pub(super) fn begin_term(&mut self, epoch: LeaderEpoch) {
        self.led_since.get_or_insert(epoch);
    }

    pub(super) fn end_term(&mut self) -> Notifications {
        (self.led_since, self.is_sole_replica) = (None, false);
        self.reject(|_| true, &NotDurable::NotLeader)
    }

    pub(super) fn reject(
        &mut self,
        is_lost: impl Fn(Offset) -> bool,
        error: &NotDurable,
    ) -> Notifications {
        let result = Err(error.clone());
        Notifications { due: self.take(is_lost), result, offset_listener: None, after_sync: None }
    }

    fn take(&mut self, is_due: impl Fn(Offset) -> bool) -> Vec<DurableCallback> {
        let due = self.waiting.extract_if(.., |(offset, _)| is_due(*offset));
        due.map(|(_, callback)| callback).collect()
    }
}

impl Log {
    /// Returns the high watermark: the offset below which records are committed and visible to consumers.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Sets the committed offset, and runs the callbacks that wait for it before returning. If the log
    /// directory is hung, the change is deferred until the directory resumes.
    pub fn set_committed(self: &Arc<Self>, committed: CommitLimit) {
        self.change_or_defer(move |log, writer| log.apply_committed(writer, committed));
    }

    fn apply_committed(self: &Arc<Self>, mut writer: WriterGuard<'_>, committed: CommitLimit) {
        let committed = match (writer.role, committed) {
            // A late update may refer to an earlier leader's log, so it must not cover future appends.
            (
                ReplicaRole::Leader { .. } | ReplicaRole::Resigned { .. },
                CommitLimit::UpTo(offset),
            ) => CommitLimit::UpTo(offset.min(writer.next_offset)),
            (_, committed) => committed,
        };
        if writer.committed == committed {
            return;
        }
        let before = self.high_watermark();
        writer.committed = committed;
        self.publish_high_watermark(&mut writer);
        let has_unsynced = writer.unsynced_commits.first().is_some();
        let notifications = self.complete_waiters(writer, before);
        // A waiter may also be waiting for a batch that was not `acks=all` and relied on replication.
        if committed.is_sole_replica() && (has_unsynced || self.is_sync_awaited()) {
            // No fsync was requested while other replicas were in sync.
            self.context().sync_queue.push(self);
        }
        notifications.call(self);
    }

    /// Sets the callback for the changes in [`AdvancedOffset`]. It is not called when an append advances the high
    /// watermark, because the caller sees that itself.
    pub fn set_offset_listener(&self, hook: OffsetListener) {
        *self.offset_listener.write() = Some(hook);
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
        // Read under the lock. An fsync or truncation publishes before it takes the lock, so either it finds this
        // waiter or its result is visible here.
        let safe_end = self.safe_end(waiters.is_sole_replica);
        let result = if waiters.led_since.is_none_or(|since| leader_epoch < since) {
            Err(NotDurable::NotLeader)
        } else if safe_end >= end {
            Ok(Durable { end: safe_end })
        } else if let Err(error) = self.check_writable() {
            Err(error.into())
        } else {
            waiters.waiting.push((end, callback));
            let is_sole_replica = waiters.is_sole_replica;
            drop(waiters);
            if is_sole_replica {
                self.context().sync_queue.push(self);
            }
            return;
        };
        drop(waiters);
        if result.is_ok() {
            // The thread that has advanced the high watermark may not have called the listener yet.
            let listener = self.offset_listener.read().clone();
            self.report_high_watermark(listener);
        }
        callback(result);
    }

    fn report_high_watermark(&self, listener: Option<OffsetListener>) {
        let Some(listener) = listener else { return };
        let activity = format_args!("the offset listener of {}", self.topic_partition());
        catch_panic(activity, || listener(AdvancedOffset::HighWatermark));
    }

    /// Queues an fsync of everything appended so far. `callback` runs on a sync thread, without locks, when the next
    /// fsync of this log completes, and replaces an earlier one. It may never run if the log is durable already, so
    /// check [`Log::durable_end`] after this call.
    pub fn request_sync(self: &Arc<Self>, callback: impl FnOnce() + Send + 'static) {
        self.waiters.lock().after_sync = Some(Box::new(callback));
        self.context().sync_queue.push(self);
    }

    /// Returns the value for `replication-offset-checkpoint`, given the current one. A log that has always been the
    /// sole replica needs none. The value never exceeds the durable end offset, because a power failure may lose later
    /// records and even the partition directory.
    pub(crate) fn high_watermark_to_checkpoint(
        &self,
        checkpointed: Option<Offset>,
    ) -> Option<Offset> {
        let writer = self.writer.lock();
        match (writer.role, writer.committed) {
            (ReplicaRole::Follower { epoch: None }, _) => checkpointed,
            (_, committed) if committed.is_sole_replica() && checkpointed.is_none() => None,
            _ => Some(writer.high_watermark.min(self.durable_end()))
                .filter(|offset| *offset > Offset::ZERO),
        }
    }

    /// Returns whether any waiter needs records that are not durable yet.
    fn is_sync_awaited(&self) -> bool {
        let durable_end = self.durable_end();
        self.waiters.lock().waiting.iter().any(|(offset, _)| *offset > durable_end)
    }

    /// Returns the offset up to which waiters can be completed: the high watermark, capped at the durable end offset
    /// only on a sole in-sync replica. Otherwise the records are replicated but may not be fsynced.
    fn safe_end(&self, is_sole_replica: bool) -> Offset {
        let committed = self.high_watermark();
        if is_sole_replica { committed.min(self.durable_end()) } else { committed }
    }

    /// Collects the notifications after the high watermark or durable end offset has moved. `before` is the previous
    /// high watermark.
    pub(super) fn complete_waiters(
        &self,
        writer: WriterGuard<'_>,
        before: Offset,
    ) -> Notifications {
        let has_moved = self.high_watermark() > before;
        let mut waiters = self.waiters.lock();
        waiters.is_sole_replica = writer.committed.is_sole_replica();
        drop(writer);
        let end = self.safe_end(waiters.is_sole_replica);
        let due = waiters.take(|offset| offset <= end);
        drop(waiters);
        let must_report = has_moved || !due.is_empty();
        let offset_listener = if must_report { self.offset_listener.read().clone() } else { None };
        Notifications { due, result: Ok(end), offset_listener, after_sync: None }
    }

    /// Fails all waiters because the log or its directory has failed.
    pub(crate) fn fail_waiters(&self) -> NotDurable {
        let error = match self.check_writable() {
            Err(error) => NotDurable::from(error),
            Ok(()) => Unwritable::Closed(self.topic_partition.clone()).into(),
        };
        let notifications = self.waiters.lock().reject(|_| true, &error);
        notifications.call(self);
        error
    }

    /// Publishes the high watermark. The first unstable offset is published first, so that no reader treats an open
    /// transaction as decided.
    pub(super) fn publish_high_watermark(&self, writer: &mut Writer) {
        writer.advance_high_watermark();
        if let Err(violation) = self.check_high_watermark(writer) {
            // The checkpoint must not store the wrong value.
            writer.high_watermark = self.high_watermark();
            self.reject_writes(&violation);
            return;
        }
        let high_watermark = writer.high_watermark;
        if let Some(producers) = writer.producers.allocated_mut() {
            producers.on_high_watermark(high_watermark);
        }
        self.first_unstable.store(writer.first_unstable(), Ordering::Release);
        self.high_watermark.store(high_watermark, Ordering::Release);
    }
}

impl Writer {
    fn advance_high_watermark(&mut self) {
        let committed = match self.committed {
            CommitLimit::SoleReplica => self.unsynced_commits.first().unwrap_or(self.next_offset),
            CommitLimit::SoleReplicaUpTo(offset) => {
                offset.min(self.unsynced_commits.first().unwrap_or(self.next_offset))
            }
            CommitLimit::UpTo(offset) => offset.min(self.next_offset),
        };
        self.high_watermark = self.high_watermark.max(committed);
    }

    /// Initializes the high watermark when the log is loaded.
    pub(super) fn init_high_watermark(&mut self, offset: Offset) {
        (self.high_watermark, self.committed) = (offset, CommitLimit::UpTo(offset));
    }

    /// Caps the commit limit at the high watermark, so that it does not apply to different records appended later.
    pub(super) fn freeze_high_watermark(&mut self) {
        if let CommitLimit::UpTo(offset) | CommitLimit::SoleReplicaUpTo(offset) =
            &mut self.committed
        {
            *offset = self.high_watermark;
        }
    }
}
