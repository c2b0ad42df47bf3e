//! Reads partition 0 of a topic from one specific replica, whether or not it is the leader.

use protocol_codec::Uuid;
use protocol_codec::codes::replica::DEBUGGING_CONSUMER;
use protocol_codec::messages::{fetch, list_offsets};
use protocol_codec::records::split_batches;

use crate::client::call_once;
use crate::cluster::{Cluster, wait_until};

/// Returns the replica's log start offset, or `None` if the replica is unavailable.
#[must_use]
pub fn start_offset(cluster: &Cluster, id: i32, topic: &str) -> Option<i64> {
    let partitions =
        vec![list_offsets::ListOffsetsPartition { timestamp: -2, ..Default::default() }];
    let topics = vec![list_offsets::ListOffsetsTopic { name: topic.into(), partitions }];
    let request =
        list_offsets::Request { replica_id: DEBUGGING_CONSUMER, topics, ..Default::default() };
    let result =
        call_once(&cluster.bootstrap_of(id), 7, &request)?.topics.pop()?.partitions.pop()?;
    (result.error_code == 0).then_some(result.offset)
}

/// Waits until the replica's log starts at `offset`.
pub fn wait_for_start(cluster: &Cluster, id: i32, topic: &str, offset: i64) {
    wait_until(&format!("{topic} starts at offset {offset} on node {id}"), || {
        start_offset(cluster, id, topic).filter(|start| *start == offset)
    });
}

/// Returns whether compaction has removed the record or the transaction marker at `offset` from the replica.
#[must_use]
pub fn has_removed(cluster: &Cluster, id: i32, topic: &str, offset: i64) -> bool {
    let first_batch = || {
        let partitions = vec![fetch::FetchPartition {
            fetch_offset: offset,
            partition_max_bytes: 1,
            ..Default::default()
        }];
        let topics =
            vec![fetch::FetchTopic { topic: topic.into(), topic_id: Uuid::ZERO, partitions }];
        let request =
            fetch::Request { replica_id: DEBUGGING_CONSUMER, topics, ..Default::default() };
        let data = call_once(&cluster.bootstrap_of(id), 12, &request)?
            .responses
            .pop()?
            .partitions
            .pop()?;
        let bytes = data.records?.in_memory()?.clone();
        split_batches(bytes).next()?.ok()
    };
    first_batch().is_some_and(|batch| {
        batch.header().base_offset > offset || batch.header().records_count == 0
    })
}
