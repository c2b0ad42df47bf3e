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
    alter_partition_reassignments, describe_cluster, elect_leaders, list_partition_reassignments,
};
use protocol_codec::wire::EncodeError;
use serde::Serialize;
use storage::TopicPartition;

use super::TIMEOUT_MS;
use super::asking::by_topic;
use crate::ClientError;
use crate::cluster::{Cluster, ClusterError, To, check};

pub use self::plan::{Broker, Goal, PlanError, lost_racks, plan};

/// The replicas of each partition, preferred leader first.
pub type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// A snapshot of the cluster's replica assignments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The unfenced brokers.
    pub brokers: Vec<Broker>,
    /// For a partition that is being reassigned, these are the target replicas.
    pub replicas: Replicas,
    /// The current leaders. Leaderless partitions are omitted.
    pub leaders: BTreeMap<TopicPartition, i32>,
    pub moves: BTreeMap<TopicPartition, Move>,
    /// The names of the internal topics.
    pub internal: BTreeSet<String>,
}

/// An ongoing partition reassignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Move {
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
    pub fn holders(&self, partition: &TopicPartition) -> Vec<i32> {
        let mut holders = self.replicas.get(partition).cloned().unwrap_or_default();
        if let Some(going) = self.moves.get(partition) {
            holders.retain(|id| !going.adding.contains(id));
            holders.extend(&going.removing);
        }
        holders
    }
}

/// Fetches the assignments, leaders and ongoing reassignments of all partitions.
///
/// # Errors
/// A Metadata or ListPartitionReassignments request fails.
pub async fn look(cluster: &Cluster) -> Result<Placement, ClusterError> {
    let moves = moves(cluster).await?;
    let said = cluster.persist(|| cluster.metadata(None)).await?;
    let broker = |one: &protocol_codec::messages::metadata::MetadataResponseBroker| Broker {
        id: one.node_id,
        rack: one.rack.as_ref().map(ToString::to_string),
        is_fenced: false,
    };
    let brokers = said.brokers.iter().map(broker).collect();
    let mut placement = Placement { brokers, ..Placement::default() };
    for topic in &said.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topic.is_internal {
            placement.internal.insert(name.to_owned());
        }
        for one in &topic.partitions {
            let partition = TopicPartition::new(name, one.partition_index);
            if one.leader_id >= 0 {
                placement.leaders.insert(partition.clone(), one.leader_id);
            }
            let going = moves.get(&partition).map(|going| going.replicas.clone());
            let replicas = going.unwrap_or_else(|| one.replica_nodes.clone());
            placement.replicas.insert(partition, replicas);
        }
    }
    Ok(Placement { moves, ..placement })
}

/// Returns the fenced brokers, which a Metadata response omits. Kafka before 4.0 does not report them.
///
/// # Errors
/// The DescribeCluster request fails.
pub async fn fenced_brokers(cluster: &Cluster) -> Result<Vec<Broker>, ClusterError> {
    let request = describe_cluster::Request { include_fenced_brokers: true, ..Default::default() };
    let response = match cluster.persist(|| cluster.ask(To::Any, &request)).await {
        Err(ClusterError::Call(ClientError::Encode(EncodeError::NotInVersion { .. }))) => {
            return Ok(Vec::new());
        }
        response => response?,
    };
    check(response.error_code, response.error_message.as_deref())?;
    let fenced = response.brokers.iter().filter(|one| one.is_fenced).map(|one| Broker {
        id: one.broker_id,
        rack: one.rack.as_ref().map(ToString::to_string),
        is_fenced: true,
    });
    Ok(fenced.collect())
}

