//! Injects overlapping faults at random times.
//!
//! The faults stay within docs/operate/durability.md, so that every loss of a record is a bug: only one machine at a time
//! loses its disks or, unless every replica fsyncs, its page cache.

use std::time::Duration;

use controller::MetadataRecord;
use controller::encoding::decode_entry;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::client::Client;
use super::health;
use super::node::Node;
use super::plan::{BROKER_PORT, CONTROLLER_PORT, Feature, Feature::*};
use super::random::{millis, one_in, pick, sample};
use super::report::LAST_LOGGER;
use super::world::{Phase, World};
use crate::kernel::{self, CLIENTS, Conditions, MachineId};
use crate::machine::{BucketFaults as BucketState, DiskFaults, NEWEST_ENTRY};

const FAULT_TIME: Duration = Duration::from_secs(60);

const HOUR_MS: i64 = 3_600_000;

/// Some are listed twice, because they interrupt the most protocols.
pub(super) const FAULTS: &[Feature] = &[
    Shutdown,
    Kill,
    Kill,
    PowerFailure,
    PowerFailure,
    Pause,
    NetworkPartition,
    NetworkPartition,
    SlowDisk,
    HungDisk,
    FullDisk,
    FailingDisk,
    ClockJump,
    BucketFaults,
    ReplaceNode,
    RestoreNode,
    DamageFile,
    DamageFile,
    CorruptMetadata,
];

/// Selects the faults of the network and the scheduler.
pub(super) fn conditions(world: &World) -> Conditions {
    let probability =
        |feature, choices: &[f64]| if world.plan.has(feature) { pick(choices) } else { 0.0 };
    Conditions {
        latency: world.plan.latency,
        delay_probability: probability(UnreliableNetwork, &[0.001, 0.01]),
        reset_probability: probability(UnreliableNetwork, &[0.001, 0.01]),
        has_late_requests: world.plan.has(UnreliableNetwork) && one_in(2),
        preemption_probability: probability(Preemption, &[0.01, 0.1]),
    }
}

pub(super) async fn run(world: &'static World) {
    kernel::set_conditions(conditions(world));
    let faults = async {
        tokio::join!(
            inject_all(world),
            disturb_new_leaders(world),
            track_degraded_node(world),
            take_backups(world)
        )
    };
    _ = timeout(FAULT_TIME, faults).await;
}

/// Repairs everything, and restarts the stopped nodes.
pub(super) fn end_all(world: &World) {
    kernel::set_conditions(Conditions { latency: world.plan.latency, ..Conditions::default() });
    for id in world.plan.nodes().chain([CLIENTS]) {
        kernel::hardware(id, |hardware| {
            hardware.clock_error_ms = 0;
            hardware.blocked_until.clear();
        });
    }
    for node in &world.nodes {
        if node.has_failed_disk.get() {
            node.power_off();
        }
        node.down_until.take();
        node.machine.disks.iter().for_each(|disk| *disk.faults.lock() = DiskFaults::default());
        *node.machine.bucket_faults.lock() = BucketState::default();
    }
}

async fn inject_all(world: &'static World) {
    let mut faults = world.plan.enabled(FAULTS);
    if world.plan.has(DataLoss) {
        // These runs skip most checks, so they are useful only if they do lose data.
        faults.extend(world.plan.enabled(&[ReplaceNode, RestoreNode]).repeat(faults.len()));
    }
    if faults.is_empty() {
        return;
    }
    loop {
        let first = next_opportunity(world).await;
        let others = world.plan.nodes().filter(|id| *id != first);
        let others = sample(others, pick(&[0, 0, 0, 0, 1, usize::MAX]));
        let fault = pick(&faults);
        let is_staggered = one_in(3);
        for id in [first].into_iter().chain(others) {
            let longest_ms = pick(&[1_000, 8_000, 20_000]);
            inject(world, world.node(id), fault, millis(0..=longest_ms));
            if is_staggered {
                sleep(millis(0..=2_000)).await;
            }
        }
    }
}

