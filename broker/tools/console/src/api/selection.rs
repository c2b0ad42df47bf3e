//! Resolves the topic and partition numbers of a request, like the CLI's `TOPIC[:N,N]` arguments.

use broker_admin::topics;
use broker_client::cluster::Cluster;
use protocol_codec::TopicPartition;

use super::ApiError;

/// Returns the partitions of `topic` with these numbers, or all if `numbers` is empty. Returns `None` without a topic.
pub(super) async fn partitions(
    cluster: &Cluster,
    topic: Option<&str>,
    numbers: &[i32],
) -> Result<Option<Vec<TopicPartition>>, ApiError> {
    let topic = match topic {
        Some(topic) => topic,
        None if numbers.is_empty() => return Ok(None),
        None => return Err(ApiError::bad_request("specify the topic of the partitions")),
    };
    let mut partitions = topics::partitions(cluster, &[topic]).await?;
    let is_missing = |number: &&i32| partitions.iter().all(|entry| entry.partition != **number);
    if let Some(number) = numbers.iter().find(is_missing) {
        let last = partitions.len().saturating_sub(1);
        let message =
            format!("topic {topic} has no partition {number}; its partitions are 0 to {last}");
        return Err(ApiError::bad_request(message));
    }
    partitions.retain(|entry| numbers.is_empty() || numbers.contains(&entry.partition));
    Ok(Some(partitions))
}
