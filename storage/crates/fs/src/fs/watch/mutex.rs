//! Locks whose holder may be blocked on a disk.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};

use super::{HUNG_CHECK_INTERVAL, Latency, run_blocking};

/// A longer wait means that the holder is probably blocked, because a write to the page cache takes microseconds.
const SHORT_WAIT: Duration = Duration::from_millis(2);

/// Acquires a read lock whose writers perform disk I/O. A long wait goes through the thread's hook.
pub fn lock_shared<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.try_read_for(SHORT_WAIT).unwrap_or_else(|| run_blocking(Latency::Long, || lock.read()))
}

/// A mutex that is held across disk I/O, or while waiting for another such mutex. A long wait for it goes through
/// the thread's [`BlockingHook`](super::BlockingHook).
#[derive(Debug, Default)]
pub struct IoMutex<T>(Mutex<T>);

impl<T> IoMutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Acquires the mutex, however long that takes.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let guard = self.0.try_lock_for(SHORT_WAIT);
        guard.unwrap_or_else(|| run_blocking(Latency::Long, || self.0.lock()))
    }

    /// Returns whether any thread holds the mutex.
    pub fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    /// Acquires the mutex if it is free.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock()
    }

    /// Acquires the mutex. Returns `None` if `is_hung` returns `true` before or during the wait.
    pub fn lock_unless(&self, is_hung: impl Fn() -> bool) -> Option<MutexGuard<'_, T>> {
        let wait = || loop {
            if is_hung() {
                return None;
            }
            if let Some(guard) = self.0.try_lock_for(HUNG_CHECK_INTERVAL) {
                return Some(guard);
            }
        };
        if is_hung() {
            return None;
        }
        let guard = self.0.try_lock_for(SHORT_WAIT).or_else(|| run_blocking(Latency::Long, wait));
        guard.filter(|_| !is_hung())
    }
}
