//! What the controller must know about configs but does not define: the broker owns the table of
//! keys and implements this.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::ApiError;
use crate::image::configs::{ConfigResource, ConfigResourceType, ConfigsImage};

/// Configs of one resource by name.
pub type ConfigMap = BTreeMap<Arc<str>, Arc<str>>;

/// What the configs of a topic say about who may lead its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionConfig {
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
}

/// How the active controller looks after all partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderBalance {
    /// `leader.imbalance.check.interval.seconds`.
    pub check_interval_ms: i64,
    /// `auto.leader.rebalance.enable`: whether preferred replicas take the lead back then.
    pub prefer: bool,
}

/// Bounds on the metadata that clients can create. They apply to new requests only, never to replayed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataLimits {
    /// `barnabas.metadata.max.partitions.per.broker`.
    pub partitions_per_broker: usize,
    /// `barnabas.metadata.max.config.bytes`, for topic configs and for group configs separately.
    pub config_bytes: usize,
    /// `barnabas.metadata.max.delegation.token.bytes`.
    pub delegation_token_bytes: usize,
}

/// The rules of the config table. They are pure: the same question has the same answer.
pub trait ConfigRules: Send + Sync {
    /// Checks all the configs that `resource` would have against each other and against the table.
    ///
    /// `existing` are those it has now: a name that is unknown but was set by an earlier release
    /// need not be refused. Errors are INVALID_CONFIG with the sentence that Kafka gives, or
    /// INVALID_REQUEST where the change is not allowed at all.
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ConfigMap,
        existing: &ConfigMap,
    ) -> Result<(), ApiError>;

    /// Whether the config is a comma-separated list, to which elements can be added.
    fn is_list(&self, kind: ConfigResourceType, name: &str) -> bool;

    /// The default from which an addition to an unset list starts.
    fn default_value(&self, kind: ConfigResourceType, name: &str) -> Option<String>;

    /// What holds for the elections of this topic, whether it sets it itself or not.
    fn election(&self, configs: &ConfigsImage, topic: &str) -> ElectionConfig;

    /// How many replicas an internal topic shall have once there are enough brokers; `None` for a
    /// topic that is not internal.
    fn internal_replication_factor(&self, topic: &str) -> Option<usize>;

    fn leader_balance(&self) -> LeaderBalance;

    /// Returns the bounds on the metadata that clients can create.
    fn metadata_limits(&self) -> MetadataLimits;

    /// How many seconds' worth of its quota a client may create and delete at once, if it was silent
    /// before (`controller.quota.window.num` and `.size.seconds`).
    fn mutation_burst_seconds(&self) -> f64;
}
