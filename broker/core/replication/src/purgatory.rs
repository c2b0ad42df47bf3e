//! The delayed requests and fetch sessions that wait for a change of one partition, like Kafka's purgatory.
//!
//! Invariant: a request that registers and then reads the partition either sees an append or is woken by it. The fences
//! on both sides ensure this: an append publishes the log end offset and then checks for waiters, and a fetch registers
//! and then reads the log end offset.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use tokio::sync::Notify;

use crate::lock::{Mutex, rank};

/// Finished waiters are purged whenever the list has doubled, but not below this size.
const PURGE_MIN: usize = 4;

/// The waiters of one partition.
#[derive(Debug, Default)]
pub struct Purgatory {
    count: AtomicUsize,
    list: Mutex<WaiterList, rank::Purgatory>,
}

#[derive(Debug, Default)]
struct WaiterList {
    waiters: Vec<Waiter>,
    purge_at: usize,
}

/// A request or a fetch session. The references are weak, so dropping either invalidates its entry in every list.
#[derive(Debug)]
enum Waiter {
    Request(Weak<Notify>),
    Session { changes: Weak<ChangedPartitions>, slot: u32, offsets: OffsetKind },
}

/// The offsets that have advanced, or that a fetch session waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetKind {
    LogEnd,
    HighWatermark,
    /// Both offsets. It also stands for any other change, such as a new leader.
    #[default]
    All,
}

/// The slots of a fetch session whose partitions have changed.
#[derive(Debug, Default)]
pub struct ChangedPartitions {
    state: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    slots: Vec<u32>,
    /// The waiting fetch. A session has at most one.
    waker: Option<Waker>,
}

impl ChangedPartitions {
    /// Removes and returns the changed slots.
    pub fn take(&self) -> Vec<u32> {
        std::mem::take(&mut *self.state.lock()).slots
    }

