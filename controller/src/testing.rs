//! Shared helpers for the tests of this crate.

use std::future::Future;
use std::sync::Arc;

use protocol_codec::{BrokerId, Uuid};

use crate::command::{NewTopic, RegisterBroker, UnfenceBroker};
use crate::config::ControllerConfig;
use crate::config_rules::{ConfigMap, ConfigRules, ElectionConfig, LeaderBalance, MetadataLimits};
use crate::error::ApiError;
use crate::handle::{ControllerHandle, ControllerNode, StartError};
use crate::image::configs::{ConfigResource, ConfigResourceType, ConfigsImage};
use crate::peers::NoPeers;
use crate::publisher::MetadataListener;
use crate::raft::store::RaftStore;

pub(crate) mod arbitrary;

/// Config rules that accept every value except `bad`. `cleanup.policy` is the only list.
#[derive(Debug, Default)]
pub(crate) struct TestConfigRules {
    /// The static `min.insync.replicas` of the active controller. Other nodes may have a different one.
    pub(crate) min_insync_replicas: Option<usize>,
    /// The value of every metadata limit. `None` means unlimited.
    pub(crate) metadata_limit: Option<usize>,
}

impl ConfigRules for TestConfigRules {
    fn validate(
        &self,
        _resource: &ConfigResource,
        proposed: &ConfigMap,
        _existing: &ConfigMap,
    ) -> Result<(), ApiError> {
        match proposed.iter().find(|(_, value)| &***value == "bad") {
            Some((name, _)) => Err(ApiError::new(
                protocol_codec::ErrorCode::InvalidConfig,
                format!("Invalid value bad for configuration {name}"),
            )),
            None => Ok(()),
        }
    }

    fn is_list(&self, _kind: ConfigResourceType, name: &str) -> bool {
        name == "cleanup.policy"
    }

    fn relieves_disks(&self, _kind: ConfigResourceType, name: &str) -> bool {
        name == "retention.ms"
    }

    fn default_value(&self, _kind: ConfigResourceType, name: &str) -> Option<String> {
        (name == "cleanup.policy").then(|| "delete".to_owned())
    }

    fn election(&self, configs: &ConfigsImage, topic: &str) -> ElectionConfig {
        let topic = ConfigResource::topic(topic);
        let value = |name| {
            let cluster_default = || configs.value(&ConfigResource::default_broker(), name);
            configs.value(&topic, name).or_else(cluster_default)
        };
        ElectionConfig {
            min_insync_replicas: value("min.insync.replicas")
                .map(|n| n.parse().unwrap())
                .or(self.min_insync_replicas),
            unclean: value("unclean.leader.election.enable").is_some_and(|flag| &**flag == "true"),
        }
    }

    fn leader_balance(&self) -> LeaderBalance {
        LeaderBalance { check_interval_ms: 300_000, auto_rebalance: true }
    }

    fn metadata_limits(&self) -> MetadataLimits {
        let limit = self.metadata_limit.unwrap_or(usize::MAX);
        MetadataLimits {
            partitions_per_broker: limit,
            config_bytes: limit,
            delegation_token_bytes: limit,
        }
    }

    fn mutation_burst_seconds(&self) -> f64 {
        11.0
    }

    fn internal_replication_factor(&self, topic: &str) -> Option<usize> {
        topic.starts_with("__").then_some(3)
    }
}

/// Starts a node without peers.
pub(crate) fn start_without_peers(
    config: ControllerConfig,
    store: Box<dyn RaftStore>,
    listener: MetadataListener,
) -> Result<ControllerHandle, StartError> {
    ControllerNode::start(
        config,
        store,
        Arc::new(TestConfigRules::default()),
        listener,
        Arc::new(NoPeers),
    )
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(future)
}

/// Polls all futures concurrently, so that each has started before any is awaited.
pub(crate) async fn join_all<F: Future>(futures: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.map(Box::pin).collect();
    let mut outputs: Vec<Option<F::Output>> = futures.iter().map(|_| None).collect();
    std::future::poll_fn(|context| {
        for (future, output) in futures.iter_mut().zip(&mut outputs) {
            if output.is_none()
                && let std::task::Poll::Ready(value) = future.as_mut().poll(context)
            {
                *output = Some(value);
            }
        }
        if outputs.iter().all(Option::is_some) {
            std::task::Poll::Ready(())
        } else {
            std::task::Poll::Pending
        }
    })
    .await;
    outputs.into_iter().flatten().collect()
}

pub(crate) fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

pub(crate) fn new_topic(name: &str, num_partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic { name: name.into(), num_partitions, replication_factor, ..NewTopic::default() }
}

pub(crate) fn broker_registration(broker_id: i32) -> RegisterBroker {
    RegisterBroker {
        broker_id: BrokerId(broker_id),
        incarnation_id: Uuid::from_bytes([7; 16]),
        log_dirs: vec![Uuid::from_bytes([u8::try_from(broker_id).unwrap() + 100; 16])],
        ..RegisterBroker::default()
    }
}

pub(crate) async fn register_and_unfence(handle: &ControllerHandle, broker_id: i32) -> i64 {
    let broker_epoch = handle.submit(broker_registration(broker_id)).await.unwrap().unwrap();
    let unfence = UnfenceBroker { broker_id: BrokerId(broker_id), broker_epoch };
    assert_eq!(handle.submit(unfence).await, Ok(Ok(())));
    broker_epoch
}
