//! DeleteRecords: advances the log start offset of partitions (KIP-107).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_replication::Partition;
use broker_replication::deletion::{DelayedDeleteRecords, await_deletions, commit_start_offsets};
use broker_replication::error_mapping::ToErrorCode;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::state::protect_records;
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult, Request,
    Response,
};
use protocol_codec::{ErrorCode, Offset, Uuid};
use tokio::time::Instant;

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::absent::absent_by_name;
use broker_data_plane::handlers::by_topic::ByTopic;

/// The offset that means "delete up to the high watermark".
const HIGH_WATERMARK: i64 = -1;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    // As in Kafka, the last offset wins if a partition is listed twice.
    let mut offsets: HashMap<(&str, i32), i64> = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            offsets.insert((&topic.name, partition.partition_index), partition.offset);
        }
    }
    let mut results = Vec::new();
    for topic in &request.topics {
        let resource = Resource::Topic(&topic.name);
        let is_allowed = broker.allows(context, Operation::Delete, resource);
        for DeleteRecordsPartition { partition_index, .. } in &topic.partitions {
            if let Some(offset) = offsets.remove(&(&*topic.name, *partition_index)) {
                let deleted = if is_allowed {
                    delete(broker, &topic.name, *partition_index, offset)
                } else {
                    Err(resource.denied())
                };
                results.push((&topic.name, *partition_index, deleted));
            }
        }
    }
    // The new log start offsets must be durable before the response is sent.
    broker.replicas().logs().checkpoint_log_start_offsets();
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout;
    let mut deletions: Vec<_> =
        results.iter_mut().filter_map(|(_, _, deleted)| deleted.as_mut().ok()).collect();
    commit_start_offsets(&mut deletions, broker.controller(), deadline).await;
    await_deletions(&deletions, deadline).await;

    let mut responses = ByTopic::default();
    for (name, partition_index, deleted) in &results {
        let response = responses.get_or_insert_with(name, Uuid::ZERO, || {
            DeleteRecordsTopicResult { name: (*name).clone(), partitions: Vec::new() }
        });
        let outcome = deleted.as_ref().map(DelayedDeleteRecords::outcome);
        let (low_watermark, error) = outcome.unwrap_or_else(|error| (None, *error));
        response.partitions.push(DeleteRecordsPartitionResult {
            partition_index: *partition_index,
            low_watermark: Offset::to_wire(low_watermark),
            error_code: error.into(),
        });
    }
    Response { topics: responses.into_vec(), ..Default::default() }
}

fn delete(
    broker: &Broker,
    topic: &str,
    partition_index: i32,
    offset: i64,
) -> Result<DelayedDeleteRecords, ErrorCode> {
    if is_coordinator_topic(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    protect_records(&broker.image(), topic, "truncated").map_err(|error| error.code)?;
    let partition = broker.replicas().partition(topic, partition_index);
    let absent = || absent_by_name(&broker.image(), topic, partition_index);
    delete_up_to(partition.ok_or_else(absent)?, offset)
}

fn delete_up_to(partition: Arc<Partition>, offset: i64) -> Result<DelayedDeleteRecords, ErrorCode> {
    let (log, leadership) = partition.leader_log(None).map_err(|error| error.error_code())?;
    if !log.config().cleanup_policy.delete || partition.is_read_only() {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = match offset {
        HIGH_WATERMARK => log.high_watermark(),
        _ => Offset::from_wire(offset).ok_or(ErrorCode::OffsetOutOfRange)?,
    };
    if log.is_tiered() {
        if offset > log.high_watermark() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        return Ok(DelayedDeleteRecords::tiered(partition, offset, leadership.epoch));
    }
    log.delete_records_before(offset).map_err(|error| error.error_code())?;
    Ok(DelayedDeleteRecords::new(partition, offset))
}
