//! Broker summaries for the overview and cluster views.

use std::collections::BTreeMap;

use broker_client::admin::disks::Disk;
use broker_client::admin::{brokers, disks};
use broker_client::cluster::Cluster;
use protocol_codec::messages::metadata;
use serde::Serialize;

#[derive(Debug, Default, Serialize)]
pub(super) struct BrokerSummary {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    controller: bool,
    /// The broker is registered but fenced.
    fenced: bool,
    leader_count: usize,
    replicas: usize,
    in_sync: usize,
    /// Empty if the user is not authorized or the broker does not respond.
    disks: Vec<Disk>,
}

/// Summarizes all registered brokers, including fenced ones if the cluster reports them.
pub(super) async fn nodes(cluster: &Cluster, metadata: &metadata::Response) -> Vec<BrokerSummary> {
    let unfenced = metadata.brokers.iter().map(|broker| broker.node_id);
    let (mut nodes, mut disks) =
        tokio::join!(registered_brokers(cluster, metadata), disks::describe(cluster, unfenced));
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
    for (id, node) in &mut nodes {
        node.controller = *id == metadata.controller_id;
        node.disks = disks.remove(id).unwrap_or_default();
    }
    nodes.into_values().collect()
}

async fn registered_brokers(
    cluster: &Cluster,
    metadata: &metadata::Response,
) -> BTreeMap<i32, BrokerSummary> {
    let unfenced = metadata.brokers.iter().map(|broker| BrokerSummary {
        id: broker.node_id,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
        ..BrokerSummary::default()
    });
    let mut nodes: BTreeMap<i32, BrokerSummary> =
        unfenced.map(|broker| (broker.id, broker)).collect();
    let response = brokers::describe(cluster).await;
    for broker in
        response.into_iter().flat_map(|response| response.brokers).filter(|broker| broker.is_fenced)
    {
        let node = nodes.entry(broker.broker_id).or_insert_with(|| BrokerSummary {
            id: broker.broker_id,
            host: broker.host.to_string(),
            port: broker.port,
            rack: broker.rack.map(|rack| rack.to_string()),
            ..BrokerSummary::default()
        });
        node.fenced = true;
    }
    nodes
}
