//! Broker summaries for the overview and cluster views.

use std::collections::BTreeMap;

use broker_client::admin::disks;
use broker_client::admin::disks::Disk;
use broker_client::cluster::{Cluster, To, check};
use protocol_codec::messages::{describe_cluster, metadata};
use serde::Serialize;

#[derive(Debug, Default, Serialize)]
pub(super) struct Node {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    controller: bool,
    /// The broker is registered but fenced.
    fenced: bool,
    leads: usize,
    replicas: usize,
    in_sync: usize,
    /// Empty if the user is not authorized or the broker does not respond.
    disks: Vec<Disk>,
}

/// Summarizes all registered brokers, including fenced ones if the cluster reports them.
pub(super) async fn nodes(cluster: &Cluster, said: &metadata::Response) -> Vec<Node> {
    let serving = said.brokers.iter().map(|one| one.node_id);
    let (mut nodes, mut disks) =
        tokio::join!(known(cluster, said), disks::of_brokers(cluster, serving));
    for partition in said.topics.iter().flat_map(|topic| &topic.partitions) {
        if let Some(leader) = nodes.get_mut(&partition.leader_id) {
            leader.leads += 1;
        }
        for id in &partition.replica_nodes {
            let Some(node) = nodes.get_mut(id) else { continue };
            node.replicas += 1;
            node.in_sync += usize::from(partition.isr_nodes.contains(id));
        }
    }
    for (id, node) in &mut nodes {
        node.controller = *id == said.controller_id;
        node.disks = disks.remove(id).unwrap_or_default();
    }
    nodes.into_values().collect()
}

async fn known(cluster: &Cluster, said: &metadata::Response) -> BTreeMap<i32, Node> {
    let serving = said.brokers.iter().map(|one| Node {
        id: one.node_id,
        host: one.host.to_string(),
        port: one.port,
        rack: one.rack.as_ref().map(ToString::to_string),
        ..Node::default()
    });
    let mut nodes: BTreeMap<i32, Node> = serving.map(|one| (one.id, one)).collect();
    let request = describe_cluster::Request { include_fenced_brokers: true, ..Default::default() };
    let answer = cluster.ask(To::Any, &request).await;
    let answer = answer.and_then(|answer| check(answer.error_code, None).map(|()| answer));
    for one in answer.into_iter().flat_map(|answer| answer.brokers).filter(|one| one.is_fenced) {
        let node = nodes.entry(one.broker_id).or_insert_with(|| Node {
            id: one.broker_id,
            host: one.host.to_string(),
            port: one.port,
            rack: one.rack.map(|rack| rack.to_string()),
            ..Node::default()
        });
        node.fenced = true;
    }
    nodes
}
