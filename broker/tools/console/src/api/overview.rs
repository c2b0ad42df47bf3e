//! `GET /api/overview`: the health of the cluster, which every view of the web console shows.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use broker_admin::placement;
use broker_admin::placement::Reassignment;
use broker_admin::{quorum, replicas};
use broker_client::cluster::Cluster;
use broker_data_plane::broker::Broker;
use node_common::sort::OrderBy as _;
use protocol_codec::TopicPartition;
use protocol_codec::messages::metadata;
use serde::Serialize;

use super::ApiError;
use super::deadline::within;
use super::nodes::{self, BrokerState, BrokerSummary, Brokers};
use super::problems::Problems;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    cluster_id: Option<String>,
    brokers: Vec<BrokerSummary>,
    /// Whether the node that serves the console is in contact with an active controller.
    has_active_controller: bool,
    /// The voters without contact to the active controller. Empty if there is none or the user is not authorized.
    offline_controllers: Vec<i32>,
    /// Without Describe permission on the cluster, the state of the disks and the controllers is unknown.
    may_describe_cluster: bool,
    topics: usize,
    #[serde(flatten)]
    health: PartitionHealth,
    #[serde(flatten)]
    problems: Problems,
    /// The traffic of the node that serves the console, since its startup. It includes all topics, so it requires
    /// Describe permission on the cluster.
    traffic: Option<Traffic>,
}

/// Counts unhealthy partitions and lists the first few. Internal topics are listed by topic name only.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct PartitionHealth {
    partitions: usize,
    /// Partitions without a reachable leader.
    offline: Vec<String>,
    /// Partitions with replicas outside the ISR.
    under_replicated: Vec<String>,
    offline_count: usize,
    under_replicated_count: usize,
}

#[derive(Debug, Serialize)]
struct Traffic {
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
}

/// The maximum length of each partition list.
const LISTED_MAX: usize = 20;

/// A controller without contact for this long is offline. The margin keeps the status from flickering under load.
const CONTROLLER_CONTACT_TIMEOUT_MS: i64 = 5_000;

pub(super) async fn overview(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
) -> Result<Json<Overview>, ApiError> {
    let cluster = user.cluster.monitoring();
    let mut metadata = cluster.metadata(None).await?;
    let Brokers { summaries: brokers, may_describe_cluster } =
        nodes::describe(cluster, &metadata).await?;
    let unreachable = brokers.iter().filter(|broker| broker.state == BrokerState::Unreachable);
    let unreachable: Vec<i32> = unreachable.map(|broker| broker.id).collect();
    remove_brokers(&mut metadata, &unreachable);
    let mut problems = Problems::of(&broker, &metadata);

    // If the user may not list reassignments, replicas that are being added count as under-replicated.
    let mut health = PartitionHealth::of(&metadata, &BTreeMap::new());
    if may_describe_cluster
        && health.under_replicated_count > 0
        && let Some(Ok(reassignments)) = within(placement::list_reassignments(cluster)).await
    {
        health = PartitionHealth::of(&metadata, &reassignments);
        // A reassignment that has completed since the metadata was read is no longer listed, so its new replica
        // appears to be out of sync. With an offline broker, the cluster is degraded in any case.
        if health.under_replicated_count > 0
            && brokers.iter().all(|broker| broker.state == BrokerState::Online)
            && let Some(Ok(later)) = within(cluster.metadata(None)).await
        {
            add_later_isr_members(&mut metadata, &later);
            health = PartitionHealth::of(&metadata, &reassignments);
        }
    }
    let has_active_controller = metadata.controller_id >= 0;
    let offline_controllers = if may_describe_cluster && has_active_controller {
        offline_controllers(&user.cluster).await
    } else {
        Vec::new()
    };
    // These requests would wait for an unreachable broker, which is already reported.
    if has_active_controller && unreachable.is_empty() {
        if may_describe_cluster {
            problems.check_limits(cluster).await;
        }
        problems.check_groups(cluster).await;
        problems.check_deliveries(&user.cluster).await;
        if may_describe_cluster && !broker.image().mirrors.by_name.is_empty() {
            problems.check_mirrors(&user.cluster).await;
        }
    }
    let [records_in, bytes_in, bytes_out] = broker.metrics().topics.traffic();
    Ok(Json(Overview {
        cluster_id: metadata.cluster_id.as_ref().map(ToString::to_string),
        brokers,
        has_active_controller,
        offline_controllers,
        may_describe_cluster,
        topics: metadata.topics.iter().filter(|topic| !topic.is_internal).count(),
        health,
        problems,
        traffic: may_describe_cluster.then_some(Traffic { records_in, bytes_in, bytes_out }),
    }))
}

/// Removes these brokers as leaders and ISR members, because the controller has not done so yet or cannot.
fn remove_brokers(metadata: &mut metadata::Response, ids: &[i32]) {
    for partition in metadata.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.isr_nodes.retain(|id| !ids.contains(id));
        if ids.contains(&partition.leader_id) {
            partition.leader_id = -1;
        }
    }
}

