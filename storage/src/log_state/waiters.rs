//! The callbacks that wait for records to be committed, and the proof that they receive.
//!
//! [`CommitWaiters`] has its own lock, so that a request can wait, or fail, while the writer lock is blocked on a disk.
//! It runs no callback itself, but returns [`Notifications`] for the caller to run after releasing all locks.
//!
//! Invariants:
//!
//! - A waiter belongs to the *term* of its append: the consecutive epochs in which this broker is leader. It fails
//!   when the term ends, whatever is later written at its offset.
//! - The offset listener runs before a waiter succeeds. Otherwise a fetch session could skip a partition as idle after
//!   the producer has received its acknowledgement.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, TopicPartition};
use thiserror::Error;

use super::lifecycle::Unwritable;
use crate::isolate::catch_panic;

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

/// A callback that runs once: on the thread that commits its records, or immediately in the caller.
pub type DurableCallback = Box<dyn FnOnce(Result<Durable, NotDurable>) + Send>;

/// The offset that an [`OffsetListener`] is called for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvancedOffset {
    /// An fsync or replication has advanced the high watermark. One advance may be reported repeatedly.
    HighWatermark,
    /// The log start offset has advanced. The log is locked during this call.
    LogStart,
}

/// A callback that runs after an offset has advanced.
pub type OffsetListener = Arc<dyn Fn(AdvancedOffset) + Send + Sync>;

/// The callbacks that wait for an offset. Their number is bounded by the broker's requests in flight.
#[derive(Default)]
pub(crate) struct CommitWaiters {
    /// The first epoch of the current term, or `None` on a follower.
    led_since: Option<LeaderEpoch>,
    /// Whether this is the only in-sync replica. Only then do waiters need the local fsync as well as the high
    /// watermark.
    is_sole_replica: bool,
    waiting: Vec<(Offset, DurableCallback)>,
    after_sync: Option<Box<dyn FnOnce() + Send>>,
    listener: Option<OffsetListener>,
}

/// Callbacks to run after all locks have been released.
#[must_use]
pub(crate) struct Notifications {
    due: Vec<DurableCallback>,
    result: Result<Offset, NotDurable>,
    listener: Option<OffsetListener>,
    after_sync: Option<Box<dyn FnOnce() + Send>>,
}

impl CommitWaiters {
    /// Starts a term. Consecutive epochs of this broker continue the current one.
    pub(crate) fn begin_term(&mut self, epoch: LeaderEpoch) {
        self.led_since.get_or_insert(epoch);
    }

    pub(crate) fn end_term(&mut self) -> Notifications {
        self.led_since = None;
        self.is_sole_replica = false;
        self.reject_all(NotDurable::NotLeader)
    }

    pub(crate) fn is_sole_replica(&self) -> bool {
        self.is_sole_replica
    }

    pub(crate) fn set_sole_replica(&mut self, is_sole_replica: bool) {
        self.is_sole_replica = is_sole_replica;
    }

    pub(crate) fn listener(&self) -> Option<OffsetListener> {
        self.listener.clone()
    }

    pub(crate) fn set_listener(&mut self, listener: OffsetListener) {
        self.listener = Some(listener);
    }

    /// Sets the callback that [`CommitWaiters::add_after_sync`] takes, and drops an earlier one.
    pub(crate) fn set_after_sync(&mut self, callback: Box<dyn FnOnce() + Send>) {
        self.after_sync = Some(callback);
    }

    /// Adds the callback that waits for the end of an fsync to `notifications`.
    pub(crate) fn add_after_sync(&mut self, notifications: &mut Notifications) {
        notifications.after_sync = self.after_sync.take();
    }

