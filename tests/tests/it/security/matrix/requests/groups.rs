//! Requests for groups, offsets and transactions.

use super::super::caller::{Caller, OwnResources};
use protocol_codec::StrBytes;
use protocol_codec::messages::{
    add_offsets_to_txn, add_partitions_to_txn, consumer_group_describe, consumer_group_heartbeat,
    delete_groups, describe_groups, describe_transactions, end_txn, find_coordinator, heartbeat,
    init_producer_id, join_group, leave_group, list_groups, list_transactions, offset_commit,
    offset_delete, offset_fetch, streams_group_describe, streams_group_heartbeat, sync_group,
    txn_offset_commit, write_txn_markers,
};

/// An unknown producer ID.
const PRODUCER: i64 = 99_999;

/// A partition that does not exist.
const PARTITION: i32 = 99;

/// Covers the group types with server-side assignment.
pub(super) fn assigned(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let group_id = own.group.clone();
    let topic = own.topic.clone();
    let member_id = StrBytes::from("stranger");
    match api {
        // An unknown member with a positive epoch cannot join.
        "ConsumerGroupHeartbeat" => caller.call(
            version,
            &consumer_group_heartbeat::Request {
                group_id,
                member_id,
                member_epoch: 1,
                subscribed_topic_names: Some(vec![topic]),
                ..Default::default()
            },
        ),
        "ConsumerGroupDescribe" => {
            let request = consumer_group_describe::Request {
                group_ids: vec![group_id],
                include_authorized_operations: true,
            };
            caller.call(version, &request);
        }
        "StreamsGroupHeartbeat" => {
            let part = streams_group_heartbeat::Subtopology {
                source_topics: vec![topic],
                ..Default::default()
            };
            let topology =
                streams_group_heartbeat::Topology { epoch: 0, subtopologies: vec![part] };
            let request = streams_group_heartbeat::Request {
                group_id,
                member_id,
                member_epoch: 1,
                topology: Some(topology),
                ..Default::default()
            };
            caller.call(version, &request);
        }
        "StreamsGroupDescribe" => {
            let request = streams_group_describe::Request {
                group_ids: vec![group_id],
                include_authorized_operations: true,
                ..Default::default()
            };
            caller.call(version, &request);
        }
        _ => return false,
    }
    true
}

