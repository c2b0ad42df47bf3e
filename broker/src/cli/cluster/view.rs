//! What the nodes of a cluster say of it at one moment, and what follows for each partition.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::admin::quorum::{Member, Quorum};
use broker_client::admin::replicas;
use broker_common::internal_topics::replication_warnings;
use protocol_codec::StrBytes;

/// A cluster as one of its brokers sees it.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct ClusterView {
    pub(in crate::cli) cluster_id: String,
    pub(in crate::cli) brokers: Vec<BrokerView>,
    pub(in crate::cli) quorum: Quorum,
    /// How far the active controller's clock is ahead of the one here.
    pub(in crate::cli) ahead_ms: Option<i64>,
    pub(in crate::cli) partitions: Vec<PartitionView>,
}

#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct BrokerView {
    pub(in crate::cli) id: i32,
    /// What it tells clients: `host:port`.
    pub(in crate::cli) address: String,
    pub(in crate::cli) rack: Option<String>,
    pub(in crate::cli) is_fenced: bool,
}

#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct PartitionView {
    pub(in crate::cli) topic: StrBytes,
    pub(in crate::cli) number: i32,
    /// The cluster keeps its own books there.
    pub(in crate::cli) is_internal: bool,
    pub(in crate::cli) leader: Option<i32>,
    /// Those that a reassignment is adding are not among them: they are not there yet.
    pub(in crate::cli) replicas: Vec<i32>,
    pub(in crate::cli) adding: Vec<i32>,
    pub(in crate::cli) isr: Vec<i32>,
    pub(in crate::cli) min_insync_replicas: usize,
    /// Records that replicas lack which are not in sync, as far as their brokers say it.
    pub(in crate::cli) behind: BTreeMap<i32, i64>,
}

impl ClusterView {
    pub(in crate::cli) fn broker(&self, id: i32) -> Option<&BrokerView> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The nodes that are away, as far as the others miss them.
    pub(in crate::cli) fn missed(&self) -> BTreeSet<i32> {
        let brokers = self.brokers.iter().filter(|one| one.is_fenced).map(|one| one.id);
        let voters = self.quorum.voters.iter().filter(|one| !one.is_heard()).map(|one| one.id);
        brokers.chain(voters).collect()
    }

    /// Whether this voter is there, if it is asked to agree to something.
    pub(in crate::cli) fn is_present(&self, voter: &Member) -> bool {
        // Of a broker the cluster knows sooner that it went.
        let is_fenced = self.broker(voter.id).is_some_and(|broker| broker.is_fenced);
        !is_fenced && voter.is_heard() && voter.is_current()
    }

    /// What works now and will not when it has to, each with what to change.
    pub(in crate::cli) fn advice(&self) -> Vec<String> {
        let live_brokers = self.brokers.iter().filter(|broker| !broker.is_fenced).count();
        let mut advice = replication_warnings(live_brokers, |topic| {
            let partitions = self.partitions.iter().filter(|one| &*one.topic == topic);
            partitions.map(|one| one.replicas.len() + one.adding.len()).min()
        });
        let mut by_address: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for broker in &self.brokers {
            by_address.entry(&broker.address).or_default().push(broker.id);
        }
        let shared = by_address.iter().filter(|(_, ids)| ids.len() > 1);
        advice.extend(shared.map(|(address, ids)| {
            format!(
                "Brokers {ids:?} all advertise the same address {address}. Give each a unique \
                 address in advertised.listeners."
            )
        }));
        advice
    }
}

impl PartitionView {
    pub(in crate::cli) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.number)
    }

    /// The replicas that are not in sync.
    pub(in crate::cli) fn missing(&self) -> impl Iterator<Item = i32> {
        replicas::missing(&self.replicas, &self.isr, &self.adding)
    }

    pub(in crate::cli) fn is_under_replicated(&self) -> bool {
        self.missing().next().is_some()
    }

    /// How many in-sync replicas `acks=all` needs; never more than there are.
    pub(in crate::cli) fn needed(&self) -> usize {
        self.min_insync_replicas.min(self.replicas.len()).max(1)
    }

    pub(in crate::cli) fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.needed()
    }
}