/// Waits for a moment at which something is in progress, and returns the node to disturb.
async fn next_opportunity(world: &World) -> MachineId {
    let interval = millis(0..=if one_in(5) { 500 } else { world.plan.fault_interval_ms });
    if one_in(3) {
        _ = timeout(interval, world.operator_acts.notified()).await;
    } else {
        sleep(interval).await;
    }
    let mut logger = LAST_LOGGER.subscribe();
    let mut victim = fastrand::i32(world.plan.nodes());
    world.start_burst();
    for _ in 0..pick(&[0, 0, 0, 1, 2, 4]) {
        if timeout(Duration::from_secs(1), logger.changed()).await.is_ok() && one_in(2) {
            victim = *logger.borrow();
        }
    }
    sleep((2 * world.plan.latency + world.plan.fsync_time).mul_f64(fastrand::f64())).await;
    victim
}

/// Interrupts brokers while they take over a partition. That takes milliseconds, so faults at random times miss it.
async fn disturb_new_leaders(world: &'static World) {
    let faults = world.plan.enabled(&[Kill, PowerFailure, PowerFailure, Pause, NetworkPartition]);
    if faults.is_empty() || one_in(2) {
        return;
    }
    let mut entries = NEWEST_ENTRY.subscribe();
    while entries.changed().await.is_ok() {
        let records = decode_entry(&entries.borrow().data).unwrap_or_default();
        let leaders = records.iter().filter_map(|record| match record {
            // Most elections follow from other faults, and would crowd out those of reassignments.
            MetadataRecord::PartitionChange(it) if it.replicas.is_some() || one_in(20) => {
                it.leader?
            }
            _ => None,
        });
        let Some(leader) = sample(leaders, 1).pop() else { continue };
        sleep(world.plan.latency.mul_f64(fastrand::f64() * fastrand::f64())).await;
        inject(world, world.node(leader.0), pick(&faults), millis(0..=4_000));
        sleep(millis(0..=world.plan.fault_interval_ms)).await;
        entries.mark_unchanged();
    }
}

pub(super) fn inject(
    world: &'static World,
    node: &'static Node,
    fault: Feature,
    duration: Duration,
) {
    let fault = if is_tolerated(world, node, fault) { fault } else { Kill };
    tracing::info!("Fault on node {}: {fault:?} for {duration:?}", node.id);
    let until = kernel::now() + duration;
    let disk = pick(&node.machine.disks);
    match fault {
        Pause => {
            kernel::wait_until_idle();
            kernel::hardware(node.id, |hardware| hardware.paused_until = until);
        }
        NetworkPartition => partition(world, node.id, until),
        SlowDisk => {
            let mut faults = disk.faults.lock();
            faults.slow_until = until;
            faults.slow_fsync_time = millis(100..=4_000);
        }
        HungDisk => disk.faults.lock().hung_until = until,
        // A node cannot format a full disk, and exits.
        FullDisk if !disk.is_formatted() => {}
        FullDisk => {
            let mut faults = disk.faults.lock();
            // Another program must not take the reserve that the node has released.
            if faults.full_until < kernel::now() {
                faults.free_bytes = disk.released_bytes().max(pick(&[0, 2_000, 3 << 20, 20 << 20]));
            }
            faults.full_until = until + duration;
        }
        FailingDisk => {
            note_loss(world, node);
            node.has_failed_disk.set(true);
            disk.faults.lock().error_probability = pick(&[0.02, 1.0]);
            after(world, duration, || {
                if node.has_failed_disk.get() {
                    let reboots = one_in(3);
                    tracing::info!(reboots, "Repairing the disk of node {}", node.id);
                    if reboots { node.power_off() } else { node.repair_disks() }
                }
            });
        }
        ClockJump => {
            let set = |error_ms| kernel::hardware(node.id, |it| it.clock_error_ms = error_ms);
            set(pick(&[-200, -2, 2, 200, 200, 20_000]) * HOUR_MS);
            after(world, duration, move || set(0));
        }
        BucketFaults => {
            let BucketState { slow_until, failing_until, full_until } =
                &mut *node.machine.bucket_faults.lock();
            *sample([slow_until, failing_until, full_until], 1).remove(0) = until + duration;
        }
        _ => {
            node.down_until.set(until);
            stop(world, node, fault);
        }
    }
}

