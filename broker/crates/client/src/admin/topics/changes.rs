//! Making topics, giving them more partitions, and deleting them.

use std::collections::BTreeMap;

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_partitions::CreatePartitionsTopic;
use protocol_codec::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use protocol_codec::messages::{create_partitions, create_topics, delete_topics};
use serde::Serialize;

use crate::admin::TIMEOUT_MS;
use crate::admin::offsets::{self, At};
use crate::cluster::{Cluster, ClusterError, To, check};

/// A topic that is to be. What is None is as the cluster has it by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: BTreeMap<String, String>,
}

/// What has become of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CreatedTopic {
    pub name: String,
    /// None, as the replicas: who has created it may not see its configs.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
}

/// Creates a topic, or only says whether it could. When it returns the topic can be used, unless who creates it may
/// not see it.
pub async fn create(
    cluster: &Cluster,
    topic: &NewTopic,
    is_dry_run: bool,
) -> Result<CreatedTopic, ClusterError> {
    /// As the cluster has it.
    const DEFAULT: i16 = -1;
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
    };
    let creatable = CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions.unwrap_or(DEFAULT.into()),
        replication_factor: topic.replication_factor.unwrap_or(DEFAULT),
        assignments: Vec::new(),
        configs: topic.configs.iter().map(config).collect(),
    };
    let request = create_topics::Request {
        topics: vec![creatable],
        timeout_ms: TIMEOUT_MS,
        validate_only: is_dry_run,
    };
    let answer = cluster.ask(To::Controller, &request).await?;
    let mut created = CreatedTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
    };
    for result in answer.topics {
        check(result.error_code, result.error_message.as_deref())
            .map_err(|error| error.about(&format!("topic {}", topic.name)))?;
        created.partitions =
            Some(result.num_partitions).filter(|one| *one > 0).or(created.partitions);
        let replicas = Some(result.replication_factor).filter(|one| *one > 0);
        created.replication_factor = replicas.or(created.replication_factor);
    }
    if !is_dry_run {
        // It is there, whatever keeps others from seeing it.
        let _unseen = cluster.persist(|| is_served(cluster, &topic.name)).await;
    }
    Ok(created)
}

/// Whether all partitions of a new topic are served. A cluster says that there is one before its brokers have
/// heard of it.
async fn is_served(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    let later = |error: ClusterError| match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => {
            ClusterError::Refused { code: ErrorCode::LeaderNotAvailable, message: None }
        }
        _ => error,
    };
    let partitions = super::partitions_now(cluster, &[name]).await.map_err(later)?;
    offsets::find_now(cluster, &partitions, At::End).await.map(|_| ()).map_err(later)
}

/// Gives a topic more partitions. It never has fewer again.
pub async fn set_partitions(
    cluster: &Cluster,
    name: &str,
    count: i32,
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let topic = CreatePartitionsTopic { name: name.into(), count, assignments: None };
    let request = create_partitions::Request {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only: is_dry_run,
    };
    let answer = cluster.ask(To::Controller, &request).await?;
    answer.results.iter().try_for_each(|one| {
        check(one.error_code, one.error_message.as_deref())
            .map_err(|error| error.about(&format!("topic {name}")))
    })
}

/// Deletes a topic with all that is in it.
pub async fn delete(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    /// The newest version that takes names alone.
    const BY_NAME: i16 = 5;
    let request = delete_topics::Request {
        topic_names: vec![name.into()],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let answer = cluster.ask_up_to(BY_NAME, To::Controller, &request).await?;
    answer.responses.iter().try_for_each(|one| {
        check(one.error_code, one.error_message.as_deref())
            .map_err(|error| error.about(&format!("topic {name}")))
    })
}
