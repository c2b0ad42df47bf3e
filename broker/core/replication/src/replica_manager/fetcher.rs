//! Replica fetchers: several tasks per leader, each with its own connection and fetch session.
//!
//! | file | contents |
//! |---|---|
//! | `fetcher/task.rs` | one fetcher task: sends Fetch requests and waits for the responses |
//! | `fetcher/task/responses.rs` | processes a response |
//! | `fetcher/connection.rs` | the connection and its fetches in flight |
//! | `fetcher/window.rs` | decides how many fetches are in flight |
//! | `fetcher/stream.rs` | decides whether a response continues a partition's log |
//! | `fetcher/suspected_leaders.rs` | leaders that may have just failed |
//! | `fetcher/session.rs` | the follower's side of a fetch session (KIP-227) |
//! | `fetcher/follow.rs` | applies a response to one partition |
//!
//! Replicas that are catching up use separate fetchers (lanes). Producers wait for the in-sync replicas, which must not
//! be delayed by large catch-up responses. For the same reason, read-only partitions have their own lanes: their leader
//! may be catching up with another cluster. So do the topics that are replicated [through the bucket](crate::transport).
//!
//! A leader change only puts the partition into the inbox of the new leader's fetcher. The old fetcher drops it on its
//! own, at the latest when the old leader rejects the fetch.

mod connection;
pub(crate) mod follow;
pub mod session;
mod start_reports;
mod stream;
pub mod suspected_leaders;
mod task;
mod window;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Wake;
use std::time::Duration;

use node_common::task::spawn;
use node_common::watchdog;
use protocol_codec::{BrokerId, Uuid};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Partition;
use crate::ReplicaManager;
use crate::lock::{Mutex, rank};
use crate::node::NodeContext;
use crate::throttle::Transfer;
use suspected_leaders::SuspectedLeaders;
use task::ReplicaFetcher;

/// The initial backoff after a failure.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// How often a follower checks whether the fsync of its first copy has completed.
const FSYNC_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A topic id and a partition index.
type PartitionKey = (Uuid, i32);

/// All replica fetchers of this broker.
#[derive(Debug)]
pub struct ReplicaFetchers {
    /// One inbox per lane for each broker that this one has ever followed.
    inboxes: Mutex<HashMap<FetcherId, Arc<Inbox>>, rank::Inboxes>,
    new_source: Notify,
    /// `num.replica.fetchers`.
    lanes: AtomicU64,
    suspected_leaders: SuspectedLeaders,
}

/// Identifies a fetcher by its leader and lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FetcherId {
    leader: BrokerId,
    lane: Lane,
}

/// A fetcher's kind and number. Partitions are hashed over the lanes of their kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    InSync(u64),
    /// In sync, but without producers.
    ReadOnly(u64),
    /// In sync, with `barnabas.replication.transport=bucket`.
    Bucket(u64),
    /// Like `Bucket`, but without producers.
    ReadOnlyBucket(u64),
    CatchUp(u64),
}

impl Lane {
    fn for_partition(key: PartitionKey, kind: fn(u64) -> Self, lanes: u64) -> Self {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        kind(hasher.finish() % lanes)
    }
}

impl Lane {
    /// Charges fetched records to the follower's rate limits.
    fn record(
        self,
        node: &NodeContext,
        replicas: &ReplicaManager,
        partition: &Partition,
        transfer: Transfer,
    ) {
        if matches!(self, Self::CatchUp(_)) {
            replicas.throttles().follower.record(node, partition, node.node_id, transfer);
        }
    }

    /// Returns how long the follower's rate limits or the fsync of its first copy delay the next fetch of a partition.
    fn throttle_time(
        self,
        node: &NodeContext,
        replicas: &ReplicaManager,
        partition: &Partition,
    ) -> Duration {
        let Some(log) = partition.log().filter(|_| matches!(self, Self::CatchUp(_))) else {
            return Duration::ZERO;
        };
        if partition.awaits_initial_fsync() {
            return FSYNC_CHECK_INTERVAL;
        }
        replicas.throttles().follower.delay(node, partition, node.node_id, log.log_end_offset())
    }
}

/// The partitions that a fetcher must re-examine, with at most one entry each.
#[derive(Debug, Default)]
struct Inbox {
    partitions: Mutex<HashMap<PartitionKey, Arc<Partition>>, rank::Partitions>,
    /// The partitions whose logs have completed an fsync that an acknowledgement waits for.
    synced: Mutex<Vec<PartitionKey>>,
    arrived: Notify,
}

impl Wake for Inbox {
    fn wake(self: Arc<Self>) {
        self.arrived.notify_one();
    }
}

impl Default for ReplicaFetchers {
    fn default() -> Self {
        Self {
            inboxes: Mutex::default(),
            new_source: Notify::new(),
            lanes: AtomicU64::new(1),
            suspected_leaders: SuspectedLeaders::default(),
        }
    }
}

impl ReplicaFetchers {
    /// Returns the leaders that may have just failed.
    pub fn suspected_leaders(&self) -> &SuspectedLeaders {
        &self.suspected_leaders
    }

