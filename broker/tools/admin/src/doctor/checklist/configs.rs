//! Reads the broker and topic configs that the checklist needs, and records which of them could not be read.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, ClusterFuture, SendTo, check};
use controller::image::configs::{
    ConfigResourceType, DEFAULT_DELETION_PROTECTION, DELETION_PROTECTION, DURABILITY,
};
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::list_config_resources;

use crate::configs::{Config, describe_for_topics};
use crate::doctor::config_drift::{self, BrokerConfigs};
use crate::doctor::timed_out;
use crate::status::ClusterView;
use node_common::names::abbreviate;

pub(super) const DEFAULT_REPLICAS: &str = "default.replication.factor";
pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const UNCLEAN: &str = "unclean.leader.election.enable";
pub(super) const DELETE_ENABLE: &str = "delete.topic.enable";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
pub(super) const RETENTION: &str = "retention.ms";
pub(super) const REMOTE_STORAGE: &str = "remote.storage.enable";
pub(super) const COPY_DISABLE: &str = "remote.log.copy.disable";

pub(super) const INTERNAL_REPLICAS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];

pub(super) const INTERNAL_MIN_ISR: [&str; 2] =
    ["transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"];

const BROKER_KEYS: [&str; 6] =
    [DEFAULT_REPLICAS, MIN_ISR, UNCLEAN, DURABILITY, DELETE_ENABLE, DEFAULT_DELETION_PROTECTION];

const TOPIC_KEYS: [&str; 8] = [
    CLEANUP_POLICY,
    MIN_ISR,
    UNCLEAN,
    DURABILITY,
    DELETION_PROTECTION,
    RETENTION,
    REMOTE_STORAGE,
    COPY_DISABLE,
];

/// The configs of one topic by key. The keys that Kafka lacks are absent while they are unset.
pub(super) type TopicConfigs = HashMap<&'static str, Config>;

/// The readable configs of a cluster's brokers and topics.
#[derive(Debug, Default)]
pub struct ClusterConfigs {
    pub(super) brokers: BTreeMap<i32, BrokerConfigs>,
    /// The first reason why online brokers are missing from `brokers`.
    pub(super) broker_gap: Option<String>,
    pub(super) topics: BTreeMap<String, TopicConfigs>,
    /// The reason why topics may be missing from `topics` or from the [`ClusterView`].
    pub(super) topic_gap: Option<String>,
}

impl ClusterConfigs {
    /// Returns no configs, with the reason why they cannot be read.
    pub fn unavailable(reason: &str) -> Self {
        let gap = Some(reason.to_owned());
        Self { broker_gap: gap.clone(), topic_gap: gap, ..Self::default() }
    }

    /// Reads the configs of the online brokers and of the topics in `view` within `timeout`.
    pub async fn read(cluster: &Cluster, view: &ClusterView, timeout: Duration) -> Self {
        let mut configs = Self::default();
        let work = async {
            let keys = [&BROKER_KEYS[..], &INTERNAL_REPLICAS, &INTERNAL_MIN_ISR].concat();
            let (brokers, errors) = config_drift::describe(cluster, &keys).await;
            let mut online = view.brokers.iter().filter(|broker| !broker.is_fenced);
            let missing = online.find(|broker| !brokers.contains_key(&broker.id));
            let missing = missing.map(|broker| format!("broker {} is offline", broker.id));
            configs.broker_gap = errors.into_iter().next().or(missing);
            configs.brokers = brokers;
            if let Err(error) = configs.read_topics(cluster, view).await {
                configs.topic_gap = Some(format!("cannot read the configs of topics: {error}"));
            }
        };
        match tokio::time::timeout(timeout, work).await {
            Ok(()) => configs,
            Err(_) => Self::unavailable(&timed_out(timeout)),
        }
    }

    fn read_topics<'a>(
        &'a mut self,
        cluster: &'a Cluster,
        view: &'a ClusterView,
    ) -> ClusterFuture<'a, ()> {
        Box::pin(async move {
            let names: BTreeSet<&str> =
                view.partitions.iter().map(|partition| &*partition.topic).collect_btree();
            let names = Vec::from_iter(names);
            let mut topics: BTreeMap<String, TopicConfigs> = BTreeMap::new();
            for key in TOPIC_KEYS {
                for (name, config) in describe_for_topics(cluster, &names, key).await? {
                    topics.entry(name).or_default().insert(key, config);
                }
            }
            self.topics = topics;
            let mut missing = all_topics(cluster).await?;
            missing.retain(|name| !self.topics.contains_key(name));
            self.topic_gap = (!missing.is_empty()).then(|| {
                format!(
                    "topic {} is new, or the user lacks Describe or DescribeConfigs permission on it",
                    abbreviate(&missing)
                )
            });
            Ok(())
        })
    }
}

/// Unlike Metadata, ListConfigResources (KIP-1142) also lists the topics that the user may not describe.
async fn all_topics(cluster: &Cluster) -> Result<Vec<String>, ClusterError> {
    let resource_types = vec![ConfigResourceType::Topic.code()];
    let request = list_config_resources::Request { resource_types };
    let response = cluster.retry(|| cluster.send(SendTo::Any, &request)).await?;
    check(response.error_code, None)?;
    Ok(response.config_resources.iter().map(|topic| topic.resource_name.to_string()).collect())
}
