//! Lets the appends of one request to several logs share one fsync.
//!
//! The commit thread starts as soon as one log is queued. Without this, the first log would be committed alone and the
//! others would wait for a second fsync.

use std::cell::RefCell;
use std::sync::Arc;

use super::Log;

/// The logs that have requested an fsync during this thread's `with_group_commit` call.
#[derive(Default)]
struct Gathered {
    is_gathering: bool,
    logs: Vec<Arc<Log>>,
}

thread_local! {
    static GATHERED: RefCell<Gathered> = RefCell::default();
}

/// Queues the deferred logs when dropped, even during a panic.
struct Gathering;

/// Runs `appends` and then queues all fsyncs that it requested together. `appends` must not wait for any of them.
pub fn together<T>(appends: impl FnOnce() -> T) -> T {
    let is_outermost =
        GATHERED.with_borrow_mut(|gathered| !std::mem::replace(&mut gathered.is_gathering, true));
    let _gathering = is_outermost.then(|| Gathering);
    appends()
}

/// Defers the fsync of `log` if this thread is inside `with_group_commit`. Returns whether it did.
pub(super) fn gather(log: &Arc<Log>) -> bool {
    GATHERED.with_borrow_mut(|gathered| {
        if gathered.is_gathering {
            gathered.logs.push(Arc::clone(log));
        }
        gathered.is_gathering
    })
}

impl Drop for Gathering {
    fn drop(&mut self) {
        let mut logs = GATHERED.with_borrow_mut(|gathered| {
            gathered.is_gathering = false;
            std::mem::take(&mut gathered.logs)
        });
        // Logs of one directory share a queue.
        while let Some(queue) = logs.first().map(|log| log.context.sync_queue.clone()) {
            let is_its = |log: &mut Arc<Log>| log.context.sync_queue.is(&queue);
            queue.push_all(logs.extract_if(.., is_its));
        }
        // Keep the allocation for the next call.
        GATHERED.with_borrow_mut(|gathered| gathered.logs = logs);
    }
}
