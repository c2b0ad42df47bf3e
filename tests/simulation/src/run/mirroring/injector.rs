//! Injects a few faults into each step, in both clusters and between them. Their number is limited, so every step must end.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use controller::MetadataRecord;
use controller::encoding::decode_entry;
use controller::features::tier::image::TierRecord;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::kernel::{self, Conditions, MachineId};
use crate::machine::STORED_ENTRY;
use crate::run::operator::Operator;
use crate::run::plan::Feature::{
    ElectLeaders, MoveBetweenDisks, NetworkPartition, Reassign, RestoreNode,
};
use crate::run::random::{millis, one_in, pick, sample};
use crate::run::report::count;
use crate::run::world::World;
use crate::run::{faults, health};

pub(in crate::run) struct Injector {
    /// The number of faults so far.
    pub(super) injected: Cell<usize>,
    worlds: [&'static World; 2],
    /// The remaining faults of this step at random times.
    at_random: Cell<usize>,
    /// The remaining faults of this step that follow a step of a mirror or a restore in the metadata.
    at_changes: Cell<usize>,
}

impl Injector {
    pub(in crate::run) fn start(worlds: [&'static World; 2]) -> Rc<Self> {
        let (injected, at_random, at_changes) = Default::default();
        let injector = Rc::new(Self { injected, worlds, at_random, at_changes });
        spawn_local(injector.clone().disturb_at_random());
        spawn_local(injector.clone().disturb_changes());
        injector
    }

    /// Starts the faults of a step.
    pub(in crate::run) fn arm(&self) {
        // A long delay could carry a request of the operator into the next cutover.
        let conditions = faults::conditions(self.worlds[0]);
        kernel::set_conditions(Conditions { delay_probability: 0.0, ..conditions });
        self.at_random.set(pick(&[0, 1, 1, 2]));
        self.at_changes.set(pick(&[1, 1, 2]));
    }

    /// Ends all faults, and waits until both clusters have recovered.
    pub(in crate::run) async fn repair(&self) {
        self.at_random.set(0);
        self.at_changes.set(0);
        self.worlds.into_iter().for_each(faults::end_all);
        for world in self.worlds {
            health::wait_for_recovery(world).await;
            world.degraded_node.take();
        }
    }

    /// Backs up the nodes that have no backup. It can be restored several cutovers later.
    pub(super) fn take_backups(&self) {
        let worlds = self.worlds.iter().filter(|world| world.plan.has(RestoreNode));
        for node in worlds.flat_map(|world| &world.nodes) {
            node.backup.borrow_mut().get_or_insert_with(|| node.machine.backup());
        }
    }

    /// Moves a leader or a replica in each cluster. Both must have all topics.
    pub(super) fn move_partitions(&self) {
        for world in self.worlds {
            let actions = world.plan.enabled(&[Reassign, ElectLeaders, MoveBetweenDisks]);
            let Some(action) = sample(actions, 1).pop() else { continue };
            spawn_local(async move {
                sleep(millis(0..=3_000)).await;
                _ = Operator::new(world).act(action).await;
            });
        }
    }

    async fn disturb_at_random(self: Rc<Self>) {
        loop {
            sleep(millis(0..=3_000)).await;
            self.worlds.into_iter().for_each(World::start_burst);
            self.disturb(&self.at_random, pick(&self.worlds)).await;
        }
    }

    /// Each step of a cutover or a restore is a metadata record, and is too short for faults at random times.
    async fn disturb_changes(self: Rc<Self>) {
        let mut entries = STORED_ENTRY.subscribe();
        while entries.changed().await.is_ok() {
            let (node, entry) = entries.borrow().clone();
            let records = decode_entry(&entry.data).unwrap_or_default();
            let change = records.iter().find(|it| {
                use TierRecord::{RestoredTopic, Restoring};
                matches!(
                    it,
                    MetadataRecord::Mirror(_)
                        | MetadataRecord::Tier(Restoring(_) | RestoredTopic(_))
                )
            });
            let Some(change) = change else { continue };
            tracing::debug!("Node {node} has stored entry {} with {change:?}", entry.index);
            let own = usize::from(self.worlds[1].plan.nodes().contains(&node));
            // Every node stores the entry.
            if one_in(1 + self.worlds[own].nodes.len() as u32) {
                let world = self.worlds[if one_in(5) { 1 - own } else { own }];
                self.disturb(&self.at_changes, world).await;
            }
        }
    }

    async fn disturb(&self, remaining: &Cell<usize>, world: &'static World) {
        let plan = &world.plan;
        sleep((3 * (plan.latency + plan.fsync_time)).mul_f64(fastrand::f64())).await;
        let Some(fault) = sample(plan.enabled(faults::FAULTS), 1).pop() else { return };
        if remaining.replace(remaining.get().saturating_sub(1)) == 0 {
            return;
        }
        self.injected.update(|injected| injected + 1);
        let duration = millis(0..=pick(&[1_000, 4_000, 12_000]));
        let victims = sample(plan.nodes(), pick(&[1, 1, 1, usize::MAX]));
        if plan.has(NetworkPartition) && one_in(4) {
            count("faults between the clusters");
            return disconnect(world, &victims, duration);
        }
        count("faults within a cluster");
        for id in victims {
            let node = world.node(id);
            let down_until = world.node(id).down_until.get();
            faults::inject(world, node, fault, duration);
            // The source stays down throughout some failovers.
            node.down_until.update(|until| until.max(down_until));
        }
    }
}

/// Drops the segments from some nodes of `world` to the other cluster. A duration of zero restores the links.
pub(super) fn disconnect(world: &World, nodes: &[MachineId], duration: Duration) {
    tracing::info!("Blocking the links from {nodes:?} to the other cluster for {duration:?}");
    let until = kernel::now() + duration;
    for &from in nodes {
        for &to in &world.plan.peer_brokers {
            kernel::hardware(from, |hardware| hardware.blocked_until.insert((to, None), until));
        }
    }
}