pub(super) fn groups(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) -> bool {
    let group_id = own.group.clone();
    let member_id = StrBytes::from("stranger");
    match api {
        "JoinGroup" => {
            // If it is authorized, it fails because of its session timeout.
            caller.call(
                version,
                &join_group::Request {
                    group_id,
                    protocol_type: "consumer".into(),
                    ..Default::default()
                },
            );
        }
        "Heartbeat" => {
            caller.call(version, &heartbeat::Request { group_id, member_id, ..Default::default() });
        }
        "LeaveGroup" => {
            let mut request = leave_group::Request { group_id, ..Default::default() };
            if version >= 3 {
                request.members =
                    vec![leave_group::MemberIdentity { member_id, ..Default::default() }];
            } else {
                request.member_id = member_id;
            }
            caller.call(version, &request);
        }
        "SyncGroup" => {
            let mut request = sync_group::Request { group_id, member_id, ..Default::default() };
            if version >= 5 {
                request.protocol_type = Some("consumer".into());
                request.protocol_name = Some("range".into());
            }
            caller.call(version, &request);
        }
        "DescribeGroups" => caller.call(
            version,
            &describe_groups::Request {
                groups: vec![group_id],
                include_authorized_operations: version >= 3,
            },
        ),
        "ListGroups" => caller.call(version, &list_groups::Request::default()),
        "DeleteGroups" => {
            caller.call(version, &delete_groups::Request { groups_names: vec![group_id] });
        }
        "FindCoordinator" => {
            let share = StrBytes::from(format!("{}:{}:0", own.group, own.topic_id));
            for (key_type, key) in [(0, &own.group), (1, &own.transactional_id), (2, &share)] {
                let (key, coordinator_keys) = if version >= 4 {
                    ("".into(), vec![key.clone()])
                } else {
                    (key.clone(), vec![])
                };
                let since = if key_type == 2 { 6 } else { i16::from(key_type) };
                if version >= since {
                    caller.call(
                        version,
                        &find_coordinator::Request { key, key_type, coordinator_keys },
                    );
                }
            }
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
    let (name, topic_id) = own.named_since(10, version);
    match api {
        "OffsetCommit" => {
            let topic = offset_commit::OffsetCommitRequestTopic {
                name,
                topic_id,
                partitions: vec![offset_commit::OffsetCommitRequestPartition::default()],
            };
            let topics = vec![topic];
            caller
                .call(version, &offset_commit::Request { group_id, topics, ..Default::default() });
        }
        "OffsetDelete" => {
            let topic = offset_delete::OffsetDeleteRequestTopic {
                name: own.topic.clone(),
                partitions: vec![offset_delete::OffsetDeleteRequestPartition::default()],
            };
            caller.call(version, &offset_delete::Request { group_id, topics: vec![topic] });
        }
        "OffsetFetch" if version < 8 => {
            let topic = offset_fetch::OffsetFetchRequestTopic { name, partition_indexes: vec![0] };
            for topics in [Some(vec![topic]), None] {
                if version >= 2 || topics.is_some() {
                    let group_id = group_id.clone();
                    caller.call(
                        version,
                        &offset_fetch::Request { group_id, topics, ..Default::default() },
                    );
                }
            }
        }
        "OffsetFetch" => {
            let topic = offset_fetch::OffsetFetchRequestTopics {
                name,
                topic_id,
                partition_indexes: vec![0],
            };
            for topics in [Some(vec![topic]), None] {
                let group_id = group_id.clone();
                let group = offset_fetch::OffsetFetchRequestGroup {
                    group_id,
                    topics,
                    ..Default::default()
                };
                caller.call(
                    version,
                    &offset_fetch::Request { groups: vec![group], ..Default::default() },
                );
            }
        }
        _ => return false,
    }
    true
}

pub(super) fn transactions(
    caller: &mut Caller<'_>,
    api: &str,
    version: i16,
    own: &OwnResources,
) -> bool {
    let transactional_id = own.transactional_id.clone();
    match api {
        "InitProducerId" => {
            for transactional_id in [None, Some(transactional_id)] {
                caller.call(
                    version,
                    &init_producer_id::Request {
                        transactional_id,
                        transaction_timeout_ms: 1000,
                        ..Default::default()
                    },
                );
            }
        }
        "AddPartitionsToTxn" => {
            let topics = vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
                name: own.topic.clone(),
                partitions: vec![0],
            }];
            let request = if version >= 4 {
                let transaction = add_partitions_to_txn::AddPartitionsToTxnTransaction {
                    transactional_id,
                    producer_id: PRODUCER,
                    producer_epoch: 0,
                    verify_only: true,
                    topics,
                };
                add_partitions_to_txn::Request {
                    transactions: vec![transaction],
                    ..Default::default()
                }
            } else {
                add_partitions_to_txn::Request {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: PRODUCER,
                    v3_and_below_topics: topics,
                    ..Default::default()
                }
            };
            caller.call(version, &request);
        }
        _ => return false,
    }
    true
}

pub(super) fn ends(caller: &mut Caller<'_>, api: &str, version: i16, own: &OwnResources) -> bool {
    let transactional_id = own.transactional_id.clone();
    match api {
        "AddOffsetsToTxn" => caller.call(
            version,
            &add_offsets_to_txn::Request {
                transactional_id,
                producer_id: PRODUCER,
                producer_epoch: 0,
                group_id: own.group.clone(),
            },
        ),
        "EndTxn" => caller.call(
            version,
            &end_txn::Request {
                transactional_id,
                producer_id: PRODUCER,
                producer_epoch: 0,
                committed: true,
            },
        ),
        "WriteTxnMarkers" => {
            let topic = write_txn_markers::WritableTxnMarkerTopic {
                name: own.topic.clone(),
                partition_indexes: vec![PARTITION],
            };
            let marker = write_txn_markers::WritableTxnMarker {
                producer_id: PRODUCER,
                topics: vec![topic],
                ..Default::default()
            };
            caller.call(version, &write_txn_markers::Request { markers: vec![marker] });
        }
        "TxnOffsetCommit" => {
            let (name, topic_id) = own.named_since(6, version);
            let topic = txn_offset_commit::TxnOffsetCommitRequestTopic {
                name,
                topic_id,
                partitions: vec![txn_offset_commit::TxnOffsetCommitRequestPartition::default()],
            };
            caller.call(
                version,
                &txn_offset_commit::Request {
                    transactional_id,
                    group_id: own.group.clone(),
                    producer_id: PRODUCER,
                    topics: vec![topic],
                    ..Default::default()
                },
            );
        }
        "DescribeTransactions" => {
            for id in [transactional_id, own.open_transactional_id.clone()] {
                let transactional_ids = vec![id];
                caller.call(version, &describe_transactions::Request { transactional_ids });
            }
        }
        "ListTransactions" => caller.call(version, &list_transactions::Request::default()),
        _ => return false,
    }
    true
}
