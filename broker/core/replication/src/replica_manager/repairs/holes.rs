//! Patches the logs that have failed to open, so that they need not give up the intact batches after their damage.

use node_common::blocking;
use storage::{AllowedLoss, ChangeError, Hole, Reopening, TopicPartition};

use super::segments::{fetch, sources};
use crate::node::NodeContext;
use crate::repair::{PatchStep, UnopenedLog};
use crate::{Partition, ReplicaManager};

/// Patches each log until it has no hole, or until the other replicas cannot fill one now.
pub(super) async fn patch_unopened_logs(node: &NodeContext, replicas: &ReplicaManager) {
    let repairs = &replicas.context().repairs;
    let unopened = repairs.unopened.lock().clone();
    for (name, log) in unopened.into_iter().take_while(|_| !node.is_draining()) {
        // A search would find no hole and end the patching, so that elections would stop waiting for the log.
        if replicas.logs().may_be_intact(&name) {
            continue;
        }
        if let Err(error) = patch(node, replicas, &name, log).await {
            tracing::warn!(partition = %name, %error, "Failed to repair a log");
        }
    }
}

async fn patch(
    node: &NodeContext,
    replicas: &ReplicaManager,
    name: &TopicPartition,
    UnopenedLog { config, mut step, .. }: UnopenedLog,
) -> Result<(), ChangeError> {
    let Some(partition) = replicas.partition(&name.topic, name.partition) else { return Ok(()) };
    let request = replicas.reopening(name, partition.topic_id(), &config, AllowedLoss::Nothing);
    while !node.is_draining() {
        let was_searching = matches!(step, PatchStep::Searching { .. });
        step = match step {
            PatchStep::Searching { is_patched } => {
                match blocking::allow(|| replicas.logs().find_hole(&request))? {
                    Some(hole) => PatchStep::Fetching(hole),
                    None if is_patched => PatchStep::Patched,
                    None => PatchStep::Exhausted(None),
                }
            }
            PatchStep::Fetching(hole) | PatchStep::Exhausted(Some(hole)) => {
                fill(node, replicas, &partition, &request, hole).await?
            }
            PatchStep::Patched | PatchStep::Exhausted(None) => break,
        };
        replicas.context().repairs.set_step(name, step.clone());
        if !was_searching && !matches!(step, PatchStep::Searching { .. }) {
            break;
        }
    }
    Ok(())
}

/// Requests the missing batches from each other replica, and returns the next step.
async fn fill(
    node: &NodeContext,
    replicas: &ReplicaManager,
    partition: &Partition,
    request: &Reopening,
    hole: Hole,
) -> Result<PatchStep, ChangeError> {
    let mut responded = vec![node.node_id];
    for source in sources(node, partition) {
        let Some((_, records)) = fetch(node, partition, source, hole.offset()).await else {
            continue;
        };
        if blocking::allow(|| replicas.logs().patch_hole(request.clone(), hole.clone(), records))? {
            return Ok(PatchStep::Searching { is_patched: true });
        }
        responded.push(source);
    }
    let image = node.image();
    let topic = image.topics.by_id(&partition.topic_id());
    let registration = topic.and_then(|it| it.partition(partition.topic_partition().partition));
    let is_exhausted = registration.is_some_and(|it| match it.leader {
        Some(leader) if leader != node.node_id => responded.contains(&leader),
        _ => it.replicas.iter().all(|id| !it.is_holder(*id) || responded.contains(id)),
    });
    Ok(if is_exhausted { PatchStep::Exhausted(Some(hole)) } else { PatchStep::Fetching(hole) })
}
