//! Processes a list of items on several threads.

use std::collections::VecDeque;
use std::thread;

use parking_lot::Mutex;

use crate::isolate::catch_panic;

/// Runs `work` on each item with at most `threads` threads. The results are unordered. An item whose work panics has no
/// result, which callers can detect by counting.
pub(super) fn for_each<T: Send, R: Send>(
    items: Vec<T>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = threads.clamp(1, items.len().max(1));
    let queue = Mutex::new(VecDeque::from(items));
    let run = || {
        let mut results = Vec::new();
        loop {
            // A separate statement, so that the lock is released during the work.
            let Some(item) = queue.lock().pop_front() else { return results };
            results.extend(catch_panic("a parallel log operation", || work(item)));
        }
    };
    if threads == 1 {
        return run();
    }
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(run)).collect();
        let joined = threads.into_iter().filter_map(|thread| {
            thread
                .join()
                .inspect_err(|_| tracing::error!("A thread of a parallel log operation panicked"))
                .ok()
        });
        joined.flatten().collect()
    })
}
