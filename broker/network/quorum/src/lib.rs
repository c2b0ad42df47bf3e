//! The transport between the nodes of the metadata quorum: this node's identity, the handshake and the connections.
//! The quorum logic itself is in the `controller` crate.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod brokers;
pub mod discovery;
pub mod handshake;
pub mod metrics;
pub mod peers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use controller::MetadataImage;
use controller::bootstrap::{ClusterMembership, PeerInfo};
use controller::image::voters::Voter;
use node_common::address::Address;
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use tokio::sync::watch;

/// The maximum number of controller addresses learned from peers. Every handshake includes them and must stay small.
const LEARNED_ADDRESSES_MAX: usize = 64;

/// The identity and cluster state that this node presents to its peers.
#[derive(Debug)]
pub struct QuorumIdentity {
    local: Voter,
    /// The cluster ID from the directories or the configuration, used until the cluster is found.
    expected: Option<Arc<str>>,
    /// See [`PeerInfo::has_logs`].
    has_logs: AtomicBool,
    cluster_id: OnceLock<Arc<str>>,
    /// The cluster membership according to this node's metadata.
    membership: ArcSwapOption<ClusterMembership>,
    /// The advertised controller addresses, used for controllers that the configuration does not list.
    addresses: Mutex<BTreeMap<BrokerId, Address>>,
    /// See [`PeerInfo::initial_voters`].
    initial_voters: Mutex<Vec<BrokerId>>,
    /// The latest handshake of each node that contacted this one during startup. The configuration may not list them.
    callers: Mutex<BTreeMap<BrokerId, PeerInfo>>,
    /// The node whose handshake has shown that this node created a second cluster.
    second_cluster: watch::Sender<Option<BrokerId>>,
}

impl QuorumIdentity {
    /// Creates an identity with no cluster yet. `expected` is the cluster ID from the directories or the configuration.
    pub fn new(local: Voter, expected: Option<Arc<str>>) -> Self {
        Self {
            local,
            expected,
            has_logs: AtomicBool::new(false),
            cluster_id: OnceLock::new(),
            membership: ArcSwapOption::empty(),
            addresses: Mutex::default(),
            initial_voters: Mutex::default(),
            callers: Mutex::default(),
            second_cluster: watch::Sender::new(None),
        }
    }

    /// Sets whether the log directories hold partitions.
    #[must_use]
    pub fn with_logs(self, has_logs: bool) -> Self {
        Self { has_logs: AtomicBool::new(has_logs), ..self }
    }

    /// Returns this node's ID and metadata directory ID.
    pub fn local_voter(&self) -> Voter {
        self.local
    }

    /// Returns the ID of this node's cluster, once it is known.
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.get()
    }

    /// Sets the cluster ID. Only the first call has an effect.
    pub fn set_cluster_id(&self, cluster_id: Arc<str>) {
        let _first = self.cluster_id.set(cluster_id);
    }

    /// Sets the membership that this node reports in handshakes.
    pub fn set_membership(&self, membership: ClusterMembership) {
        self.membership.store(Some(Arc::new(membership)));
    }

    /// Updates the controller addresses and the membership from a new image.
    pub fn apply_image(&self, image: &MetadataImage) {
        let registered = image.controllers.iter().filter_map(|controller| {
            let at = controller.endpoint.as_ref()?;
            Some((controller.id, Address { host: at.host.clone(), port: at.port }))
        });
        self.addresses.lock().extend(registered);
        self.has_logs.fetch_or(!image.topics.is_empty(), Ordering::Relaxed);
        let Some(cluster_id) = &image.cluster_id else { return };
        let known = self.membership.load();
        let is_known = known.as_ref().is_some_and(|known| known.voters == image.voters.voters);
        if !is_known && !image.voters.is_empty() {
            let voters = image.voters.voters.clone();
            self.set_membership(ClusterMembership { cluster_id: cluster_id.clone(), voters });
        }
    }

    /// Returns the advertised address of a controller.
    pub fn address_of(&self, node_id: BrokerId) -> Option<Address> {
        self.addresses.lock().get(&node_id).cloned()
    }

    /// Returns all known controller addresses.
    pub fn addresses(&self) -> BTreeMap<BrokerId, Address> {
        self.addresses.lock().clone()
    }

    /// Merges the controller addresses from a peer's handshake. The peer's own address replaces a known one, unless a
    /// different voter has its node ID. For other nodes, known addresses take precedence.
    pub fn merge_addresses(
        &self,
        from: Voter,
        addresses: impl IntoIterator<Item = (BrokerId, Address)>,
    ) {
        let members = self.membership.load();
        let mut voters = members.iter().flat_map(|known| &known.voters);
        let is_duplicate = voters.any(|voter| voter.node_id == from.node_id && *voter != from);
        let mut known = self.addresses.lock();
        for (node_id, address) in addresses {
            if known.len() >= LEARNED_ADDRESSES_MAX && !known.contains_key(&node_id) {
                continue;
            }
            if node_id == from.node_id && !is_duplicate {
                known.insert(node_id, address);
            } else {
                known.entry(node_id).or_insert(address);
            }
        }
    }

    /// Returns the current information for a handshake.
    pub fn peer_info(&self) -> PeerInfo {
        let membership = self.membership.load_full().map(|known| ClusterMembership::clone(&known));
        let cluster_id = self.cluster_id().or(self.expected.as_ref()).cloned();
        PeerInfo {
            from: self.local,
            cluster_id,
            membership,
            has_logs: self.has_logs.load(Ordering::Relaxed),
            initial_voters: self.initial_voters.lock().clone(),
        }
    }

    /// Sets the initial voters that this node reports in handshakes.
    pub fn set_initial_voters(&self, node_ids: Vec<BrokerId>) {
        *self.initial_voters.lock() = node_ids;
    }

    /// Records that the handshake of `peer` has shown that this node created a second cluster.
    pub fn report_second_cluster(&self, peer: BrokerId) {
        self.second_cluster.send_replace(Some(peer));
    }

    /// Subscribes to [`Self::report_second_cluster`].
    pub fn watch_second_cluster(&self) -> watch::Receiver<Option<BrokerId>> {
        self.second_cluster.subscribe()
    }
}
