//! Creates and deletes topics, and adds partitions.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use protocol_codec::ErrorCode;
use protocol_codec::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use protocol_codec::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol_codec::messages::{create_partitions, create_topics, delete_topics};
use serde::Serialize;

use crate::TIMEOUT_MS;
use broker_records::offsets::{self, OffsetSpec};

/// A topic to create. `None` selects the cluster's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
    pub configs: BTreeMap<String, String>,
    /// The replicas of each partition, with the preferred leader first. If it is not empty, `partitions` and
    /// `replication_factor` must be `None`.
    pub assignment: Vec<Vec<i32>>,
}

/// The result of creating a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CreatedTopic {
    pub name: String,
    /// This and the replication factor are `None` if the default was used and the user may not describe the configs.
    pub partitions: Option<i32>,
    pub replication_factor: Option<i16>,
}

/// Creates a topic, or only validates the request in a dry run. Waits until the topic is usable, unless the user may
/// not describe it.
///
/// # Errors
/// The CreateTopics request fails.
pub async fn create(
    cluster: &Cluster,
    topic: &NewTopic,
    is_dry_run: bool,
) -> Result<CreatedTopic, ClusterError> {
    /// Selects the cluster's default.
    const DEFAULT: i16 = -1;
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
    };
    let assignment = |(partition_index, replicas): (i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: replicas.clone(),
    };
    let creatable = CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions.unwrap_or(DEFAULT.into()),
        replication_factor: topic.replication_factor.unwrap_or(DEFAULT),
        assignments: (0..).zip(&topic.assignment).map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
    };
    let request = create_topics::Request {
        topics: vec![creatable],
        timeout_ms: TIMEOUT_MS,
        validate_only: is_dry_run,
    };
    let response = cluster.send(SendTo::Controller, &request).await?;
    let mut created = CreatedTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
    };
    for result in response.topics {
        check(result.error_code, result.error_message.as_deref())
            .map_err(|error| error.with_context(&format!("topic {}", topic.name)))?;
        created.partitions =
            Some(result.num_partitions).filter(|count| *count > 0).or(created.partitions);
        let replicas = Some(result.replication_factor).filter(|factor| *factor > 0);
        created.replication_factor = replicas.or(created.replication_factor);
    }
    if !is_dry_run {
        // The topic exists even if this check fails.
        let _ignored = cluster.retry(|| check_online(cluster, &topic.name)).await;
    }
    Ok(created)
}

/// Checks that all partitions of a new topic are online. The controller confirms a topic before brokers apply it.
async fn check_online(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    let make_retriable = |error: ClusterError| match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => {
            ClusterError::Rejected { code: ErrorCode::LeaderNotAvailable, message: None }
        }
        _ => error,
    };
    let partitions = super::partitions_once(cluster, &[name]).await.map_err(make_retriable)?;
    offsets::find_once(cluster, &partitions, OffsetSpec::End)
        .await
        .map(|_| ())
        .map_err(make_retriable)
}

/// Increases a topic's partition count to `count`. This cannot be undone.
///
/// # Errors
/// The CreatePartitions request fails.
pub async fn set_partitions(
    cluster: &Cluster,
    name: &str,
    count: i32,
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    add_partitions(cluster, name, count, &[], is_dry_run).await
}

/// Like [`set_partitions`], with the replicas of each new partition. If `assignment` is empty, the controller places them.
///
/// # Errors
/// The CreatePartitions request fails.
pub async fn add_partitions(
    cluster: &Cluster,
    name: &str,
    count: i32,
    assignment: &[Vec<i32>],
    is_dry_run: bool,
) -> Result<(), ClusterError> {
    let replicas = |ids: &Vec<i32>| CreatePartitionsAssignment { broker_ids: ids.clone() };
    let assignments = (!assignment.is_empty()).then(|| assignment.iter().map(replicas).collect());
    let topic = CreatePartitionsTopic { name: name.into(), count, assignments };
    let request = create_partitions::Request {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only: is_dry_run,
    };
    let response = cluster.send(SendTo::Controller, &request).await?;
    response.results.iter().try_for_each(|result| {
        check(result.error_code, result.error_message.as_deref())
            .map_err(|error| error.with_context(&format!("topic {name}")))
    })
}

/// Deletes a topic and its records.
///
/// # Errors
/// The DeleteTopics request fails.
pub async fn delete(cluster: &Cluster, name: &str) -> Result<(), ClusterError> {
    /// The last version that identifies topics only by name.
    const BY_NAME: i16 = 5;
    let request = delete_topics::Request {
        topic_names: vec![name.into()],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let response = cluster.send_up_to(BY_NAME, SendTo::Controller, &request).await?;
    response.responses.iter().try_for_each(|result| {
        check(result.error_code, result.error_message.as_deref())
            .map_err(|error| error.with_context(&format!("topic {name}")))
    })
}
