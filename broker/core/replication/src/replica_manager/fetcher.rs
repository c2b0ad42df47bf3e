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
use std::future::poll_fn;
use std::mem::{Discriminant, discriminant};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Wake;
use std::time::{Duration, Instant};

use broker_client::BufferPool;
use node_common::per_owner::PerOwner;
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use node_common::watchdog;
use protocol_codec::{BrokerId, Uuid};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Partition;
use crate::ReplicaManager;
use crate::follower_progress::FetcherAssignment;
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
    /// Each broker that this one has ever followed.
    leaders: Mutex<HashMap<BrokerId, LeaderFetchers>, rank::Inboxes>,
    new_source: Notify,
    /// `num.replica.fetchers`.
    lanes: AtomicU32,
    /// One pool for each leader and kind of lane, so that more fetchers do not keep more free buffers.
    pools: PerOwner<(BrokerId, Discriminant<Lane>), BufferPool>,
    suspected_leaders: SuspectedLeaders,
}

/// The fetchers that copy one leader.
#[derive(Debug, Default)]
struct LeaderFetchers {
    inboxes: HashMap<Lane, Arc<Inbox>>,
    /// The number of the fetcher for the next partition.
    next: u32,
}

impl LeaderFetchers {
    /// Returns the `current` assignment of a partition if it is still valid, and otherwise the next fetcher in turn.
    ///
    /// The partitions of a topic arrive together, so each fetcher gets the same part of its load. A hash would leave some
    /// fetchers idle unless there are many partitions. So would the partition index, because a leader has every n-th one.
    fn assign(
        &mut self,
        current: Option<FetcherAssignment>,
        leader: BrokerId,
        fetchers: u32,
    ) -> FetcherAssignment {
        current.filter(|it| it.leader == leader && it.fetchers == fetchers).unwrap_or_else(|| {
            let number = self.next % fetchers;
            self.next = number + 1;
            FetcherAssignment { leader, fetchers, number }
        })
    }
}

/// Identifies a fetcher by its leader and lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FetcherId {
    leader: BrokerId,
    lane: Lane,
}

/// A fetcher's kind and number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    InSync(u32),
    /// In sync, but without producers.
    ReadOnly(u32),
    /// In sync, with `barnabas.replication.transport=bucket`.
    Bucket(u32),
    /// Like `Bucket`, but without producers.
    ReadOnlyBucket(u32),
    CatchUp(u32),
}