/// Lists the ongoing reassignments.
///
/// # Errors
/// The ListPartitionReassignments request fails.
pub async fn moves(cluster: &Cluster) -> Result<BTreeMap<TopicPartition, Move>, ClusterError> {
    let request = list_partition_reassignments::Request { timeout_ms: TIMEOUT_MS, topics: None };
    let ask_one = async |to| {
        let answer = cluster.ask(to, &request).await?;
        check(answer.error_code, answer.error_message.as_deref())?;
        Ok(answer.topics)
    };
    // Any broker can respond, except before Kafka 4, where the request must go to the controller.
    let ask = || async {
        match ask_one(To::Any).await {
            Err(ClusterError::Refused { code: ErrorCode::NotController, .. }) => {
                ask_one(To::Controller).await
            }
            answered => answered,
        }
    };
    let mut moves = BTreeMap::new();
    for topic in cluster.persist(ask).await? {
        for one in topic.partitions {
            let partition = TopicPartition::new(&*topic.name, one.partition_index);
            // The response lists all current replicas, including those being removed.
            let mut replicas = one.replicas;
            replicas.retain(|id| !one.removing_replicas.contains(id));
            let going = Move {
                topic: topic.name.to_string(),
                partition: one.partition_index,
                replicas,
                adding: one.adding_replicas,
                removing: one.removing_replicas,
            };
            moves.insert(partition, going);
        }
    }
    Ok(moves)
}

/// Returns the brokers whose offline replicas block these reassignments.
///
/// # Errors
/// The Metadata request fails.
pub async fn missed(
    cluster: &Cluster,
    moves: &BTreeMap<TopicPartition, Move>,
) -> Result<BTreeSet<i32>, ClusterError> {
    let topics: BTreeSet<&str> = moves.keys().map(|one| &*one.topic).collect();
    let topics = Vec::from_iter(topics);
    let said = cluster.persist(|| cluster.metadata(Some(&topics))).await?;
    let mut missed = BTreeSet::new();
    for topic in &said.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for one in &topic.partitions {
            let partition = TopicPartition::new(name, one.partition_index);
            let Some(going) = moves.get(&partition) else { continue };
            let is_in_sync = |id: &i32| one.isr_nodes.contains(id);
            let needed = if one.leader_id < 0 {
                // There is no leader to replicate from.
                &one.replica_nodes
            } else if !going.replicas.iter().any(is_in_sync) {
                // One target replica must be in sync before the old replicas are removed.
                &going.replicas
            } else {
                &going.adding
            };
            missed.extend(needed.iter().filter(|id| one.offline_replicas.contains(id)));
        }
    }
    Ok(missed)
}

/// Starts reassigning partitions to the given replicas. `None` cancels a partition's reassignment.
///
/// # Errors
/// The error of the first rejected partition. The other reassignments may have started.
pub async fn reassign(
    cluster: &Cluster,
    wanted: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
) -> Result<(), ClusterError> {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for (partition, replicas) in wanted {
        let (partition_index, replicas) = (partition.partition, replicas.clone());
        let one = ReassignablePartition { partition_index, replicas };
        topics.entry(&partition.topic).or_default().push(one);
    }
    let topic = |(name, partitions): (&str, _)| ReassignableTopic { name: name.into(), partitions };
    let request = alter_partition_reassignments::Request {
        timeout_ms: TIMEOUT_MS,
        allow_replication_factor_change: true,
        topics: topics.into_iter().map(topic).collect(),
    };
    let ask = || async {
        let answer = cluster.ask(To::Controller, &request).await?;
        check(answer.error_code, answer.error_message.as_deref())?;
        for topic in answer.responses {
            for one in topic.partitions {
                // The reassignment completed before it could be cancelled.
                if one.error_code == ErrorCode::NoReassignmentInProgress.code() {
                    continue;
                }
                let partition = TopicPartition::new(&*topic.name, one.partition_index);
                check(one.error_code, one.error_message.as_deref())
                    .map_err(|error| error.about(&partition))?;
            }
        }
        Ok(())
    };
    cluster.persist(ask).await
}

/// The type of a leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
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
    election: Election,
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
    let ask = || async {
        let answer = cluster.ask(To::Controller, &request).await?;
        check(answer.error_code, None)?;
        Ok(answer.replica_election_results)
    };
    let mut elected = BTreeMap::new();
    for topic in cluster.persist(ask).await? {
        for one in topic.partition_result {
            let partition = TopicPartition::new(&*topic.topic, one.partition_id);
            // The partition already has the desired leader.
            let is_done = one.error_code == ErrorCode::ElectionNotNeeded.code();
            let result =
                if is_done { Ok(()) } else { check(one.error_code, one.error_message.as_deref()) };
            let result = result.map_err(|error| error.about(&partition));
            elected.insert(partition, result);
        }
    }
    Ok(elected)
}
