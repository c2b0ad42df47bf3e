//! This node's way to the other nodes of the metadata quorum: who it says it is, its connections, and
//! how it finds the cluster it belongs to. What the quorum decides is the controller's matter.

pub mod brokers;
pub mod forming;
pub mod greeting;
pub mod peers;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use broker_common::address::Address;
use controller::MetadataImage;
use controller::formation::{Greeting, Membership};
use controller::image::voters::Voter;
use parking_lot::Mutex;

/// Controllers of which others tell where they are. Each greeting passes them on, and has to stay short.
const HEARD_OF_MAX: usize = 64;

/// Who this node is to the others.
#[derive(Debug)]
pub struct Identity {
    me: Voter,
    /// The cluster that the directories or the configuration name, before it is found.
    expected: Option<Arc<str>>,
    /// Whether the log directories held partitions at startup.
    has_logs: bool,
    cluster_id: OnceLock<Arc<str>>,
    /// What its metadata say of the quorum.
    membership: ArcSwapOption<Membership>,
    /// Where controllers say that they are, for those that the configuration does not list.
    addresses: Mutex<BTreeMap<i32, Address>>,
}

impl Identity {
    pub fn new(me: Voter, expected: Option<Arc<str>>) -> Self {
        Self {
            me,
            expected,
            has_logs: false,
            cluster_id: OnceLock::new(),
            membership: ArcSwapOption::empty(),
            addresses: Mutex::default(),
        }
    }

    /// Sets whether the log directories hold partitions.
    #[must_use]
    pub fn with_logs(self, has_logs: bool) -> Self {
        Self { has_logs, ..self }
    }

    pub fn me(&self) -> Voter {
        self.me
    }

    /// The cluster whose node this is, from when it is known.
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.get()
    }

    /// From now on this is a node of that cluster. The first call counts.
    pub fn belong_to(&self, cluster_id: Arc<str>) {
        let _first = self.cluster_id.set(cluster_id);
    }

    /// What this node answers to greetings from now on.
    pub fn set_membership(&self, membership: Membership) {
        self.membership.store(Some(Arc::new(membership)));
    }

    /// Keeps up with the metadata.
    pub fn follow(&self, image: &MetadataImage) {
        let registered = image.controllers.iter().filter_map(|controller| {
            let at = controller.endpoint.as_ref()?;
            Some((controller.id, Address { host: at.host.clone(), port: at.port }))
        });
        self.addresses.lock().extend(registered);
        let Some(cluster_id) = &image.cluster_id else { return };
        let known = self.membership.load();
        let is_known = known.as_ref().is_some_and(|known| known.voters == image.voters.voters);
        if !is_known && !image.voters.is_empty() {
            let voters = image.voters.voters.clone();
            self.set_membership(Membership { cluster_id: cluster_id.clone(), voters });
        }
    }

    /// Where a controller says that it is.
    pub fn address_of(&self, node_id: i32) -> Option<Address> {
        self.addresses.lock().get(&node_id).cloned()
    }

    /// All that is known of that.
    pub fn addresses(&self) -> BTreeMap<i32, Address> {
        self.addresses.lock().clone()
    }

    /// Takes over what another node knows of that: of itself it knows best, and of others what this one
    /// has heard goes first.
    pub fn hear_of(&self, from: Voter, addresses: impl IntoIterator<Item = (i32, Address)>) {
        let members = self.membership.load();
        let mut voters = members.iter().flat_map(|known| &known.voters);
        let is_twin = voters.any(|voter| voter.node_id == from.node_id && *voter != from);
        let mut known = self.addresses.lock();
        for (node_id, address) in addresses {
            if known.len() >= HEARD_OF_MAX && !known.contains_key(&node_id) {
                continue;
            }
            if node_id == from.node_id && !is_twin {
                known.insert(node_id, address);
            } else {
                known.entry(node_id).or_insert(address);
            }
        }
    }

    /// What this node says of itself now.
    pub fn greeting(&self) -> Greeting {
        let member_of = self.membership.load_full().map(|known| Membership::clone(&known));
        let belongs_to = self.cluster_id().or(self.expected.as_ref()).cloned();
        Greeting { from: self.me, belongs_to, member_of, has_logs: self.has_logs }
    }
}