/// Adds the ISR members of a later response. Its replicas are ignored, because they can include those of reassignments
/// that have started in between.
fn add_later_isr_members(metadata: &mut metadata::Response, later: &metadata::Response) {
    let mut later_isrs = BTreeMap::new();
    for topic in &later.topics {
        for partition in &topic.partitions {
            later_isrs.insert((&topic.name, partition.partition_index), &partition.isr_nodes);
        }
    }
    for topic in &mut metadata.topics {
        for partition in &mut topic.partitions {
            if let Some(isr) = later_isrs.get(&(&topic.name, partition.partition_index)) {
                partition.isr_nodes.extend_from_slice(isr);
            }
        }
    }
}

/// Returns the voters that the active controller has lost contact with. The request can wait for that controller, so
/// it must not use the monitoring connections.
async fn offline_controllers(cluster: &Cluster) -> Vec<i32> {
    let quorum = within(quorum::describe(cluster)).await.and_then(Result::ok);
    let voters = quorum.filter(|quorum| quorum.clock_ms.is_some()).unwrap_or_default().voters;
    let offline = voters
        .iter()
        .filter(|voter| voter.last_contact_ms.is_none_or(|ms| ms > CONTROLLER_CONTACT_TIMEOUT_MS));
    offline.map(|voter| voter.id).collect()
}

impl PartitionHealth {
    pub(super) fn of(
        metadata: &metadata::Response,
        reassignments: &BTreeMap<TopicPartition, Reassignment>,
    ) -> Self {
        let mut health = Self::default();
        let mut topics: Vec<_> = metadata.topics.iter().collect();
        topics.order_by_key(|topic| (topic.is_internal, &topic.name));
        for topic in topics {
            let name = topic.name.as_deref().unwrap_or_default();
            for entry in &topic.partitions {
                health.partitions += 1;
                let partition = TopicPartition::new(name, entry.partition_index);
                let adding = reassignments
                    .get(&partition)
                    .map_or(&[][..], |reassignment| &reassignment.adding);
                let mut missing = replicas::missing(&entry.replica_nodes, &entry.isr_nodes, adding);
                let (listed, count) = if entry.leader_id < 0 {
                    (&mut health.offline, &mut health.offline_count)
                } else if missing.next().is_some() {
                    (&mut health.under_replicated, &mut health.under_replicated_count)
                } else {
                    continue;
                };
                *count += 1;
                let label = if topic.is_internal { name.to_owned() } else { partition.to_string() };
                if listed.len() < LISTED_MAX && listed.last() != Some(&label) {
                    listed.push(label);
                }
            }
        }
        health
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    #[test]
    fn reassignments_that_complete_or_start_between_requests_are_healthy() {
        let response = |partitions: [(&[i32], &[i32]); 3]| {
            let partitions =
                (0..).zip(partitions).map(|(index, (replicas, isr))| MetadataResponsePartition {
                    partition_index: index,
                    leader_id: 1,
                    replica_nodes: replicas.to_vec(),
                    isr_nodes: isr.to_vec(),
                    ..Default::default()
                });
            let name = Some("letters".into());
            let partitions = partitions.collect();
            let topic = MetadataResponseTopic { name, partitions, ..Default::default() };
            metadata::Response { topics: vec![topic], ..Default::default() }
        };
        let mut metadata = response([(&[1, 2], &[1]), (&[1], &[1]), (&[1, 2], &[1])]);
        let later = response([(&[2], &[2]), (&[1, 2], &[1]), (&[1, 2], &[1])]);
        add_later_isr_members(&mut metadata, &later);
        let health = PartitionHealth::of(&metadata, &BTreeMap::new());
        assert_eq!(health.under_replicated, ["letters-2"]);
    }

    #[test]
    fn lists_user_topics_first_and_ignores_adding_replicas() {
        let partition = |partition_index, leader_id, isr: &[i32]| MetadataResponsePartition {
            partition_index,
            leader_id,
            replica_nodes: vec![1, 2, 3],
            isr_nodes: isr.to_vec(),
            ..Default::default()
        };
        let topic = |name: &str, is_internal, partitions| MetadataResponseTopic {
            name: Some(name.into()),
            is_internal,
            partitions,
            ..Default::default()
        };
        let under_replicated = vec![partition(0, 1, &[1, 2]), partition(1, 1, &[1, 2])];
        let letters =
            vec![partition(0, 1, &[1, 2]), partition(1, 2, &[1, 2]), partition(2, -1, &[3])];
        let topics =
            vec![topic("__offsets", true, under_replicated), topic("letters", false, letters)];
        let metadata = metadata::Response { topics, ..Default::default() };
        let reassignment = Reassignment {
            topic: "letters".to_owned(),
            partition: 1,
            replicas: vec![2, 3],
            adding: vec![3],
            removing: vec![1],
        };
        let reassignments = BTreeMap::from([(TopicPartition::new("letters", 1), reassignment)]);
        let health = PartitionHealth::of(&metadata, &reassignments);
        assert_eq!(health.under_replicated, ["letters-0", "__offsets"]);
        assert_eq!((health.under_replicated_count, health.offline_count), (3, 1));
        assert_eq!(health.offline, ["letters-2"]);
    }
}
