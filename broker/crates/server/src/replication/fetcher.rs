//! Follows other brokers: some tasks for each leader, each with a connection and a fetch session.
//!
//! | file | holds |
//! |---|---|
//! | `fetcher/link.rs` | one such task: asks, and hands out what the answers say |
//! | `fetcher/doubts.rs` | leaders that may have died a moment ago |
//! | `fetcher/session.rs` | its side of a fetch session (KIP-227) |
//! | `fetcher/follow.rs` | what an answer does to one partition |
//!
//! Replicas that catch up have lanes of their own: producers wait for those that are in sync, and large
//! answers must not hold those up.
//!
//! Whoever changes a partition's leader only drops the partition into the new leader's inbox. The old
//! leader's fetcher finds out by itself, at the latest when that one refuses it.

pub mod doubts;
pub(crate) mod follow;
mod link;
pub(crate) mod session;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_common::watchdog;
use parking_lot::Mutex;
use protocol_codec::Uuid;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::Partition;
use super::ReplicaManager;
use crate::node::NodeContext;
use doubts::Doubts;
use link::Link;

/// The first pause before what has failed is tried again.
const RETRY: Duration = Duration::from_millis(50);

/// A partition, as the fetch names it.
type Key = (Uuid, i32);

/// What this broker follows.
#[derive(Debug)]
pub struct ReplicaFetchers {
    /// As many as there are brokers that have ever led something, times their lanes.
    inboxes: Mutex<HashMap<Source, Arc<Inbox>>>,
    new_source: Notify,
    /// `num.replica.fetchers`.
    lanes: AtomicU64,
    doubts: Doubts,
}

/// Whom a fetcher asks, and for which replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Source {
    leader: i32,
    lane: Lane,
}

/// Partitions are spread over the lanes of their kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    InSync(u64),
    CatchUp(u64),
}

impl Lane {
    fn of(key: Key, is_in_sync: bool, lanes: u64) -> Self {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let number = hasher.finish() % lanes;
        if is_in_sync { Self::InSync(number) } else { Self::CatchUp(number) }
    }
}

impl Lane {
    /// Counts what was fetched towards this broker's quota.
    fn record(
        self,
        node: &NodeContext,
        replicas: &ReplicaManager,
        partition: &Partition,
        bytes: usize,
    ) {
        if matches!(self, Self::CatchUp(_)) {
            replicas.throttles().fetching.record(node, partition, bytes);
        }
    }

    /// For how long a partition must not be fetched, by the same quota.
    fn pause(
        self,
        node: &NodeContext,
        replicas: &ReplicaManager,
        partition: &Partition,
    ) -> Duration {
        match self {
            Self::InSync(_) => Duration::ZERO,
            Self::CatchUp(_) => replicas.throttles().fetching.pause(node, partition),
        }
    }
}

/// Partitions that a fetcher has to look at: at most one entry for each that there is.
#[derive(Debug, Default)]
struct Inbox {
    partitions: Mutex<HashMap<Key, Arc<Partition>>>,
    arrived: Notify,
}

impl Default for ReplicaFetchers {
    fn default() -> Self {
        Self {
            inboxes: Mutex::default(),
            new_source: Notify::new(),
            lanes: AtomicU64::new(1),
            doubts: Doubts::default(),
        }
    }
}

impl ReplicaFetchers {
    /// The leaders that may have died a moment ago.
    pub fn doubts(&self) -> &Doubts {
        &self.doubts
    }

    /// Fetches over so many connections from each leader. Partitions must be told to
    /// [`ReplicaFetchers::follow`] again.
    pub(super) fn set_lanes(&self, lanes: u64) {
        self.lanes.store(lanes.max(1), Ordering::Release);
    }

    /// A partition follows this leader from now on, or follows it in another way. Does not wait.
    pub(super) fn follow(&self, leader: i32, partition: &Arc<Partition>) {
        let mut inboxes = self.inboxes.lock();
        inboxes.entry(self.source(leader, partition)).or_insert_with(|| {
            self.new_source.notify_one();
            Arc::default()
        });
        // The lane that it has left must hear of it, or both would fetch it.
        for (_, inbox) in inboxes.iter().filter(|(source, _)| source.leader == leader) {
            inbox.partitions.lock().insert(key(partition), partition.clone());
            inbox.arrived.notify_one();
        }
    }

    /// Where the partition is fetched from now.
    fn source_of(&self, partition: &Partition) -> Source {
        self.source(partition.leadership().leader, partition)
    }

    fn source(&self, leader: i32, partition: &Partition) -> Source {
        let is_in_sync = partition.replication().is_in_sync_here;
        let lane = Lane::of(key(partition), is_in_sync, self.lanes.load(Ordering::Acquire));
        Source { leader, lane }
    }

    /// Runs a fetcher for each source that there is to follow, until the process ends.
    pub async fn run(&self, node: Arc<NodeContext>, replicas: Arc<ReplicaManager>) {
        let mut running = HashMap::new();
        loop {
            let inboxes = self.inboxes.lock().clone();
            for (source, inbox) in inboxes {
                running.entry(source).or_insert_with(|| {
                    let (node, replicas) = (node.clone(), replicas.clone());
                    let fetch = move || {
                        Link::new(node.clone(), replicas.clone(), source, inbox.clone()).run()
                    };
                    tokio::spawn(go_on_after_panics(source, fetch))
                });
            }
            self.new_source.notified().await;
        }
    }
}

/// Runs `work` to completion. Restarts it if it panics or gets stuck on a hung disk.
async fn go_on_after_panics<F: Future<Output = ()> + Send + 'static>(
    source: Source,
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
        sleep(RETRY).await;
    }
}

fn key(partition: &Partition) -> Key {
    (partition.topic_id(), partition.topic_partition().partition)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn partitions_are_spread_over_as_many_connections_as_configured() {
        let lanes = |is_in_sync, count| {
            let keys = (0..100).map(|partition| (Uuid::ONE, partition));
            keys.map(|key| Lane::of(key, is_in_sync, count)).collect::<HashSet<_>>()
        };
        assert_eq!([1, 3].map(|count| lanes(true, count).len()), [1, 3]);
        assert!(
            lanes(true, 3).is_disjoint(&lanes(false, 3)),
            "in-sync and catch-up replicas use different lanes"
        );
    }

    #[tokio::test]
    async fn a_fetcher_that_panics_is_begun_anew() {
        let begun = Arc::new(AtomicUsize::new(0));
        let count = begun.clone();
        let source = Source { leader: 1, lane: Lane::InSync(0) };
        go_on_after_panics(source, move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move { assert!(number >= 2, "on purpose") }
        })
        .await;
        assert_eq!(begun.load(Ordering::Relaxed), 3);
    }
}
