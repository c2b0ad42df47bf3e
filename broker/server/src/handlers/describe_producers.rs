//! DescribeProducers: returns the active producers of a partition replica (KIP-664).
//!
//! Followers respond too, so that `kafka-transactions.sh describe-producers --broker-id` can compare replicas.

use std::collections::HashSet;

use broker_replication::HostedPartition;
use broker_replication::error_mapping::{NOT_HOSTED, ToErrorCode};
use broker_replication::replica_manager::LocalTopics;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::state::topic_name;
use controller::{ApiError, MetadataImage};
use protocol_codec::messages::describe_producers::{
    PartitionResponse, ProducerState, Request, Response, TopicRequest, TopicResponse,
};
use protocol_codec::{ErrorCode, Offset};
use storage::producer_state::ProducerStateEntry;

use crate::handlers::submit::{code_and_message, denied};
use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::absent::absent_by_name;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let image = broker.image();
    let replicas = broker.replicas().topics();
    // A small request can return thousands of producers, so each partition is described only once.
    let mut seen = HashSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for TopicRequest { name, partition_indexes } in &request.topics {
        let new = partition_indexes.iter().filter(|partition| seen.insert((name, **partition)));
        let rejection = topic_error(broker, context, name);
        let describe = |partition: &i32| match &rejection {
            Some(error) => failed(*partition, error.clone()),
            None => describe(&image, &replicas, name, *partition),
        };
        let partitions: Vec<_> = new.map(describe).collect();
        if !partitions.is_empty() {
            topics.push(TopicResponse { name: name.clone(), partitions });
        }
    }
    Response { topics, ..Default::default() }
}

/// Returns the error that applies to the whole topic, if any.
fn topic_error(broker: &Broker, context: &RequestContext, topic: &str) -> Option<ApiError> {
    if let Some(reason) = topic_name::invalid_reason(topic) {
        return Some(ApiError::new(ErrorCode::InvalidTopicException, reason));
    }
    let resource = Resource::Topic(topic);
    (!broker.allows(context, Operation::Read, resource)).then(|| denied(resource))
}

fn describe(
    image: &MetadataImage,
    replicas: &LocalTopics,
    topic: &str,
    partition_index: i32,
) -> PartitionResponse {
    let partition = match replicas.partition(topic, partition_index) {
        HostedPartition::Local(partition) => partition,
        HostedPartition::UnknownTopic if image.topics.by_name(topic).is_none() => {
            let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, NOT_HOSTED);
            return failed(partition_index, error);
        }
        HostedPartition::NotLocal | HostedPartition::UnknownTopic => {
            let error = absent_by_name(image, topic, partition_index);
            return failed(partition_index, ApiError::bare(error));
        }
    };
    match partition.any_log(None).map(|(log, _)| log.active_producers()) {
        Ok(Some(producers)) => {
            let active_producers = producers.iter().map(producer).collect();
            PartitionResponse { partition_index, active_producers, ..Default::default() }
        }
        Ok(None) => failed(partition_index, ApiError::bare(ErrorCode::NotLeaderOrFollower)),
        Err(error) => failed(partition_index, ApiError::bare(error.error_code())),
    }
}

fn failed(partition_index: i32, error: ApiError) -> PartitionResponse {
    let (error_code, error_message) = code_and_message(Err(error));
    PartitionResponse { partition_index, error_code, error_message, ..Default::default() }
}

fn producer(entry: &ProducerStateEntry) -> ProducerState {
    ProducerState {
        producer_id: entry.producer_id().0,
        producer_epoch: i32::from(entry.producer_epoch()),
        last_sequence: entry.last_sequence(),
        last_timestamp: entry.last_timestamp(),
        coordinator_epoch: entry.coordinator_epoch(),
        current_txn_start_offset: Offset::to_wire(entry.current_txn_first_offset()),
    }
}
