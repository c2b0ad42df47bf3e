//! Locks whose holder may be blocked on a disk.

use std::time::Duration;

use super::rank::{Leaf, Rank};
use super::{Guard, Held, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use crate::fs::watch::{HUNG_CHECK_INTERVAL, Latency, run_blocking};

/// A longer wait means that the holder is probably blocked, because a write to the page cache takes microseconds.
const SHORT_WAIT: Duration = Duration::from_millis(2);

/// Acquires a read lock whose writers perform disk I/O. A long wait goes through the thread's hook.
#[inline]
#[track_caller]
pub(crate) fn lock_shared<T, R: Rank>(RwLock(lock, _): &RwLock<T, R>) -> RwLockReadGuard<'_, T, R> {
    Guard::acquire(|| {
        lock.try_read_for(SHORT_WAIT).unwrap_or_else(|| run_blocking(Latency::Long, || lock.read()))
    })
}

/// Like [`lock_shared`], for the write lock.
#[inline]
#[track_caller]
pub(crate) fn lock_exclusive<T, R: Rank>(
    RwLock(lock, _): &RwLock<T, R>,
) -> RwLockWriteGuard<'_, T, R> {
    let wait = || run_blocking(Latency::Long, || lock.write());
    Guard::acquire(|| lock.try_write_for(SHORT_WAIT).unwrap_or_else(wait))
}

/// A mutex that is held across disk I/O, or while waiting for another such mutex. A long wait for it goes through
/// the thread's [`BlockingHook`](crate::fs::watch::BlockingHook).
#[derive(Debug, Default)]
pub struct IoMutex<T, R = Leaf>(Mutex<T, R>);

impl<T, R: Rank> IoMutex<T, R> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Acquires the mutex, however long that takes.
    #[inline]
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T, R> {
        Guard::acquire(|| self.wait())
    }

    /// Returns whether any thread holds the mutex.
    pub fn is_locked(&self) -> bool {
        self.0.0.is_locked()
    }

    /// Acquires the mutex if it is free.
    #[inline]
    #[track_caller]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T, R>> {
        self.0.try_lock()
    }

    /// Acquires the mutex. Returns `None` if `is_hung` returns `true` before or during the wait.
    #[inline]
    #[track_caller]
    pub fn lock_unless(&self, is_hung: impl Fn() -> bool) -> Option<MutexGuard<'_, T, R>> {
        Held::<R>::check();
        Guard::adopt(self.wait_unless(is_hung))
    }

    fn wait(&self) -> parking_lot::MutexGuard<'_, T> {
        let Mutex(mutex, _) = &self.0;
        let guard = mutex.try_lock_for(SHORT_WAIT);
        guard.unwrap_or_else(|| run_blocking(Latency::Long, || mutex.lock()))
    }

    fn wait_unless(&self, is_hung: impl Fn() -> bool) -> Option<parking_lot::MutexGuard<'_, T>> {
        let Mutex(mutex, _) = &self.0;
        let wait = || loop {
            if is_hung() {
                return None;
            }
            if let Some(guard) = mutex.try_lock_for(HUNG_CHECK_INTERVAL) {
                return Some(guard);
            }
        };
        if is_hung() {
            return None;
        }
        let guard = mutex.try_lock_for(SHORT_WAIT).or_else(|| run_blocking(Latency::Long, wait));
        guard.filter(|_| !is_hung())
    }
}
