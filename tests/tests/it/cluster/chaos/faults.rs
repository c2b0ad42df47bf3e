//! The faults of the chaos test: how each is injected into one node, noticed by the others, and healed.

use std::time::{Duration, Instant};

use seeded_rng::SeededRng;
use tests::cluster::{Cluster, NODES};
use tests::disk::{Frozen, LoopDisk};
use tests::history::clients::Clients;

use super::damage::Damage;
use super::membership::{self, Assignment};

/// The sizes of a clock jump, in seconds. Kafka gets only the first. Its timers use the wall clock, so they stop for as long
/// as it was set back.
const CLOCK_JUMPS: [i64; 3] = [10, 24 * 60 * 60, 24 * 60 * 60];

/// How long a fault lasts that Kafka's clients need not overcome. It is longer than the failure detection timeouts.
const KAFKA_OUTAGE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGTERM.
    Stop,
    /// SIGSTOP: the node keeps its connections and later resumes as an outdated leader.
    Freeze,
    /// The node loses everything that it has not fsynced.
    PowerFailure,
    /// The node returns with an empty directory.
    Wipe,
    /// A bit flips in a segment while the node is stopped.
    FlipBit,
    /// A segment loses its end while the node is stopped.
    Truncate,
    /// All writes to the node's disk block.
    HungDisk,
    /// The node's wall clock jumps forward, and back when it is healed.
    ClockAhead,
    /// The node's wall clock jumps back, and forward when it is healed.
    ClockBehind,
    /// Neither nodes nor clients reach the node.
    CutOff,
    /// Clients reach the node, but the other nodes do not.
    Isolate,
    /// The node and the next one reach only each other and the clients.
    Split,
    /// The node's packets to one other node are dropped.
    DropPackets,
    /// The node's link is slow.
    SlowDown,
    /// All replicas are moved off the node, and are moving back during the other faults.
    Reassign,
    /// The node leaves the voters of the metadata quorum, and is added again.
    RemoveVoter,
    /// The node is drained, removed as a voter and unregistered. An empty node then takes its place.
    Replace,
}

impl Fault {
    pub(super) const ALL: [Self; 18] = [
        Self::Kill,
        Self::Stop,
        Self::Freeze,
        Self::PowerFailure,
        Self::Wipe,
        Self::FlipBit,
        Self::Truncate,
        Self::HungDisk,
        Self::ClockAhead,
        Self::ClockBehind,
        Self::CutOff,
        Self::Isolate,
        Self::Split,
        Self::DropPackets,
        Self::SlowDown,
        Self::Reassign,
        Self::RemoveVoter,
        Self::Replace,
    ];

    pub(super) fn damages_file(self) -> bool {
        matches!(self, Self::FlipBit | Self::Truncate)
    }

    pub(super) fn loses_durable_data(self) -> bool {
        self == Self::Wipe || self.damages_file()
    }

    pub(super) fn loses_data(self) -> bool {
        self == Self::PowerFailure || self.loses_durable_data()
    }

    pub(super) fn changes_membership(self) -> bool {
        matches!(self, Self::Reassign | Self::RemoveVoter | Self::Replace)
    }

    fn stops_node(self) -> bool {
        self.loses_data() || matches!(self, Self::Kill | Self::Stop | Self::Replace)
    }

    /// Returns the name in histories and reports, such as `power-failure`.
    pub(super) fn name(self) -> String {
        let words = format!("{self:?}").chars().fold(String::new(), |name, letter| {
            if letter.is_uppercase() {
                format!("{name}-{letter}")
            } else {
                format!("{name}{letter}")
            }
        });
        words[1..].to_lowercase()
    }
}

/// A fault of the current round, with the state that its healing needs.
pub(super) struct Injected {
    fault: Fault,
    id: i32,
    frozen: Option<Frozen>,
    damage: Option<Damage>,
    /// The replicas before a reassignment.
    original: Option<Assignment>,
}

/// The nodes, their disks in the same order, and their clients.
pub(super) struct Machines<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) disks: &'a [LoopDisk],
    pub(super) clients: &'a mut Clients,
}

