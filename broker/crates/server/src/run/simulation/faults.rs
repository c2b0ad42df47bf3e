//! The fault schedule. Each fault lasts longer than the time to the next one, so faults overlap.

use std::rc::Rc;
use std::time::Duration;

use controller::Command;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::machine::Stop;
use super::network::{Block, CLIENTS, CONTROLLER};
use super::world::World;

const ROUNDS: usize = 7;
const INTERVAL_MAX_MS: usize = 2_500;
const DURATION_MAX_MS: usize = 5_000;

/// Long enough for a new leader to be elected and to upload.
const ISOLATION_MIN: Duration = Duration::from_secs(4);

impl World {
    /// Injects faults, and returns when the network works again. Stopped nodes restart by themselves.
    pub(super) async fn inject_faults(self: &Rc<Self>) {
        let mut data_losses_left = self.scenario.data_losses_max;
        if self.schedule.is_some() && data_losses_left > 0 && self.one_in(2) {
            data_losses_left -= 1;
            self.restore_after_compaction().await;
        }
        self.network.is_faulty.set(true);
        self.update_store_faults();
        for _ in 0..ROUNDS {
            sleep(self.up_to(INTERVAL_MAX_MS)).await;
            let node = self.below(self.scenario.nodes);
            if self.scenario.data_losses_max > 0 && self.one_in(3) {
                self.back_up(self.below(self.scenario.nodes));
            }
            if self.scenario.is_tiered {
                self.inject_tier_faults();
            }
            if self.scenario.elects_uncleanly && self.one_in(5) {
                self.leave_only_a_stale_node(node).await;
            }
            match self.below(20) {
                0..5 => self.stop_node(node, &mut data_losses_left),
                5..9 => self.stop_most_nodes(node, &mut data_losses_left).await,
                9..15 => self.partition_network(node),
                15 => {
                    tracing::info!("FAULT: node {node} is fenced although it may be running");
                    self.fence(node);
                }
                16 => {
                    tracing::info!("FAULT: another controller takes over");
                    self.controller.fail_over();
                }
                17 => self.set_min_isr(1 + self.below(3)),
                _ => drop(self.submit(&Command::TendPartitions { prefer: true })),
            }
        }
        sleep(self.up_to(INTERVAL_MAX_MS)).await;
        tracing::info!("FAULT: no more faults from here on");
        self.network.is_faulty.set(false);
        self.update_store_faults();
        self.network.unblock(|_| true);
    }

    fn stop_node(self: &Rc<Self>, node: usize, data_losses_left: &mut usize) {
        let has_backup = self.machines[node].borrow().backup.is_some();
        let how = match self.below(if *data_losses_left > 0 { 12 } else { 6 }) {
            0..3 => Stop::Clean,
            3..5 => Stop::Kill,
            5 => Stop::KillSameBoot,
            6..8 if has_backup => Stop::Restore,
            8 => Stop::Wipe,
            _ => Stop::PowerCut,
        };
        *data_losses_left -= usize::from(how.loses_data());
        let downtime = self.up_to(if self.one_in(2) { 500 } else { DURATION_MAX_MS });
        self.stop(node, how, downtime);
        if how != Stop::Clean && self.one_in(2) {
            // The controller notices the closed connection and does not wait for the session to expire.
            self.fence(node);
        }
    }

    /// Restores a node from a backup that is older than several cleanings during which all replicas were in sync.
    async fn restore_after_compaction(self: &Rc<Self>) {
        let node = self.below(self.scenario.nodes);
        sleep(Duration::from_secs(2)).await;
        self.back_up(node);
        sleep(Duration::from_secs(4) + self.up_to(DURATION_MAX_MS)).await;
        self.stop(node, Stop::Restore, self.up_to(500));
    }

    /// Stops several nodes at once or in quick succession, each in its own way.
    async fn stop_most_nodes(self: &Rc<Self>, first: usize, data_losses_left: &mut usize) {
        let nodes = self.scenario.nodes;
        let pause_max_ms = [0, 30, 600][self.below(3)];
        for node in (first..first + nodes - self.below(2)).map(|node| node % nodes) {
            self.stop_node(node, data_losses_left);
            sleep(Duration::from_millis(self.below(pause_max_ms) as u64)).await;
        }
    }

    /// Isolates `node` while the others upload records that it lacks, and then stops them, so that it is elected.
    async fn leave_only_a_stale_node(self: &Rc<Self>, node: usize) {
        tracing::info!("FAULT: node {node} is isolated, and then the only running node");
        let others = (0..self.scenario.nodes).filter(|other| *other != node);
        let both_ways = |other| [(node, other), (other, node)];
        let links = others.clone().chain([CONTROLLER]).flat_map(both_ways);
        let blocks =
            Vec::from_iter(links.map(|(from, to)| Block { from, to, holds_responses: true }));
        self.network.block(&blocks);
        sleep(ISOLATION_MIN + self.up_to(DURATION_MAX_MS)).await;
        for other in others {
            self.stop(other, Stop::Kill, self.up_to(DURATION_MAX_MS));
            self.fence(other);
        }
        self.network.unblock(|block| blocks.contains(block));
    }

    /// Holds the traffic between `node` and some other addresses, in one or both directions.
    fn partition_network(self: &Rc<Self>, node: usize) {
        let brokers = (0..self.scenario.nodes).filter(|other| *other != node);
        let mut others: Vec<usize> = brokers.chain([CONTROLLER, CLIENTS]).collect();
        match self.below(4) {
            0 => others.retain(|other| *other != CLIENTS),
            1 => others.retain(|other| *other < CONTROLLER),
            _ => others.retain(|_| self.one_in(2)),
        }
        let (direction, holds_responses) = (self.below(3), !self.one_in(3));
        let mut blocks = Vec::new();
        for other in others {
            blocks.extend((direction != 0).then_some(Block {
                from: node,
                to: other,
                holds_responses,
            }));
            blocks.extend((direction != 1).then_some(Block {
                from: other,
                to: node,
                holds_responses,
            }));
        }
        let duration = self.up_to(DURATION_MAX_MS);
        tracing::info!("FAULT: network partition for {duration:?}: {blocks:?}");
        self.network.block(&blocks);
        let world = self.clone();
        spawn_local(async move {
            sleep(duration).await;
            world.network.unblock(|block| blocks.contains(block));
        });
    }
}
