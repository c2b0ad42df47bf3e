//! The source loses records that were mirrored, and reuses their offsets. The mirror must keep the old history.

use std::time::Duration;

use broker_client::json_api::mirror::TopicState;

use super::clients::{partitions, write};
use super::injector::disconnect;
use super::mirror::Mirror;
use super::replicas::{self, Log};
use crate::run::client::Client;
use crate::run::health;
use crate::run::random::{one_in, pick};
use crate::run::report::{count, fail};
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::{LIVENESS_TIMEOUT, World, eventually};

pub(super) async fn run(source: &'static World, destination: &'static World) {
    let id = partitions(source, Topic::Plain).await[0];
    let backups: Vec<_> = source.nodes.iter().map(|node| node.machine.backup()).collect();
    write(source, id, &mut None).await;
    write(source, id, &mut None).await;
    replicas::wait_until_identical(source, destination).await;
    let original = eventually(async || read_all(destination, id).await).await.remove(0);

    // A disconnected mirror does not see that the source's log was shorter for a while.
    let brokers: Vec<_> = source.plan.brokers.clone().collect();
    disconnect(source, &brokers, pick(&[Duration::ZERO, LIVENESS_TIMEOUT, LIVENESS_TIMEOUT]));
    tracing::info!("All replicas of the source lose the last two batches of {id}");
    for (node, backup) in source.nodes.iter().zip(backups) {
        node.power_off();
        node.machine.restore_logs(backup);
    }
    source.ledger.borrow_mut().partition(id).entries.clear();
    health::wait_for_nodes(source, true).await;
    let mut producer = None;
    let end = original.end + pick(&[0, 5]);
    while source.ledger.borrow().end_offset(id) < end {
        write(source, id, &mut producer).await;
    }
    if let Some(leader) = destination.leader(id).filter(|_| one_in(2)) {
        tracing::info!("Killing node {leader}, so that a new leader must find the divergence");
        destination.node(leader).kill();
    }
    disconnect(source, &brokers, Duration::ZERO);

    let mut mirror = Mirror::new(destination);
    mirror.diverged = Some(id.topic);
    eventually(async || {
        check_unchanged(destination, id, &original).await?;
        if mirror.describe().await?.topics.iter().any(|it| it.state == TopicState::Failed) {
            return Ok(());
        }
        Err(mirror.explain(format!("{id} has diverged, but its mirror does not fail")).await)
    })
    .await;
    mirror.fail_over().await;
    eventually(async || check_unchanged(destination, id, &original).await).await;
    count("detected divergences");
}

async fn read_all(world: &World, id: PartitionId) -> Result<Vec<Log>, String> {
    let mut client = Client::new(5_000);
    let mut logs = Vec::new();
    let partition = replicas::describe(&mut client, world).await?.remove(&id);
    for broker in partition.ok_or_else(|| format!("{id} has disappeared"))?.replica_nodes {
        logs.push(Log::read(&mut client, id, broker).await?);
    }
    Ok(logs)
}

async fn check_unchanged(world: &World, id: PartitionId, original: &Log) -> Result<(), String> {
    for log in read_all(world, id).await? {
        if log.end > original.end {
            fail(format!("{id} continues with another history at offset {}", original.end));
        }
        log.check_copy_of(original)?;
    }
    Ok(())
}
