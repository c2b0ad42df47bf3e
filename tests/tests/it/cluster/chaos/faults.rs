//! The faults of the chaos test: how each is injected into one node, noticed by the others, and healed.

use tests::cluster::{Cluster, NODES};
use tests::disk::{Frozen, LoopDisk};
use tests::history::clients::Clients;

use super::PROGRESS;

/// In seconds.
const A_DAY: i64 = 24 * 60 * 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGTERM.
    Stop,
    /// SIGSTOP: the node keeps its connections and later resumes as an outdated leader.
    Freeze,
    /// The node returns with an empty directory.
    Wipe,
    /// The node's wall clock is a day ahead.
    Clock,
    /// The node loses everything that it has not fsynced.
    PowerFailure,
    /// All writes to the node's disk block.
    HungDisk,
    /// Neither nodes nor clients reach the node.
    CutOff,
    /// Clients reach the node, but the other nodes do not.
    Isolate,
    /// The node's packets to one other node are dropped.
    DropPackets,
    /// The node's link is slow.
    SlowDown,
}

impl Fault {
    /// The faults that a round chooses from. Kills and clean shutdowns appear twice, because their overlap
    /// with a power failure tests the choice of the next leader.
    pub(super) const CHOICES: [Self; 14] = [
        Self::Kill,
        Self::Kill,
        Self::Stop,
        Self::Stop,
        Self::Freeze,
        Self::Wipe,
        Self::Clock,
        Self::PowerFailure,
        Self::PowerFailure,
        Self::HungDisk,
        Self::CutOff,
        Self::Isolate,
        Self::DropPackets,
        Self::SlowDown,
    ];

    pub(super) fn loses_data(self) -> bool {
        matches!(self, Self::Wipe | Self::PowerFailure)
    }
}

/// A fault that has not been healed yet.
pub(super) struct Injected {
    fault: Fault,
    id: i32,
    frozen: Option<Frozen>,
}

/// The nodes and their disks, in the order of [`NODES`].
pub(super) struct Machines<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) disks: &'a [LoopDisk],
}

impl Machines<'_> {
    pub(super) fn inject(&mut self, fault: Fault, id: i32) -> Injected {
        let disk = || &self.disks[NODES.iter().position(|node| *node == id).expect("a node")];
        let mut frozen = None;
        match fault {
            Fault::Kill => self.cluster.kill(id),
            Fault::Stop => self.cluster.stop(id),
            Fault::Freeze => self.cluster.freeze(id),
            Fault::Wipe => {
                self.cluster.kill(id);
                self.cluster.wipe(id);
            }
            Fault::Clock => self.cluster.clock_of(id).set(A_DAY),
            Fault::PowerFailure => {
                self.cluster.kill(id);
                disk().cut_power();
                disk().restore_power();
            }
            Fault::HungDisk => frozen = Some(disk().freeze()),
            Fault::CutOff => self.cluster.network().disconnect(id),
            Fault::Isolate => self.cluster.network().isolate(id),
            Fault::DropPackets => self.cluster.network().drop_packets(id, next(id)),
            Fault::SlowDown => self.cluster.network().slow_down(id),
        }
        Injected { fault, id, frozen }
    }

    /// Waits until the cluster has reacted to a fault, which must be the only one.
    pub(super) fn wait_for_failover(&self, injected: &Injected, clients: &Clients) {
        let Injected { fault, id, .. } = *injected;
        match fault {
            // A node that cannot respond holds its clients until their own request timeout.
            Fault::Freeze | Fault::CutOff => return self.cluster.wait_until_fenced(id),
            // No ISR changes if neither end leads a partition, so only the progress of the clients can be awaited.
            Fault::DropPackets => {}
            Fault::HungDisk | Fault::Isolate => self.cluster.wait_until_under_replicated(next(id)),
            _ => {}
        }
        clients.wait_for_progress(PROGRESS);
    }

    /// Ends a fault. A node that it starts may have to wait for the others before it serves.
    pub(super) fn heal(&mut self, Injected { fault, id, frozen }: Injected) {
        match fault {
            Fault::Kill | Fault::Stop | Fault::Wipe | Fault::PowerFailure => {
                self.cluster.launch(id)
            }
            Fault::Freeze => self.cluster.thaw(id),
            Fault::Clock => self.cluster.clock_of(id).set(0),
            Fault::HungDisk => drop(frozen),
            Fault::CutOff | Fault::Isolate | Fault::DropPackets | Fault::SlowDown => {
                self.cluster.network().heal(id);
            }
        }
    }
}

fn next(id: i32) -> i32 {
    id % 3 + 1
}
