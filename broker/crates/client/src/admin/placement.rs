//! Replica placement: current assignments, partition reassignments and leader elections.
//!
//! The `plan` module computes target assignments without any I/O.

mod plan;

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::ErrorCode;
use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic,
};
use protocol_codec::messages::{
    alter_partition_reassignments, elect_leaders, list_partition_reassignments,
};
use serde::Serialize;
use storage::TopicPartition;

use super::TIMEOUT_MS;
use super::grouping::by_topic;
use crate::cluster::{Cluster, ClusterError, SendTo, check};

pub use self::plan::{BrokerInfo, PlanError, PlanGoal, lost_racks, plan};

/// The replicas of each partition, preferred leader first.
pub type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// A snapshot of the cluster's replica assignments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The unfenced brokers.
    pub brokers: Vec<BrokerInfo>,
    /// For a partition that is being reassigned, these are the target replicas.
    pub replicas: Replicas,
    /// The current leaders. Leaderless partitions are omitted.
    pub leaders: BTreeMap<TopicPartition, i32>,
    pub reassignments: BTreeMap<TopicPartition, Reassignment>,
    /// The names of the internal topics.
    pub internal: BTreeSet<String>,
}

/// An ongoing partition reassignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    /// The target replicas.
    pub replicas: Vec<i32>,
    /// The replicas being added, which are still catching up.
    pub adding: Vec<i32>,
    /// The replicas to remove once the added ones are in sync.
    pub removing: Vec<i32>,
}

impl Placement {
    /// Returns the replicas that a partition had before its ongoing reassignment, if any.
    pub fn original_replicas(&self, partition: &TopicPartition) -> Vec<i32> {
        let mut replicas = self.replicas.get(partition).cloned().unwrap_or_default();
        if let Some(reassignment) = self.reassignments.get(partition) {
            replicas.retain(|id| !reassignment.adding.contains(id));
            replicas.extend(&reassignment.removing);
        }
        replicas
    }
}

/// Fetches the assignments, leaders and ongoing reassignments of all partitions.
///
/// # Errors
/// A Metadata or ListPartitionReassignments request fails.
pub async fn describe(cluster: &Cluster) -> Result<Placement, ClusterError> {
    let reassignments = list_reassignments(cluster).await?;
    let metadata = cluster.retry(|| cluster.metadata(None)).await?;
    let broker = |entry: &protocol_codec::messages::metadata::MetadataResponseBroker| BrokerInfo {
        id: entry.node_id,
        rack: entry.rack.as_ref().map(ToString::to_string),
        is_fenced: false,
    };
    let brokers = metadata.brokers.iter().map(broker).collect();
    let mut placement = Placement { brokers, ..Placement::default() };
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topic.is_internal {
            placement.internal.insert(name.to_owned());
        }
        for entry in &topic.partitions {
            let partition = TopicPartition::new(name, entry.partition_index);
            if entry.leader_id >= 0 {
                placement.leaders.insert(partition.clone(), entry.leader_id);
            }
            let reassignment =
                reassignments.get(&partition).map(|reassignment| reassignment.replicas.clone());
            let replicas = reassignment.unwrap_or_else(|| entry.replica_nodes.clone());
            placement.replicas.insert(partition, replicas);
        }
    }
    Ok(Placement { reassignments, ..placement })
}

/// Returns the fenced brokers, which a Metadata response omits. Kafka before 4.0 does not report them.
///
/// # Errors
/// The DescribeCluster request fails.
pub async fn fenced_brokers(cluster: &Cluster) -> Result<Vec<BrokerInfo>, ClusterError> {
    let fenced = super::brokers::fenced(cluster).await?.into_iter().map(|entry| BrokerInfo {
        id: entry.broker_id,
        rack: entry.rack.as_ref().map(ToString::to_string),
        is_fenced: true,
    });
    Ok(fenced.collect())
}

