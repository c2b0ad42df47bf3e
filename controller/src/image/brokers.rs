//! The registered brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

use super::{ApplyError, is_default};
use crate::features::balancer::image::{BrokerMark, BrokerMarks, DrainOptions};
use crate::image::record::BrokerRegistrationChange;

/// All brokers that are registered, fenced or not.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokersImage {
    by_id: OrdMap<BrokerId, Arc<BrokerRegistration>>,
    /// See [`BrokersImage::is_cordoned`].
    cordoned: OrdSet<BrokerId>,
    /// See [`BrokersImage::is_in_maintenance`].
    maintenance: OrdSet<BrokerId>,
    pub(super) marks: BrokerMarks,
}

/// The registration of one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// Increases with every registration. Requests with an older epoch are stale.
    pub epoch: i64,
    /// A random ID that changes each time the broker process starts.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub features: Vec<BrokerFeature>,
    pub rack: Option<Arc<str>>,
    /// A fenced broker is hidden from clients and cannot lead partitions.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// The IDs of the broker's online log directories.
    pub log_dirs: Vec<Uuid>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: BrokerSettings,
}

/// The static configs of a broker on which decisions depend. The active controller may be a node with other configs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BrokerSettings {
    /// Whether the broker has a bucket for tiered storage.
    pub has_bucket: bool,
    /// Whether the broker sets `barnabas.registry.listeners`.
    pub has_registry: bool,
    /// Whether the broker is not a controller and does not set `min.insync.replicas`.
    pub inherits_min_isr: bool,
    /// The configured replication factors of the internal topics that the broker uses, by topic name.
    pub replication_factors: BTreeMap<Arc<str>, usize>,
    /// The static defaults of `retention.ms` and `retention.bytes`, by topic config. -1 is unlimited.
    pub retention: BTreeMap<Arc<str>, i64>,
}

impl Default for BrokerRegistration {
    fn default() -> Self {
        BrokerRegistration {
            id: BrokerId(0),
            epoch: 0,
            incarnation_id: Uuid::ZERO,
            endpoints: Vec::new(),
            features: Vec::new(),
            rack: None,
            fenced: false,
            in_controlled_shutdown: false,
            log_dirs: Vec::new(),
            settings: BrokerSettings::default(),
        }
    }
}

/// The advertised address of one listener of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerEndpoint {
    /// The listener's name.
    pub name: Arc<str>,
    pub host: Arc<str>,
    pub port: u16,
    /// Kafka's protocol ID: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The range of levels that a broker supports for a feature.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BrokerFeature {
    pub name: Arc<str>,
    pub min_supported: i16,
    pub max_supported: i16,
}

impl BrokerRegistration {
    /// Returns the endpoint of a listener.
    pub fn endpoint(&self, listener: &str) -> Option<&BrokerEndpoint> {
        self.endpoints.iter().find(|endpoint| &*endpoint.name == listener)
    }

    /// Returns whether the broker may lead and host new partitions.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

impl BrokersImage {
    /// Returns the registration of a broker.
    pub fn get(&self, broker_id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.by_id.get(&broker_id)
    }

    /// Returns all registered brokers in ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.by_id.values()
    }

    /// Returns the unfenced brokers, which are the ones visible to clients.
    pub fn unfenced(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.iter().filter(|broker| !broker.fenced)
    }

    /// Returns whether the broker is registered and may lead and host new partitions.
    pub fn is_active(&self, broker_id: BrokerId) -> bool {
        self.get(broker_id).is_some_and(|broker| broker.is_active())
    }

    /// Returns whether all online log directories of the broker are cordoned, so that it takes no new replicas
    /// (KIP-1066). The broker's heartbeats report this, and it outlasts a restart.
    pub fn is_cordoned(&self, broker_id: BrokerId) -> bool {
        self.cordoned.contains(&broker_id)
    }