pub(super) fn stop(world: &World, node: &Node, fault: Feature) {
    match fault {
        Shutdown => return node.shut_down(),
        Kill => node.kill(),
        DamageFile => {
            note_loss(world, node);
            node.is_damage_pending.set(true);
            return if one_in(2) { node.shut_down() } else { node.power_off() };
        }
        _ => {
            note_loss(world, node);
            node.power_off();
        }
    }
    match fault {
        Kill if one_in(2) => node.machine.remount(),
        ReplaceNode => {
            node.backup.take();
            let disks = sample(0..world.plan.disks, pick(&[1, 2]));
            tracing::info!("Replacing the disks {disks:?} of node {}", node.id);
            disks.into_iter().for_each(|index| node.machine.replace_disk(index));
        }
        CorruptMetadata => node.machine.corrupt_metadata(),
        RestoreNode => node.machine.restore(node.backup.take().expect("the fault is tolerated")),
        _ => {}
    }
}

/// Returns whether the documented guarantees cover a fault at this time.
pub(super) fn is_tolerated(world: &World, node: &Node, fault: Feature) -> bool {
    let plan = &world.plan;
    let is_only_loss = world.degraded_node.get().is_none_or(|id| id == node.id);
    let has_copies =
        (plan.min_insync_replicas > 1 || plan.has(DataLoss)) && plan.voters != (node.id..=node.id);
    match fault {
        PowerFailure => is_only_loss || plan.fsyncs_every_replica() || plan.has(DataLoss),
        FailingDisk => is_only_loss,
        ReplaceNode => is_only_loss && has_copies,
        // A second damaged file could destroy the evidence of the first, and `DataLoss` could remove the intact copies.
        DamageFile => {
            world.degraded_node.get().is_none()
                && plan.min_insync_replicas > 1
                && !plan.has(DataLoss)
        }
        CorruptMetadata => is_only_loss && plan.voters.clone().count() > 1,
        RestoreNode => is_only_loss && has_copies && node.backup.borrow().is_some(),
        _ => true,
    }
}

fn note_loss(world: &World, node: &Node) {
    world.degraded_node.update(|degraded| degraded.or(Some(node.id)));
    world.ledger.borrow_mut().discount_replicas_of(node.id);
}

/// Blocks some links of a node, in one or both directions.
fn partition(world: &World, id: MachineId, until: Duration) {
    let others =
        world.plan.nodes().filter(|other| *other != id).chain(one_in(4).then_some(CLIENTS));
    let others = sample(others, pick(&[1, usize::MAX, usize::MAX]));
    let port = pick(&[None, None, None, Some(BROKER_PORT), Some(CONTROLLER_PORT)]);
    let (outgoing, incoming) = pick(&[(true, true), (true, true), (true, false), (false, true)]);
    tracing::info!(?others, ?port, outgoing, incoming, "Blocking links of node {id}");
    for other in others {
        for (from, to) in
            [outgoing.then_some((id, other)), incoming.then_some((other, id))].into_iter().flatten()
        {
            kernel::hardware(from, |hardware| hardware.blocked_until.insert((to, port), until));
        }
    }
}

fn after(world: &'static World, delay: Duration, repair: impl FnOnce() + 'static) {
    spawn_local(async move {
        sleep(delay).await;
        if world.is_before(Phase::Recovery) {
            repair();
        }
    });
}

async fn track_degraded_node(world: &World) {
    let mut client = Client::new(1_000);
    loop {
        sleep(millis(300..=900)).await;
        if let Some(id) = world.degraded_node.get()
            && world.node(id).is_running()
            && health::check_node(world, &mut client, id).await.is_ok()
        {
            tracing::info!("Node {id} has recovered");
            world.degraded_node.take();
        }
    }
}

async fn take_backups(world: &World) {
    while world.plan.has(RestoreNode) {
        sleep(millis(1_000..=15_000)).await;
        for node in world.nodes.iter().filter(|node| world.degraded_node.get() != Some(node.id)) {
            node.backup.borrow_mut().get_or_insert_with(|| {
                tracing::info!("Taking a backup of node {}", node.id);
                node.machine.backup()
            });
        }
    }
}
