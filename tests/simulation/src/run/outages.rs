//! Cuts the power of all machines at the same instant, which only a plan that fsyncs on every replica survives.
//!
//! The controller then elects the most complete log, which would hide a replica that lacks an acknowledged record. An
//! outage therefore often destroys the disks of one machine too.

use std::time::Duration;

use controller::MetadataRecord;
use controller::encoding::decode_entry;
use tokio::time::{sleep, timeout};

use super::faults;
use super::plan::Feature::{PowerFailure, ReplaceNode, SlowDisk};
use super::random::{millis, one_in, pick, sample};
use super::report::count;
use super::world::World;
use crate::kernel;
use crate::machine::NEWEST_ENTRY;

/// How long the slow disks that precede an outage last.
const SLOW_TIME: Duration = Duration::from_secs(3);

/// Repeats outages until the future is dropped.
pub(super) async fn run(world: &'static World) {
    let plan = &world.plan;
    loop {
        // The short intervals interrupt the recovery from the previous outage.
        sleep(millis(0..=pick(&[4_000, 20_000, 30_000]))).await;
        if plan.has(SlowDisk) && one_in(2) {
            for id in sample(plan.brokers.clone(), pick(&[1, 2])) {
                faults::inject(world, world.node(id), SlowDisk, SLOW_TIME);
            }
        }
        if one_in(3) && timeout(Duration::from_secs(10), isr_change()).await.is_ok() {
            count("power outages after an ISR change");
        }
        world.start_burst();
        sleep((8 * plan.latency + 2 * plan.fsync_time).mul_f64(fastrand::f64())).await;
        cut_power(world);
    }
}

/// Waits until a controller stores a change of an ISR.
async fn isr_change() {
    let mut entries = NEWEST_ENTRY.subscribe();
    let changes_isr = |record: &MetadataRecord| matches!(record, MetadataRecord::PartitionChange(it) if it.isr.is_some());
    while entries.changed().await.is_ok() {
        if decode_entry(&entries.borrow().data).unwrap_or_default().iter().any(changes_isr) {
            return;
        }
    }
}

fn cut_power(world: &World) {
    let victim = world.node(world.any_broker());
    let loses_disk =
        world.plan.has(ReplaceNode) && faults::is_tolerated(world, victim, ReplaceNode);
    tracing::info!("Fault on all nodes: PowerOutage");
    count("power outages");
    if loses_disk {
        count("power outages with a lost disk");
        faults::stop(world, victim, ReplaceNode);
    }
    for node in &world.nodes {
        node.down_until.set(kernel::now() + millis(0..=pick(&[500, 500, 8_000])));
        faults::stop(world, node, PowerFailure);
    }
}
