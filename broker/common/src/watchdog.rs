//! Abandons tasks that are stuck behind a hung disk.
//!
//! Appends and reads run directly on the task of a connection or a replica fetcher, so a system call that never
//! returns stops the whole task. It also stops the task in that worker's LIFO slot, which Tokio does not let other
//! workers steal. Neither task can be cancelled. Instead, while a log directory is hung, the disk monitor wakes every
//! registered task. If another directory or broker can do their work, it abandons those that do not complete a poll: a
//! connection is shut down, so that its client retries elsewhere, and a background task is replaced.
//!
//! An abandoned task continues when the disk responds again, until its current poll returns. Code that must not run
//! late checks [`is_abandoned`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use parking_lot::Mutex;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinError;

/// A task is abandoned when it has not completed a poll after this many sweeps.
const MISSED_SWEEPS_MAX: u32 = 5;

/// One entry for each connection, replica fetcher and transaction marker write.
static TASKS: Mutex<BTreeMap<u64, Entry>> = Mutex::new(BTreeMap::new());
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The task that this thread is polling.
    static CURRENT: RefCell<Option<Task>> = const { RefCell::new(None) };
}

struct Entry {
    /// Identifies the node, because a simulation runs several in one process.
    runtime: Option<runtime::Id>,
    task: Task,
    missed_sweeps: u32,
    on_abandon: Box<dyn FnOnce() + Send>,
}

/// A handle to a watched task.
#[derive(Clone, Debug, Default)]
pub struct Task(Arc<TaskState>);

#[derive(Debug, Default)]
struct TaskState {
    /// Set after each poll, and cleared by each sweep.
    has_polled: AtomicBool,
    is_abandoned: AtomicBool,
    waker: OnceLock<Waker>,
}

/// Keeps a task registered. Once the drop has returned, the task's callback neither runs nor will run.
#[derive(Debug)]
pub struct Registration {
    id: u64,
    task: Task,
}

/// Restores the thread's previous task, also after a panic.
struct Entered(Option<Task>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Registration {
    /// Registers a task. `on_abandon` runs on the disk monitor's thread and must not block.
    pub fn new(on_abandon: impl FnOnce() + Send + 'static) -> Self {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let task = Task::default();
        let on_abandon = Box::new(on_abandon);
        let runtime = Handle::try_current().ok().map(|handle| handle.id());
        TASKS
            .lock()
            .insert(id, Entry { runtime, task: task.clone(), missed_sweeps: 0, on_abandon });
        Self { id, task }
    }

    /// Returns a handle to the registered task.
    pub fn task(&self) -> Task {
        self.task.clone()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        TASKS.lock().remove(&self.id);
    }
}

impl Task {
    /// Returns the task that the current thread is polling, if that task is watched.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Returns whether the watchdog has abandoned this task.
    pub fn is_abandoned(&self) -> bool {
        self.0.is_abandoned.load(Ordering::Acquire)
    }

    /// Polls `future` as this task. Returns `None` if the task is abandoned before `future` completes.
    pub async fn run<F: Future>(&self, mut future: Pin<&mut F>) -> Option<F::Output> {
        poll_fn(|cx| {
            // The waker of a Tokio task does not change between polls.
            self.0.waker.get_or_init(|| cx.waker().clone());
            if self.is_abandoned() {
                return Poll::Ready(None);
            }
            let _entered = Entered(CURRENT.replace(Some(self.clone())));
            let polled = future.as_mut().poll(cx);
            self.0.has_polled.store(true, Ordering::Relaxed);
            polled.map(Some)
        })
        .await
    }
}

/// Returns whether the task that the current thread is polling has been abandoned.
pub fn is_abandoned() -> bool {
    CURRENT.with_borrow(|task| task.as_ref().is_some_and(Task::is_abandoned))
}

/// Runs `future` on a new task. Returns `Ok(None)` as soon as that task is abandoned, even though it is still stuck.
///
/// # Errors
/// Returns an error if the task panics or the runtime shuts down.
pub async fn spawn<F>(future: F) -> Result<Option<F::Output>, JoinError>
where
    F: Future<Output: Send> + Send + 'static,
{
    let (sender, abandoned) = oneshot::channel::<()>();
    let registration = Registration::new(move || drop(sender));
    let task = registration.task();
    let running = tokio::spawn(async move { task.run(pin!(future)).await });
    tokio::select! {
        finished = running => finished,
        _dropped = abandoned => Ok(None),
    }
}

/// Wakes the tasks of `runtime`. With `may_abandon`, it abandons those that have not responded to the previous sweeps,
/// and returns their number. The caller repeats this at a fixed interval while a log directory is hung.
pub fn sweep(runtime: &Handle, may_abandon: bool) -> usize {
    sweep_where(may_abandon, |_, entry| entry.runtime == Some(runtime.id()))
}

fn sweep_where(may_abandon: bool, is_included: impl Fn(u64, &Entry) -> bool) -> usize {
    let mut tasks = TASKS.lock();
    let stuck = tasks
        .extract_if(.., |id, entry| is_included(*id, entry) && entry.is_stuck() && may_abandon);
    // The callbacks run under the lock, so none can run after its `Registration` is dropped.
    let abandon = |(_, entry): (u64, Entry)| {
        entry.task.0.is_abandoned.store(true, Ordering::Release);
        (entry.on_abandon)();
        1
    };
    stuck.map(abandon).sum()
}

impl Entry {
    fn is_stuck(&mut self) -> bool {
        let state = &self.task.0;
        let has_polled = state.has_polled.swap(false, Ordering::Relaxed);
        self.missed_sweeps = if has_polled { 0 } else { self.missed_sweeps + 1 };
        if let Some(waker) = state.waker.get() {
            waker.wake_by_ref();
        }
        self.missed_sweeps >= MISSED_SWEEPS_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::mpsc::channel;
    use std::task::Context;

    use super::*;

    #[test]
    fn an_idle_task_that_responds_is_never_abandoned() {
        let registration = Registration::new(|| panic!("the task responds"));
        let task = registration.task();
        let idle = pin!(pending::<()>());
        let mut running = pin!(task.run(idle));
        for _ in 0..10 {
            assert!(running.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            assert_eq!(sweep_where(true, |id, _| id == registration.id), 0);
        }
    }

    #[test]
    fn a_task_that_is_stuck_in_a_poll_is_abandoned_and_finds_out() {
        let (sender, abandoned) = channel();
        let registration = Registration::new(move || sender.send(()).unwrap());
        let stuck = pin!(async {
            for _ in 0..MISSED_SWEEPS_MAX {
                sweep_where(false, |id, _| id == registration.id);
                assert!(!is_abandoned());
            }
            sweep_where(true, |id, _| id == registration.id);
            assert!(is_abandoned());
            pending::<()>().await;
        });
        let task = registration.task();
        let mut running = pin!(task.run(stuck));
        let mut cx = Context::from_waker(Waker::noop());
        assert!(running.as_mut().poll(&mut cx).is_pending());
        abandoned.try_recv().unwrap();
        assert_eq!(running.as_mut().poll(&mut cx), Poll::Ready(None));
        assert!(!is_abandoned(), "the thread has left the task");
    }
}
