//! The permits for the read buffers of connections.
//!
//! Almost every request acquires a permit and releases it, and a release takes the lock of a semaphore. A released permit
//! therefore stays with its thread as a *spare* one. It is still free: a connection that finds no other collects them all.
//!
//! Invariant: while a connection waits, every released permit reaches the semaphore, which serves waiters in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use node_common::sharded::Sharded;
use tokio::sync::{Semaphore, SemaphorePermit};

/// A shard with more spare permits returns them, so that the semaphore alone usually shows that enough are free.
const SPARE_MAX: usize = 32;

/// A handle to a fixed number of permits.
#[derive(Clone, Debug)]
pub(super) struct BufferPermits(Arc<Handle>);

/// The right to hold one read buffer. It is released on drop.
#[derive(Debug)]
pub struct BufferPermit(Arc<Handle>);

/// A permit refers to the handle of its connection, because all cores would write a reference count of [`Permits`].
#[derive(Debug)]
struct Handle(Arc<Permits>);

#[derive(Debug)]
struct Permits {
    total: usize,
    free: Semaphore,
    spare: Sharded<AtomicUsize>,
    waiting: AtomicUsize,
}

/// Counts a waiter until it is dropped.
pub(super) struct WaiterGuard<'a>(&'a AtomicUsize);

impl BufferPermits {
    /// Creates `total` permits, whose spare ones are counted in `spare`.
    pub(super) fn new(total: usize, spare: Sharded<AtomicUsize>) -> Self {
        let permits =
            Permits { total, free: Semaphore::new(total), spare, waiting: AtomicUsize::new(0) };
        Self(Arc::new(Handle(Arc::new(permits))))
    }

    /// Returns a handle to the same permits that has a reference count of its own.
    pub(super) fn for_connection(&self) -> Self {
        Self(Arc::new(Handle(self.0.0.clone())))
    }

    fn permits(&self) -> &Permits {
        &self.0.0
    }

    /// Returns a permit if one is free.
    pub(super) fn try_acquire(&self) -> Option<BufferPermit> {
        let permits = self.permits();
        let take = |spare: usize| spare.checked_sub(1);
        let take_free = || permits.free.try_acquire().map(SemaphorePermit::forget).is_ok();
        let is_acquired =
            permits.spare.local().try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
                || take_free()
                || permits.collect_spare() > 0 && take_free();
        is_acquired.then(|| BufferPermit(self.0.clone()))
    }

    /// Waits for a permit.
    pub(super) async fn acquire(&self) -> BufferPermit {
        if let Some(permit) = self.try_acquire() {
            return permit;
        }
        let permits = self.permits();
        let _waiting = WaiterGuard::new(&permits.waiting);
        // A release either precedes this in its shard, or sees the waiter.
        permits.collect_spare();
        match permits.free.acquire().await {
            Ok(permit) => permit.forget(),
            // The semaphore is never closed.
            Err(_) => std::future::pending().await,
        }
        BufferPermit(self.0.clone())
    }

    /// Returns the number of permits that are held.
    pub(super) fn used(&self) -> usize {
        let permits = self.permits();
        let spare: usize = permits.spare.iter().map(|it| it.load(Ordering::Relaxed)).sum();
        permits.total.saturating_sub(spare + permits.free.available_permits())
    }

    /// Returns whether less than half of the permits are free.
    pub(super) fn is_low(&self) -> bool {
        let Permits { total, free, .. } = self.permits();
        free.available_permits() < total / 2 && total - self.used() < total / 2
    }

    /// Returns whether a connection waits for a permit.
    pub(super) fn has_waiters(&self) -> bool {
        self.permits().waiting.load(Ordering::Relaxed) > 0
    }
}

impl Permits {
    /// Moves all spare permits to the semaphore, and returns their number.
    fn collect_spare(&self) -> usize {
        self.spare.iter().map(|spare| self.collect(spare)).sum()
    }

    fn collect(&self, spare: &AtomicUsize) -> usize {
        let count = spare.swap(0, Ordering::AcqRel);
        self.free.add_permits(count);
        count
    }
}

impl Drop for BufferPermit {
    fn drop(&mut self) {
        let permits = &self.0.0;
        let spare = permits.spare.local();
        if spare.fetch_add(1, Ordering::AcqRel) >= SPARE_MAX
            || permits.waiting.load(Ordering::Relaxed) > 0
        {
            permits.collect(spare);
        }
    }
}

impl<'a> WaiterGuard<'a> {
    pub(super) fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_spare_permits_of_other_threads_are_free() {
        let permits = BufferPermits::new(8, Sharded::new(4));
        let take_all = || std::iter::from_fn(|| permits.try_acquire()).collect::<Vec<_>>();
        let held = take_all();
        assert!(permits.used() == 8 && permits.is_low());
        for permit in held {
            std::thread::spawn(move || drop(permit)).join().unwrap();
        }
        assert!(permits.used() == 0 && !permits.is_low());
        assert_eq!(take_all().len(), 8);
    }

    #[test]
    fn a_released_permit_goes_to_the_waiter() {
        let permits = BufferPermits::new(1, Sharded::new(4));
        let held = permits.for_connection().try_acquire().unwrap();
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiter = pin!(permits.acquire());
        assert!(waiter.as_mut().poll(&mut cx).is_pending() && permits.has_waiters());
        drop(held);
        assert!(permits.try_acquire().is_none());
        assert!(waiter.as_mut().poll(&mut cx).is_ready() && !permits.has_waiters());
        assert_eq!(permits.used(), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn competing_connections_lose_no_permit_and_no_wakeup() {
        let permits = BufferPermits::new(2, Sharded::new(4));
        let connections = [(); 6].map(|()| {
            let permits = permits.for_connection();
            tokio::spawn(async move {
                for _ in 0..1_000 {
                    let _permit = permits.acquire().await;
                    tokio::task::yield_now().await;
                }
            })
        });
        for connection in connections {
            tokio::time::timeout(Duration::from_secs(60), connection).await.unwrap().unwrap();
        }
        let held: Vec<_> = std::iter::from_fn(|| permits.try_acquire()).collect();
        assert_eq!(held.len(), 2);
    }
}
