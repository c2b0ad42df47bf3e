//! Finds the source's leader of each partition, and assigns the partition to the fetch task for that broker.
//!
//! An isolated broker of the source has stale metadata, and may serve a log that its successor has replaced. The router
//! therefore queries the brokers in turn, and fails a topic only after most of them have shown no newer leader.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use controller::command::MirrorChange;
use node_common::memory::defaults;
use node_common::sort::OrderBy as _;
use node_common::task::spawn;
use protocol_codec::messages::metadata::{self, MetadataResponseTopic};
use protocol_codec::{ErrorCode, LeaderEpoch, Uuid};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::leader::{Assignment, Leader, Leaders, Phase, Problem, Shared, Status};
use super::task::{FetchTask, Inbox, source_error};
use crate::source::Source;

/// The minimum time between two Metadata requests.
const ROUND_INTERVAL: Duration = Duration::from_millis(50);

/// How often the leaders of all partitions are looked up, because a deposed leader may not report an error.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The time after which the Metadata request goes to the next broker.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of Metadata responses that must support a divergence. With the backoff, they take about three seconds.
const CONFIRMATIONS: u32 = 7;

/// The bounds for the response of one broker of the source.
const RESPONSE_BYTES_MIN: usize = 256 << 10;
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The partitions that share a fetch task.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Lane {
    broker: i32,
    has_topic_ids: bool,
    /// A hung disk blocks only its own tasks.
    dir: PathBuf,
}

/// The origin of a Metadata response.
#[derive(Clone, Copy)]
struct Witness {
    /// `None` for a bootstrap server.
    broker: Option<i32>,
    /// The number of brokers that it considers live.
    cluster_size: usize,
}

struct Router {
    shared: Arc<Shared>,
    source: Source,
    /// Only a task owns its inbox, so its end also returns the partitions that it has not seen.
    inboxes: BTreeMap<Lane, Weak<Inbox>>,
    round: usize,
}

/// Assigns the partitions of one mirror until the task is aborted. It contacts the source only for partitions that fetch.
pub(super) async fn run(shared: Arc<Shared>, source: Source, leaders: watch::Receiver<Leaders>) {
    let mut router = Router { shared, source, inboxes: BTreeMap::new(), round: 0 };
    let mut refresh_at = Instant::now();
    loop {
        let now = Instant::now();
        let is_refresh = refresh_at <= now;
        if is_refresh {
            refresh_at = now + REFRESH_INTERVAL;
        }
        let mut due = Vec::new();
        let mut wake_at = refresh_at;
        let current = leaders.borrow().clone();
        for leader in current.values() {
            let status = leader.status.lock();
            match status.retry_at {
                _ if !is_routable(&status) || status.is_assigned && !is_refresh => {}
                Some(at) if at > now => wake_at = wake_at.min(at),
                _ => due.push(leader.clone()),
            }
        }
        if due.is_empty() {
            let _timed_out = timeout_at(wake_at, router.shared.needs_routing.notified()).await;
        } else {
            router.route(&due).await;
            sleep(ROUND_INTERVAL).await;
        }
    }
}

fn is_routable(status: &Status) -> bool {
    status.phase == Phase::Fetch && status.change.is_none()
}

impl Router {
    async fn route(&mut self, due: &[Arc<Leader>]) {
        match self.metadata(due).await {
            Ok((cluster, broker, metadata)) => {
                let witness = Witness { broker, cluster_size: metadata.brokers.len() };
                self.inboxes.retain(|_, inbox| inbox.strong_count() > 0);
                for (lane, assignments) in assign(due, metadata, witness) {
                    self.deliver(&cluster, lane, assignments);
                }
            }
            Err(error) => {
                tracing::debug!(mirror = %self.shared.name, error, "Failed to find the source's leaders");
                for leader in due {
                    let mut status = leader.status.lock();
                    if is_routable(&status) && !status.is_assigned {
                        status.back_off(error.clone());
                    }
                }
            }
        }
    }

