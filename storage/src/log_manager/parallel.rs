//! Processes a list of items on several threads.

use std::{iter, thread};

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
    let queue = Mutex::new(items.into_iter());
    let run = || -> Vec<R> {
        let items = iter::from_fn(|| queue.lock().next());
        items.filter_map(|item| catch_panic("a parallel log operation", || work(item))).collect()
    };
    if threads == 1 {
        return run();
    }
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(run)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap_or_default()).collect()
    })
}
