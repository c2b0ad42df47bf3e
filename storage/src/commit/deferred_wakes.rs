//! Delays the wakeups of requests until all logs of one commit or one group of appends have changed.
//!
//! The pipelined requests of a connection wait for different logs. If the first callback woke the connection, it would
//! send that response alone, and each of the others would need its own system call too. Likewise, a fetch that the
//! first append woke would need another round trip for the other partitions.

use std::cell::RefCell;
use std::task::Waker;

thread_local! {
    /// `Some` while this thread is inside [`with_deferred_wakes`].
    static WAKERS: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Wakes the deferred tasks when dropped, even during a panic.
struct WakeGuard;

/// Runs `commits` and then wakes the tasks that it passed to [`wake_or_defer`].
pub fn with_deferred_wakes<T>(commits: impl FnOnce() -> T) -> T {
    let _guard = WAKERS.with_borrow_mut(|wakers| {
        wakers.is_none().then(|| {
            *wakers = Some(Vec::new());
            WakeGuard
        })
    });
    commits()
}

/// Wakes a task at the end of the outermost [`with_deferred_wakes`] call, or immediately if there is none.
pub fn wake_or_defer(waker: Waker) {
    let mut waker = Some(waker);
    WAKERS.with_borrow_mut(|wakers| {
        if let Some(wakers) = wakers {
            wakers.extend(waker.take());
        }
    });
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl Drop for WakeGuard {
    fn drop(&mut self) {
        WAKERS.take().into_iter().flatten().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn tasks_are_woken_when_the_outermost_call_ends() {
        let counter = Arc::new(WakeCounter::default());
        let wake = || wake_or_defer(Arc::clone(&counter).into());
        let wakes = || counter.0.load(Ordering::Relaxed);
        with_deferred_wakes(|| {
            with_deferred_wakes(wake);
            wake();
            assert_eq!(wakes(), 0);
        });
        assert_eq!(wakes(), 2);
        wake();
        assert_eq!(wakes(), 3);
    }
}
