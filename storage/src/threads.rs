//! Background threads, and the signal that stops them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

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

    /// Returns the number of threads that have exited unexpectedly.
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