    async fn metadata(
        &mut self,
        due: &[Arc<Leader>],
    ) -> Result<(Cluster, Option<i32>, metadata::Response), String> {
        let cluster = self.source.cluster().await.map_err(|error| error.to_string())?;
        let mut topics: Vec<&str> = due.iter().map(|leader| leader.topic()).collect();
        topics.dedup();
        // The bootstrap server takes a turn too, because all known addresses may have changed.
        let brokers = cluster.brokers();
        let broker = brokers.get(self.round % (brokers.len() + 1)).copied();
        let to = broker.map_or(SendTo::Any, SendTo::Broker);
        self.round += 1;
        let response = timeout(METADATA_TIMEOUT, cluster.metadata_from(to, Some(&topics))).await;
        match response {
            Ok(Ok(response)) => Ok((cluster, broker, response)),
            Ok(Err(error)) => Err(format!("cannot read the source's metadata: {error}")),
            Err(_) => Err(format!("the source has not responded within {METADATA_TIMEOUT:?}")),
        }
    }

    fn deliver(&mut self, cluster: &Cluster, lane: Lane, assignments: Vec<Assignment>) {
        if let Some(inbox) = self.inboxes.get(&lane).and_then(Weak::upgrade) {
            let mut inbox = inbox.lock();
            // A task that is blocked on a hung disk would otherwise collect them without a bound.
            inbox.retain(Assignment::is_current);
            inbox.extend(assignments);
        } else if let Some(broker) = cluster.dedicated_broker(lane.broker) {
            let bytes = defaults::MIRROR_RESPONSES.bytes() / cluster.brokers().len().max(1);
            let bytes = bytes.clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX) as i32;
            let inbox = Arc::new(Inbox::new(assignments));
            self.inboxes.insert(lane.clone(), Arc::downgrade(&inbox));
            spawn(
                FetchTask::new(self.shared.clone(), broker, inbox, bytes).run(lane.has_topic_ids),
            );
        } else {
            let problem = source_error(ClusterError::NoSuchBroker(lane.broker));
            assignments.iter().for_each(|assignment| assignment.interrupt(problem.clone()));
        }
    }
}

fn assign(
    due: &[Arc<Leader>],
    mut metadata: metadata::Response,
    witness: Witness,
) -> BTreeMap<Lane, Vec<Assignment>> {
    for topic in &mut metadata.topics {
        topic.partitions.order_by_key(|partition| partition.partition_index);
    }
    let topics = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, topic)));
    let topics: HashMap<&str, _> = topics.collect();
    let mut lanes: BTreeMap<Lane, Vec<Assignment>> = BTreeMap::new();
    for leader in due {
        let topic = topics.get(leader.topic()).copied();
        let found = find_leader(topic, leader.source_topic_id, leader.index());
        let mut status = leader.status.lock();
        match decide(&mut status, leader.epoch, found, witness) {
            Ok(None) => {}
            Ok(Some(broker)) => {
                let has_topic_ids = !leader.source_topic_id.is_zero();
                let lane =
                    Lane { broker, has_topic_ids, dir: leader.log.dir().path().to_path_buf() };
                lanes.entry(lane).or_default().push(leader.assign(&mut status));
            }
            Err(problem) => leader.interrupt(&mut status, problem),
        }
    }
    lanes
}

/// The ID and the epoch of a partition's leader in the source.
type SourceLeader = Result<(i32, Option<LeaderEpoch>), Problem>;

/// Looks up a partition in `topic`, whose partitions must be sorted.
fn find_leader(topic: Option<&MetadataResponseTopic>, id: Uuid, index: i32) -> SourceLeader {
    let code = ErrorCode::UnknownTopicOrPartition;
    let unknown = || source_error(ClusterError::Rejected { code, message: None });
    let topic = topic.ok_or_else(unknown)?;
    check(topic.error_code, None).map_err(source_error)?;
    if !id.is_zero() && !topic.topic_id.is_zero() && topic.topic_id != id {
        let error =
            format!("the source topic was recreated: its ID is {}, not {id}", topic.topic_id);
        return Err(Problem::Diverged(error));
    }
    let found = topic.partitions.binary_search_by_key(&index, |it| it.partition_index);
    let partition = found.ok().and_then(|at| topic.partitions.get(at)).ok_or_else(unknown)?;
    if partition.leader_id < 0 {
        return Err(Problem::Retriable("the source partition has no leader".into()));
    }
    Ok((partition.leader_id, LeaderEpoch::from_wire(partition.leader_epoch)))
}

