//! The state of each broker, for the health status and the cluster view.

use std::collections::{BTreeMap, BTreeSet};

use broker_admin::disks::{self, Disk};
use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use broker_data_plane::broker::Broker;
use node_common::sort::CollectBTree as _;
use node_common::task::TaskSet;
use protocol_codec::messages::{api_versions, describe_cluster, metadata};
use serde::Serialize;

use super::deadline::{PART_TIMEOUT, within};

/// The bit of the operation Describe in a set of authorized operations (KIP-430).
const DESCRIBE_BIT: i32 = 1 << 8;

#[derive(Debug, Default, Serialize)]
pub(super) struct BrokerSummary {
    pub(super) id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    controller: bool,
    /// The broker is registered but fenced.
    fenced: bool,
    /// The broker is in maintenance mode.
    maintenance: bool,
    pub(super) state: BrokerState,
    leader_count: usize,
    replicas: usize,
    in_sync: usize,
    /// Empty if the user is not authorized or the broker does not respond.
    disks: Vec<Disk>,
    /// The reason why an online broker did not report its disks.
    disk_error: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum BrokerState {
    #[default]
    Online,
    Fenced,
    /// The broker does not respond but is not fenced. Without an active controller, it stays in this state.
    Unreachable,
}

/// The registered brokers, and whether the user has Describe permission on the cluster.
#[derive(Debug)]
pub(super) struct Brokers {
    pub(super) summaries: Vec<BrokerSummary>,
    pub(super) may_describe_cluster: bool,
}

/// Summarizes all registered brokers, including fenced ones.
pub(super) async fn describe(
    cluster: &Cluster,
    metadata: &metadata::Response,
) -> Result<Brokers, ClusterError> {
    let cluster = cluster.monitoring();
    let request = describe_cluster::Request {
        include_fenced_brokers: true,
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let (described, unreachable) =
        tokio::join!(cluster.send(SendTo::Any, &request), unreachable(cluster, metadata));
    let described = described?;
    check(described.error_code, described.error_message.as_deref())?;
    // Every browser tab polls, so requests that are certain to be denied would flood the audit log.
    let may_describe_cluster = described.cluster_authorized_operations & DESCRIBE_BIT != 0;
    let mut nodes = registered_brokers(metadata, described);
    for (id, node) in &mut nodes {
        node.controller = *id == metadata.controller_id;
        if node.fenced {
            node.state = BrokerState::Fenced;
        } else if unreachable.contains(id) {
            node.state = BrokerState::Unreachable;
        }
    }
    count_replicas(metadata, &mut nodes);
    if may_describe_cluster {
        let online = nodes.values().filter(|node| node.state == BrokerState::Online);
        let online: Vec<i32> = online.map(|node| node.id).collect();
        for (id, result) in disks::describe(cluster, online, PART_TIMEOUT).await {
            let Some(node) = nodes.get_mut(&id) else { continue };
            match result {
                Ok(disks) => node.disks = disks,
                Err(error) => node.disk_error = Some(error.to_string()),
            }
        }
    }
    Ok(Brokers { summaries: nodes.into_values().collect(), may_describe_cluster })
}

/// Returns the IDs of the brokers to which requests can be sent, and those of the other registered brokers.
pub(super) async fn online_and_fenced(
    cluster: &Cluster,
    broker: &Broker,
) -> Result<(Vec<i32>, Vec<i32>), ClusterError> {
    let metadata = cluster.metadata(Some(&[])).await?;
    let online: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    let image = broker.image();
    let fenced = image.brokers.iter().map(|it| it.id.0).filter(|id| !online.contains(id)).collect();
    Ok((online, fenced))
}

/// Returns the unfenced brokers that do not respond. Only an active controller can fence a broker, so the metadata
/// alone does not reveal the loss of a majority of the nodes.
pub(super) async fn unreachable(cluster: &Cluster, metadata: &metadata::Response) -> BTreeSet<i32> {
    let mut probes = TaskSet::default();
    for id in metadata.brokers.iter().map(|broker| broker.node_id) {
        let cluster = cluster.monitoring().clone();
        probes.spawn(async move {
            let request = api_versions::Request::default();
            let response = within(cluster.send_up_to(0, SendTo::Broker(id), &request)).await;
            (!matches!(response, Some(Ok(_)))).then_some(id)
        });
    }
    probes.join_all().await.into_iter().flatten().collect_btree()
}

fn count_replicas(metadata: &metadata::Response, nodes: &mut BTreeMap<i32, BrokerSummary>) {
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        if let Some(leader) = nodes.get_mut(&partition.leader_id) {
            leader.leader_count += 1;
        }
        for id in &partition.replica_nodes {
            let Some(node) = nodes.get_mut(id) else { continue };
            node.replicas += 1;
            node.in_sync += usize::from(partition.isr_nodes.contains(id));
        }
    }
}

fn registered_brokers(
    metadata: &metadata::Response,
    described: describe_cluster::Response,
) -> BTreeMap<i32, BrokerSummary> {
    let unfenced = metadata.brokers.iter().map(|broker| BrokerSummary {
        id: broker.node_id,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
        ..BrokerSummary::default()
    });
    let mut nodes: BTreeMap<i32, BrokerSummary> =
        unfenced.map(|broker| (broker.id, broker)).collect_btree();
    for broker in described.brokers {
        let node = nodes.entry(broker.broker_id).or_insert_with(|| BrokerSummary {
            id: broker.broker_id,
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.map(|rack| rack.to_string()),
            ..BrokerSummary::default()
        });
        node.fenced = broker.is_fenced;
        node.maintenance = broker.barnabas_maintenance;
    }
    nodes
}