impl Lane {
    /// Returns the lane with this `number` among those of the partition's current kind.
    fn of(partition: &Partition, number: u32) -> Self {
        match (partition.replication().is_in_sync_here, partition.is_read_only()) {
            (true, false) if partition.uses_bucket_transport() => Self::Bucket(number),
            (true, true) if partition.uses_bucket_transport() => Self::ReadOnlyBucket(number),
            (true, false) => Self::InSync(number),
            (true, true) => Self::ReadOnly(number),
            (false, _) => Self::CatchUp(number),
        }
    }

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

/// The state of a fetcher that other threads use, and that outlives a restart of its task.
#[derive(Debug, Default)]
struct Inbox {
    /// The partitions that the fetcher must re-examine, with at most one entry each.
    partitions: Mutex<HashMap<PartitionKey, Arc<Partition>>, rank::Partitions>,
    /// The partitions whose logs have completed an fsync that an acknowledgement waits for.
    synced: Mutex<Vec<PartitionKey>>,
    arrived: Notify,
    /// The bytes of records that the fetcher has received.
    bytes: AtomicU64,
    /// The time for which its task has run.
    busy_ns: AtomicU64,
}

impl Wake for Inbox {
    fn wake(self: Arc<Self>) {
        self.arrived.notify_one();
    }
}

/// Tells fetchers about the fsyncs that their acknowledgements wait for. Each fetcher has its own, so that a report
/// writes nothing that other fetchers use.
#[derive(Debug)]
struct SyncReporter {
    source: FetcherId,
    inbox: Weak<Inbox>,
    replicas: Weak<ReplicaManager>,
}

impl SyncReporter {
    /// Makes the partition's current fetcher acknowledge its fsynced records, together with the others of that commit.
    /// A log has only one callback, so a previous fetcher may have replaced that of the current one.
    fn report(&self, partition: &Partition) {
        let inbox = match source_of(partition) {
            Some(source) if source == self.source => self.inbox.upgrade(),
            Some(source) => self.replicas.upgrade().and_then(|it| it.fetchers().inbox(source)),
            None => None,
        };
        if let Some(inbox) = inbox {
            inbox.synced.lock().push(key(partition));
            storage::wake_or_defer(inbox.into());
        }
    }
}

impl Default for ReplicaFetchers {
    fn default() -> Self {
        Self {
            leaders: Mutex::default(),
            new_source: Notify::new(),
            lanes: AtomicU32::new(1),
            pools: PerOwner::default(),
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
        self.lanes.store(u32::try_from(lanes.max(1)).unwrap_or(u32::MAX), Ordering::Release);
    }

    /// Assigns a partition to the fetcher for `leader` and its current lane, unless its leader has changed. Does not wait.
    pub(crate) fn follow(&self, leader: BrokerId, partition: &Arc<Partition>) {
        let mut leaders = self.leaders.lock();
        // A repair can race with a leader change, and must not replace the assignment for the new leader.
        if partition.leadership().leader != Some(leader) {
            return;
        }
        let fetchers = leaders.entry(leader).or_default();
        let lanes = self.lanes.load(Ordering::Acquire);
        let assignment = fetchers.assign(partition.progress().fetcher(), leader, lanes);
        partition.progress().assign_fetcher(assignment);
        fetchers.inboxes.entry(Lane::of(partition, assignment.number)).or_insert_with(|| {
            self.new_source.notify_one();
            Arc::default()
        });
        // Notify all lanes of this leader, or the previous lane would keep fetching the partition too.
        for inbox in fetchers.inboxes.values() {
            inbox.partitions.lock().insert(key(partition), partition.clone());
            inbox.arrived.notify_one();
        }
    }

    fn inbox(&self, source: FetcherId) -> Option<Arc<Inbox>> {
        self.leaders.lock().get(&source.leader)?.inboxes.get(&source.lane).cloned()
    }

    fn inboxes(&self) -> Vec<(FetcherId, Arc<Inbox>)> {
        let mut all = Vec::new();
        for (&leader, fetchers) in self.leaders.lock().iter() {
            let inboxes = fetchers.inboxes.iter();
            all.extend(inboxes.map(|(&lane, inbox)| (FetcherId { leader, lane }, inbox.clone())));
        }
        all
    }

    /// Returns the buffers for the responses to a fetcher. They are freed with the last connection that uses them.
    fn pool(&self, source: FetcherId) -> Arc<BufferPool> {
        self.pools.get((source.leader, discriminant(&source.lane)), BufferPool::default)
    }

    /// Writes the totals of all fetchers. Their quotient is the rate that one fetcher can reach.
    pub fn collect(&self, out: &mut Exposition) {
        let inboxes = self.inboxes();
        let total = |counter: fn(&Inbox) -> &AtomicU64| -> u64 {
            inboxes.iter().map(|(_, inbox)| counter(inbox).load(Ordering::Relaxed)).sum()
        };
        let help = "Bytes of records that the replica fetchers have received from leaders.";
        out.counter("barnabas_replica_fetcher_bytes_total", help, &[], total(|it| &it.bytes));
        let help = "The time that the replica fetchers have spent on fetches and appends, without waiting for leaders \
                    or fsyncs.";
        let seconds = Duration::from_nanos(total(|it| &it.busy_ns)).as_secs_f64();
        out.float_counter("barnabas_replica_fetcher_busy_seconds_total", help, &[], seconds);
    }

    /// Spawns a task for each fetcher as it becomes needed, until the process ends.
    pub async fn run(&self, node: Arc<NodeContext>, replicas: Arc<ReplicaManager>) {
        let mut running = HashMap::new();
        loop {
            for (source, inbox) in self.inboxes() {
                running.entry(source).or_insert_with(|| {
                    spawn_fetcher(node.clone(), replicas.clone(), source, inbox)
                });
            }
            self.new_source.notified().await;
        }
    }
}

/// Returns the fetcher that is currently responsible for the partition. Returns `None` if it has no leader, or has not
/// been passed to [`ReplicaFetchers::follow`] for that leader yet.
fn source_of(partition: &Partition) -> Option<FetcherId> {
    let leader = partition.leadership().leader?;
    let assignment = partition.progress().fetcher().filter(|it| it.leader == leader)?;
    Some(FetcherId { leader, lane: Lane::of(partition, assignment.number) })
}

/// Starts the task of a fetcher. This function is not async, so that this crate compiles the task and not the caller's.
fn spawn_fetcher(
    node: Arc<NodeContext>,
    replicas: Arc<ReplicaManager>,
    source: FetcherId,
    inbox: Arc<Inbox>,
) -> JoinHandle<()> {
    let fetch = move || {
        let fetcher = ReplicaFetcher::new(node.clone(), replicas.clone(), source, inbox.clone());
        measure_busy_time(inbox.clone(), fetcher.run())
    };
    spawn(supervise(source, fetch))
}

/// Runs `work`, and adds the duration of each of its polls to [`Inbox::busy_ns`].
async fn measure_busy_time(inbox: Arc<Inbox>, work: impl Future<Output = ()>) {
    let mut work = pin!(work);
    poll_fn(|cx| {
        let started = Instant::now();
        let polled = work.as_mut().poll(cx);
        let busy_ns = u64::try_from(started.elapsed().as_nanos()).unwrap_or(0);
        inbox.busy_ns.fetch_add(busy_ns, Ordering::Relaxed);
        polled
    })
    .await;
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
    use std::sync::atomic::AtomicUsize;

    use super::*;
    use crate::partition::fixture;
    use crate::write_mode::WriteMode;

    const LEADER: BrokerId = BrokerId(1);

    #[test]
    fn partitions_are_spread_over_as_many_connections_as_configured() {
        let mut fetchers = LeaderFetchers::default();
        let mut assignments = [None; 24];
        for lanes in [1, 3, 8, 2] {
            let mut counts = vec![0; lanes as usize];
            for assignment in &mut assignments {
                let new = assignment.insert(fetchers.assign(*assignment, LEADER, lanes));
                counts[new.number as usize] += 1;
            }
            assert_eq!(counts, vec![24 / lanes; lanes as usize]);
        }
    }

    #[test]
    fn a_partition_keeps_its_fetcher_until_its_leader_changes() {
        let mut fetchers = LeaderFetchers::default();
        let first = fetchers.assign(None, LEADER, 4);
        assert_eq!(fetchers.assign(Some(first), LEADER, 4), first);
        let moved = FetcherAssignment { leader: BrokerId(2), ..first };
        assert_eq!(fetchers.assign(Some(moved), LEADER, 4).number, first.number + 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_call_for_the_previous_leader_does_not_stop_the_replication() {
        let logs = fixture::open_logs();
        let partition = fixture::lead(&logs);
        let fetchers = ReplicaFetchers::default();
        for leader in [1, 2] {
            partition.update(&fixture::metadata(leader, leader, &[0, 1, 2]), WriteMode::default());
            fetchers.follow(BrokerId(leader), &partition);
            fetchers.follow(LEADER, &partition);
            assert_eq!(source_of(&partition).map(|it| it.leader), Some(BrokerId(leader)));
        }
    }

    #[test]
    fn the_fetchers_of_one_leader_and_kind_share_their_buffers() {
        let fetchers = ReplicaFetchers::default();
        let lanes = [Lane::InSync(0), Lane::InSync(1), Lane::CatchUp(0)];
        let [first, second, catch_up] =
            lanes.map(|lane| fetchers.pool(FetcherId { leader: LEADER, lane }));
        assert!(Arc::ptr_eq(&first, &second) && !Arc::ptr_eq(&first, &catch_up));
    }

    #[tokio::test]
    async fn panicked_fetcher_is_restarted() {
        let starts = Arc::new(AtomicUsize::new(0));
        let count = starts.clone();
        let source = FetcherId { leader: LEADER, lane: Lane::InSync(0) };
        supervise(source, move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move { assert!(number >= 2, "on purpose") }
        })
        .await;
        assert_eq!(starts.load(Ordering::Relaxed), 3);
    }
}
