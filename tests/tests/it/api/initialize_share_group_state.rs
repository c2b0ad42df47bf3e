//! The share coordinator's inter-broker APIs over the life of a share partition: initialize, read, write and delete.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::{
    delete_share_group_state as delete, initialize_share_group_state as initialize,
    read_share_group_state as read, read_share_group_state_summary as summary,
    write_share_group_state as write,
};

#[test]
fn share_partition_lifecycle_matches_kafka() {
    compare_responses(|session| {
        let topic_id = create_known_topic(session, "share-state", 1);
        let group_id = || "share-state".into();
        session.wait_for_share_coordinator("share-state", topic_id);
        let read = |leader_epoch| {
            let partitions = vec![read::PartitionData { partition: 0, leader_epoch }];
            let topics = vec![read::ReadStateData { topic_id, partitions }];
            read::Request { group_id: group_id(), topics, ..Default::default() }
        };
        let init = |state_epoch| {
            let data = initialize::PartitionData { partition: 0, state_epoch, start_offset: 5 };
            let topics = vec![initialize::InitializeStateData { topic_id, partitions: vec![data] }];
            initialize::Request { group_id: group_id(), topics, ..Default::default() }
        };
        let write = |state_epoch, leader_epoch| {
            let batch = write::StateBatch {
                first_offset: 7,
                last_offset: 9,
                delivery_state: 2,
                delivery_count: 1,
            };
            let partition = write::PartitionData {
                partition: 0,
                state_epoch,
                leader_epoch,
                start_offset: 6,
                delivery_complete_count: 3,
                state_batches: vec![batch],
            };
            let topics = vec![write::WriteStateData { topic_id, partitions: vec![partition] }];
            write::Request { group_id: group_id(), topics, ..Default::default() }
        };
        let _ = session.call(0, &read(0));
        let _ = session.call(1, &write(0, 0));
        let _ = session.call(0, &read(-1));
        let _ = session.call(1, &write(0, -1));
        let _ = session.call(1, &write(-1, 0));
        let _ = session.call(0, &init(-1));
        let _ = session.call(0, &init(3));
        let _ = session.call(0, &init(2));
        let _ = session.call(0, &read(4));
        let _ = session.call(0, &read(3));
        let _ = session.call(1, &write(3, 3));
        let _ = session.call(1, &write(2, 4));
        let _ = session.call(1, &write(3, 4));
        let _ = session.call(0, &read(4));
        for version in 0..=1 {
            let partitions = vec![summary::PartitionData { partition: 0, leader_epoch: -1 }];
            let topics = vec![summary::ReadStateSummaryData { topic_id, partitions }];
            let _ = session.call(
                version,
                &summary::Request { group_id: group_id(), topics, ..Default::default() },
            );
        }
        for _ in 0..2 {
            let partitions = vec![delete::PartitionData { partition: 0 }];
            let topics = vec![delete::DeleteStateData { topic_id, partitions }];
            let _ = session
                .call(0, &delete::Request { group_id: group_id(), topics, ..Default::default() });
        }
        let _ = session.call(0, &read(4));
    });
}

#[test]
fn invalid_requests_get_the_same_errors_and_messages_as_on_kafka() {
    compare_responses(|session| {
        let group = "share-state-invalid";
        let known_id = create_known_topic(session, group, 1);
        session.wait_for_share_coordinator(group, Uuid::ZERO);
        let cases = [(group, Uuid::ZERO, &[0][..]), (group, known_id, &[]), ("", known_id, &[0])];
        for (group_id, topic_id, indexes) in cases {
            let data = |&partition| initialize::PartitionData { partition, ..Default::default() };
            let topics = vec![initialize::InitializeStateData {
                topic_id,
                partitions: indexes.iter().map(data).collect(),
            }];
            let request =
                initialize::Request { group_id: group_id.into(), topics, ..Default::default() };
            let _ = session.call(0, &request);
            let data = |&partition| summary::PartitionData { partition, leader_epoch: 0 };
            let topics = vec![summary::ReadStateSummaryData {
                topic_id,
                partitions: indexes.iter().map(data).collect(),
            }];
            let _ = session.call(
                1,
                &summary::Request { group_id: group_id.into(), topics, ..Default::default() },
            );
            let data = |&partition| delete::PartitionData { partition };
            let topics = vec![delete::DeleteStateData {
                topic_id,
                partitions: indexes.iter().map(data).collect(),
            }];
            let request =
                delete::Request { group_id: group_id.into(), topics, ..Default::default() };
            let _ = session.call(0, &request);
        }
    });
}