/// Returns the broker to assign the partition to, or `None` if nothing changes.
fn decide(
    status: &mut Status,
    local: LeaderEpoch,
    found: SourceLeader,
    witness: Witness,
) -> Result<Option<i32>, Problem> {
    let divergence = match (found, status.divergence.clone()) {
        _ if !is_routable(status) => return Ok(None),
        (Err(Problem::Diverged(recreated)), _) => recreated,
        // The fetch task reports the error itself, unless this metadata is stale.
        (Err(_), _) if status.is_assigned => return Ok(None),
        (Err(problem), _) => return Err(problem),
        (Ok((_, epoch)), Some(divergence)) if epoch <= status.source_epoch => divergence,
        (Ok((_, epoch)), _) if epoch <= status.source_epoch && status.is_assigned => {
            return Ok(None);
        }
        (Ok((_, Some(epoch))), _) if MirrorChange::needs_raise(local, epoch) => {
            return Err(Problem::EpochTooLow(epoch));
        }
        (Ok((broker, epoch)), _) => {
            status.source_epoch = epoch;
            status.divergence = None;
            status.confirmations = 0;
            status.witnesses.clear();
            return Ok(Some(broker));
        }
    };
    status.confirmations += 1;
    status.witnesses.extend(witness.broker);
    let is_confirmed =
        status.confirmations >= CONFIRMATIONS && status.witnesses.len() > witness.cluster_size / 2;
    Err(if is_confirmed { Problem::Fatal(divergence) } else { Problem::Retriable(divergence) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetching_in_epoch_5() -> Status {
        let source_epoch = Some(LeaderEpoch(5));
        Status { phase: Phase::Fetch, source_epoch, ..Status::default() }
    }

    fn see_epoch(status: &mut Status, epoch: i32) -> Result<Option<i32>, Problem> {
        hear_from(status, 1, epoch)
    }

    fn hear_from(status: &mut Status, broker: i32, epoch: i32) -> Result<Option<i32>, Problem> {
        let witness = Witness { broker: Some(broker), cluster_size: 3 };
        decide(status, LeaderEpoch(1005), Ok((2, Some(LeaderEpoch(epoch)))), witness)
    }

    #[test]
    fn only_a_newer_leader_moves_an_assigned_partition() {
        let mut status = Status { is_assigned: true, ..fetching_in_epoch_5() };
        assert_eq!(see_epoch(&mut status, 4), Ok(None));
        assert_eq!(see_epoch(&mut status, 5), Ok(None));
        assert_eq!(see_epoch(&mut status, 6), Ok(Some(2)));
        assert_eq!(see_epoch(&mut status, 900), Err(Problem::EpochTooLow(LeaderEpoch(900))));
    }

    #[test]
    fn divergence_is_fatal_once_most_brokers_know_no_newer_leader() {
        for (epoch, expected) in [(5, Err(Problem::Fatal("x".into()))), (6, Ok(Some(2)))] {
            let mut status = Status { divergence: Some("x".into()), ..fetching_in_epoch_5() };
            for _ in 0..2 * CONFIRMATIONS {
                assert_eq!(see_epoch(&mut status, 5), Err(Problem::Retriable("x".into())));
            }
            assert_eq!(hear_from(&mut status, 2, epoch), expected);
        }
    }

    #[test]
    fn a_recreated_topic_diverges_but_a_missing_one_does_not() {
        let old = Uuid::from_bytes([1; 16]);
        let topic_id = Uuid::from_bytes([2; 16]);
        let topic = MetadataResponseTopic { topic_id, ..Default::default() };
        assert!(matches!(find_leader(Some(&topic), old, 0), Err(Problem::Diverged(_))));
        assert!(matches!(find_leader(None, old, 0), Err(Problem::Retriable(_))));
    }
}
