//! Cuts the power of all machines at the same instant, which only a plan that fsyncs on every replica survives.
//!
//! The controller then elects the most complete log, which would hide a replica that lacks an acknowledged record. An
//! outage therefore often destroys the disks of one machine too.

use std::time::Duration;

use controller::MetadataRecord;
use controller::encoding::decode_entry;
use controller::image::record::PartitionChange;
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

/// How long a broker's disks stay slow, so that leaders mark its replicas before an outage.
const MARK_TIME: Duration = Duration::from_secs(15);

/// Repeats outages until the future is dropped.
pub(super) async fn run(world: &'static World) {
    let plan = &world.plan;
    loop {
        // The short intervals interrupt the recovery from the previous outage.
        sleep(millis(0..=pick(&[4_000, 20_000, 30_000]))).await;
        if plan.has(SlowDisk) && plan.replication_factor > 2 && one_in(3) {
            slow_down_until_marked(world).await;
        } else if plan.has(SlowDisk) && one_in(2) {
            for id in sample(plan.brokers.clone(), pick(&[1, 2])) {
                faults::inject(world, world.node(id), SlowDisk, SLOW_TIME);
            }
        }
        let isr_change = partition_change(|it| it.isr.is_some());
        if one_in(3) && timeout(Duration::from_secs(10), isr_change).await.is_ok() {
            count("power outages after an ISR change");
        }
        world.start_burst();
        sleep((8 * plan.latency + 2 * plan.fsync_time).mul_f64(fastrand::f64())).await;
        cut_power(world);
    }
}

/// Slows the disks of one broker down, and waits until commits skip their fsyncs. Sometimes another broker then fails, so
/// that the outage interrupts the clearing of the marks.
async fn slow_down_until_marked(world: &'static World) {
    let slow = world.node(world.any_broker());
    tracing::info!("Fault on node {}: SlowDisk until its replicas are marked", slow.id);
    for disk in &slow.machine.disks {
        let mut faults = disk.faults.lock();
        faults.slow_until = kernel::now() + MARK_TIME;
        faults.slow_fsync_time = millis(100..=600);
    }
    let mark = partition_change(|it| it.slow_replica.flatten().is_some());
    if timeout(MARK_TIME, mark).await.is_ok() {
        count("power outages with a slow replica");
        sleep(millis(0..=2_000)).await;
        if one_in(4) {
            faults::inject(world, world.node(world.any_broker()), PowerFailure, SLOW_TIME);
            sleep(millis(0..=1_000)).await;
        }
    }
}

/// Waits until a controller stores a matching change of a partition.
async fn partition_change(is_awaited: fn(&PartitionChange) -> bool) {
    let mut entries = NEWEST_ENTRY.subscribe();
    let is_match = |record: &MetadataRecord| matches!(record, MetadataRecord::PartitionChange(it) if is_awaited(it));
    while entries.changed().await.is_ok() {
        if decode_entry(&entries.borrow().data).unwrap_or_default().iter().any(is_match) {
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
