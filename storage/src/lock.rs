//! The locks of `storage` and `broker-replication`. They are those of `parking_lot`, with a [`rank`] in their type.
//!
//! A thread may wait for a lock only if its rank is higher than that of every lock that the thread holds. A build with
//! debug assertions panics otherwise, so one run without contention reveals a possible deadlock. In other builds, the
//! ranks take no space and no time. A lock without a rank is a [`Leaf`].
//!
//! The `try_` methods give up instead of deadlocking, so they may take any rank. The lock then counts as held, like any other.
//!
//! `tracing-mutex` learns an order between instances, so it misses an inversion across two logs or segments.
//! `lock-hierarchy` has ranks, but only for the locks of `std`, and has no `try_lock` and no condition variable.

mod held;
mod io_mutex;
pub mod rank;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use parking_lot::WaitTimeoutResult;

use crate::fs::watch::{Latency, run_blocking};
pub(crate) use held::{Held, check_outside_scope};
pub use io_mutex::IoMutex;
pub(crate) use io_mutex::{lock_exclusive, lock_shared};
use rank::{Leaf, Rank};

/// The guard of a lock with the rank `R`.
#[derive(Debug)]
#[must_use = "the lock is released at once"]
pub struct Guard<G, R: Rank> {
    guard: G,
    held: Held<R>,
}

/// The guard of a [`Mutex`] or an [`IoMutex`].
pub type MutexGuard<'a, T, R = Leaf> = Guard<parking_lot::MutexGuard<'a, T>, R>;
pub(crate) type RwLockReadGuard<'a, T, R> = Guard<parking_lot::RwLockReadGuard<'a, T>, R>;
pub(crate) type RwLockWriteGuard<'a, T, R> = Guard<parking_lot::RwLockWriteGuard<'a, T>, R>;

impl<G, R: Rank> Guard<G, R> {
    /// Checks the order, and then waits in `lock`.
    #[inline]
    #[track_caller]
    fn acquire(lock: impl FnOnce() -> G) -> Self {
        Held::<R>::check();
        Self { guard: lock(), held: Held::new() }
    }

    /// Records the result of an attempt to lock.
    #[inline]
    #[track_caller]
    fn adopt(guard: Option<G>) -> Option<Self> {
        Some(Self { guard: guard?, held: Held::new() })
    }
}

impl<'a, T, R: Rank> RwLockWriteGuard<'a, T, R> {
    /// Turns a write lock into a read lock, without admitting another writer.
    pub(crate) fn downgrade(Self { guard, held }: Self) -> RwLockReadGuard<'a, T, R> {
        Guard { guard: parking_lot::RwLockWriteGuard::downgrade(guard), held }
    }
}

impl<G: Deref, R: Rank> Deref for Guard<G, R> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut, R: Rank> DerefMut for Guard<G, R> {
    #[inline]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// A mutex with the rank `R`.
#[derive(Debug, Default)]
pub struct Mutex<T, R = Leaf>(parking_lot::Mutex<T>, PhantomData<R>);

impl<T, R: Rank> Mutex<T, R> {
    /// Creates an unlocked mutex.
    #[inline]
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value), PhantomData)
    }

    /// Acquires the mutex.
    #[inline]
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T, R> {
        Guard::acquire(|| self.0.lock())
    }

    /// Acquires the mutex if it is free.
    #[inline]
    #[track_caller]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T, R>> {
        Guard::adopt(self.0.try_lock())
    }
}

/// A reader-writer lock with the rank `R`. Readers follow the order too, because they queue behind a waiting writer.
#[derive(Debug, Default)]
pub(crate) struct RwLock<T, R = Leaf>(parking_lot::RwLock<T>, PhantomData<R>);

impl<T, R: Rank> RwLock<T, R> {
    #[inline]
    pub(crate) const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value), PhantomData)
    }

    #[inline]
    #[track_caller]
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, T, R> {
        Guard::acquire(|| self.0.read())
    }

    #[inline]
    #[track_caller]
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, T, R> {
        Guard::acquire(|| self.0.write())
    }

    /// Like [`Self::read`], but the thread may hold others of this rank. No writer may hold two of them.
    #[track_caller]
    pub(crate) fn read_another(&self) -> RwLockReadGuard<'_, T, R> {
        Held::<R>::check_again();
        Guard { guard: self.0.read(), held: Held::new() }
    }

    /// Acquires a read lock unless a writer holds the lock or waits for it.
    #[inline]
    #[track_caller]
    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, T, R>> {
        Guard::adopt(self.0.try_read())
    }

    /// Acquires a read lock unless that takes longer than `timeout`.
    #[inline]
    #[track_caller]
    pub(crate) fn try_read_for(&self, timeout: Duration) -> Option<RwLockReadGuard<'_, T, R>> {
        Guard::adopt(self.0.try_read_for(timeout))
    }

    #[cfg(test)]
    pub(crate) fn try_write(&self) -> Option<RwLockWriteGuard<'_, T, R>> {
        Guard::adopt(self.0.try_write())
    }

    #[cfg(test)]
    pub(crate) fn try_write_for(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, T, R>> {
        Guard::adopt(self.0.try_write_for(timeout))
    }
}

/// A condition variable. A wait takes its mutex again, so that must be the highest lock of the thread.
#[derive(Debug, Default)]
pub(crate) struct Condvar(parking_lot::Condvar);

impl Condvar {
    pub(crate) const fn new() -> Self {
        Self(parking_lot::Condvar::new())
    }

    /// Wakes one waiting thread, and returns whether there was one.
    #[inline]
    pub(crate) fn notify_one(&self) -> bool {
        self.0.notify_one()
    }

    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
    }

    #[track_caller]
    pub(crate) fn wait<T, R: Rank>(&self, guard: &mut MutexGuard<'_, T, R>) {
        self.0.wait(before_wait(guard));
    }

    #[track_caller]
    pub(crate) fn wait_for<T, R: Rank>(
        &self,
        guard: &mut MutexGuard<'_, T, R>,
        timeout: Duration,
    ) -> WaitTimeoutResult {
        self.0.wait_for(before_wait(guard), timeout)
    }

    /// Locks `mutex` after the disk I/O that other threads have begun. Once `is_running` is false, it must stay false.
    ///
    /// A wait goes through the thread's blocking hook. It depends on no deferred fsync, so a `GroupCommitScope` allows it.
    #[track_caller]
    pub(crate) fn lock_after_io<'a, T, R: Rank>(
        &self,
        mutex: &'a Mutex<T, R>,
        is_running: impl Fn(&T) -> bool,
    ) -> MutexGuard<'a, T, R> {
        let guard = mutex.lock();
        if !is_running(&guard) {
            return guard;
        }
        drop(guard);
        run_blocking(Latency::Long, || {
            self.0.wait_while(&mut mutex.0.lock(), |state| is_running(state));
        });
        mutex.lock()
    }
}

#[inline]
#[track_caller]
fn before_wait<G, R: Rank>(guard: &mut Guard<G, R>) -> &mut G {
    check_outside_scope();
    Held::<R>::check_again();
    &mut guard.guard
}
