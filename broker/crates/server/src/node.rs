//! The identity, configuration and cluster connections of this node.

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::Guard;
use broker_client::Client;
use broker_client::Security;
use broker_common::broker_epoch::BrokerEpoch;
use broker_common::clock::Clock;
use broker_config::{BrokerConfig, LiveConfig};
use broker_tier::Tier;
use controller::{ControllerHandle, MetadataImage};
use parking_lot::Mutex;
use protocol_codec::BrokerId;

use crate::connectivity::Connectivity;
use crate::net::NetContext;

/// The components that a background task needs to read the metadata and to reach other brokers.
#[derive(Debug)]
pub struct NodeContext {
    pub(crate) node_id: BrokerId,
    pub(crate) epoch: BrokerEpoch,
    pub(crate) clock: Clock,
    pub(crate) config: Arc<LiveConfig>,
    pub(crate) controller: ControllerHandle,
    pub(crate) connectivity: Arc<Connectivity>,
    pub(crate) net: Arc<NetContext>,
    /// The TLS and SASL credentials for the inter-broker listener.
    pub(crate) to_brokers: Security,
    pub(crate) links: InterBrokerClients,
    /// `None` if this node has no bucket.
    pub(crate) tier: Option<Arc<Tier>>,
}

impl NodeContext {
    /// Returns the current configuration. Do not hold it across an await.
    pub fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.config.load()
    }

    /// Returns the current metadata image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.controller.image()
    }
}

/// Connections to the other brokers, by id.
#[derive(Debug, Default)]
pub(crate) struct InterBrokerClients(pub(crate) Mutex<HashMap<(BrokerId, Link), Client>>);

/// The purpose of a connection to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Link {
    /// Backups that the other broker uploads, which wait for the object store.
    Backups,
    Coordinators,
    /// Responses arrive in order, so a write that waits for a slow follower would delay the coordinators' requests.
    Produce,
}
