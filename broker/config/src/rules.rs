//! Connects the configuration to the cluster metadata: the controller's `ConfigRules`, and the dynamic configs of this
//! broker and of topics.

use std::cell::LazyCell;

use controller::MetadataImage;
use controller::command::ConfigChange;
use controller::config_rules::{
    ConfigMap, ConfigRules, ControllerOverrides, ElectionConfig, LeaderBalance, MetadataLimits,
    TopicChange,
};
use controller::error::ApiError;
use controller::image::configs::{ConfigResource, ConfigResourceType, ConfigsImage};
use controller::image::topics::effective_min_isr;
use controller::state::resolve_change;
use node_common::internal_topics::OFFSETS_TOPIC;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::error_code::ErrorCode;
use storage_types::LogConfig;

use super::alter::{self, AlterConfigError, Configs};
use super::describe::Overrides;
use super::policy::Subject;
use super::replica_defaults::MIN_ISR;
use super::settings::{Layers, Origin};
use super::table::{ConfigKey, Scope};
use super::value::Value;
use super::{BrokerConfig, CoordinatorLogConfig, LiveConfig, ScheduleConfig, schedule};

impl ConfigRules for LiveConfig {
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &ConfigMap,
        existing: &ConfigMap,
    ) -> Result<(), ApiError> {
        let config = self.load();
        let proposed = changed_or_known(resource.kind, proposed, existing);
        let checked = match resource.kind {
            ConfigResourceType::Topic => {
                let current = config.log_config(existing.iter().map(|(k, v)| (&**k, &**v)));
                let was_tiered = current.remote_storage_enable;
                let immutable = ScheduleConfig::of(existing)
                    .map_or(Ok(()), |it| schedule::check_immutable(&it, &proposed));
                immutable.map_err(AlterConfigError::InvalidConfig).and_then(|()| {
                    config.validate_topic_configs(&resource.name, &proposed, was_tiered)
                })
            }
            ConfigResourceType::Broker => {
                let per_broker = !resource.name.is_empty();
                // This node's static configs can differ from those of the brokers that the change applies to.
                let is_for_this_node = *resource == ConfigResource::broker(config.node_id);
                if is_for_this_node || (!per_broker && config.roles.is_broker()) {
                    config.validate_merged(per_broker, &proposed).map(drop)
                } else {
                    BrokerConfig::validate_broker_keys(per_broker, &proposed)
                }
            }
            ConfigResourceType::Group => config.validate_group_configs(&resource.name, &proposed),
            ConfigResourceType::ClientMetrics => {
                alter::validate_client_metrics_configs(&resource.name, &proposed)
            }
        };
        checked.map_err(api_error)
    }

    fn check_policies(
        &self,
        configs: &ConfigsImage,
        topic: &str,
        change: TopicChange<'_>,
    ) -> Result<(), ApiError> {
        let all_brokers = ConfigResource::default_broker();
        let Some(defaults) = configs.get(&all_brokers) else { return Ok(()) };
        // The image can be ahead of the live config, and this node's per-broker configs do not apply to other brokers.
        let layers = LazyCell::new(|| Layers {
            dynamic_default: super::live::dynamic(overrides(configs, &all_brokers)).into(),
            static_configs: self.load().layers.static_configs.clone(),
            ..Layers::default()
        });
        let effective = |key: &ConfigKey, own: Option<&str>| {
            let own = own.and_then(|text| super::value::parse(key, key.name, text).ok());
            own.or_else(|| super::log_config::default_value(&layers, key)).map(|it| it.to_string())
        };
        self.policies.check(defaults, topic, &|subject| match (subject, change) {
            (Subject::Name, TopicChange::Create { .. }) => Some(topic.to_owned()),
            (
                Subject::Partitions,
                TopicChange::Create { partitions: count, .. } | TopicChange::Partitions(count),
            )
            | (
                Subject::ReplicationFactor,
                TopicChange::Create { replication_factor: count, .. }
                | TopicChange::ReplicationFactor(count),
            ) => Some(count.to_string()),
            (Subject::Config(key), TopicChange::Create { configs, replication_factor, .. })
                if key.name == MIN_ISR
                    && !configs.contains_key(MIN_ISR)
                    && layers.get(MIN_ISR).is_none() =>
            {
                Some(effective_min_isr(None, replication_factor).to_string())
            }
            (Subject::Config(key), TopicChange::Create { configs: proposed, .. }) => {
                effective(key, proposed.get(key.name).map(|text| &**text))
            }
            (Subject::Config(key), TopicChange::Configs(proposed)) => {
                let old = configs.value(&ConfigResource::topic(topic), key.name);
                let [old, new] = [old, proposed.get(key.name)]
                    .map(|own| effective(key, own.map(|text| &**text)));
                new.filter(|new| old.as_ref() != Some(new))
            }
            _ => None,
        })
    }

    fn is_list(&self, kind: ConfigResourceType, name: &str) -> bool {
        alter::is_list(scope(kind), name)
    }

    fn relieves_disks(&self, kind: ConfigResourceType, name: &str) -> bool {
        alter::relieves_disks(scope(kind), name)
    }

    fn default_value(&self, kind: ConfigResourceType, name: &str) -> Option<String> {
        alter::list_default(scope(kind), name).map(str::to_owned)
    }

    fn election(&self, configs: &ConfigsImage, topic: &str) -> ElectionConfig {
        self.load().election(configs, topic)
    }

    fn keeps_acls_of(&self, user: &str) -> bool {
        self.load().keeps_acls_of(user)
    }

    fn overrides(&self) -> ControllerOverrides {
        let config = self.load();
        let tokens = &config.sasl.delegation_tokens;
        ControllerOverrides {
            num_partitions: config.explicit_num_partitions(),
            replication_factor: config.explicit_replication_factor(),
            forbids_topic_deletion: !config.topics.delete_topic_enable,
            token_max_lifetime_ms: config
                .is_explicit("delegation.token.max.lifetime.ms")
                .then_some(tokens.max_lifetime_ms),
            token_expiry_time_ms: config
                .is_explicit("delegation.token.expiry.time.ms")
                .then_some(tokens.expiry_time_ms),
        }
    }

    fn leader_balance(&self) -> LeaderBalance {
        self.load().topics.leader_balance
    }

    fn metadata_limits(&self) -> MetadataLimits {
        self.load().metadata_limits
    }

    fn mutation_burst_seconds(&self) -> f64 {
        self.load().quotas.mutations.span_ms() as f64 / 1000.0
    }

    fn internal_replication_factor(&self, topic: &str) -> Option<usize> {
        self.load().internal_replication_factor(topic)
    }
}