    /// Returns the result for the records below `end` that were appended in `leader_epoch`, or `None` if they must wait.
    #[inline]
    pub(crate) fn check(
        &self,
        end: Offset,
        leader_epoch: LeaderEpoch,
        high_watermark: Offset,
        durable_end: Offset,
    ) -> Option<Result<Durable, NotDurable>> {
        if self.led_since.is_none_or(|since| leader_epoch < since) {
            return Some(Err(NotDurable::NotLeader));
        }
        let safe_end = self.safe_end(high_watermark, durable_end);
        (safe_end >= end).then_some(Ok(Durable { end: safe_end }))
    }

    /// Adds a waiter for which [`CommitWaiters::check`] has no result yet.
    #[inline]
    pub(crate) fn add(&mut self, end: Offset, callback: DurableCallback) {
        self.waiting.push((end, callback));
    }

    /// Returns whether any waiter needs a record at or after `offset`.
    pub(crate) fn waits_beyond(&self, offset: Offset) -> bool {
        self.waiting.iter().any(|(end, _)| *end > offset)
    }

    /// Takes the waiters that have succeeded. `has_advanced` tells whether the high watermark has just advanced.
    #[inline]
    pub(crate) fn complete(
        &mut self,
        high_watermark: Offset,
        durable_end: Offset,
        has_advanced: bool,
    ) -> Notifications {
        let end = self.safe_end(high_watermark, durable_end);
        let due = self.take_up_to(end);
        let listener = if has_advanced || !due.is_empty() { self.listener() } else { None };
        Notifications { due, result: Ok(end), listener, after_sync: None }
    }

    pub(crate) fn reject_all(&mut self, error: NotDurable) -> Notifications {
        let due = self.take_up_to(Offset::MAX);
        Notifications { due, result: Err(error), listener: None, after_sync: None }
    }

    /// Returns the offset up to which waiters succeed: the high watermark, capped at the durable end offset only on a
    /// sole in-sync replica. Otherwise the records are replicated but may not be fsynced.
    fn safe_end(&self, high_watermark: Offset, durable_end: Offset) -> Offset {
        if self.is_sole_replica { high_watermark.min(durable_end) } else { high_watermark }
    }

    fn take_up_to(&mut self, offset: Offset) -> Vec<DurableCallback> {
        let due = self.waiting.extract_if(.., |(end, _)| *end <= offset);
        due.map(|(_, callback)| callback).collect()
    }
}

impl Notifications {
    pub(crate) fn call(self, partition: &TopicPartition) {
        report_high_watermark(self.listener, partition);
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

pub(crate) fn report_high_watermark(listener: Option<OffsetListener>, partition: &TopicPartition) {
    let Some(listener) = listener else { return };
    let activity = format_args!("the offset listener of {partition}");
    catch_panic(activity, || listener(AdvancedOffset::HighWatermark));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting_for(ends: &[i64]) -> CommitWaiters {
        let mut waiters = CommitWaiters::default();
        waiters.begin_term(LeaderEpoch(3));
        ends.iter().for_each(|end| waiters.add(Offset(*end), Box::new(drop)));
        waiters
    }

    #[test]
    fn only_a_sole_replica_needs_the_fsync() {
        for (is_sole_replica, due) in [(false, 2), (true, 1)] {
            let mut waiters = waiting_for(&[2, 4, 6]);
            waiters.set_sole_replica(is_sole_replica);
            assert_eq!(waiters.complete(Offset(5), Offset(3), true).due.len(), due);
        }
    }

    #[test]
    fn a_term_spans_consecutive_epochs() {
        let is_accepted = |waiters: &CommitWaiters| {
            waiters.check(Offset(1), LeaderEpoch(3), Offset(1), Offset(1)).unwrap().is_ok()
        };
        let mut waiters = waiting_for(&[2]);
        waiters.begin_term(LeaderEpoch(4));
        assert!(is_accepted(&waiters));
        let ended = waiters.end_term();
        assert_eq!((ended.due.len(), ended.result), (1, Err(NotDurable::NotLeader)));
        waiters.begin_term(LeaderEpoch(6));
        assert!(!is_accepted(&waiters));
    }
}
