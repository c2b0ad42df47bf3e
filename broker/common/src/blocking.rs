//! Runs long or blocking work without stalling other Tokio tasks.
//!
//! Requests run on their connection's task, and each worker thread serves many connections. Work that is long or waits
//! for a disk first hands the worker's other tasks to another thread. That costs a few microseconds, so short work runs
//! directly. The dispatch table classifies each API, and Produce decides per request.
//!
//! A short disk call can still block indefinitely if the disk hangs. The runtime therefore has one more worker than
//! may be inside such calls at a time, so that one worker always remains for heartbeats and redirects.

use std::cell::Cell;
use std::io;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use storage_fs::fs::watch::{BlockingHook, Latency, set_blocking_hook};
use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// How long a worker waits for a [`DiskPermit`] before it assumes that the holders are blocked.
const PERMIT_WAIT: Duration = Duration::from_millis(1);

/// How long a spare thread waits for work before it exits. Spare threads take over a worker's tasks in turn, and each then
/// keeps a few MB in the allocator. With Tokio's default of 10 s, the threads of a burst never exit on a slow disk.
const THREAD_KEEP_ALIVE: Duration = Duration::from_millis(200);

/// The limit on spare threads, which is Tokio's default. Once long calls occupy them all, no thread can take over a worker's
/// tasks. Consumers occupy about [`READERS_MAX`](storage_fs::fs::watch::READERS_MAX) for each slow log directory, and
/// producers about half of the threads for all directories (see docs/internals/storage.md#slow-appends).
const SPARE_THREADS_MAX: usize = 512;

/// The permits that the threads of one node share. A simulation runs several nodes in one process.
struct Permits {
    /// The number of workers that may still enter a short disk call.
    disk: AtomicUsize,
    /// True if a wait for a disk permit has timed out and no permit has been released since.
    is_disk_stuck: AtomicBool,
    heavy: Mutex<HeavyQueue>,
    heavy_released: Condvar,
}

/// The numbers of [`HeavyPermit`]s so far. They are granted in the order of the requests.
struct HeavyQueue {
    requested: usize,
    released: usize,
}

impl Permits {
    const fn new(disk: usize) -> Self {
        Self {
            disk: AtomicUsize::new(disk),
            is_disk_stuck: AtomicBool::new(false),
            heavy: Mutex::new(HeavyQueue { requested: 0, released: 0 }),
            heavy_released: Condvar::new(),
        }
    }
}

/// The permits of the threads that do not belong to a [`runtime`].
static DEFAULT_PERMITS: Permits = Permits::new(0);

thread_local! {
    static PERMITS: Cell<&'static Permits> = const { Cell::new(&DEFAULT_PERMITS) };
}

fn cores() -> usize {
    available_parallelism().map_or(1, usize::from)
}

/// Returns the number of cores, or `TOKIO_WORKER_THREADS` if it is set.
pub fn parallelism() -> usize {
    let configured = std::env::var("TOKIO_WORKER_THREADS").ok();
    let configured = configured.and_then(|count| count.parse::<NonZeroUsize>().ok());
    configured.map_or_else(cores, usize::from)
}

/// Returns the number of workers of a node: one per core, or `TOKIO_WORKER_THREADS`, plus one.
pub fn workers() -> usize {
    parallelism() + 1
}

/// Builds the runtime of a node, which has [`workers`] workers.
///
/// # Errors
/// Returns an error if the runtime's threads or descriptors cannot be created.
pub fn runtime() -> io::Result<Runtime> {
    let permits = parallelism();
    let shared: &'static Permits = Box::leak(Box::new(Permits::new(permits)));
    Builder::new_multi_thread()
        .enable_all()
        .worker_threads(workers())
        .max_blocking_threads(SPARE_THREADS_MAX)
        .thread_name("worker")
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .on_thread_start(move || {
            PERMITS.set(shared);
            set_blocking_hook(Some(call_disk));
        })
        .build()
}

/// Runs a disk call directly if it is short and a permit is available, and through [`allow`] otherwise.
fn call_disk(latency: Latency, call: &mut dyn FnMut()) {
    let permit = if latency == Latency::Short { DiskPermit::acquire() } else { None };
    allow_if(permit.is_none(), call);
}

/// Allows one worker to make a short disk call without handing off its tasks.
struct DiskPermit;

impl DiskPermit {
    fn acquire() -> Option<Self> {
        let permits = PERMITS.get();
        let mut deadline = None;
        loop {
            let take = |free: usize| free.checked_sub(1);
            if permits.disk.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
                return Some(Self);
            }
            if permits.is_disk_stuck.load(Ordering::Relaxed) {
                return None;
            }
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + PERMIT_WAIT) {
                permits.is_disk_stuck.store(true, Ordering::Relaxed);
            }
            // There are more workers than cores, so a holder may be waiting for this core.
            std::thread::yield_now();
        }
    }
}

impl Drop for DiskPermit {
    fn drop(&mut self) {
        let permits = PERMITS.get();
        permits.disk.fetch_add(1, Ordering::Relaxed);
        if permits.is_disk_stuck.load(Ordering::Relaxed) {
            permits.is_disk_stuck.store(false, Ordering::Relaxed);
        }
    }
}

/// Restores the thread's blocking hook, also after a panic.
struct SuspendedHook(Option<BlockingHook>);

impl Drop for SuspendedHook {
    fn drop(&mut self) {
        set_blocking_hook(self.0);
    }
}

/// Runs `work` after moving this worker's other tasks to another thread.
pub fn allow<T>(work: impl FnOnce() -> T) -> T {
    // This thread stops being a worker, so its disk calls need no permit.
    let _hook = SuspendedHook(set_blocking_hook(None));
    if threaded_runtime().is_some() { tokio::task::block_in_place(work) } else { work() }
}

/// Returns the current runtime, unless it has only one thread, as in some tests.
pub fn threaded_runtime() -> Option<Handle> {
    Handle::try_current()
        .ok()
        .filter(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Runs `work` through [`allow`] if `is_long` is true, and directly otherwise.
pub fn allow_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long { allow(work) } else { work() }
}

/// Like [`allow`], for memory-intensive work. At most one such job runs per core, because more would not be faster.
pub fn allow_heavy<T>(work: impl FnOnce() -> T) -> T {
    allow(|| {
        let _permit = HeavyPermit::acquire();
        work()
    })
}

/// A permit for [`allow_heavy`], released on drop.
struct HeavyPermit;

impl HeavyPermit {
    fn acquire() -> Self {
        let permits_max = cores();
        let mut queue = PERMITS.get().heavy.lock();
        let ticket = queue.requested;
        queue.requested += 1;
        while ticket >= queue.released + permits_max {
            PERMITS.get().heavy_released.wait(&mut queue);
        }
        Self
    }
}

impl Drop for HeavyPermit {
    fn drop(&mut self) {
        PERMITS.get().heavy.lock().released += 1;
        PERMITS.get().heavy_released.notify_all();
    }
}