impl BrokerConfig {
    /// Returns `num.partitions`, or `None` if this node does not set it.
    pub fn explicit_num_partitions(&self) -> Option<i32> {
        self.is_explicit("num.partitions").then_some(self.topics.num_partitions)
    }

    /// Returns `default.replication.factor`, or `None` if this node does not set it.
    pub fn explicit_replication_factor(&self) -> Option<i16> {
        self.is_explicit("default.replication.factor")
            .then_some(self.topics.default_replication_factor)
    }

    /// Returns whether a static or dynamic config of this node sets `name`.
    pub fn is_explicit(&self, name: &str) -> bool {
        self.layers.get(name).is_some_and(|setting| setting.origin != Origin::BuiltIn)
    }

    /// Returns how the coordinator of `topic`, one of the three internal topics, reads and writes it.
    pub fn coordinator_log(&self, topic: &str) -> CoordinatorLogConfig {
        match topic {
            OFFSETS_TOPIC => self.coordinators.offsets_log,
            SHARE_STATE_TOPIC => self.coordinators.share_log,
            _ => self.coordinators.transaction_log,
        }
    }

    /// Returns the configured replication factor of an internal topic, or `None` for any other topic.
    pub fn internal_replication_factor(&self, topic: &str) -> Option<usize> {
        let factor = match topic {
            OFFSETS_TOPIC => self.offsets.offsets_topic_replication_factor,
            TRANSACTION_STATE_TOPIC => self.transactions.state_log_replication_factor,
            SHARE_STATE_TOPIC => self.share.state_topic_replication_factor,
            _ => return None,
        };
        Some(usize::try_from(factor).unwrap_or(1))
    }
}

fn api_error(error: AlterConfigError) -> ApiError {
    match error {
        AlterConfigError::InvalidConfig(message) => {
            ApiError::new(ErrorCode::InvalidConfig, message)
        }
        AlterConfigError::InvalidRequest(message) => {
            ApiError::new(ErrorCode::InvalidRequest, message)
        }
    }
}

/// Returns the config table scope of a resource type.
pub(crate) fn scope(kind: ConfigResourceType) -> Scope {
    match kind {
        ConfigResourceType::Topic => Scope::Topic,
        ConfigResourceType::Broker => Scope::Broker,
        ConfigResourceType::ClientMetrics => Scope::ClientMetrics,
        ConfigResourceType::Group => Scope::Group,
    }
}

/// Returns the proposed configs, except unchanged ones that this release does not know. Another release set those, and
/// they must not block other changes.
fn changed_or_known<'a>(
    kind: ConfigResourceType,
    proposed: &'a ConfigMap,
    existing: &ConfigMap,
) -> Configs<'a> {
    let known = |name: &str| super::table::find(scope(kind), name).is_some();
    proposed
        .iter()
        .filter(|(name, value)| known(name) || existing.get(*name) != Some(*value))
        .map(|(name, value)| (&**name, &**value))
        .collect()
}

