//! Collects the state of a cluster.
//!
//! Requests go to the bootstrap node where possible, so that they succeed even if the advertised addresses are
//! wrong.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo};
use broker_client::configs::{self, ConfigTarget};
use broker_client::list_offsets::Isolation;
use controller::image::leader_racks::LEADER_RACKS;
use node_common::address::Address;
use node_common::clock::Clock;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::codes::offset_spec::LATEST;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::{describe_cluster, list_offsets};
use protocol_codec::{StrBytes, TopicPartition};

use super::{BrokerView, ClusterView, PartitionView};
use crate::{brokers, placement, quorum};

/// The timeout for fetching log end offsets from one broker.
const LOG_ENDS_TIMEOUT: Duration = Duration::from_secs(1);

/// Log end offsets by broker and partition.
type LogEnds = HashMap<(i32, TopicPartition), i64>;

/// Returns the brokers, the quorum and the partitions. Makes a single attempt.
///
/// # Errors
/// A request fails, for example because the broker cannot reach the active controller.
pub fn describe(cluster: &Cluster) -> ClusterFuture<'_, ClusterView> {
    Box::pin(async move {
        let response = brokers::describe(cluster).await?;
        let mut partitions = partitions(cluster).await?;
        // Query the quorum last, so that a node that has lost the active controller cannot report a healthy cluster.
        let quorum = match cluster.send(SendTo::Any, &quorum::request()).await {
            // With ZooKeeper, one of the brokers is the controller, and there are no voters.
            Err(ClusterError::Unsupported { .. }) => quorum::Quorum {
                leader: (response.controller_id >= 0).then_some(response.controller_id),
                ..Default::default()
            },
            described => quorum::read(described?)?,
        };
        let ahead_ms = quorum.clock_ms.map(|clock_ms| clock_ms - Clock::new().wall_ms());
        measure_lag(cluster, &mut partitions).await;
        let brokers = response.brokers.into_iter().map(broker).collect();
        let cluster_id = response.cluster_id.to_string();
        Ok(ClusterView { cluster_id, brokers, quorum, ahead_ms, partitions })
    })
}

fn broker(entry: describe_cluster::DescribeClusterBroker) -> BrokerView {
    BrokerView {
        id: entry.broker_id,
        address: Address::new(&*entry.host, u16::try_from(entry.port).unwrap_or_default())
            .to_string(),
        rack: entry.rack.map(|rack| rack.to_string()),
        is_fenced: entry.is_fenced,
        is_in_maintenance: entry.barnabas_maintenance,
    }
}

async fn partitions(cluster: &Cluster) -> Result<Vec<PartitionView>, ClusterError> {
    let mut topics = cluster.metadata(None).await?.topics;
    // User topics come first because the output truncates long lists.
    topics.order_by_key(|topic| topic.is_internal);
    let names = Vec::from_iter(topics.iter().filter_map(|topic| topic.name.as_deref()));
    let keys = ["min.insync.replicas", LEADER_RACKS];
    let attempt = || configs::describe(cluster, ConfigTarget::Topic, &names, Some(&keys));
    let described = cluster.retry(attempt).await?;
    let value = |topic: &str, key| configs::value(described.get(topic)?.as_ref().ok()?, key);
    let reassignments = placement::list_reassignments(cluster).await?;
    let mut partitions = Vec::new();
    for topic in topics {
        let Some(name) = topic.name else { continue };
        let min_insync_replicas = value(&name, keys[0]).and_then(|it| it.parse().ok()).unwrap_or(1);
        let leader_racks = StrBytes::from(value(&name, LEADER_RACKS).unwrap_or_default());
        for entry in topic.partitions {
            let reassignment =
                reassignments.get(&TopicPartition::new(&*name, entry.partition_index));
            let adding =
                reassignment.map(|reassignment| reassignment.adding.clone()).unwrap_or_default();
            let mut replicas = entry.replica_nodes;
            replicas.retain(|id| !adding.contains(id));
            partitions.push(PartitionView {
                topic: name.clone(),
                number: entry.partition_index,
                is_internal: topic.is_internal,
                leader: (entry.leader_id >= 0).then_some(entry.leader_id),
                replicas,
                adding,
                isr: entry.isr_nodes,
                min_insync_replicas,
                leader_racks: leader_racks.clone(),
                behind: BTreeMap::new(),
            });
        }
    }
    Ok(partitions)
}

/// Computes the lag of out-of-sync replicas. Leaders are queried first, so that concurrent writes do not inflate it.
async fn measure_lag(cluster: &Cluster, partitions: &mut [PartitionView]) {
    let mut led = Vec::new();
    let mut missing = Vec::new();
    for entry in partitions.iter().filter(|entry| entry.is_under_replicated()) {
        led.extend(entry.leader.map(|leader| (leader, topic_partition(entry))));
        missing.extend(entry.missing().map(|id| (id, topic_partition(entry))));
    }
    let leaders = log_ends(cluster, led).await;
    let followers = log_ends(cluster, missing).await;
    for entry in partitions.iter_mut().filter(|entry| entry.is_under_replicated()) {
        let end = |ends: &LogEnds, id: i32| ends.get(&(id, topic_partition(entry))).copied();
        let Some(leader_end) = entry.leader.and_then(|leader| end(&leaders, leader)) else {
            continue;
        };
        let behind = entry.missing().filter_map(|id| Some((id, leader_end - end(&followers, id)?)));
        entry.behind = behind.map(|(id, records)| (id, records.max(0))).collect_btree();
    }
}

fn topic_partition(partition: &PartitionView) -> TopicPartition {
    TopicPartition::new(&*partition.topic, partition.number)
}

/// Fetches the log end offsets of these replicas. Brokers that do not respond are omitted.
async fn log_ends(cluster: &Cluster, replicas: Vec<(i32, TopicPartition)>) -> LogEnds {
    let serving = cluster.brokers();
    let mut wanted: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
    for (id, partition) in replicas.into_iter().filter(|(id, _)| serving.contains(id)) {
        wanted.entry(id).or_default().insert(partition);
    }
    let mut requests = Vec::new();
    for (id, partitions) in wanted {
        let partitions = Vec::from_iter(partitions.into_iter().map(|entry| (entry, LATEST)));
        let request = broker_client::list_offsets::request(&partitions, Isolation::ReadUncommitted);
        // With this replica ID, followers also respond, and they return their log end offset.
        let request = list_offsets::Request { replica_id: DEBUGGING_CONSUMER, ..request };
        requests.push((id, request));
    }
    let mut ends = LogEnds::new();
    for (id, response) in cluster.send_to_each_within(requests, LOG_ENDS_TIMEOUT).await {
        // The lag on an unresponsive broker stays unknown.
        let Ok(response) = response else { continue };
        for topic in response.topics {
            let known =
                topic.partitions.iter().filter(|entry| entry.error_code == 0 && entry.offset >= 0);
            ends.extend(known.map(|entry| {
                ((id, TopicPartition::new(&*topic.name, entry.partition_index)), entry.offset)
            }));
        }
    }
    ends
}