/// Lists the ongoing reassignments.
///
/// # Errors
/// The ListPartitionReassignments request fails.
pub async fn list_reassignments(
    cluster: &Cluster,
) -> Result<BTreeMap<TopicPartition, Reassignment>, ClusterError> {
    let request = list_partition_reassignments::Request { timeout_ms: TIMEOUT_MS, topics: None };
    let send_to = async |to| {
        let response = cluster.send(to, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        Ok(response.topics)
    };
    // Any broker can respond, except before Kafka 4, where the request must go to the controller.
    let attempt = || async {
        match send_to(SendTo::Any).await {
            Err(ClusterError::Refused { code: ErrorCode::NotController, .. }) => {
                send_to(SendTo::Controller).await
            }
            result => result,
        }
    };
    let mut reassignments = BTreeMap::new();
    for topic in cluster.retry(attempt).await? {
        for entry in topic.partitions {
            let partition = TopicPartition::new(&*topic.name, entry.partition_index);
            // The response lists all current replicas, including those being removed.
            let mut replicas = entry.replicas;
            replicas.retain(|id| !entry.removing_replicas.contains(id));
            let reassignment = Reassignment {
                topic: topic.name.to_string(),
                partition: entry.partition_index,
                replicas,
                adding: entry.adding_replicas,
                removing: entry.removing_replicas,
            };
            reassignments.insert(partition, reassignment);
        }
    }
    Ok(reassignments)
}

/// Returns the brokers whose offline replicas block these reassignments.
///
/// # Errors
/// The Metadata request fails.
pub async fn blocking_brokers(
    cluster: &Cluster,
    reassignments: &BTreeMap<TopicPartition, Reassignment>,
) -> Result<BTreeSet<i32>, ClusterError> {
    let topics: BTreeSet<&str> = reassignments.keys().map(|entry| &*entry.topic).collect();
    let topics = Vec::from_iter(topics);
    let metadata = cluster.retry(|| cluster.metadata(Some(&topics))).await?;
    let mut offline = BTreeSet::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for entry in &topic.partitions {
            let partition = TopicPartition::new(name, entry.partition_index);
            let Some(reassignment) = reassignments.get(&partition) else { continue };
            let is_in_sync = |id: &i32| entry.isr_nodes.contains(id);
            let needed = if entry.leader_id < 0 {
                // There is no leader to replicate from.
                &entry.replica_nodes
            } else if !reassignment.replicas.iter().any(is_in_sync) {
                // One target replica must be in sync before the old replicas are removed.
                &reassignment.replicas
            } else {
                &reassignment.adding
            };
            offline.extend(needed.iter().filter(|id| entry.offline_replicas.contains(id)));
        }
    }
    Ok(offline)
}

/// Starts reassigning partitions to the given replicas. `None` cancels a partition's reassignment.
///
/// # Errors
/// The error of the first rejected partition. The other reassignments may have started.
pub async fn reassign(
    cluster: &Cluster,
    targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
) -> Result<(), ClusterError> {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for (partition, replicas) in targets {
        let (partition_index, replicas) = (partition.partition, replicas.clone());
        let entry = ReassignablePartition { partition_index, replicas };
        topics.entry(&partition.topic).or_default().push(entry);
    }
    let topic = |(name, partitions): (&str, _)| ReassignableTopic { name: name.into(), partitions };
    let request = alter_partition_reassignments::Request {
        timeout_ms: TIMEOUT_MS,
        allow_replication_factor_change: true,
        topics: topics.into_iter().map(topic).collect(),
    };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        for topic in response.responses {
            for entry in topic.partitions {
                // The reassignment completed before it could be cancelled.
                if entry.error_code == ErrorCode::NoReassignmentInProgress.code() {
                    continue;
                }
                let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                check(entry.error_code, entry.error_message.as_deref())
                    .map_err(|error| error.with_context(&partition))?;
            }
        }
        Ok(())
    };
    cluster.retry(attempt).await
}

/// The type of a leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// Elects the first replica, if it is in sync.
    Preferred = 0,
    /// Elects any live replica when no in-sync replica is available.
    Unclean = 1,
}

/// Runs a leader election and returns the result for each partition.
///
/// # Errors
/// The ElectLeaders request as a whole fails.
pub async fn elect(
    cluster: &Cluster,
    election: ElectionType,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Result<(), ClusterError>>, ClusterError> {
    let topic = |(topic, partitions): (&str, Vec<i32>)| elect_leaders::TopicPartitions {
        topic: topic.into(),
        partitions,
    };
    let request = elect_leaders::Request {
        election_type: election as i8,
        topic_partitions: Some(by_topic(partitions).into_iter().map(topic).collect()),
        timeout_ms: TIMEOUT_MS,
    };
    let attempt = || async {
        let response = cluster.send(SendTo::Controller, &request).await?;
        check(response.error_code, None)?;
        Ok(response.replica_election_results)
    };
    let mut elected = BTreeMap::new();
    for topic in cluster.retry(attempt).await? {
        for entry in topic.partition_result {
            let partition = TopicPartition::new(&*topic.topic, entry.partition_id);
            // The partition already has the desired leader.
            let is_done = entry.error_code == ErrorCode::ElectionNotNeeded.code();
            let result = if is_done {
                Ok(())
            } else {
                check(entry.error_code, entry.error_message.as_deref())
            };
            let result = result.map_err(|error| error.with_context(&partition));
            elected.insert(partition, result);
        }
    }
    Ok(elected)
}
