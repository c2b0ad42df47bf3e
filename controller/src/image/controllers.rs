//! Controller registrations: the endpoint of each quorum node, and whether an operator added or removed its vote.

use std::sync::Arc;

use imbl::OrdMap;
use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

/// The registration of one controller. It outlives the membership, so that a removed voter does not rejoin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerRegistration {
    pub id: BrokerId,
    /// The endpoint that the node advertised. An address in the local configuration takes precedence.
    pub endpoint: Option<ControllerEndpoint>,
    pub voter_override: VoterOverride,
}

/// An address of a controller listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ControllerEndpoint {
    pub host: Arc<str>,
    pub port: u16,
}

/// An operator's override of whether a node votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoterOverride {
    /// The node votes if the configuration lists it.
    #[default]
    AsConfigured,
    /// AddRaftVoter added the node with this directory ID. It votes regardless of the configuration.
    Added(Uuid),
    /// RemoveRaftVoter removed the node with this directory ID. It does not vote regardless of the configuration.
    Removed(Uuid),
}

/// The registrations of all controllers that have an endpoint or a voter override.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ControllersImage {
    by_id: OrdMap<BrokerId, Arc<ControllerRegistration>>,
}

impl ControllersImage {
    /// Returns the registration of a controller.
    pub fn get(&self, node_id: BrokerId) -> Option<&ControllerRegistration> {
        self.by_id.get(&node_id).map(|registration| &**registration)
    }

    /// Returns all registrations in node ID order.
    pub fn iter(&self) -> impl Iterator<Item = &ControllerRegistration> {
        self.by_id.values().map(|registration| &**registration)
    }

    /// Returns the voter override of a node.
    pub fn voter_override(&self, node_id: BrokerId) -> VoterOverride {
        self.get(node_id)
            .map_or(VoterOverride::AsConfigured, |registration| registration.voter_override)
    }

    pub(crate) fn register(&mut self, registration: &ControllerRegistration) {
        self.by_id.insert(registration.id, Arc::new(registration.clone()));
    }
}
