//! The timer for `flush.ms` and its thread. Each log directory has its own, because it waits for the logs' writer locks.
//!
//! A log is scheduled at most once, and only while `flush.ms` is set and it has unflushed records. The thread checks
//! the clock at least once per second, because the wall clock can jump.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

use super::target::SyncTarget;
use crate::lock::{Condvar, Mutex};

const CHECK_INTERVAL_MS: i64 = 1000;

/// A handle to the `flush.ms` timer. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlushTimer {
    shared: Arc<TimerShared>,
}

#[derive(Debug, Default)]
struct TimerShared {
    state: Mutex<TimerState>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct TimerState {
    /// The logs by their deadline, and by the value of `added` when they were scheduled.
    due: BTreeMap<(i64, u64), Weak<dyn SyncTarget>>,
    added: u64,
    stopped: bool,
}

/// The timer's thread. Dropping this stops and joins it.
#[derive(Debug)]
pub(crate) struct FlushTimerThread {
    timer: FlushTimer,
    thread: Option<JoinHandle<()>>,
}

impl FlushTimer {
    pub(crate) fn add(&self, due_ms: i64, log: Weak<dyn SyncTarget>) {
        let mut state = self.shared.state.lock();
        let is_first = state.due.keys().next().is_none_or(|(first_ms, _)| due_ms < *first_ms);
        let key = (due_ms, state.added);
        state.added += 1;
        state.due.insert(key, log);
        if is_first {
            self.shared.wake.notify_one();
        }
    }

    /// Queues an fsync for the logs that are due at `now_ms`.
    pub(crate) fn fire(&self, now_ms: i64) {
        while let Some(log) = self.pop_due(now_ms) {
            let next = log.isolated("checked for flush.ms", || log.flush_if_due(now_ms));
            if let Some(due_ms) = next.flatten() {
                // The log may have moved to another directory.
                log.queue().timer().add(due_ms, Arc::downgrade(&log));
            }
        }
    }

    fn pop_due(&self, now_ms: i64) -> Option<Arc<dyn SyncTarget>> {
        let mut state = self.shared.state.lock();
        loop {
            let first = state.due.first_entry().filter(|first| first.key().0 <= now_ms)?;
            if let Some(log) = first.remove().upgrade() {
                return Some(log);
            }
        }
    }

    /// Starts the timer's thread. `clock` returns milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(crate) fn start(
        &self,
        clock: impl Fn() -> i64 + Send + 'static,
    ) -> io::Result<FlushTimerThread> {
        let timer = self.clone();
        let run = move || {
            while timer.wait(&clock) {
                timer.fire(clock());
            }
        };
        let thread = thread::Builder::new().name("log-flush".to_owned()).spawn(run)?;
        Ok(FlushTimerThread { timer: self.clone(), thread: Some(thread) })
    }

    /// Waits until a flush may be due. Returns `false` if the thread must stop.
    fn wait(&self, clock: &dyn Fn() -> i64) -> bool {
        let mut state = self.shared.state.lock();
        if !state.stopped {
            match state.due.keys().next().map(|(due_ms, _)| due_ms.saturating_sub(clock())) {
                None => self.shared.wake.wait(&mut state),
                Some(ms) if ms > 0 => {
                    let ms = ms.min(CHECK_INTERVAL_MS).unsigned_abs();
                    self.shared.wake.wait_for(&mut state, Duration::from_millis(ms));
                }
                Some(_) => {}
            }
        }
        !state.stopped
    }
}

impl Drop for FlushTimerThread {
    fn drop(&mut self) {
        self.timer.shared.state.lock().stopped = true;
        self.timer.shared.wake.notify_all();
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has already been logged.
            let _ = thread.join();
        }
    }
}