    /// Waits until at least one slot has changed.
    pub async fn wait(&self) {
        poll_fn(|cx| {
            let mut state = self.state.lock();
            if !state.slots.is_empty() {
                return Poll::Ready(());
            }
            state.waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Records the change at once. Only the wakeup may be deferred, so a new fetch never misses the change.
    fn push(&self, slot: u32) {
        let mut state = self.state.lock();
        state.slots.push(slot);
        // The waker stays registered, so a thread that blocks before its deferred wakeup delays no other partition.
        if let Some(waker) = state.waker.clone() {
            drop(state);
            storage::wake_or_defer(waker);
        }
    }
}

impl Purgatory {
    /// Registers `waiter` to be woken by every change until its last strong reference is dropped.
    pub fn register(&self, waiter: &Arc<Notify>) {
        self.add(Waiter::Request(Arc::downgrade(waiter)));
    }

    /// Adds `slot` to `changes` at the next change of `offsets`. The watch then ends, so an abandoned session adds no
    /// cost to later appends.
    pub fn watch(&self, changes: &Arc<ChangedPartitions>, slot: u32, offsets: OffsetKind) {
        self.add(Waiter::Session { changes: Arc::downgrade(changes), slot, offsets });
    }

    /// Cancels the watch of a session.
    pub(crate) fn unwatch(&self, session: &Arc<ChangedPartitions>) {
        self.retain(|waiter| match waiter {
            Waiter::Request(_) => true,
            Waiter::Session { changes, .. } => changes.as_ptr() != Arc::as_ptr(session),
        });
    }

    /// Wakes all waiters. Call it after the change is visible.
    pub fn wake_all(&self) {
        self.wake(OffsetKind::All);
    }

    /// Wakes all requests, and the sessions that wait for the `advanced` offsets. Call it after the change is visible.
    #[inline]
    pub(crate) fn wake(&self, advanced: OffsetKind) {
        fence(Ordering::SeqCst);
        if self.count.load(Ordering::Relaxed) > 0 {
            self.retain(|waiter| waiter.wake(advanced));
        }
    }

    fn add(&self, waiter: Waiter) {
        let mut list = self.list.lock();
        if list.waiters.len() >= list.purge_at.max(PURGE_MIN) {
            list.waiters.retain(Waiter::is_waiting);
            list.purge_at = 2 * list.waiters.len();
        }
        list.waiters.push(waiter);
        self.count.store(list.waiters.len(), Ordering::Relaxed);
        drop(list);
        fence(Ordering::SeqCst);
    }

    fn retain(&self, keep: impl FnMut(&Waiter) -> bool) {
        let mut list = self.list.lock();
        list.waiters.retain(keep);
        self.count.store(list.waiters.len(), Ordering::Relaxed);
    }
}

impl Waiter {
    fn is_waiting(&self) -> bool {
        match self {
            Self::Request(request) => request.strong_count() > 0,
            Self::Session { changes, .. } => changes.strong_count() > 0,
        }
    }

    /// Returns whether the waiter stays registered.
    #[inline]
    fn wake(&self, advanced: OffsetKind) -> bool {
        match self {
            Self::Request(request) => {
                request.upgrade().inspect(|request| request.notify_one()).is_some()
            }
            Self::Session { changes, slot, offsets } => {
                if *offsets != advanced
                    && *offsets != OffsetKind::All
                    && advanced != OffsetKind::All
                {
                    return self.is_waiting();
                }
                if let Some(changes) = changes.upgrade() {
                    changes.push(*slot);
                }
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Wake};

    use super::*;

    #[tokio::test]
    async fn waiters_are_woken_until_they_are_dropped() {
        let waiters = Purgatory::default();
        let waiter = Arc::new(Notify::new());
        waiters.register(&waiter);
        for _ in 0..2 {
            waiters.wake_all();
            waiter.notified().await;
        }
        drop(waiter);
        waiters.wake_all();
        assert_eq!(waiters.count.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn dropped_waiters_are_purged() {
        let waiters = Purgatory::default();
        let alive = Arc::new(Notify::new());
        waiters.register(&alive);
        for _ in 0..1000 {
            waiters.register(&Arc::new(Notify::new()));
        }
        let list = waiters.list.lock();
        assert!(list.waiters.len() <= PURGE_MIN + 1, "{}", list.waiters.len());
        assert!(list.waiters[0].is_waiting());
    }

    #[test]
    fn watch_reports_one_change_of_its_offsets() {
        let waiters = Purgatory::default();
        let changes = Arc::default();
        waiters.watch(&changes, 7, OffsetKind::HighWatermark);
        waiters.wake(OffsetKind::LogEnd);
        assert!(changes.take().is_empty());
        waiters.wake(OffsetKind::HighWatermark);
        waiters.wake_all();
        assert_eq!(changes.take(), [7]);

        waiters.watch(&changes, 8, OffsetKind::LogEnd);
        waiters.unwatch(&changes);
        assert_eq!(waiters.count.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_deferred_wakeup_neither_hides_its_change_nor_delays_other_threads() {
        struct WakeCounter(AtomicUsize);
        impl Wake for WakeCounter {
            #[inline]
            fn wake(self: Arc<Self>) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let changes = ChangedPartitions::default();
        let wakes = Arc::new(WakeCounter(0.into()));
        let waker = Waker::from(wakes.clone());
        let fetch = pin!(changes.wait());
        assert!(fetch.poll(&mut Context::from_waker(&waker)).is_pending());
        storage::with_deferred_wakes(|| {
            changes.push(1);
            assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
            std::thread::scope(|scope| _ = scope.spawn(|| changes.push(2)));
            assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
            assert_eq!(changes.take(), [1, 2]);
        });
    }

    #[test]
    fn dropped_waiter_is_removed_from_all_lists() {
        let both = [Purgatory::default(), Purgatory::default()];
        let waiter = Arc::new(Notify::new());
        both.iter().for_each(|waiters| waiters.register(&waiter));
        drop(waiter);
        both.iter().for_each(Purgatory::wake_all);
        assert!(both.iter().all(|waiters| waiters.count.load(Ordering::Relaxed) == 0));
    }
}
