//! Reads the sizes of replicas with DescribeLogDirs.

use std::collections::BTreeMap;

use protocol_codec::messages::describe_log_dirs::{DescribableLogDirTopic, Request, Response};
use protocol_codec::{ErrorCode, TopicPartition};

use crate::cluster::{ClusterError, check};
use crate::grouping::by_topic;

/// Builds the request for these partitions.
pub fn request<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Request {
    let topic =
        |(topic, partitions): (&str, _)| DescribableLogDirTopic { topic: topic.into(), partitions };
    Request { topics: Some(by_topic(partitions).into_iter().map(topic).collect()) }
}

/// Returns the size in bytes of each replica in a response. It ignores a copy that is moving to another log directory.
///
/// # Errors
/// The response has an error, for example because the user lacks Describe on the cluster.
pub fn sizes(response: Response) -> Result<BTreeMap<TopicPartition, i64>, ClusterError> {
    check(response.error_code, None)?;
    if response.results.is_empty() {
        // Before version 3, the response has no error code (KIP-784).
        check(ErrorCode::ClusterAuthorizationFailed.code(), None)?;
    }
    let mut sizes = BTreeMap::new();
    for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
        for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
            let partition = TopicPartition::new(&*topic.name, replica.partition_index);
            sizes.insert(partition, replica.partition_size);
        }
    }
    Ok(sizes)
}
