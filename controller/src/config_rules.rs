//! The controller's view of config definitions. The broker owns the table of keys and implements [`ConfigRules`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::configs::{ConfigResource, ConfigResourceType, ConfigsImage};

/// Configs of one resource by name.
pub type ConfigMap = BTreeMap<Arc<str>, Arc<str>>;

/// The topic configs that affect leader elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionConfig {
    /// `min.insync.replicas`, if it is set.
    pub min_insync_replicas: Option<usize>,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
}

/// The configuration of periodic partition maintenance on the active controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderBalance {
    /// `leader.imbalance.check.interval.seconds`.
    pub check_interval_ms: i64,
    /// `auto.leader.rebalance.enable`: whether each check runs preferred leader elections.
    pub auto_rebalance: bool,
}

/// Bounds on the metadata that clients can create. They apply to new requests only, never to replayed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataLimits {
    /// `barnabas.metadata.max.partitions.per.broker`: the replicas on one broker.
    pub partitions_per_broker: usize,
    /// `barnabas.metadata.max.config.bytes`, for topic configs and for group configs separately.
    pub config_bytes: usize,
    /// `barnabas.metadata.max.delegation.token.bytes`.
    pub delegation_token_bytes: usize,
}

/// The configs that Kafka reads on the active controller, and whose values on the broker apply unless the controller
/// sets them. `None` means that it does not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ControllerOverrides {
    /// `num.partitions`.
    pub num_partitions: Option<i32>,
    /// `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Whether `delete.topic.enable` is false.
    pub forbids_topic_deletion: bool,
    /// `delegation.token.max.lifetime.ms`. It can only shorten the broker's value.
    pub token_max_lifetime_ms: Option<i64>,
    /// `delegation.token.expiry.time.ms`. It can only shorten the broker's value.
    pub token_expiry_time_ms: Option<i64>,
}

/// The cases in which the authorizer of a controller allows an operation without a matching ACL.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclExceptions {
    /// `super.users`, in the form `User:alice`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub everyone_if_no_acl_found: bool,
}

/// A change of a topic that a client requests, and that topic policies can reject.
#[derive(Clone, Copy, Debug)]
pub enum TopicChange<'a> {
    Create {
        partitions: usize,
        replication_factor: usize,
        configs: &'a ConfigMap,
    },
    /// The new partition count.
    Partitions(usize),
    /// The new replication factor of a partition.
    ReplicationFactor(usize),
    /// All configs that the topic has after the change.
    Configs(&'a ConfigMap),
}

/// Validation rules and defaults from the config table. All methods are deterministic.
pub trait ConfigRules: Send + Sync {
    /// Validates the complete `proposed` configs of `resource`, individually and against each other.
    ///
    /// `existing` holds the current configs, so that an unknown key that was imported from Kafka can be accepted.
    ///
    /// # Errors
    /// `INVALID_CONFIG` with Kafka's message, or `INVALID_REQUEST` if the change is not allowed at all.
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ConfigMap,
        existing: &ConfigMap,
    ) -> Result<(), ApiError>;

    /// Checks the values that `change` modifies against the topic policies in `configs`.
    ///
    /// # Errors
    /// `POLICY_VIOLATION`, with the policy, the value and the limit.
    fn check_policies(
        &self,
        _configs: &ConfigsImage,
        _topic: &str,
        _change: TopicChange<'_>,
    ) -> Result<(), ApiError> {
        Ok(())
    }

    /// Returns whether the config is a comma-separated list that supports appending.
    fn is_list(&self, kind: ConfigResourceType, name: &str) -> bool;

    /// Returns whether changing the config may help to delete, move or consume the records on a full disk.
    fn relieves_disks(&self, kind: ConfigResourceType, name: &str) -> bool;

    /// Returns the default value, which is the starting point for appending to an unset list.
    fn default_value(&self, kind: ConfigResourceType, name: &str) -> Option<String>;

    /// Returns the effective election configs of a topic, including inherited defaults.
    fn election(&self, configs: &ConfigsImage, topic: &str) -> ElectionConfig;

    /// Returns the target replication factor of an internal topic, or `None` for other topics. It applies once there
    /// are enough brokers.
    fn internal_replication_factor(&self, topic: &str) -> Option<usize>;

    /// Returns the configs of this controller that take precedence over those of the broker that sent a command.
    fn overrides(&self) -> ControllerOverrides {
        ControllerOverrides::default()
    }

    /// Returns whether the allow ACLs of `user` remain when its last SCRAM credential is deleted.
    fn keeps_acls_of(&self, _user: &str) -> bool {
        false
    }

    /// Returns the configuration of periodic partition maintenance.
    fn leader_balance(&self) -> LeaderBalance;

    /// Returns the bounds on the metadata that clients can create.
    fn metadata_limits(&self) -> MetadataLimits;

    /// Returns the burst size of the controller mutation quota, in seconds of quota (`controller.quota.window.num`
    /// times `controller.quota.window.size.seconds`).
    fn mutation_burst_seconds(&self) -> f64;
}
