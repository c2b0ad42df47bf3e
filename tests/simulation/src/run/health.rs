//! Observes the metadata and the quorum, and decides whether nodes have recovered.

use std::collections::BTreeMap;

use protocol_codec::messages::{api_versions, describe_quorum, elect_leaders, metadata};
use tokio::time::sleep;

use super::client::{Client, succeeded};
use super::damage;
use super::plan::Feature;
use super::random::millis;
use super::report::fail;
use super::topics::{PartitionId, Topic};
use super::world::{World, eventually};
use crate::kernel::MachineId;

/// Returns the metadata of a broker that serves clients.
pub(super) async fn describe(
    client: &mut Client,
    broker: MachineId,
) -> Result<metadata::Response, String> {
    let request = metadata::Request { topics: None, ..Default::default() };
    let response = client.call(broker, 12, &request).await?;
    let is_listed = response.brokers.iter().any(|listed| listed.node_id == broker);
    if is_listed { Ok(response) } else { Err(format!("broker {broker} is fenced or isolated")) }
}

/// Returns the partitions of the topics that are not internal.
pub(super) fn partitions(
    response: metadata::Response,
) -> BTreeMap<PartitionId, metadata::MetadataResponsePartition> {
    let mut partitions = BTreeMap::new();
    for listed in response.topics {
        let Some(topic) =
            Topic::ALL.into_iter().find(|it| Some(it.name()) == listed.name.as_deref())
        else {
            continue;
        };
        for partition in listed.partitions {
            let id =
                PartitionId { topic, topic_id: listed.topic_id, index: partition.partition_index };
            partitions.insert(id, partition);
        }
    }
    partitions
}

/// Updates [`World::metadata`] from random brokers, and checks that each leader epoch has one leader.
pub(super) async fn refresh_metadata(world: &World) {
    let mut client = Client::new(700);
    let mut leaders = BTreeMap::new();
    loop {
        if let Ok(response) = describe(&mut client, world.any_broker()).await {
            let mut partitions = partitions(response);
            for (id, partition) in &mut partitions {
                let leader = partition.leader_id;
                let epoch = partition.leader_epoch;
                if leader >= 0 && *leaders.entry((*id, epoch)).or_insert(leader) != leader {
                    fail(format!("{id} has two leaders in epoch {epoch}"));
                }
                world.ledger.borrow_mut().observe_replicas(*id, &partition.replica_nodes);
                // Clients never return to a former leader (KIP-320), which would reject their sequence numbers.
                if let Some(known) = world.metadata.borrow().get(id)
                    && known.leader_epoch > epoch
                {
                    partition.clone_from(known);
                }
            }
            world.metadata.replace(partitions);
        }
        sleep(millis(200..=600)).await;
    }
}

pub(super) async fn describe_quorum(
    world: &World,
    client: &mut Client,
) -> Result<describe_quorum::ResponsePartitionData, String> {
    describe_quorum_on(client, world.any_broker()).await
}

pub(super) async fn describe_quorum_on(
    client: &mut Client,
    broker: MachineId,
) -> Result<describe_quorum::ResponsePartitionData, String> {
    let topic = describe_quorum::RequestTopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Default::default()],
    };
    let request = describe_quorum::Request { topics: vec![topic] };
    let mut response = client.call(broker, 2, &request).await?;
    succeeded("DescribeQuorum", response.error_code)?;
    let quorum = response.topics.remove(0).partitions.remove(0);
    succeeded("DescribeQuorum", quorum.error_code).map(|()| quorum)
}

/// Checks that a node is in the ISR of all its partitions, and has the metadata log if it is a voter.
pub(super) async fn check_node(
    world: &World,
    client: &mut Client,
    id: MachineId,
) -> Result<(), String> {
    let node = world.node(id);
    let starts = world.node(id).starts.get();
    if world.plan.brokers.contains(&id) {
        // Only the node's own metadata is certain to include its restart.
        for topic in describe(client, id).await?.topics {
            let is_behind = |it: &&metadata::MetadataResponsePartition| {
                it.replica_nodes.contains(&id) && (it.leader_id < 0 || !it.isr_nodes.contains(&id))
            };
            if let Some(partition) = topic.partitions.iter().find(is_behind) {
                let name = topic.name.unwrap_or_default();
                return Err(format!("broker {id} is not in sync for {name}: {partition:?}"));
            }
        }
    }
    if world.plan.brokers.contains(&id) && world.plan.has(Feature::DamageFile) {
        check_repaired(world, client, id).await?;
    }
    if world.plan.controllers.contains(&id) {
        let quorum = describe_quorum(world, client).await?;
        let mut voters = quorum.current_voters.iter();
        if let Some(voter) = voters.find(|voter| voter.replica_id == id)
            && !node.machine.is_voter(voter.replica_directory_id, quorum.high_watermark)
        {
            return Err(format!("voter {id} has not caught up: {quorum:?}"));
        }
        let mut voters = quorum.current_voters.iter().map(|voter| voter.replica_id);
        if let Some(voter) = voters.find(|id| world.node(*id).machine.is_changing_voters()) {
            return Err(format!("voter {voter} has not completed a change of the voters"));
        }
    }
    let is_stable = node.is_running() && node.starts.get() == starts && !node.has_failed_disk.get();
    if is_stable { Ok(()) } else { Err(format!("node {id} is not running")) }
}

async fn check_repaired(world: &World, client: &mut Client, id: MachineId) -> Result<(), String> {
    let request = api_versions::Request {
        client_software_name: "simulation".into(),
        client_software_version: "1".into(),
        barnabas_check_state: true,
        ..Default::default()
    };
    let damaged = client.call(id, 3, &request).await?.barnabas_damaged_replicas;
    if damaged != 0 {
        return Err(format!("broker {id} has {damaged} damaged replicas"));
    }
    let corrupt = damage::corrupt_segment(world.node(id));
    corrupt.map_or(Ok(()), |path| Err(format!("broker {id} has not repaired {}", path.display())))
}

/// Waits until all nodes have recovered.
pub(super) async fn wait_for_recovery(world: &World) {
    wait_for_nodes(world, world.plan.has(Feature::DataLoss)).await;
}

/// Like [`wait_for_recovery`]. It requests unclean elections if the cluster has lost data.
pub(super) async fn wait_for_nodes(world: &World, has_lost_data: bool) {
    let mut client = Client::new(5_000);
    eventually(async || {
        if has_lost_data {
            // A partition whose replicas are all empty waits for the operator.
            let unclean = elect_leaders::Request {
                election_type: 1,
                topic_partitions: None,
                timeout_ms: 3_000,
            };
            client.call(world.any_broker(), 2, &unclean).await?;
        }
        for id in world.plan.nodes() {
            check_node(world, &mut client, id).await?;
        }
        Ok(())
    })
    .await;
}