impl Machines<'_> {
    pub(super) fn inject(&mut self, fault: Fault, id: i32, mut numbers: SeededRng) -> Injected {
        let start = Instant::now();
        let next = self.next(id);
        let cluster = &mut *self.cluster;
        let disk = &self.disks[usize::try_from(id).unwrap() - 1];
        let jump =
            CLOCK_JUMPS[if cluster.is_kafka() { 0 } else { numbers.index(CLOCK_JUMPS.len()) }];
        let mut injected = Injected { fault, id, frozen: None, damage: None, original: None };
        match fault {
            Fault::Kill => cluster.kill(id),
            Fault::Stop => cluster.stop(id),
            Fault::Freeze => cluster.freeze(id),
            Fault::PowerFailure => {
                cluster.kill(id);
                disk.cut_power();
                disk.restore_power();
            }
            Fault::Wipe => {
                cluster.kill(id);
                cluster.wipe(id);
            }
            Fault::FlipBit | Fault::Truncate => {
                cluster.stop(id);
                let damage =
                    if fault == Fault::FlipBit { Damage::flip_bit } else { Damage::truncate };
                injected.damage = Some(damage(&cluster.data_of(id), &mut numbers));
            }
            Fault::HungDisk => injected.frozen = Some(disk.freeze()),
            Fault::ClockAhead => cluster.clock_of(id).set(jump),
            Fault::ClockBehind => cluster.clock_of(id).set(-jump),
            Fault::CutOff => cluster.network().disconnect(id),
            Fault::Isolate => cluster.network().isolate(id),
            Fault::Split => {
                for other in cluster.nodes().into_iter().filter(|other| ![id, next].contains(other))
                {
                    cluster.network().drop_packets(id, other);
                    cluster.network().drop_packets(next, other);
                }
            }
            Fault::DropPackets => cluster.network().drop_packets(id, next),
            Fault::SlowDown => cluster.network().slow_down(id),
            Fault::Reassign => {
                let original = membership::drain(cluster, id, &mut numbers);
                membership::start_reassignment(cluster, &original);
                injected.original = Some(original);
            }
            Fault::RemoveVoter => membership::remove_voter(cluster, id),
            Fault::Replace => {
                injected.original = Some(membership::drain(cluster, id, &mut numbers));
                membership::remove_voter(cluster, id);
                cluster.stop(id);
                membership::unregister_broker(cluster, id);
                cluster.wipe(id);
            }
        }
        self.clients.record_fault(format!("start-{}", fault.name()), id, start);
        injected
    }

    /// Waits until the cluster has reacted to a fault, which must be the only one.
    pub(super) fn wait_for_failover(&self, injected: &Injected) {
        let Injected { fault, id, .. } = *injected;
        match fault {
            // A node that cannot respond holds its clients until their own request timeout.
            Fault::Freeze | Fault::CutOff => return self.cluster.wait_until_fenced(id),
            // Kafka keeps a leader that has a hung disk or unreachable followers, so there is no event to wait for.
            Fault::HungDisk | Fault::Isolate | Fault::Split | Fault::DropPackets
                if self.cluster.is_kafka() =>
            {
                return std::thread::sleep(KAFKA_OUTAGE);
            }
            Fault::HungDisk | Fault::Isolate => {
                self.cluster.wait_until_under_replicated(self.next(id));
            }
            // A partition with two replicas in the minority may have too few in-sync replicas until the split ends.
            Fault::Split if self.disks.len() > NODES.len() => {
                return self.cluster.wait_until_under_replicated(self.next(self.next(id)));
            }
            _ => {}
        }
        self.clients.wait_for_progress();
    }

    /// Ends a fault. A node that it starts may have to wait for the others before it serves.
    pub(super) fn heal(&mut self, injected: &mut Injected) {
        let fault = injected.fault;
        let id = injected.id;
        let start = Instant::now();
        match fault {
            Fault::Kill
            | Fault::Stop
            | Fault::PowerFailure
            | Fault::Wipe
            | Fault::FlipBit
            | Fault::Truncate
            | Fault::Replace => self.cluster.launch(id),
            Fault::Freeze => self.cluster.thaw(id),
            Fault::HungDisk => injected.frozen = None,
            Fault::ClockAhead | Fault::ClockBehind => self.cluster.clock_of(id).set(0),
            Fault::CutOff | Fault::Isolate | Fault::DropPackets | Fault::SlowDown => {
                self.cluster.network().heal(id);
            }
            Fault::Split => {
                [id, self.next(id)].into_iter().for_each(|id| self.cluster.network().heal(id))
            }
            Fault::Reassign | Fault::RemoveVoter => {}
        }
        if !fault.changes_membership() {
            self.clients.record_fault(format!("stop-{}", fault.name()), id, start);
        }
    }

    /// Completes the healing that needs a quorum, once all faults of the round have ended.
    pub(super) fn wait_for_recovery(&mut self, round: &[Injected]) {
        for injected in round.iter().filter(|injected| injected.fault.stops_node()) {
            self.cluster.wait_until_serving(injected.id);
        }
        for &Injected { fault, id, ref damage, ref original, .. } in round {
            let start = Instant::now();
            // Barnabas must replace the voter of a wiped node by itself.
            let is_replaced = fault == Fault::Wipe && self.cluster.is_kafka();
            if is_replaced {
                membership::remove_voter(self.cluster, id);
            }
            if is_replaced || matches!(fault, Fault::RemoveVoter | Fault::Replace) {
                membership::add_voter(self.cluster, id);
            }
            if let Some(original) = original {
                membership::reassign(self.cluster, original);
            }
            if let Some(damage) = damage {
                damage.wait_for_repair();
            }
            if fault.changes_membership() {
                self.clients.record_fault(format!("stop-{}", fault.name()), id, start);
            }
        }
    }

    fn next(&self, id: i32) -> i32 {
        id % i32::try_from(self.disks.len()).unwrap() + 1
    }
}
