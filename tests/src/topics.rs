//! Creates topics with CreateTopics requests.

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_topics::{
    self, CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatableTopicResult,
};

use crate::client::Client;

/// Requests a topic with these configs and the default replication factor. The result may be an error.
#[must_use]
pub fn try_create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> CreatableTopicResult {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some((*value).into()),
    };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: -1,
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request =
        create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    client.call(7, &request).topics.remove(0)
}

/// Creates a topic with one partition that has replicas on these brokers.
///
/// # Panics
/// If the request fails.
pub fn create_topic_on(client: &mut Client, name: &str, brokers: &[i32]) {
    let assignment =
        CreatableReplicaAssignment { partition_index: 0, broker_ids: brokers.to_vec() };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let request =
        create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let result = client.call(7, &request).topics.remove(0);
    assert_eq!(result.error_code, ErrorCode::None.code(), "{result:?}");
}

/// Creates a topic.
///
/// # Panics
/// If the request fails.
pub fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> CreatableTopicResult {
    let result = try_create_topic(client, name, partitions, configs);
    assert_eq!(result.error_code, ErrorCode::None.code(), "{result:?}");
    result
}
