//! Replica placement: current assignments, ongoing reassignments and leader elections.
//!
//! [`super::balancer`] plans, starts and cancels reassignments.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::{elect_leaders, list_partition_reassignments};
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;

use super::TIMEOUT_MS;
use super::balancer::{DrainStatus, PartitionName};
use broker_client::grouping::by_topic;

/// The replicas of each partition, preferred leader first.
pub type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// A snapshot of the cluster's replica assignments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The unfenced brokers.
    pub brokers: BTreeSet<i32>,
    /// For a partition that is being reassigned, these are the target replicas.
    pub replicas: Replicas,
    /// The current leaders. Leaderless partitions are omitted.
    pub leaders: BTreeMap<TopicPartition, i32>,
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

/// Fetches the assignments and leaders of all partitions.
///
/// # Errors
/// A Metadata or ListPartitionReassignments request fails.
pub async fn describe(cluster: &Cluster) -> Result<Placement, ClusterError> {
    let reassignments = list_reassignments(cluster).await?;
    let metadata = cluster.retry(|| cluster.metadata(None)).await?;
    let brokers = metadata.brokers.iter().map(|broker| broker.node_id).collect_btree();
    let mut placement = Placement { brokers, ..Placement::default() };
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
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
    Ok(placement)
}

/// Returns the brokers across which the selected partitions can be spread: those that are online and not draining.
/// A `selection` of `None` selects all partitions.
///
/// # Errors
/// A request fails, or an offline broker has a selected replica, because that broker would be drained by accident.
pub async fn available_brokers(
    cluster: &Cluster,
    drains: &[DrainStatus],
    selection: Option<&BTreeSet<PartitionName>>,
) -> Result<BTreeSet<i32>, ClusterError> {
    let is_draining = |id: i32| drains.iter().any(|drain| drain.broker == id);
    let current = describe(cluster).await?;
    let selected = current.replicas.iter().filter(|(partition, _)| {
        selection.is_none_or(|names| names.contains(&PartitionName::from(*partition)))
    });
    let mut replicas = selected.flat_map(|(_, replicas)| replicas.iter().copied());
    if let Some(offline) = replicas.find(|id| !current.brokers.contains(id) && !is_draining(*id)) {
        let message = Some(format!(
            "broker {offline} is offline; start it first, or list the target brokers explicitly to \
             copy its replicas to them"
        ));
        return Err(ClusterError::Rejected { code: ErrorCode::InvalidReplicaAssignment, message });
    }
    Ok(current.brokers.iter().copied().filter(|id| !is_draining(*id)).collect_btree())
}

/// Lists the ongoing reassignments.
///
/// # Errors
/// The ListPartitionReassignments request fails.
pub fn list_reassignments(
    cluster: &Cluster,
) -> ClusterFuture<'_, BTreeMap<TopicPartition, Reassignment>> {
    Box::pin(async move {
        let request =
            list_partition_reassignments::Request { timeout_ms: TIMEOUT_MS, topics: None };
        let send_to = async |to| {
            let response = cluster.send(to, &request).await?;
            check(response.error_code, response.error_message.as_deref())?;
            Ok(response.topics)
        };
        // Any broker can respond, except before Kafka 4, where the request must go to the controller.
        let attempt = || async {
            match send_to(SendTo::Any).await {
                Err(ClusterError::Rejected { code: ErrorCode::NotController, .. }) => {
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
    })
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
