//! Shares the CPU among principals for slow work, such as decompressing batches and compiling regular expressions.
//!
//! Such work needs a *turn*. All principals share one turn per core, and each has one more of its own, so a principal with
//! many connections delays only itself. A request that waits for a turn occupies no thread and no decompression window.
//!
//! A turn must not be held across an `await` that can wait, or across a disk call. Work that reads a disk uses the separate
//! turns of its log directory, so that a hung disk delays nothing else.

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::task::Poll;

use broker_security::context::ConnectionInfo;
use node_common::fair_semaphore::{FairPermit, FairSemaphore};
use node_common::per_owner::PerOwner;
use node_common::principal::Principal;
use node_common::prometheus::exposition::Exposition;

use super::buffer_permits::WaiterGuard;
use super::per_principal::{Owner, owner};

/// The number of principals that can use their own turn at a time. Further principals wait in order.
const PRINCIPALS_MAX: usize = 32;

/// The turns of a node.
#[derive(Debug)]
pub struct CpuTurns {
    cores: usize,
    turns: FairSemaphore<Owner>,
    /// Separate from `turns`, so that a rebalance does not wait for its principal's batches.
    assignments: FairSemaphore<Option<Principal>>,
    directories: PerOwner<PathBuf, FairSemaphore<Owner>>,
    waits: AtomicU64,
}

/// The number of turns that the requests of a connection wait for.
#[derive(Default)]
struct Queued(AtomicUsize);

/// Returns whether a request of the connection waits for a turn. It must then be polled, or it would keep the turn unused.
pub fn is_queued(connection: &ConnectionInfo) -> bool {
    connection.extensions.get::<Queued>().0.load(Relaxed) > 0
}

/// Makes [`is_queued`] true until the result is dropped. Waits for other kinds of turns call this too.
#[must_use]
pub fn mark_queued(connection: &ConnectionInfo) -> impl Send + '_ {
    WaiterGuard::new(&connection.extensions.get::<Queued>().0)
}

impl CpuTurns {
    /// Creates the turns for a node with this many cores.
    pub fn new(cores: usize) -> Self {
        let turns = FairSemaphore::new(PRINCIPALS_MAX, cores);
        let assignments = FairSemaphore::new(PRINCIPALS_MAX, cores);
        Self {
            cores,
            turns,
            assignments,
            directories: PerOwner::default(),
            waits: AtomicU64::new(0),
        }
    }

    /// Returns a turn if the connection's principal can have one now.
    pub fn try_turn(&self, connection: &ConnectionInfo) -> Option<FairPermit> {
        self.turns.try_acquire(owner(connection))
    }

    /// Waits for a turn for a request of the connection.
    pub async fn turn(&self, connection: &ConnectionInfo) -> FairPermit {
        self.acquire(&self.turns, connection).await
    }

    /// Waits for a turn for a separate task that works for the connection's principal.
    pub async fn background_turn(&self, connection: &ConnectionInfo) -> FairPermit {
        self.turns.acquire(owner(connection)).await
    }

    /// Waits for a turn to compute the assignment of a group. Loaded groups without an `owner` count as one principal.
    pub async fn assignment_turn(&self, owner: Option<Principal>) -> FairPermit {
        self.assignments.acquire(owner).await
    }

    /// Runs `work`, which reads from the log directory `dir`. It holds a turn only while it is polled.
    pub async fn read<T>(
        &self,
        connection: &ConnectionInfo,
        dir: &Path,
        work: impl Future<Output = T>,
    ) -> T {
        let create = || FairSemaphore::new(PRINCIPALS_MAX, self.cores);
        let turns = self.directories.get(dir.to_path_buf(), create);
        let mut work = pin!(work);
        loop {
            let mut turn = Some(self.acquire(&turns, connection).await);
            let step = poll_fn(|cx| match turn.take() {
                Some(_turn) => work.as_mut().poll(cx).map(Some),
                None => Poll::Ready(None),
            });
            if let Some(output) = step.await {
                return output;
            }
        }
    }

    /// Writes the metric of the waits.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Waits of requests for a turn at slow work, such as decompressing batches.";
        out.counter("barnabas_request_cpu_waits_total", help, &[], self.waits.load(Relaxed));
    }

    async fn acquire(
        &self,
        turns: &FairSemaphore<Owner>,
        connection: &ConnectionInfo,
    ) -> FairPermit {
        if let Some(turn) = turns.try_acquire(owner(connection)) {
            return turn;
        }
        self.waits.fetch_add(1, Relaxed);
        let _queued = mark_queued(connection);
        // Boxed, so that the future of a request that does not wait stays small.
        Box::pin(turns.acquire(owner(connection))).await
    }
}
