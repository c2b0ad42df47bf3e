//! AlterReplicaLogDirs: starts or cancels moves of replicas between the log directories of this broker (KIP-113).

use std::collections::BTreeMap;
use std::path::Path;

use broker_replication::error_mapping::ToErrorCode;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::{MoveLogError, TopicPartition};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    // As in Kafka, the last directory of a repeated partition counts.
    let mut requested: BTreeMap<&str, BTreeMap<i32, &str>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in dir.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let partitions = topic.partitions.iter().map(|partition| (*partition, &*dir.path));
            requested.entry(&topic.name).or_default().extend(partitions);
        }
    }
    let is_allowed = broker.allows(context, Operation::Alter, Resource::Cluster);
    let topic_result = |(topic, partitions): (&str, BTreeMap<i32, &str>)| {
        let result = |(partition_index, dir): (i32, &str)| {
            let error = if is_allowed {
                move_replica(broker, &TopicPartition::new(topic, partition_index), dir)
            } else {
                ErrorCode::ClusterAuthorizationFailed
            };
            AlterReplicaLogDirPartitionResult { partition_index, error_code: error.into() }
        };
        let partitions = partitions.into_iter().map(result).collect();
        AlterReplicaLogDirTopicResult { topic_name: StrBytes::from(topic), partitions }
    };
    Response { results: requested.into_iter().map(topic_result).collect(), ..Default::default() }
}

fn move_replica(broker: &Broker, partition: &TopicPartition, dir: &str) -> ErrorCode {
    let Err(error) = broker.replicas().logs().move_log(partition, Path::new(dir)) else {
        return ErrorCode::None;
    };
    if let MoveLogError::NotHosted = error {
        let image = broker.image();
        let topic = image.topics.by_name(&partition.topic);
        if topic.and_then(|topic| topic.partition(partition.partition)).is_none() {
            return ErrorCode::UnknownTopicOrPartition;
        }
        let replica = broker.replicas().partition(&partition.topic, partition.partition);
        if replica.is_some_and(|replica| replica.is_offline()) {
            return ErrorCode::KafkaStorageError;
        }
    }
    if error.error_code() == ErrorCode::KafkaStorageError {
        // The response has no field for the reason.
        tracing::warn!(%partition, %error, "Rejected a move to another log directory");
    }
    error.error_code()
}
