//! Lets the appends of one request, or of pipelined requests, share one fsync.
//!
//! The commit thread starts as soon as one log is queued. Without this, the first log would be committed alone and the
//! others would wait for a second fsync.

use std::cell::RefCell;
use std::marker::PhantomData;

use super::SyncRequest;
use crate::lock::{Held, rank};

/// The logs that have requested an fsync in this thread's [`GroupCommitScope`].
#[derive(Default)]
struct DeferredSyncs {
    is_deferring: bool,
    requests: Vec<SyncRequest>,
}

thread_local! {
    static DEFERRED_SYNCS: RefCell<DeferredSyncs> = RefCell::default();
}

/// Defers the fsyncs that this thread requests, and queues them together when it is dropped, even during a panic. The
/// thread must not wait for any of them in the meantime, which debug builds assert. A nested scope has no effect.
#[derive(Debug)]
pub struct GroupCommitScope {
    is_outermost: bool,
    _held: Held<rank::GroupCommit>,
    /// The scope belongs to one thread, so it must not be held across an `await`.
    _not_send: PhantomData<*const ()>,
}

impl GroupCommitScope {
    /// Starts deferring the fsyncs that this thread requests.
    #[must_use]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn enter() -> Self {
        let is_outermost = DEFERRED_SYNCS
            .with_borrow_mut(|deferred| !std::mem::replace(&mut deferred.is_deferring, true));
        Self { is_outermost, _held: Held::new(), _not_send: PhantomData }
    }
}

/// Runs `appends` in a [`GroupCommitScope`]. Waiting fetches are woken afterwards, so one response has all the records.
#[cfg_attr(debug_assertions, track_caller)]
pub fn with_group_commit<T>(appends: impl FnOnce() -> T) -> T {
    let _scope = GroupCommitScope::enter();
    super::deferred_wakes::with_deferred_wakes(appends)
}

/// Defers `request` if this thread is in a [`GroupCommitScope`]. Otherwise returns it.
pub(super) fn defer_sync(request: SyncRequest) -> Option<SyncRequest> {
    DEFERRED_SYNCS.with_borrow_mut(|deferred| {
        if !deferred.is_deferring {
            return Some(request);
        }
        deferred.requests.push(request);
        None
    })
}

impl Drop for GroupCommitScope {
    fn drop(&mut self) {
        if !self.is_outermost {
            return;
        }
        let mut requests = DEFERRED_SYNCS.with_borrow_mut(|deferred| {
            deferred.is_deferring = false;
            std::mem::take(&mut deferred.requests)
        });
        // Logs of one directory share a queue.
        while let Some(queue) = requests.first().map(|first| first.log.queue().clone()) {
            let uses_queue = |request: &mut SyncRequest| request.log.queue().is(&queue);
            queue.push_all(requests.extract_if(.., uses_queue));
        }
        // Keep the allocation for the next call.
        DEFERRED_SYNCS.with_borrow_mut(|deferred| deferred.requests = requests);
    }
}