impl LiveConfig {
    /// Validates a change of broker configs against the configuration of this node, which received the request. With
    /// `limits_threads`, a thread count may at most be halved or doubled.
    ///
    /// # Errors
    /// The change is malformed, or the resulting configuration is invalid.
    pub fn validate_broker_change(
        &self,
        image: &MetadataImage,
        change: &ConfigChange,
        limits_threads: bool,
    ) -> Result<(), ApiError> {
        let resolved = resolve_change(image, change, self)?;
        let proposed =
            changed_or_known(ConfigResourceType::Broker, &resolved.proposed, &resolved.existing);
        let config = self.load();
        let per_broker = !change.resource.name.is_empty();
        let checked = if limits_threads {
            config.validate_broker_configs(per_broker, &proposed)
        } else {
            config.validate_merged(per_broker, &proposed).map(drop)
        };
        checked.map_err(api_error)
    }

    /// Applies the dynamic broker configs from the metadata. If they conflict, it logs an error and keeps the current
    /// configuration.
    pub fn update_from_image(&self, configs: &ConfigsImage) {
        let node_id = self.load().node_id;
        let all_brokers = overrides(configs, &ConfigResource::default_broker());
        let this_broker = overrides(configs, &ConfigResource::broker(node_id));
        if let Err(error) = self.apply(all_brokers, this_broker) {
            tracing::error!(%error, "the dynamic broker configs could not be applied");
        }
    }
}

impl BrokerConfig {
    /// Returns the leader election config of `topic`. Dynamic values come from `configs`, which can be ahead of this
    /// node's live config, so that the controller uses a change immediately.
    fn election(&self, configs: &ConfigsImage, topic: &str) -> ElectionConfig {
        let resources = [
            ConfigResource::topic(topic),
            ConfigResource::broker(self.node_id),
            ConfigResource::default_broker(),
        ];
        let value = |name: &str| {
            let set = resources.iter().filter_map(|resource| configs.value(resource, name));
            self.layers.first_valid_value(name, set.map(|text| &**text))
        };
        let min_insync_replicas = match value("min.insync.replicas") {
            Some(Value::Number(number)) => usize::try_from(number).ok(),
            _ => None,
        };
        let unclean = value("unclean.leader.election.enable") == Some(Value::Boolean(true));
        ElectionConfig { min_insync_replicas, unclean }
    }

    /// Returns the log config of `topic` with its overrides from the metadata.
    pub fn topic_log_config(&self, configs: &ConfigsImage, topic: &str) -> LogConfig {
        self.log_config(overrides(configs, &ConfigResource::topic(topic)))
    }

    /// Like [`Self::topic_log_config`], with the defaults of [`Self::raised_retention`].
    pub fn replica_log_config(&self, image: &MetadataImage, topic: &str) -> LogConfig {
        let raised = self.raised_retention(image);
        let defaults = raised.iter().map(|(key, value)| (*key, value.as_str()));
        self.log_config(defaults.chain(overrides(&image.configs, &ConfigResource::topic(topic))))
    }
}

