//! Collects the state of a cluster for `barnabas cluster status`.
//!
//! Requests go to the bootstrap node where possible, so that the command works even if the advertised addresses are
//! wrong.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use broker_client::admin::{configs, placement, quorum};
use broker_client::cluster::{Cluster, ClusterError, To, check};
use broker_client::list_offsets::Isolation;
use broker_common::address::Address;
use protocol_codec::codes::place::LATEST;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::{describe_cluster, list_offsets};
use storage::TopicPartition;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::view::{BrokerView, ClusterView, PartitionView};
use crate::cli::failure::Failure;
use crate::cli::session::ReachArgs;
use crate::cli::zone::now_ms;

/// The timeout for fetching log end offsets from one broker.
const LOG_ENDS_TIME: Duration = Duration::from_secs(1);

/// Log end offsets by broker and partition.
type LogEnds = HashMap<(i32, TopicPartition), i64>;

/// Queries the first node that can describe the cluster. A node can respond but be cut off from the others.
pub(in crate::cli) async fn ask(
    reach: &ReachArgs,
    patience: Duration,
) -> Result<ClusterView, Failure> {
    let mut asked = reach.nodes().find().map_err(Failure::new)?;
    let mut known = None;
    loop {
        let cluster = match reach.connect(&asked, patience).await {
            Ok(cluster) => cluster,
            Err(failure) => return Err(known.unwrap_or(failure)),
        };
        match look(&cluster).await {
            Ok(view) => return Ok(view),
            Err(error) => known = Some(Failure::from(error)),
        }
        asked.retain(|one| one.address.parse().as_ref() != Ok(cluster.seed()));
    }
}

async fn look(cluster: &Cluster) -> Result<ClusterView, ClusterError> {
    let request = describe_cluster::Request { include_fenced_brokers: true, ..Default::default() };
    let said = cluster.ask(To::Any, &request).await?;
    check(said.error_code, said.error_message.as_deref())?;
    let mut partitions = partitions(cluster).await?;
    // Query the quorum last, so that a node that has lost the active controller cannot report a healthy cluster.
    let quorum = quorum::read(cluster.ask(To::Any, &quorum::request()).await?)?;
    let ahead_ms = quorum.clock_ms.map(|clock_ms| clock_ms - now_ms());
    measure(cluster, &mut partitions).await;
    let brokers = said.brokers.into_iter().map(broker).collect();
    let cluster_id = said.cluster_id.to_string();
    Ok(ClusterView { cluster_id, brokers, quorum, ahead_ms, partitions })
}

fn broker(one: describe_cluster::DescribeClusterBroker) -> BrokerView {
    BrokerView {
        id: one.broker_id,
        address: Address::new(&*one.host, u16::try_from(one.port).unwrap_or_default()).to_string(),
        rack: one.rack.map(|rack| rack.to_string()),
        is_fenced: one.is_fenced,
    }
}

async fn partitions(cluster: &Cluster) -> Result<Vec<PartitionView>, ClusterError> {
    let mut topics = cluster.metadata(None).await?.topics;
    // User topics come first because the output truncates long lists.
    topics.sort_by_key(|topic| topic.is_internal);
    let names = Vec::from_iter(topics.iter().filter_map(|topic| topic.name.as_deref()));
    let min_isr = configs::of_topics(cluster, &names, "min.insync.replicas").await?;
    let min_isr = |topic: &str| min_isr.get(topic)?.value.as_deref()?.parse().ok();
    let moves = placement::moves(cluster).await?;
    let mut partitions = Vec::new();
    for topic in topics {
        let Some(name) = topic.name else { continue };
        for one in topic.partitions {
            let going = moves.get(&TopicPartition::new(&*name, one.partition_index));
            let adding = going.map(|going| going.adding.clone()).unwrap_or_default();
            let mut replicas = one.replica_nodes;
            replicas.retain(|id| !adding.contains(id));
            partitions.push(PartitionView {
                topic: name.clone(),
                number: one.partition_index,
                is_internal: topic.is_internal,
                leader: (one.leader_id >= 0).then_some(one.leader_id),
                replicas,
                adding,
                isr: one.isr_nodes,
                min_insync_replicas: min_isr(&name).unwrap_or(1),
                behind: BTreeMap::new(),
            });
        }
    }
    Ok(partitions)
}

/// Computes the lag of out-of-sync replicas. Leaders are queried first, so that concurrent writes do not inflate it.
async fn measure(cluster: &Cluster, partitions: &mut [PartitionView]) {
    let lagging = || partitions.iter().filter(|one| one.is_under_replicated());
    let led = lagging().flat_map(|one| one.leader.map(|leader| (leader, place(one))));
    let leaders = log_ends(cluster, led).await;
    let lacking = lagging().flat_map(|one| one.missing().map(move |id| (id, place(one))));
    let followers = log_ends(cluster, lacking).await;
    for one in partitions.iter_mut().filter(|one| one.is_under_replicated()) {
        let end = |ends: &LogEnds, id: i32| ends.get(&(id, place(one))).copied();
        let Some(leader_end) = one.leader.and_then(|leader| end(&leaders, leader)) else {
            continue;
        };
        let behind = one.missing().filter_map(|id| Some((id, leader_end - end(&followers, id)?)));
        one.behind = behind.map(|(id, records)| (id, records.max(0))).collect();
    }
}

fn place(partition: &PartitionView) -> TopicPartition {
    TopicPartition::new(&*partition.topic, partition.number)
}

/// Fetches the log end offsets of these replicas. Brokers that do not respond are omitted.
async fn log_ends(
    cluster: &Cluster,
    places: impl Iterator<Item = (i32, TopicPartition)>,
) -> LogEnds {
    let serving = cluster.brokers();
    let mut wanted: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
    for (id, partition) in places.filter(|(id, _)| serving.contains(id)) {
        wanted.entry(id).or_default().insert(partition);
    }
    let mut asked = JoinSet::new();
    for (id, partitions) in wanted {
        let partitions = Vec::from_iter(partitions.into_iter().map(|one| (one, LATEST)));
        let request = broker_client::list_offsets::request(&partitions, Isolation::ReadUncommitted);
        // With this replica ID, followers also respond, and they return their log end offset.
        let request = list_offsets::Request { replica_id: DEBUGGING_CONSUMER, ..request };
        let cluster = cluster.clone();
        asked.spawn(async move {
            (id, timeout(LOG_ENDS_TIME, cluster.ask(To::Broker(id), &request)).await)
        });
    }
    let mut ends = LogEnds::new();
    for (id, answer) in asked.join_all().await {
        // The lag on an unresponsive broker stays unknown.
        let Ok(Ok(answer)) = answer else { continue };
        for topic in answer.topics {
            let known =
                topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0);
            ends.extend(known.map(|one| {
                ((id, TopicPartition::new(&*topic.name, one.partition_index)), one.offset)
            }));
        }
    }
    ends
}
