//! Background threads, the signal that stops them, and work on several threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Duration;
use std::{io, iter};

use crate::isolate::catch_panic;
use crate::lock::{Condvar, Mutex};

/// Signals threads to stop, and interrupts their waits.
#[derive(Debug, Default)]
pub(crate) struct StopSignal {
    stopped: AtomicBool,
    lock: Mutex<()>,
    wake: Condvar,
}

impl StopSignal {
    pub(crate) fn is_set(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Waits for `timeout` or until the signal is set. Returns `false` if the thread must stop.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let mut lock = self.lock.lock();
        if !self.is_set() && !timeout.is_zero() {
            self.wake.wait_for(&mut lock, timeout);
        }
        !self.is_set()
    }

    pub(crate) fn set(&self) {
        let _lock = self.lock.lock();
        self.stopped.store(true, Ordering::Release);
        self.wake.notify_all();
    }
}

/// Threads that share one [`StopSignal`]. Dropping this value stops and joins them.
#[derive(Debug, Default)]
pub(crate) struct ThreadGroup {
    stop: Arc<StopSignal>,
    threads: Vec<JoinHandle<()>>,
}

impl ThreadGroup {
    /// Starts a thread. `run` must return soon after the signal is set.
    pub(crate) fn spawn(
        &mut self,
        name: &str,
        run: impl FnOnce(Arc<StopSignal>) + Send + 'static,
    ) -> io::Result<()> {
        let stop = Arc::clone(&self.stop);
        self.threads.push(thread::Builder::new().name(name.to_owned()).spawn(move || run(stop))?);
        Ok(())
    }

    /// Sets the signal without waiting for the threads.
    pub(crate) fn stop(&self) {
        self.stop.set();
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = ThreadId> {
        self.threads.iter().map(|thread| thread.thread().id())
    }

    /// Returns the number of threads that have exited.
    pub(crate) fn dead_count(&self) -> usize {
        self.threads.iter().filter(|thread| thread.is_finished()).count()
    }
}

impl Drop for ThreadGroup {
    fn drop(&mut self) {
        self.stop.set();
        for thread in self.threads.drain(..) {
            // A thread may drop the last reference to the owner of its group, and must not join itself.
            if thread.thread().id() != thread::current().id() {
                // The thread catches the panics of its work.
                let _ = thread.join();
            }
        }
    }
}

/// Runs `work` on each item with at most `threads` threads. The results are unordered. An item whose work panics has no
/// result, which callers can detect by counting.
pub(crate) fn for_each<T: Send, R: Send>(
    items: Vec<T>,
    threads: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = threads.clamp(1, items.len().max(1));
    let queue: Mutex<_> = Mutex::new(items.into_iter());
    let run = || -> Vec<R> {
        let items = iter::from_fn(|| queue.lock().next());
        items.filter_map(|item| catch_panic("a parallel log operation", || work(item))).collect()
    };
    thread::scope(|scope| {
        // Fast work ends before all threads have started. If none can start, the caller does all the work.
        let start = || thread::Builder::new().spawn_scoped(scope, run).ok();
        let needed = (1..threads).take_while(|_| queue.lock().len() > 0);
        let others: Vec<_> = needed.map_while(|_| start()).collect();
        let mut results = run();
        results.extend(others.into_iter().flat_map(|thread| thread.join().unwrap_or_default()));
        results
    })
}
