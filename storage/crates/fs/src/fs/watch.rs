//! Tracks the I/O calls of one log directory, so that the [`DiskMonitor`] can detect a hung disk.
//!
//! A call that blocks in the kernel cannot be interrupted. This module therefore only counts calls, and lets
//! other threads avoid the directory once it is marked as hung. It reads no clock: the monitor samples the counts.
//! docs/internals/storage.md#hung-disks describes the whole design.
//!
//! Invariant: a directory stays hung until all work that was deferred during the hang has run, in order.

mod detector;
mod device;
mod jobs;
mod monitor;
mod readers;
mod stall;
#[cfg(test)]
mod tests;
mod urgent;

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::thread::Thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::pacing::StepSize;

pub use device::BlockDevice;
pub use monitor::{DiskMonitor, DiskReport};
pub use readers::{ActiveRead, READERS_MAX};
pub use stall::Stall;
pub use urgent::UrgentSync;

/// How often a thread that waits for a directory checks whether the directory has been marked as hung.
pub const HUNG_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a blocking call is expected to take on a healthy disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    /// Microseconds, because the page cache usually serves the call.
    Short,
    /// Milliseconds or more, such as an fsync or a read that misses the page cache.
    Long,
}

/// Runs a blocking call exactly once, on the current thread.
pub type BlockingHook = fn(Latency, &mut dyn FnMut());

thread_local! {
    static HOOK: Cell<Option<BlockingHook>> = const { Cell::new(None) };
}

/// Routes the current thread's blocking calls through `hook`, and returns the previous hook. An async runtime uses
/// this to keep its worker threads from all blocking on a disk.
pub fn set_blocking_hook(hook: Option<BlockingHook>) -> Option<BlockingHook> {
    HOOK.replace(hook)
}

/// Runs `work` through the current thread's hook.
pub fn run_blocking<T>(latency: Latency, work: impl FnOnce() -> T) -> T {
    let Some(hook) = HOOK.get() else { return work() };
    let mut work = Some(work);
    let mut result = None;
    hook(latency, &mut || result = work.take().map(|work| work()));
    result.unwrap_or_else(|| unreachable!("a blocking hook runs its call exactly once"))
}

/// The I/O calls in flight in one log directory, and whether the directory is hung.
#[derive(Debug, Default)]
pub struct IoWatch {
    /// Calls in flight, by the generation in which they started.
    in_flight: [AtomicUsize; 2],
    /// The generation that new calls join.
    generation: AtomicBool,
    is_hung: AtomicBool,
    has_failed_fsync: AtomicBool,
    stall_ms: AtomicU32,
    pub(super) step: StepSize,
    monitor: OnceLock<Thread>,
    is_monitor_parked: AtomicBool,
    jobs: Mutex<jobs::Jobs>,
    readers: readers::Readers,
    urgent: urgent::UrgentSyncs,
}

/// Counts one call until it is dropped.
struct InFlight<'a>(&'a AtomicUsize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Release);
    }
}

impl IoWatch {
    /// Returns whether any fsync in the directory has failed.
    pub fn has_failed_fsync(&self) -> bool {
        self.has_failed_fsync.load(Ordering::SeqCst)
    }

    pub(super) fn note_failed_fsync(&self) {
        self.has_failed_fsync.store(true, Ordering::SeqCst);
    }

    /// Runs one system call that accesses the directory's disk.
    pub fn call<T>(&self, latency: Latency, call: impl FnOnce() -> T) -> T {
        let count = self.count(self.generation.load(Ordering::Relaxed));
        count.fetch_add(1, Ordering::SeqCst);
        let _in_flight = InFlight(count);
        if self.is_monitor_parked.load(Ordering::SeqCst)
            && self.is_monitor_parked.swap(false, Ordering::SeqCst)
            && let Some(monitor) = self.monitor.get()
        {
            monitor.unpark();
        }
        run_blocking(latency, call)
    }

    fn count(&self, generation: bool) -> &AtomicUsize {
        let [even, odd] = &self.in_flight;
        if generation { odd } else { even }
    }

    /// Returns the number of calls in flight.
    pub fn calls_in_flight(&self) -> usize {
        self.in_flight.iter().map(|count| count.load(Ordering::SeqCst)).sum()
    }

    /// Returns whether a call that started before the previous sample is still in flight. After `n` consecutive
    /// `true` results, one and the same call has been in flight for `n` sample intervals. Only one thread may sample.
    fn sample(&self) -> bool {
        let older = !self.generation.load(Ordering::Relaxed);
        let is_stalled = self.count(older).load(Ordering::SeqCst) > 0;
        if !is_stalled {
            self.generation.store(older, Ordering::Relaxed);
        }
        is_stalled
    }

    /// Makes the current thread the monitor of this directory. Only a monitored directory may be marked as hung.
    fn attach_monitor(&self) {
        self.monitor.get_or_init(std::thread::current);
    }

    /// Makes the next call unpark the monitor. Returns `false` if a call is in flight already, in which case the
    /// monitor must not park.
    fn unpark_on_next_call(&self) -> bool {
        self.is_monitor_parked.store(true, Ordering::SeqCst);
        self.calls_in_flight() == 0
    }

    /// Returns the milliseconds for which the disk has made no progress, now or during its latest probe. It is 0 for a
    /// healthy disk.
    pub fn stall_ms(&self) -> u32 {
        self.stall_ms.load(Ordering::Relaxed)
    }

    /// Publishes the monitor's value of [`IoWatch::stall_ms`].
    fn set_stall(&self, stall: Duration) {
        self.stall_ms.store(stall.as_millis().try_into().unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// Returns whether the directory is marked as hung.
    pub fn is_hung(&self) -> bool {
        self.is_hung.load(Ordering::Acquire)
    }

    /// Marks the directory as hung until [`IoWatch::try_resume`] succeeds.
    fn mark_hung(&self) {
        self.is_hung.store(true, Ordering::Release);
        self.wake_readers();
    }

    /// Runs `test` while the directory is marked as hung. The directory then resumes, once its jobs have finished.
    #[cfg(any(test, feature = "testing"))]
    pub fn while_hung<T>(&self, test: impl FnOnce() -> T) -> T {
        self.attach_monitor();
        self.mark_hung();
        let result = test();
        while !self.try_resume() {
            std::thread::yield_now();
        }
        result
    }
}
