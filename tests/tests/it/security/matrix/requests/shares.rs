//! Requests for share groups: membership, fetching, offsets and the share coordinator.

use super::super::caller::{Caller, OwnResources};
use protocol_codec::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as forget,
    delete_share_group_state as delete, describe_share_group_offsets as describe,
    initialize_share_group_state as initialize, read_share_group_state as read,
    read_share_group_state_summary as summary, share_acknowledge, share_fetch,
    share_group_describe, share_group_heartbeat, write_share_group_state as write,
};

/// A partition that does not exist.
const PARTITION: i32 = 99;

const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

pub(super) fn members(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let group_id = own.group.clone();
    let topic_id = own.topic_id;
    let fetch = share_fetch::Request {
        group_id: Some(group_id.clone()),
        member_id: Some(MEMBER.into()),
        topics: vec![share_fetch::FetchTopic {
            topic_id,
            partitions: vec![share_fetch::FetchPartition {
                partition_index: PARTITION,
                ..Default::default()
            }],
        }],
        max_records: 1,
        max_bytes: 1,
        ..Default::default()
    };
    match api {
        "ShareGroupHeartbeat" => caller.call(
            version,
            &share_group_heartbeat::Request {
                group_id,
                member_id: MEMBER.into(),
                member_epoch: 5,
                subscribed_topic_names: Some(vec![own.topic.clone()]),
                ..Default::default()
            },
        ),
        "ShareGroupDescribe" => caller.call(
            version,
            &share_group_describe::Request {
                group_ids: vec![group_id],
                include_authorized_operations: true,
            },
        ),
        "ShareFetch" => caller.call(version, &fetch),
        "ShareAcknowledge" => {
            // Open a session first. If that is denied, the request below reports it. The topic list is empty, because
            // only denied or unknown partitions would not open a session.
            let open = share_fetch::Request { topics: Vec::new(), ..fetch };
            caller.wait(version, &open, |_| true);
            let batch = share_acknowledge::AcknowledgementBatch {
                acknowledge_types: vec![1],
                ..Default::default()
            };
            let partition = share_acknowledge::AcknowledgePartition {
                partition_index: PARTITION,
                acknowledgement_batches: vec![batch],
            };
            let topics =
                vec![share_acknowledge::AcknowledgeTopic { topic_id, partitions: vec![partition] }];
            caller.call(
                version,
                &share_acknowledge::Request {
                    group_id: Some(group_id),
                    member_id: Some(MEMBER.into()),
                    share_session_epoch: 1,
                    topics,
                    ..Default::default()
                },
            );
        }
        _ => return false,
    }
    true
}

pub(super) fn offsets(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let group_id = own.group.clone();
    let topic_name = own.topic.clone();
    match api {
        "DescribeShareGroupOffsets" => {
            let partitions = vec![PARTITION];
            let topic = describe::DescribeShareGroupOffsetsRequestTopic { topic_name, partitions };
            let topics = Some(vec![topic]);
            let groups = vec![describe::DescribeShareGroupOffsetsRequestGroup { group_id, topics }];
            caller.call(version, &describe::Request { groups });
        }
        "AlterShareGroupOffsets" => {
            let partitions = vec![];
            let topics = vec![alter::AlterShareGroupOffsetsRequestTopic { topic_name, partitions }];
            caller.call(version, &alter::Request { group_id, topics });
        }
        "DeleteShareGroupOffsets" => {
            let topics = vec![forget::DeleteShareGroupOffsetsRequestTopic { topic_name }];
            caller.call(version, &forget::Request { group_id, topics });
        }
        _ => return false,
    }
    true
}

pub(super) fn states(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) -> bool {
    let group_id = own.group.clone();
    let topic_id = own.topic_id;
    macro_rules! call {
        ($api:ident, $topic:ident, $data:expr) => {{
            let topics = vec![$api::$topic { topic_id, partitions: vec![$data] }];
            let mut request = $api::Request::default();
            request.group_id = group_id;
            request.topics = topics;
            caller.call(version, &request);
        }};
    }
    let partition = PARTITION;
    match api {
        "InitializeShareGroupState" => {
            let data = initialize::PartitionData { partition, ..Default::default() };
            call!(initialize, InitializeStateData, data);
        }
        "ReadShareGroupState" => {
            let data = read::PartitionData { partition, leader_epoch: 0 };
            call!(read, ReadStateData, data);
        }
        "WriteShareGroupState" => {
            let data = write::PartitionData { partition, ..Default::default() };
            call!(write, WriteStateData, data);
        }
        "DeleteShareGroupState" => {
            call!(delete, DeleteStateData, delete::PartitionData { partition });
        }
        "ReadShareGroupStateSummary" => {
            let data = summary::PartitionData { partition, leader_epoch: 0 };
            call!(summary, ReadStateSummaryData, data);
        }
        _ => return false,
    }
    true
}
