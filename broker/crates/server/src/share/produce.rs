//! Writes records of the broker itself, such as DLQ records, to the leader of a partition.

use std::sync::Arc;

use broker_common::watchdog;
use controller::BoxFuture;
use protocol_codec::messages::produce;
use protocol_codec::{BrokerId, ErrorCode};

use crate::inter_broker::{TopicPartitionKey, send_to_leader};
use crate::node::NodeContext;

/// The last version of Produce that identifies topics by name.
const PRODUCE_VERSION: i16 = 12;

/// Handles a Produce request of the given version on this broker, without ACL checks.
pub(crate) type LocalProducer =
    Arc<dyn Fn(i16, produce::Request) -> BoxFuture<produce::Response> + Send + Sync>;

/// Writes the broker's own records to one partition, whose leader may be this broker.
///
/// # Errors
/// Returns a retriable error if the leader is unreachable or its disk hangs. The records may have been written.
pub(crate) async fn produce_to_leader(
    node: &NodeContext,
    local: &LocalProducer,
    leader: BrokerId,
    partition: TopicPartitionKey,
    request: produce::Request,
) -> Result<produce::Response, ErrorCode> {
    if leader != node.node_id {
        return send_to_leader(node, leader, &[partition], PRODUCE_VERSION, &request).await;
    }
    match watchdog::spawn(local(PRODUCE_VERSION, request)).await {
        Ok(response) => response.ok_or(ErrorCode::KafkaStorageError),
        Err(_) => Err(ErrorCode::UnknownServerError),
    }
}
