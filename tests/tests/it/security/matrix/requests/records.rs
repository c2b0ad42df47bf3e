//! Requests for records and topics.

use super::super::caller::{Caller, OwnResources};
use protocol_codec::messages::{
    create_partitions, create_topics, delete_records, delete_topics, describe_producers,
    describe_topic_partitions, fetch, list_offsets, metadata, offset_for_leader_epoch, produce,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::{ErrorCode, StrBytes};
use tests::transactions::produce_request;

/// An unknown producer ID.
const PRODUCER: i64 = 99_999;

/// A node ID that does not exist.
const NODE: i32 = 99;

const TIMESTAMP: i64 = 1_700_000_000_000;

/// The errors for a topic that is being created.
const BEING_CREATED: [ErrorCode; 2] =
    [ErrorCode::UnknownTopicOrPartition, ErrorCode::LeaderNotAvailable];

pub(super) fn produce(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    match api {
        "Produce" => {
            let (name, topic_id) = own.named_since(13, version);
            for id in [None, Some(own.transactional_id.clone())] {
                let batch = BatchBuilder::new();
                let batch = match id {
                    Some(_) => batch.producer(PRODUCER, 0, 0).transactional(true),
                    None => batch,
                };
                let mut request =
                    produce_request(batch, (&own.topic, &[0]), &[(TIMESTAMP, "v".into())]);
                request.transactional_id = id;
                request.topic_data[0].name = name.clone();
                request.topic_data[0].topic_id = topic_id;
                caller.call::<produce::Request>(version, &request);
            }
        }
        _ => return false,
    }
    true
}

pub(super) fn records(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let (name, topic_id) = own.named_since(13, version);
    match api {
        "Fetch" => {
            let partition =
                fetch::FetchPartition { partition_max_bytes: 1000, ..Default::default() };
            let topics =
                vec![fetch::FetchTopic { topic: name, topic_id, partitions: vec![partition] }];
            let consumer = fetch::Request { topics, max_bytes: 1000, ..Default::default() };
            caller.call(version, &consumer);
            let mut replica = consumer;
            if version >= 15 {
                replica.replica_state = fetch::ReplicaState { replica_id: NODE, replica_epoch: 1 };
            } else {
                replica.replica_id = NODE;
            }
            caller.call(version, &replica);
        }
        "ListOffsets" => {
            let latest = list_offsets::ListOffsetsPartition { timestamp: -1, ..Default::default() };
            let topic = list_offsets::ListOffsetsTopic {
                name: own.topic.clone(),
                partitions: vec![latest],
            };
            let topics = vec![topic];
            caller.call(
                version,
                &list_offsets::Request { replica_id: -1, topics, ..Default::default() },
            );
        }
        "DeleteRecords" => {
            let topic = delete_records::DeleteRecordsTopic {
                name: own.topic.clone(),
                partitions: vec![delete_records::DeleteRecordsPartition::default()],
            };
            caller
                .call(version, &delete_records::Request { topics: vec![topic], timeout_ms: 1000 });
        }
        "OffsetForLeaderEpoch" => {
            let topic = offset_for_leader_epoch::OffsetForLeaderTopic {
                topic: own.topic.clone(),
                partitions: vec![offset_for_leader_epoch::OffsetForLeaderPartition::default()],
            };
            caller.call(
                version,
                &offset_for_leader_epoch::Request { topics: vec![topic], ..Default::default() },
            );
        }
        "DescribeProducers" => {
            let topic = describe_producers::TopicRequest {
                name: own.topic.clone(),
                partition_indexes: vec![0],
            };
            caller.call(version, &describe_producers::Request { topics: vec![topic] });
        }
        _ => return false,
    }
    true
}

pub(super) fn metadata(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let new = own.new_topic(api, version);
    match api {
        "Metadata" => {
            let all = metadata::Request {
                topics: (version == 0).then(Vec::new),
                allow_auto_topic_creation: true,
                ..Default::default()
            };
            let by_name = |name: &StrBytes| metadata::MetadataRequestTopic {
                name: Some(name.clone()),
                ..Default::default()
            };
            let by_id = metadata::MetadataRequestTopic { topic_id: own.topic_id, name: None };
            let mut named = vec![vec![by_name(&own.topic)], vec![by_name(&new)]];
            named.extend((version >= 12).then(|| vec![by_id]));
            let named = named.into_iter().map(|topics| metadata::Request {
                topics: Some(topics),
                allow_auto_topic_creation: true,
                include_cluster_authorized_operations: (8..=10).contains(&version),
                include_topic_authorized_operations: version >= 8,
            });
            for request in std::iter::once(all).chain(named) {
                caller.call(version, &request);
                // An auto-created topic appears shortly afterwards.
                caller.wait(version, &request, |response| {
                    let mut codes = response.topics.iter().map(|topic| topic.error_code);
                    !codes.any(|code| BEING_CREATED.iter().any(|error| error.code() == code))
                });
            }
        }
        _ => return false,
    }
    true
}

pub(super) fn topics(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) -> bool {
    let new = own.new_topic(api, version);
    match api {
        "CreateTopics" => {
            let topic = create_topics::CreatableTopic {
                name: new,
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            };
            caller.call(
                version,
                &create_topics::Request {
                    topics: vec![topic],
                    validate_only: true,
                    ..Default::default()
                },
            );
        }
        "DeleteTopics" => {
            let mut request = delete_topics::Request { timeout_ms: 10_000, ..Default::default() };
            if version >= 6 {
                request.topics =
                    vec![delete_topics::DeleteTopicState { name: None, topic_id: own.topic_id }];
            } else {
                request.topic_names = vec![own.topic.clone()];
            }
            caller.call(version, &request);
            caller.wait_for_deletion(&own.topic);
        }
        "CreatePartitions" => {
            let topic = create_partitions::CreatePartitionsTopic {
                name: own.topic.clone(),
                count: 2,
                assignments: None,
            };
            caller.call(
                version,
                &create_partitions::Request {
                    topics: vec![topic],
                    timeout_ms: 1000,
                    validate_only: true,
                },
            );
        }
        "DescribeTopicPartitions" => {
            let topic = describe_topic_partitions::TopicRequest { name: own.topic.clone() };
            for topics in [vec![topic], vec![]] {
                caller.call(
                    version,
                    &describe_topic_partitions::Request { topics, ..Default::default() },
                );
            }
        }
        _ => return false,
    }
    true
}
