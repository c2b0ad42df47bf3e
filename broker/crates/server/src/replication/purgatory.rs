//! The delayed requests that wait for new data on one partition, like Kafka's purgatory.
//!
//! Invariant: a request that registers and then reads the partition either sees an append or is woken by it. The fences
//! on both sides ensure this: an append publishes the log end offset and then checks for waiters, and a fetch registers
//! and then reads the log end offset.

use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Finished waiters are purged whenever the list has doubled, but not below this size.
const PURGE_MIN: usize = 16;

/// The delayed requests of one partition.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    count: AtomicUsize,
    list: Mutex<WaiterList>,
}

#[derive(Debug, Default)]
struct WaiterList {
    waiters: Vec<Weak<Notify>>,
    purge_at: usize,
}

impl Purgatory {
    /// Registers `waiter` to be woken by every change until its last strong reference is dropped.
    pub(crate) fn register(&self, waiter: &Arc<Notify>) {
        let mut list = self.list.lock();
        if list.waiters.len() >= list.purge_at.max(PURGE_MIN) {
            list.waiters.retain(is_waiting);
            list.purge_at = 2 * list.waiters.len();
        }
        list.waiters.push(Arc::downgrade(waiter));
        self.count.store(list.waiters.len(), Ordering::Relaxed);
        drop(list);
        fence(Ordering::SeqCst);
    }

    /// Wakes all waiters. Call it after the change is visible.
    pub(crate) fn wake_all(&self) {
        fence(Ordering::SeqCst);
        if self.count.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut list = self.list.lock();
        list.waiters
            .retain(|waiter| waiter.upgrade().inspect(|waiter| waiter.notify_one()).is_some());
        self.count.store(list.waiters.len(), Ordering::Relaxed);
    }
}

/// A completed request drops its waiter, which invalidates the weak reference in every list.
fn is_waiting(waiter: &Weak<Notify>) -> bool {
    waiter.strong_count() > 0
}

#[cfg(test)]
mod tests {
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
        assert!(list.waiters[0].ptr_eq(&Arc::downgrade(&alive)));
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
