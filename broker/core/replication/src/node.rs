//! The identity, configuration and cluster connections of this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use arc_swap::Guard;
use broker_client::Client;
use broker_client::Security;
use broker_config::{BrokerConfig, LiveConfig};
use controller::{ControllerHandle, MetadataImage};
use node_common::broker_epoch::BrokerEpoch;
use node_common::clock::Clock;
use protocol_codec::BrokerId;

use crate::connectivity::Connectivity;
use crate::lock::Mutex;
use crate::remote_log::RemoteLog;
use crate::transport::ReplicationTransport;

/// The components that a background task needs to read the metadata and to reach other brokers.
#[derive(Debug)]
pub struct NodeContext {
    pub node_id: BrokerId,
    pub epoch: BrokerEpoch,
    pub clock: Clock,
    pub config: Arc<LiveConfig>,
    pub controller: ControllerHandle,
    pub connectivity: Arc<Connectivity>,
    /// See [`NodeContext::is_draining`].
    pub draining: Arc<AtomicBool>,
    /// The TLS and SASL credentials for the inter-broker listener.
    pub to_brokers: Security,
    pub links: InterBrokerClients,
    /// Orders the transaction markers and share state requests of this process, so that a late one can be rejected.
    pub next_sequence: AtomicI64,
    /// `None` if this node has no remote storage.
    pub remote_log: Option<Arc<dyn RemoteLog>>,
    /// `None` if this node has no bucket.
    pub transport: Option<Arc<dyn ReplicationTransport>>,
}

impl NodeContext {
    /// Returns whether the node is shutting down and starts no new requests.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Returns the current configuration. Do not hold it across an await.
    #[inline]
    pub fn config(&self) -> Guard<Arc<BrokerConfig>> {
        self.config.load()
    }

    /// Returns the current metadata image.
    #[inline]
    pub fn image(&self) -> Arc<MetadataImage> {
        self.controller.image()
    }

    /// Returns the partitions of `topic` that this broker leads according to [`Self::image`].
    pub fn led_partitions(&self, topic: &str) -> Vec<i32> {
        let image = self.image();
        let Some(topic) = image.topics.by_name(topic) else { return Vec::new() };
        let led = topic.numbered_partitions().filter(|it| it.1.leader == Some(self.node_id));
        led.map(|it| it.0).collect()
    }
}

/// Connections to the other brokers, by id.
#[derive(Debug, Default)]
pub struct InterBrokerClients(pub(crate) Mutex<HashMap<(BrokerId, Link), Client>>);

/// The purpose of a connection to another broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Link {
    /// Backups that the other broker uploads, which wait for the object store.
    Backups,
    /// The sessions of the web console, which can wait for an identity provider.
    Console,
    /// Verifies the senders of [`Link::Console`] requests. On that link, two brokers could wait for each other.
    ConsoleProofs,
    Coordinators,
    /// Measurements of consumer lag, which wait for disks and the object store.
    Lag,
    /// Transaction markers, which wait for the followers of their partitions.
    Markers,
    /// The requests for a new snapshot of a mirror's source, which wait for that source.
    MirrorQueries,
    /// The progress of mirrors, and the committed offsets that they copy.
    Mirrors,
    /// Responses arrive in order, so a write that waits for a slow follower would delay the coordinators' requests.
    Produce,
    /// The reads of the schema registry, which must not wait for its writes.
    RegistryReads,
    RegistryWrites,
    /// The batches that replace damaged ones, which the other broker reads from its disk.
    Repair,
    /// The reports of failing share partitions, which wait for the writes of a group coordinator.
    ShareReports,
    /// The verification of a transaction's partitions, for which a Produce request waits.
    Verification,
}
