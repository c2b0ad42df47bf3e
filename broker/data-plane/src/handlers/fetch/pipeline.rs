//! The fetches that one follower has in flight on one connection.
//!
//! They take turns with their session, in the order of their arrival. A fetch also acknowledges records, and producers wait
//! for that. The fetch that has the turn therefore applies the later ones to the session as soon as they arrive.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use broker_replication::fetch_session::{FOLLOWER_FETCHES_MAX, next_epoch};
use broker_security::context::ConnectionInfo;
use parking_lot::Mutex;
use protocol_codec::messages::fetch::Request;
use tokio::sync::{Mutex as FifoMutex, MutexGuard, Notify};
use tokio::task::coop::unconstrained;

use super::reader::Follower;

/// The incremental fetches of a follower that have no response yet.
#[derive(Debug, Default)]
pub(crate) struct FetchPipeline {
    fetches: AtomicUsize,
    updates: Mutex<Updates>,
    arrived: Notify,
    turn: FifoMutex<()>,
}

#[derive(Debug, Default)]
struct Updates {
    /// The requests that have not been applied to the session.
    queue: VecDeque<(Follower, Request)>,
    /// The session ID and the session epoch that follow the last request.
    end: (i32, i32),
}

/// The right to read the session and respond.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    count: CountGuard<'a>,
    _guard: MutexGuard<'a, ()>,
}

/// Counts a fetch until it ends or is cancelled.
#[derive(Debug)]
pub(super) struct CountGuard<'a>(&'a FetchPipeline);

impl FetchPipeline {
    /// Returns the pipeline of a connection, and creates it if necessary.
    pub(crate) fn of(connection: &ConnectionInfo) -> &Self {
        connection.extensions.get()
    }

    /// Returns the number of fetches in the pipeline.
    pub(crate) fn fetches(&self) -> usize {
        self.fetches.load(Relaxed)
    }

    /// Queues an incremental fetch, and waits until all earlier ones have their response.
    pub(super) async fn enter(&self, follower: Follower, request: Request) -> Turn<'_> {
        let is_behind_others = self.fetches.fetch_add(1, Relaxed) > 0;
        let count = CountGuard(self);
        {
            let mut updates = self.updates.lock();
            updates.end = (request.session_id, next_epoch(request.session_epoch));
            updates.queue.push_back((follower, request));
        }
        if is_behind_others {
            self.arrived.notify_one();
        }
        // A forced yield before the fetch has queued would let a later one overtake it, and leave a gap in the follower's log.
        Turn { count, _guard: unconstrained(self.turn.lock()).await }
    }
}

impl<'a> Turn<'a> {
    /// Passes the turn on. The fetch still counts as a part of the pipeline, so that later ones can start.
    pub(super) fn release(self) -> CountGuard<'a> {
        self.count
    }

    /// Returns the ID and the epoch that the session must have.
    pub(super) fn session(&self) -> (i32, i32) {
        let updates = self.count.0.updates.lock();
        updates.queue.front().map_or(updates.end, |(_, request)| session_of(request))
    }

    /// Removes the oldest request that has not been applied, if it continues `session`, which is an ID and an epoch.
    pub(super) fn next_update(&self, session: (i32, i32)) -> Option<(Follower, Request)> {
        let queue = &mut self.count.0.updates.lock().queue;
        queue.pop_front_if(|(_, request)| session_of(request) == session)
    }

    /// Discards the queued requests after a session error. Their fetches then fail too.
    pub(super) fn discard_updates(&self) {
        *self.count.0.updates.lock() = Updates::default();
    }

    /// Returns whether the follower needs a response before it can send another fetch.
    pub(super) fn is_full(&self) -> bool {
        self.count.0.fetches() >= FOLLOWER_FETCHES_MAX
    }

    /// Waits for another fetch. It may also return without one.
    pub(super) async fn arrived(&self) {
        self.count.0.arrived.notified().await;
    }
}

impl Drop for CountGuard<'_> {
    fn drop(&mut self) {
        self.0.fetches.fetch_sub(1, Relaxed);
    }
}

fn session_of(request: &Request) -> (i32, i32) {
    (request.session_id, request.session_epoch)
}
