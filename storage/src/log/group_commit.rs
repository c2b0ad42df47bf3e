//! Lets the appends of one request to several logs share one fsync.
//!
//! The commit thread starts as soon as one log is queued. Without this, the first log would be committed alone and the
//! others would wait for a second fsync.

use std::cell::RefCell;
use std::sync::Arc;

use super::Log;

/// The logs that have requested an fsync during this thread's `with_group_commit` call.
#[derive(Default)]
struct DeferredSyncs {
    is_deferring: bool,
    logs: Vec<Arc<Log>>,
}

thread_local! {
    static DEFERRED_SYNCS: RefCell<DeferredSyncs> = RefCell::default();
}

/// Queues the deferred logs when dropped, even during a panic.
struct GroupCommitGuard;

/// Runs `appends` and then queues all fsyncs that it requested together. `appends` must not wait for any of them.
pub fn with_group_commit<T>(appends: impl FnOnce() -> T) -> T {
    let is_outermost = DEFERRED_SYNCS
        .with_borrow_mut(|deferred| !std::mem::replace(&mut deferred.is_deferring, true));
    let _guard = is_outermost.then(|| GroupCommitGuard);
    appends()
}

/// Defers the fsync of `log` if this thread is inside `with_group_commit`. Returns whether it did.
pub(super) fn defer_sync(log: &Arc<Log>) -> bool {
    DEFERRED_SYNCS.with_borrow_mut(|deferred| {
        if deferred.is_deferring {
            deferred.logs.push(Arc::clone(log));
        }
        deferred.is_deferring
    })
}

impl Drop for GroupCommitGuard {
    fn drop(&mut self) {
        let mut logs = DEFERRED_SYNCS.with_borrow_mut(|deferred| {
            deferred.is_deferring = false;
            std::mem::take(&mut deferred.logs)
        });
        // Logs of one directory share a queue.
        while let Some(queue) = logs.first().map(|log| log.context.sync_queue.clone()) {
            let uses_queue = |log: &mut Arc<Log>| log.context.sync_queue.is(&queue);
            queue.push_all(logs.extract_if(.., uses_queue));
        }
        // Keep the allocation for the next call.
        DEFERRED_SYNCS.with_borrow_mut(|deferred| deferred.logs = logs);
    }
}
