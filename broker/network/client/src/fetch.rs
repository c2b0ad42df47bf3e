//! A single Fetch request for one topic, outside a fetch session.

use protocol_codec::codes::replica::CONSUMER;
use protocol_codec::messages::fetch::{
    FetchPartition, FetchTopic, PartitionData, Request, Response,
};

use crate::cluster::{ClusterError, check};

/// The last Fetch version that identifies topics by name. [`request`] must not be sent with a later one.
pub const VERSION_MAX: i16 = 12;

/// Builds a request that reads up to `bytes` from each partition and offset in `positions`, and that does not wait.
pub fn request(topic: &str, positions: &[(i32, i64)], bytes: i32) -> Request {
    let partition = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: bytes,
        ..Default::default()
    };
    let partitions = positions.iter().map(partition).collect();
    Request {
        replica_id: CONSUMER,
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: bytes,
        topics: vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// Returns the partitions of a response.
///
/// # Errors
/// The response or one of its partitions has an error code.
pub fn partitions(response: Response) -> Result<Vec<PartitionData>, ClusterError> {
    check(response.error_code, None)?;
    let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
    partitions.map(|data| check(data.error_code, None).map(|()| data)).collect()
}