    /// Returns whether an operator has put the broker into maintenance mode. It then leads only the partitions that no
    /// other replica can lead. The mode outlasts a restart.
    pub fn is_in_maintenance(&self, broker_id: BrokerId) -> bool {
        self.maintenance.contains(&broker_id)
    }

    /// Returns whether automatic placement may assign new replicas to the broker.
    pub fn accepts_replicas(&self, broker_id: BrokerId) -> bool {
        !self.is_cordoned(broker_id) && self.drain(broker_id).is_none()
    }

    /// Returns the highest replication factor that a new topic can have. Fenced brokers count, because an outage must not
    /// lower the durability of a topic for good.
    pub fn replication_factor_max(&self) -> usize {
        self.iter().filter(|broker| self.accepts_replicas(broker.id)).count().max(1)
    }

    /// Returns the brokers that are new or draining. A mark outlasts a restart, and ends when the broker is
    /// unregistered.
    pub fn marks(&self) -> &BrokerMarks {
        &self.marks
    }

    /// Returns the options of the broker's drain, or `None` if it is not draining.
    pub fn drain(&self, broker_id: BrokerId) -> Option<DrainOptions> {
        match self.marks.get(&broker_id)? {
            BrokerMark::Draining(options) => Some(*options),
            BrokerMark::New => None,
        }
    }

    /// Returns the number of registered brokers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns whether no broker is registered.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn diff<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = imbl::ordmap::DiffItem<'a, 'a, BrokerId, Arc<BrokerRegistration>>>
    {
        self.by_id.diff(&other.by_id)
    }

    pub(super) fn register(&mut self, registration: &BrokerRegistration) {
        self.by_id.insert(registration.id, Arc::new(registration.clone()));
    }

    pub(super) fn unregister(&mut self, broker_id: BrokerId, epoch: i64) -> Result<(), ApplyError> {
        self.get_with_epoch(broker_id, epoch)?;
        self.by_id.remove(&broker_id);
        self.marks.remove(&broker_id);
        self.cordoned.remove(&broker_id);
        self.maintenance.remove(&broker_id);
        Ok(())
    }

    /// Ignores a broker that is not registered, because a snapshot has the flags of registered brokers only.
    pub(super) fn set_cordoned(&mut self, broker_id: BrokerId, is_cordoned: bool) {
        if is_cordoned && self.by_id.contains_key(&broker_id) {
            self.cordoned.insert(broker_id);
        } else {
            self.cordoned.remove(&broker_id);
        }
    }

    /// Ignores a broker that is not registered, like [`BrokersImage::set_cordoned`].
    pub(super) fn set_maintenance(&mut self, broker_id: BrokerId, is_enabled: bool) {
        if is_enabled && self.by_id.contains_key(&broker_id) {
            self.maintenance.insert(broker_id);
        } else {
            self.maintenance.remove(&broker_id);
        }
    }

    pub(super) fn change(&mut self, change: &BrokerRegistrationChange) -> Result<(), ApplyError> {
        let registration =
            Arc::make_mut(self.get_with_epoch(change.broker_id, change.broker_epoch)?);
        if let Some(fenced) = change.fenced {
            registration.fenced = fenced;
        }
        if let Some(in_controlled_shutdown) = change.in_controlled_shutdown {
            registration.in_controlled_shutdown = in_controlled_shutdown;
        }
        if let Some(log_dirs) = &change.log_dirs {
            registration.log_dirs.clone_from(log_dirs);
        }
        Ok(())
    }

    fn get_with_epoch(
        &mut self,
        broker_id: BrokerId,
        epoch: i64,
    ) -> Result<&mut Arc<BrokerRegistration>, ApplyError> {
        match self.by_id.get_mut(&broker_id) {
            Some(registration) if registration.epoch == epoch => Ok(registration),
            Some(_) | None => Err(ApplyError::UnknownBroker { broker_id, epoch }),
        }
    }
}
