//! Hides an expansion of the ISR from the leader that has proposed it, and stalls the new member meanwhile (KIP-497).
//! A proposal takes milliseconds, so faults at random times miss it.

use std::time::Duration;

use controller::encoding::decode_entry;
use controller::{MetadataImage, MetadataRecord};
use tokio::time::sleep;

use super::Observer;
use crate::kernel::{self, MachineId};
use crate::machine::NEWEST_ENTRY;
use crate::run::plan::{BROKER_PORT, CONTROLLER_PORT};
use crate::run::random::{millis, sample};
use crate::run::report::count;
use crate::run::topics::Topic;
use crate::run::world::{Phase, World};

const BURST_INTERVAL: Duration = Duration::from_millis(1_200);

pub(super) async fn run(observer: &Observer) {
    let world = observer.world;
    let mut entries = NEWEST_ENTRY.subscribe();
    let mut before = observer.image();
    while entries.changed().await.is_ok() && world.is_before(Phase::Recovery) {
        let records = decode_entry(&entries.borrow().data).unwrap_or_default();
        let expansions = records.iter().filter_map(|record| expansion(world, &before, record));
        if let Some((leader, follower)) = sample(expansions, 1).pop() {
            let duration = millis(2_500..=6_500);
            tracing::info!(
                "Fault on node {leader}: no metadata and no fetches of node {follower} for {duration:?}"
            );
            count("delayed ISR expansions");
            let until = kernel::now() + duration;
            let controllers = world.plan.controllers.clone().filter(|id| *id != leader);
            let links = controllers.map(|id| (id, leader, CONTROLLER_PORT));
            for (from, to, port) in links.chain([(leader, follower, BROKER_PORT)]) {
                kernel::hardware(from, |it| it.blocked_until.insert((to, Some(port)), until));
            }
            while kernel::now() < until {
                sleep(BURST_INTERVAL).await;
                world.start_burst();
            }
            sleep(millis(0..=world.plan.fault_interval_ms)).await;
            entries.mark_unchanged();
        }
        before = observer.image();
    }
}

/// Returns the leader and the new member, if `record` expands an ISR of `image` that could commit records without it.
fn expansion(
    world: &World,
    image: &MetadataImage,
    record: &MetadataRecord,
) -> Option<(MachineId, MachineId)> {
    let MetadataRecord::PartitionChange(change) = record else { return None };
    let topic = image.topics.by_id(&change.topic_id)?;
    let old = topic.partition(change.partition_id)?;
    let is_busy = Topic::ALL.iter().any(|it| *it != Topic::Idle && it.name() == &*topic.name);
    if !is_busy || old.has_elr() || old.isr.len() < world.plan.min_insync_replicas {
        return None;
    }
    let added = change.isr.as_ref()?.iter().find(|id| !old.isr.contains(id))?;
    Some((old.leader?.0, added.0))
}
