//! Applies metadata changes to the broker's components. This runs on the metadata publisher's thread, before the new
//! image is visible and before the command that caused it completes.
//!
//! A panic in one component does not keep the others from being updated.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use broker_component::{Components, TopicExtension, apply_extensions};
use broker_config::LiveConfig;
use broker_quorum::QuorumIdentity;
use broker_quota::Quotas;
use broker_replication::ReplicaManager;
use broker_replication::connectivity::Connectivity;
use broker_security::Authorizer;
use broker_security::authenticator::Authenticator;
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::features::{BARNABAS_VERSION, LOG_FORMAT_2_LEVEL, SLOW_REPLICA_LEVEL};
use controller::{MetadataDelta, MetadataImage};
use node_common::clock::Clock;
use protocol_codec::BrokerId;
use storage::{LogConfig, catch_panic};

use super::address_conflicts;

/// All components that react to metadata changes.
#[derive(Debug)]
pub(super) struct BrokerMetadataListener {
    pub(super) node_id: BrokerId,
    pub(super) config: Arc<LiveConfig>,
    pub(super) connectivity: Arc<Connectivity>,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) components: Weak<Components>,
    pub(super) extensions: Vec<Box<dyn TopicExtension>>,
    pub(super) identity: Arc<QuorumIdentity>,
    pub(super) authorizer: Arc<dyn Authorizer>,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) quotas: Arc<Quotas>,
    pub(super) clock: Clock,
}

impl BrokerMetadataListener {
    pub(super) fn apply(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let _roles = self.connectivity.lock_roles();
        let log_config = |image: &MetadataImage, topic: &str| self.log_config(image, topic);
        let apply_to_replicas = || {
            catch_panic("applying partition changes", || {
                self.replicas.apply(delta, image, &log_config, self.clock.wall_ms());
            });
        };
        // Every upload in the cluster causes such a delta, and it concerns only the replicas of its partitions.
        if !delta.pointers_changed.is_empty() && delta.is_only_pointers() {
            return apply_to_replicas();
        }
        self.identity.apply_image(image);
        catch_panic("applying the feature levels", || self.apply_features(image));
        catch_panic("applying ACL changes", || self.authorizer.on_metadata_update(image));
        let changed = |kind| delta.configs_changed.keys().any(move |r| r.kind == kind);
        if changed(ConfigResourceType::Broker) {
            catch_panic("applying broker config changes", || {
                self.config.update_from_image(&image.configs)
            });
        }
        catch_panic("applying credential changes", || {
            self.authenticator.on_metadata_update(delta, image, &self.config.load().sasl);
        });
        if delta.client_quotas_changed {
            catch_panic("applying quota changes", || self.quotas.update(&image.client_quotas));
        }
        let update = |topic: &str| {
            catch_panic(format_args!("applying the config of {topic}"), || {
                self.replicas.update_config(topic, &log_config(image, topic));
            });
        };
        if changed(ConfigResourceType::Broker) || self.changes_raised_retention(delta, image) {
            self.warn_of_raised_retention(image);
            // Topics without overrides inherit the broker's values.
            image.topics.iter().for_each(|topic| update(&topic.name));
        } else {
            let topics =
                delta.configs_changed.keys().filter(|r| r.kind == ConfigResourceType::Topic);
            topics.for_each(|topic| update(&topic.name));
        }
        if delta.mirrors_changed {
            // A transfer begins and ends with new leader epochs.
            let changed = delta.partitions_changed.keys().filter(|id| {
                image.mirrors.has_transfer(id) != delta.previous.mirrors.has_transfer(id)
            });
            changed.filter_map(|id| image.topics.by_id(id)).for_each(|topic| update(&topic.name));
        }
        // Configs come first, because a leader evaluates a new ISR against them.
        apply_to_replicas();
        if !delta.brokers_changed.is_empty() && self.replicas.is_serving(image) {
            catch_panic("applying broker changes", || self.apply_broker_changes(delta, image));
        }
        if let Some(components) = self.components.upgrade() {
            components.on_metadata_update(delta, image);
        }
    }

    /// Enables what the cluster's level of `barnabas.version` allows. That level never decreases.
    fn apply_features(&self, image: &MetadataImage) {
        let level = image.features.level(BARNABAS_VERSION);
        if level >= LOG_FORMAT_2_LEVEL {
            self.replicas.logs().allow_format_upgrade();
        }
        self.replicas.context().may_mark_slow.store(level >= SLOW_REPLICA_LEVEL, Ordering::Relaxed);
    }

    /// Returns the config for the logs of a topic. No log is served, compacted or expired with any other config.
    fn log_config(&self, image: &MetadataImage, topic: &str) -> LogConfig {
        let mut log = self.config.load().replica_log_config(image, topic);
        if let Some(configs) = image.configs.get(&ConfigResource::topic(topic)) {
            apply_extensions(&self.extensions, configs, &mut log);
        }
        // An interrupted transfer finds its position by comparing this log with the source's.
        if image.topics.by_name(topic).is_some_and(|it| image.mirrors.has_transfer(&it.id)) {
            // `retention_ms` must stay, because restoring it would count as the operator's consent to a clock jump.
            log.cleanup_policy.delete = false;
            log.cleanup_policy.compact = false;
            log.retention_bytes = -1;
        }
        log
    }

    /// Returns whether the registrations of other brokers have changed the default retention of this one.
    fn changes_raised_retention(&self, delta: &MetadataDelta, image: &MetadataImage) -> bool {
        let raised = |image| self.config.load().raised_retention(image);
        !delta.brokers_changed.is_empty() && raised(image) != raised(&delta.previous)
    }

    fn warn_of_raised_retention(&self, image: &MetadataImage) {
        let config = self.config.load();
        for (key, value) in
            config.raised_retention(image).iter().filter(|_| config.roles.is_broker())
        {
            let effect = if value.is_empty() { " (no deletion and no compaction)" } else { "" };
            tracing::warn!(
                "The default of {key} deletes more on this broker than on at least half of the brokers, so {key}={value}{effect} \
                 applies instead. Set the same value on all brokers, or use barnabas config set --all-brokers"
            );
        }
    }

    /// Handles changed broker registrations while this broker is serving.
    fn apply_broker_changes(&self, delta: &MetadataDelta, image: &MetadataImage) {
        for conflict in address_conflicts::conflicts(delta, image, self.node_id) {
            tracing::warn!("{conflict}");
        }
        if delta.brokers_changed.contains(&self.node_id) {
            self.replicas.delete_moved(image, self.clock.wall_ms());
        }
    }
}
