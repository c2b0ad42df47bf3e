//! A semaphore that one owner cannot exhaust, however many tasks it has.
//!
//! There are two classes of permits. An owner may hold one *reserved* permit, and any number of the *shared* ones. A task
//! takes whichever it gets first. It queues behind its owner's other tasks before it joins the queue of all owners, so all
//! busy owners have the same number of places there.

use std::hash::Hash;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::per_owner::PerOwner;

/// Limits the concurrent work of the owners `K`.
#[derive(Debug)]
pub struct FairSemaphore<K> {
    total: Permits,
    shared: usize,
    owners: PerOwner<K, Permits>,
}

#[derive(Debug)]
struct Permits {
    reserved: Arc<Semaphore>,
    shared: Arc<Semaphore>,
}

/// A permit of a [`FairSemaphore`], which is released on drop.
#[derive(Debug)]
pub struct FairPermit {
    _permits: [OwnedSemaphorePermit; 2],
    /// Keeps the owner's limits in use.
    _owner: Arc<Permits>,
}

impl Permits {
    fn new(reserved: usize, shared: usize) -> Self {
        Self {
            reserved: Arc::new(Semaphore::new(reserved)),
            shared: Arc::new(Semaphore::new(shared)),
        }
    }
}

impl<K: Eq + Hash> FairSemaphore<K> {
    /// Creates `reserved + shared` permits, of which one owner can hold `1 + shared`.
    pub fn new(reserved: usize, shared: usize) -> Self {
        Self { total: Permits::new(reserved, shared), shared, owners: PerOwner::default() }
    }

    /// Returns a permit if one is available to `owner` and no task waits for it.
    pub fn try_acquire(&self, owner: K) -> Option<FairPermit> {
        let own = self.owners.get(owner, || Permits::new(1, self.shared));
        let permits = try_both(&own.reserved, &self.total.reserved)
            .or_else(|| try_both(&own.shared, &self.total.shared))?;
        Some(FairPermit { _permits: permits, _owner: own })
    }

    /// Waits for a permit. The caller must keep polling, because a queued future is assigned permits.
    pub async fn acquire(&self, owner: K) -> FairPermit {
        let own = self.owners.get(owner, || Permits::new(1, self.shared));
        let permits = tokio::select! {
            biased;
            Some(permits) = both(&own.reserved, &self.total.reserved) => permits,
            Some(permits) = both(&own.shared, &self.total.shared) => permits,
            // The semaphores are never closed.
            else => std::future::pending().await,
        };
        FairPermit { _permits: permits, _owner: own }
    }
}

fn try_both(own: &Arc<Semaphore>, total: &Arc<Semaphore>) -> Option<[OwnedSemaphorePermit; 2]> {
    let own = own.clone().try_acquire_owned().ok()?;
    Some([total.clone().try_acquire_owned().ok()?, own])
}

async fn both(own: &Arc<Semaphore>, total: &Arc<Semaphore>) -> Option<[OwnedSemaphorePermit; 2]> {
    let own = own.clone().acquire_owned().await.ok()?;
    Some([total.clone().acquire_owned().await.ok()?, own])
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn an_owner_does_not_wait_behind_the_queue_of_another() {
        let semaphore = FairSemaphore::new(2, 2);
        let mut cx = Context::from_waker(Waker::noop());
        let mut held: Vec<_> = std::iter::from_fn(|| semaphore.try_acquire("busy")).collect();
        assert_eq!(held.len(), 3);
        let mut queued: Vec<_> = (0..100).map(|_| Box::pin(semaphore.acquire("busy"))).collect();
        assert!(queued.iter_mut().all(|task| task.as_mut().poll(&mut cx).is_pending()));

        let _second = semaphore.try_acquire("second").unwrap();
        let mut third = Box::pin(semaphore.acquire("third"));
        assert!(third.as_mut().poll(&mut cx).is_pending());
        held.truncate(2);
        assert!(queued.iter_mut().all(|task| task.as_mut().poll(&mut cx).is_pending()));
        assert!(third.as_mut().poll(&mut cx).is_ready());
    }
}