/// Returns the dynamic configs of `resource`.
pub(crate) fn overrides<'a>(configs: &'a ConfigsImage, resource: &ConfigResource) -> Overrides<'a> {
    let set = configs.get(resource).into_iter().flatten();
    set.map(|(name, value)| (&**name, &**value)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use controller::command::CreateDelegationToken;
    use controller::mutation_quota::MutationBudget;
    use controller::state::{DecisionContext, decide};
    use controller::{LogPosition, MetadataRecord, apply};

    use super::*;
    use crate::Sources;

    fn live() -> LiveConfig {
        LiveConfig::new(BrokerConfig::load(&Sources::default()).unwrap().config)
    }

    fn map(pairs: &[(&str, &str)]) -> ConfigMap {
        pairs.iter().map(|(name, value)| (Arc::from(*name), Arc::from(*value))).collect()
    }

    #[test]
    fn rejections_use_kafka_error_codes() {
        let code = |resource, pairs: &[(&str, &str)], existing: &[(&str, &str)]| {
            live().validate(&resource, &map(pairs), &map(existing)).map_err(|error| error.code)
        };
        let topic = || ConfigResource::topic("t");
        let bogus = [("bogus", "1")];
        assert_eq!(code(topic(), &bogus, &[]), Err(ErrorCode::InvalidConfig));
        assert_eq!(code(topic(), &bogus, &[("bogus", "2")]), Err(ErrorCode::InvalidConfig));
        assert_eq!(code(topic(), &bogus, &bogus), Ok(()), "set by another release");
        let read_only = [("num.partitions", "2")];
        let broker = ConfigResource::default_broker();
        assert_eq!(code(broker, &read_only, &[]), Err(ErrorCode::InvalidRequest));
        let group = ConfigResource::new(ConfigResourceType::Group, "g");
        assert_eq!(code(group, &bogus, &[]), Err(ErrorCode::InvalidConfig));
        let metrics = ConfigResource::new(ConfigResourceType::ClientMetrics, "m");
        assert_eq!(code(metrics, &bogus, &[]), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn leader_election_and_rebalance_follow_config() {
        let overrides = [
            "auto.leader.rebalance.enable=false",
            "leader.imbalance.check.interval.seconds=7",
            "unclean.leader.election.enable=true",
        ];
        let overrides = overrides.map(str::to_owned).to_vec();
        let sources = Sources { overrides, ..Sources::default() };
        let given = LiveConfig::new(BrokerConfig::load(&sources).unwrap().config);
        let observed = |live: &LiveConfig| {
            let unclean = live.election(&ConfigsImage::default(), "t").unclean;
            (live.leader_balance(), unclean)
        };
        let balance =
            |check_interval_ms, prefer| LeaderBalance { check_interval_ms, auto_rebalance: prefer };
        assert_eq!(observed(&live()), (balance(300_000, true), false));
        assert_eq!(observed(&given), (balance(7000, false), true));
    }

    /// The controller must update eligible leader replicas based on the config change that it is processing.
    #[test]
    fn election_config_prefers_metadata_over_static_config() {
        let overrides = vec!["min.insync.replicas=3".to_owned()];
        let sources = Sources { overrides, ..Sources::default() };
        let live = LiveConfig::new(BrokerConfig::load(&sources).unwrap().config);
        let image = |set: &[(ConfigResource, &str)]| {
            let config = |(resource, value): &(ConfigResource, &str)| MetadataRecord::Config {
                resource: resource.clone(),
                name: "min.insync.replicas".into(),
                value: Some((*value).into()),
            };
            let records: Vec<MetadataRecord> = set.iter().map(config).collect();
            let position = LogPosition { index: 1, term: 1 };
            apply(&MetadataImage::default(), position, &records).unwrap()
        };
        let min = |set: &[(ConfigResource, &str)]| {
            live.election(&image(set).configs, "t").min_insync_replicas.unwrap()
        };
        let all = ConfigResource::default_broker;
        assert_eq!(min(&[]), 3);
        assert_eq!(min(&[(all(), "1")]), 1);
        assert_eq!(min(&[(all(), "1"), (ConfigResource::topic("t"), "2")]), 2);
        live.update_from_image(&image(&[(all(), "1")]).configs);
        assert_eq!(min(&[]), 3, "the config was removed, but the live config is not updated yet");
    }

    #[test]
    fn mutation_burst_follows_quota_window() {
        let overrides = ["controller.quota.window.num=3", "controller.quota.window.size.seconds=5"];
        let overrides = overrides.map(str::to_owned).to_vec();
        let sources = Sources { overrides, ..Sources::default() };
        let given = LiveConfig::new(BrokerConfig::load(&sources).unwrap().config);
        let seconds = [live(), given].map(|live| live.mutation_burst_seconds());
        assert!(seconds.into_iter().eq([11.0, 15.0]), "{seconds:?}");
    }

    #[test]
    fn the_controller_limits_the_lifetime_of_tokens() {
        let overrides =
            ["delegation.token.max.lifetime.ms=70", "delegation.token.expiry.time.ms=7"];
        let overrides = overrides.map(str::to_owned).to_vec();
        let sources = Sources { overrides, ..Sources::default() };
        let rules = LiveConfig::new(BrokerConfig::load(&sources).unwrap().config);
        let context = DecisionContext {
            rules: &rules,
            features: controller::features::ALL,
            now_ms: 0,
            seed: 1,
            node_id: protocol_codec::BrokerId(1),
            budget: MutationBudget::default(),
            log_reports: &Default::default(),
        };
        let command = CreateDelegationToken {
            max_lifetime_ms: 1000,
            expiry_time_ms: 100,
            ..Default::default()
        };
        let token = decide(&MetadataImage::default(), &command, &context).outcome.unwrap();
        assert_eq!((token.expiration_timestamp_ms, token.max_timestamp_ms), (7, 70));
    }

    #[test]
    fn list_configs_support_append() {
        let live = live();
        assert!(live.is_list(ConfigResourceType::Topic, "cleanup.policy"));
        assert!(!live.is_list(ConfigResourceType::Broker, "message.max.bytes"));
        let default = live.default_value(ConfigResourceType::Topic, "cleanup.policy");
        assert_eq!(default.as_deref(), Some("delete"));
    }

    #[test]
    fn metadata_without_configs_changes_nothing() {
        let live = live();
        let none = ConfigsImage::default();
        live.update_from_image(&none);
        assert_eq!(live.load().topic_log_config(&none, "t"), self::live().load().log);
    }
}
