//! Dynamic configs, which are set by requests. Defaults and static configs are not stored here.

use std::sync::Arc;

use imbl::OrdMap;
use protocol_codec::BrokerId;
use serde::{Deserialize, Serialize};

/// The topic config that names the target of a schedule topic.
pub const SCHEDULE_TARGET: &str = "barnabas.schedule.target";

/// The topic config that makes DeleteTopics fail.
pub const DELETION_PROTECTION: &str = "barnabas.deletion.protection";

/// The topic config that makes Produce fail.
pub const READ_ONLY: &str = "barnabas.read.only";

/// The topic config, and the broker config with its default, that selects the guarantee of `acks=all`.
pub const DURABILITY: &str = "barnabas.durability";

/// The topic config whose value `bucket` sends replicated records through the object store.
pub const REPLICATION_TRANSPORT: &str = "barnabas.replication.transport";

/// The cluster-wide default of [`DELETION_PROTECTION`].
pub const DEFAULT_DELETION_PROTECTION: &str = "barnabas.default.deletion.protection";

/// Returns whether a value of [`DELETION_PROTECTION`] or of its default protects. An invalid value does, because an
/// import from Kafka stores configs without validating them.
fn enables_protection(value: &str) -> bool {
    !value.trim().eq_ignore_ascii_case("false")
}

/// Returns whether this config makes its topic replicate through the bucket.
fn is_bucket_transport(name: &str, value: Option<&Arc<str>>) -> bool {
    name == REPLICATION_TRANSPORT && value.is_some_and(|value| value.trim() == "bucket")
}

/// The estimated memory of one config, apart from its strings.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// The type of a config resource. The discriminants are Kafka's resource type IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(i8)]
pub enum ConfigResourceType {
    Topic = 2,
    Broker = 4,
    ClientMetrics = 16,
    Group = 32,
}

/// A resource that has configs. The broker resource with an empty name holds the cluster-wide defaults.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigResource {
    pub kind: ConfigResourceType,
    pub name: Arc<str>,
}

/// The configs of one resource, by name.
pub type ResourceConfigs = OrdMap<Arc<str>, Arc<str>>;

/// The dynamic configs of all resources. Resources without configs have no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    by_resource: OrdMap<ConfigResource, ResourceConfigs>,
    topic_bytes: usize,
    group_bytes: usize,
    /// The number of topics that replicate through the bucket.
    pub(super) bucket_transports: usize,
}

impl ConfigResourceType {
    /// Converts Kafka's resource type ID. Returns `None` for types that are not stored in the metadata.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(ConfigResourceType::Topic),
            4 => Some(ConfigResourceType::Broker),
            16 => Some(ConfigResourceType::ClientMetrics),
            32 => Some(ConfigResourceType::Group),
            _ => None,
        }
    }

    /// Returns Kafka's resource type ID.
    pub fn code(self) -> i8 {
        self as i8
    }
}

impl ConfigResource {
    /// Creates a resource of any type.
    pub fn new(kind: ConfigResourceType, name: impl Into<Arc<str>>) -> Self {
        ConfigResource { kind, name: name.into() }
    }

    /// Returns the resource of a topic.
    pub fn topic(name: impl Into<Arc<str>>) -> Self {
        Self::new(ConfigResourceType::Topic, name)
    }

    /// Returns the resource of one broker.
    pub fn broker(broker_id: BrokerId) -> Self {
        Self::new(ConfigResourceType::Broker, broker_id.to_string())
    }

    /// Returns the resource that holds the cluster-wide broker defaults.
    pub fn default_broker() -> Self {
        Self::new(ConfigResourceType::Broker, "")
    }

    /// Returns the accounted size of one config of this resource in bytes, or 0 if it has no value. It includes the
    /// resource name, which a snapshot repeats for each config.
    pub(crate) fn entry_bytes(&self, name: &str, value: Option<&Arc<str>>) -> usize {
        value.map_or(0, |value| ENTRY_OVERHEAD_BYTES + self.name.len() + name.len() + value.len())
    }
}

impl ConfigsImage {
    /// Returns the configs of a resource, if it has any.
    pub fn get(&self, resource: &ConfigResource) -> Option<&ResourceConfigs> {
        self.by_resource.get(resource)
    }

    /// Returns the value of one config of a resource.
    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&Arc<str>> {
        self.get(resource)?.get(name)
    }

    /// Returns whether a topic is protected from deletion, by its own config or by the cluster-wide default.
    pub fn is_protected(&self, topic: &str) -> bool {
        self.value(&ConfigResource::topic(topic), DELETION_PROTECTION)
            .or_else(|| self.value(&ConfigResource::default_broker(), DEFAULT_DELETION_PROTECTION))
            .is_some_and(|value| enables_protection(value))
    }

    /// Returns all resources that have configs, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &ResourceConfigs)> {
        self.by_resource.iter()
    }

    /// Returns the resources of one type that have configs, in order.
    pub fn of_type(
        &self,
        kind: ConfigResourceType,
    ) -> impl Iterator<Item = (&ConfigResource, &ResourceConfigs)> {
        let from = self.by_resource.range(ConfigResource::new(kind, "")..);
        from.take_while(move |(resource, _)| resource.kind == kind)
    }

    /// Returns the accounted size of all topic configs, in bytes.
    pub fn topic_bytes(&self) -> usize {
        self.topic_bytes
    }

    /// Returns the accounted size of all group configs, in bytes.
    pub fn group_bytes(&self) -> usize {
        self.group_bytes
    }

    pub(crate) fn diff<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = imbl::ordmap::DiffItem<'a, 'a, ConfigResource, ResourceConfigs>> {
        self.by_resource.diff(&other.by_resource)
    }

    /// Sets a config, or removes it.
    pub(crate) fn change(
        &mut self,
        resource: &ConfigResource,
        name: &Arc<str>,
        value: Option<&Arc<str>>,
    ) {
        let before = self.value(resource, name).cloned();
        self.account(resource, name, before.as_ref(), value);
        match value {
            Some(value) => self.set(resource, name, value),
            None => self.remove(resource, name),
        }
    }

    /// Updates the totals for one config that changes from `old` to `new`.
    fn account(
        &mut self,
        resource: &ConfigResource,
        name: &str,
        old: Option<&Arc<str>>,
        new: Option<&Arc<str>>,
    ) {
        self.bucket_transports += usize::from(is_bucket_transport(name, new));
        self.bucket_transports -= usize::from(is_bucket_transport(name, old));
        let total = match resource.kind {
            ConfigResourceType::Topic => &mut self.topic_bytes,
            ConfigResourceType::Group => &mut self.group_bytes,
            ConfigResourceType::Broker | ConfigResourceType::ClientMetrics => return,
        };
        *total = *total + resource.entry_bytes(name, new) - resource.entry_bytes(name, old);
    }

    fn set(&mut self, resource: &ConfigResource, name: &Arc<str>, value: &Arc<str>) {
        self.by_resource.entry(resource.clone()).or_default().insert(name.clone(), value.clone());
    }

    fn remove(&mut self, resource: &ConfigResource, name: &str) {
        let Some(configs) = self.by_resource.get_mut(resource) else { return };
        configs.remove(name);
        if configs.is_empty() {
            self.by_resource.remove(resource);
        }
    }

    pub(super) fn remove_all(&mut self, resource: &ConfigResource) {
        let Some(configs) = self.by_resource.remove(resource) else { return };
        for (name, value) in &configs {
            self.account(resource, name, Some(value), None);
        }
    }
}
