//! Checks on the disks that each member of the ISR and the ELR has all records that a client has seen committed. The
//! controller may elect any of them at any time.

use std::collections::BTreeMap;

use controller::MetadataImage;
use controller::image::topics::PartitionRegistration;
use protocol_codec::BrokerId;
use protocol_codec::records::{Batch, split_batches};
use storage::fs::Fs as _;

use crate::kernel;
use crate::run::damage;
use crate::run::metadata_log::{partitions, registration};
use crate::run::node::Node;
use crate::run::plan::Feature;
use crate::run::report::count;
use crate::run::topics::{PartitionId, Topic};
use crate::run::world::World;

/// The committed offset, the partition epoch and the second of each partition's last check. They avoid reading all
/// replicas after every event.
#[derive(Default)]
pub(super) struct Holders(BTreeMap<PartitionId, (i64, i32, u64)>);

impl Holders {
    /// Checks the partitions of the workloads. `image` must have all committed entries.
    pub(super) fn check_all(&mut self, world: &World, image: &MetadataImage) -> Result<(), String> {
        for id in Topic::ALL.into_iter().flat_map(|topic| partitions(image, topic)) {
            let state = registration(image, id).expect("the partition exists");
            let committed = world.ledger.borrow().high_watermark(id);
            let checked = (committed, state.partition_epoch, kernel::now().as_secs());
            if self.0.insert(id, checked) != Some(checked) {
                check(world, image, (&id.to_string(), state), committed)?;
            }
        }
        Ok(())
    }
}

/// Checks one partition, whose records below `committed` are committed. `image` must have all committed entries.
pub(super) fn check(
    world: &World,
    image: &MetadataImage,
    (name, state): (&str, &PartitionRegistration),
    committed: i64,
) -> Result<(), String> {
    for node in world.plan.brokers.clone().map(|id| world.node(id)) {
        if !is_intact(world, image, node) || !state.is_in_isr_or_elr(BrokerId(node.id)) {
            continue;
        }
        let end_of = |(base, batches): (i64, Vec<Batch>)| {
            batches.last().map_or(base, |batch| batch.header().next_offset())
        };
        let end = active_segments(node, name).into_iter().map(end_of).max().unwrap_or(0);
        if end < committed {
            return Err(format!(
                "{name} is committed up to offset {committed}, but ends at {end} on the electable broker {}: {state:?}",
                node.id
            ));
        }
        count("checked electable replicas");
    }
    Ok(())
}

/// Returns `false` if the node may have lost records, and the controller cannot know that yet.
fn is_intact(world: &World, image: &MetadataImage, node: &Node) -> bool {
    // A broker epoch is the index of the registration. The previous process may have sent one that is still fenced.
    if let Some(broker) = image.brokers.get(BrokerId(node.id)).filter(|broker| !broker.fenced) {
        node.lost_writes_at.update(|index| index.filter(|it| broker.epoch <= *it as i64));
    }
    let may_be_damaged =
        world.plan.has(Feature::DamageFile) && world.degraded_node.get() == Some(node.id);
    node.lost_writes_at.get().is_none() && !node.has_failed_disk.get() && !may_be_damaged
}

/// Returns the base offset and the batches of a log's active segment. A log has two while it moves to another disk.
pub(super) fn active_segments(node: &Node, name: &str) -> Vec<(i64, Vec<Batch>)> {
    let mut found = Vec::new();
    for disk in &node.machine.disks {
        let files = disk.files();
        for entry in files.list(&disk.path).unwrap_or_default() {
            if entry.name.split('.').next() != Some(name) || entry.name.ends_with("-delete") {
                continue;
            }
            let dir = disk.path.join(entry.name);
            let names = files.list(&dir).unwrap_or_default().into_iter().map(|it| it.name);
            // An empty segment has no file, so the cleaner may be replacing the last one that has.
            let segments = names.filter(|it| it.trim_end_matches(".swap").ends_with(".log"));
            let Some(active) = segments.max() else { continue };
            let base = active.split('.').next().and_then(|stem| stem.parse().ok());
            let batches =
                split_batches(damage::read(&files, &dir.join(active)).into()).map_while(Result::ok);
            found.push((base.expect("a segment is named after its offset"), batches.collect()));
        }
    }
    found
}