    /// Sets the number of fetchers per leader. All partitions must then be passed to [`ReplicaFetchers::follow`] again.
    pub(crate) fn set_lanes(&self, lanes: u64) {
        self.lanes.store(lanes.max(1), Ordering::Release);
    }

    /// Assigns a partition to the fetcher for `leader` and its current lane. Does not wait.
    pub(crate) fn follow(&self, leader: BrokerId, partition: &Arc<Partition>) {
        let mut inboxes = self.inboxes.lock();
        inboxes.entry(self.source(leader, partition)).or_insert_with(|| {
            self.new_source.notify_one();
            Arc::default()
        });
        // Notify all lanes of this leader, or the previous lane would keep fetching the partition too.
        for (_, inbox) in inboxes.iter().filter(|(source, _)| source.leader == leader) {
            inbox.partitions.lock().insert(key(partition), partition.clone());
            inbox.arrived.notify_one();
        }
    }

    /// Makes the partition's current fetcher acknowledge its fsynced records, together with the others of that commit.
    fn report_synced(&self, partition: &Partition) {
        let source = self.source_of(partition);
        if let Some(inbox) = source.and_then(|source| self.inboxes.lock().get(&source).cloned()) {
            inbox.synced.lock().push(key(partition));
            storage::wake_or_defer(inbox.into());
        }
    }

    /// Returns the fetcher that is currently responsible for the partition, or `None` if it has no leader.
    fn source_of(&self, partition: &Partition) -> Option<FetcherId> {
        Some(self.source(partition.leadership().leader?, partition))
    }

    fn source(&self, leader: BrokerId, partition: &Partition) -> FetcherId {
        let kind = match (partition.replication().is_in_sync_here, partition.is_read_only()) {
            (true, false) if partition.uses_bucket_transport() => Lane::Bucket,
            (true, true) if partition.uses_bucket_transport() => Lane::ReadOnlyBucket,
            (true, false) => Lane::InSync,
            (true, true) => Lane::ReadOnly,
            (false, _) => Lane::CatchUp,
        };
        let lane = Lane::for_partition(key(partition), kind, self.lanes.load(Ordering::Acquire));
        FetcherId { leader, lane }
    }

    /// Spawns a task for each fetcher as it becomes needed, until the process ends.
    pub async fn run(&self, node: Arc<NodeContext>, replicas: Arc<ReplicaManager>) {
        let mut running = HashMap::new();
        loop {
            let inboxes = self.inboxes.lock().clone();
            for (source, inbox) in inboxes {
                running.entry(source).or_insert_with(|| {
                    spawn_fetcher(node.clone(), replicas.clone(), source, inbox)
                });
            }
            self.new_source.notified().await;
        }
    }
}

/// Starts the task of a fetcher. This function is not async, so that this crate compiles the task and not the caller's.
fn spawn_fetcher(
    node: Arc<NodeContext>,
    replicas: Arc<ReplicaManager>,
    source: FetcherId,
    inbox: Arc<Inbox>,
) -> JoinHandle<()> {
    let fetch =
        move || ReplicaFetcher::new(node.clone(), replicas.clone(), source, inbox.clone()).run();
    spawn(supervise(source, fetch))
}

/// Runs `work` to completion. Restarts it if it panics or gets stuck on a hung disk.
async fn supervise<F: Future<Output = ()> + Send + 'static>(
    source: FetcherId,
    work: impl Fn() -> F,
) {
    loop {
        match watchdog::spawn(work()).await {
            Ok(None) => tracing::debug!(?source, "Restarting a fetcher that a hung disk blocks"),
            Err(error) if error.is_panic() => {
                tracing::error!(
                    ?source,
                    "A replica fetcher panicked and is being restarted: {error}"
                );
            }
            Ok(Some(())) | Err(_) => return,
        }
        sleep(RETRY_BACKOFF).await;
    }
}

fn key(partition: &Partition) -> PartitionKey {
    (partition.topic_id(), partition.topic_partition().partition)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn partitions_are_spread_over_as_many_connections_as_configured() {
        let lanes = |kind: fn(u64) -> Lane, count| {
            let keys = (0..100).map(|partition| (Uuid::ONE, partition));
            keys.map(|key| Lane::for_partition(key, kind, count)).collect::<HashSet<_>>()
        };
        assert_eq!([1, 3].map(|count| lanes(Lane::InSync, count).len()), [1, 3]);
        assert!(
            lanes(Lane::InSync, 3).is_disjoint(&lanes(Lane::CatchUp, 3)),
            "in-sync and catch-up replicas use different lanes"
        );
    }

    #[tokio::test]
    async fn panicked_fetcher_is_restarted() {
        let starts = Arc::new(AtomicUsize::new(0));
        let count = starts.clone();
        let source = FetcherId { leader: BrokerId(1), lane: Lane::InSync(0) };
        supervise(source, move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move { assert!(number >= 2, "on purpose") }
        })
        .await;
        assert_eq!(starts.load(Ordering::Relaxed), 3);
    }
}
