//! Tests of consumer and share groups through the entry points of the request handlers.

use std::sync::Arc;

use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::data::{ConsumerProtocolSubscription, encode_with_version};
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response, TopicPartitions};
use protocol_codec::messages::offset_fetch::OffsetFetchRequestTopics;
use protocol_codec::messages::{
    describe_groups, join_group, share_group_describe, share_group_heartbeat,
};
use protocol_codec::{ErrorCode, Uuid};

use super::NOW;
use super::script::{topics, viewer};
use crate::group::described::classic_member;
use crate::group::event::{ClientInfo, Event, OffsetFetch};
use crate::group::share_states::{Deletion, InitializedPartition, StatesError};
use crate::group::{GroupConfig, GroupCoordinator};
use crate::runtime::log::memory::MemoryLog;

const TOPIC_ID: Uuid = Uuid::from_bytes([b't'; 16]);
const LEADER_EPOCH: i32 = 7;

/// Returns the coordinator of group `g`. The topic `t` has one partition.
fn coordinator() -> GroupCoordinator {
    let log = Arc::new(MemoryLog::default());
    let coordinator = GroupCoordinator::new(GroupConfig::default(), log, Arc::new(|| NOW));
    coordinator.update_metadata(&topics(&["t:1".to_owned()]));
    coordinator.elected(coordinator.partition_for("g"), LEADER_EPOCH);
    coordinator
}

/// Runs the background tasks until `request` has a response.
async fn with_tasks<T>(coordinator: &GroupCoordinator, request: impl Future<Output = T>) -> T {
    let mut request = Box::pin(request);
    loop {
        let tasks = tokio::select! {
            biased;
            response = &mut request => return response,
            tasks = coordinator.next_tasks() => tasks,
        };
        for next in tasks {
            assert_eq!(
                (next.partition, next.epoch),
                (coordinator.partition_for("g"), LEADER_EPOCH)
            );
            let group_id = next.task.group_id;
            let epoch = next.task.epoch;
            let result = Some(next.task.spec.run(|_, _| true));
            coordinator.notify(
                next.partition,
                next.shard,
                Event::TaskDone { group_id, epoch, result },
            );
        }
    }
}

fn join() -> Request {
    Request {
        group_id: "g".into(),
        member_id: "a".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Request::default()
    }
}

async fn heartbeat(coordinator: &GroupCoordinator, request: Request) -> Response {
    let response =
        coordinator.consumer_group_heartbeat(ClientInfo::default(), viewer(1), request, None);
    with_tasks(coordinator, response).await
}

#[tokio::test]
async fn an_invalid_consumer_heartbeat_names_the_field() {
    let owned = Some(vec![TopicPartitions::default()]);
    for (request, prefix) in [
        (Request { group_id: " ".into(), ..join() }, "GroupId"),
        (Request { member_id: " ".into(), ..join() }, "MemberId"),
        (Request { instance_id: Some(" ".into()), ..join() }, "InstanceId"),
        (Request { rack_id: Some(" ".into()), ..join() }, "RackId"),
        (Request { rebalance_timeout_ms: -1, ..join() }, "RebalanceTimeoutMs"),
        (Request { topic_partitions: None, ..join() }, "TopicPartitions"),
        (Request { topic_partitions: owned, ..join() }, "TopicPartitions"),
        (Request { subscribed_topic_names: None, ..join() }, "Either SubscribedTopicNames"),
        (Request { member_epoch: -2, ..join() }, "InstanceId"),
        (Request { member_epoch: -3, ..join() }, "MemberEpoch"),
        (Request { subscribed_topic_regex: Some("(".into()), ..join() }, "SubscribedTopicRegex"),
        (Request { server_assignor: Some("other".into()), ..join() }, "ServerAssignor"),
    ] {
        let response = heartbeat(&coordinator(), request).await;
        assert_ne!(response.error_code, 0, "{prefix}");
        assert!(response.error_message.unwrap().starts_with(prefix), "{prefix}");
    }
}

#[tokio::test]
async fn only_a_full_heartbeat_receives_an_unchanged_assignment() {
    let coordinator = coordinator();
    let member_epoch = heartbeat(&coordinator, join()).await.member_epoch;
    let owned = vec![TopicPartitions { topic_id: TOPIC_ID, partitions: vec![0] }];
    let full = || Request { member_epoch, topic_partitions: Some(owned.clone()), ..join() };
    for (request, has_assignment) in [
        (full(), true),
        (Request { rebalance_timeout_ms: -1, ..full() }, false),
        (Request { subscribed_topic_names: None, ..full() }, false),
        (Request { topic_partitions: None, ..full() }, false),
    ] {
        let response = heartbeat(&coordinator, request).await;
        assert_eq!((response.error_code, response.assignment.is_some()), (0, has_assignment));
    }
}

#[tokio::test]
async fn a_leaving_consumer_receives_its_member_id_and_leave_epoch() {
    for (member_epoch, instance_id) in [(-1, None), (-2, Some("i".into()))] {
        let coordinator = coordinator();
        let request = Request { instance_id, ..join() };
        heartbeat(&coordinator, request.clone()).await;
        let left = heartbeat(&coordinator, Request { member_epoch, ..request }).await;
        assert_eq!(
            left,
            Response { member_id: Some("a".into()), member_epoch, ..Response::default() }
        );
    }
}

/// From version 10 on, the response has no topic names.
#[tokio::test]
async fn an_offset_fetch_returns_the_topic_id() {
    let topic = OffsetFetchRequestTopics {
        name: "t".into(),
        topic_id: TOPIC_ID,
        partition_indexes: vec![0],
    };
    let group =
        OffsetFetch { group_id: "g".into(), topics: Some(vec![topic]), ..Default::default() };
    assert_eq!(coordinator().offset_fetch(vec![group]).await[0].0.topics[0].topic_id, TOPIC_ID);
}

/// Returns a coordinator on which an offset reset has created the share group `g`.
async fn with_share_group() -> GroupCoordinator {
    let coordinator = coordinator();
    let group_id = "g".into();
    assert_eq!(coordinator.bump_share_epoch(&group_id, [(TOPIC_ID, 0)].into()).await, Ok(2));
    let partition = InitializedPartition { topic_id: TOPIC_ID, name: "t".into(), partition: 0 };
    coordinator.initialize_shares(&group_id, vec![partition]).await.unwrap();
    coordinator
}

fn share_join() -> share_group_heartbeat::Request {
    share_group_heartbeat::Request {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch: 0,
        rack_id: Some("east".into()),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    }
}

#[tokio::test]
async fn an_invalid_share_heartbeat_names_the_field() {
    use share_group_heartbeat::Request;

    for (request, prefix) in [
        (Request { member_id: " ".into(), ..share_join() }, "MemberId"),
        (Request { group_id: " ".into(), ..share_join() }, "GroupId"),
        (Request { rack_id: Some(" ".into()), ..share_join() }, "RackId"),
        (Request { subscribed_topic_names: None, ..share_join() }, "SubscribedTopicNames"),
        (Request { member_epoch: -2, ..share_join() }, "MemberEpoch"),
    ] {
        let coordinator = coordinator();
        let response = coordinator.share_group_heartbeat(ClientInfo::default(), request);
        let response = with_tasks(&coordinator, response).await;
        assert_eq!(response.error_code, ErrorCode::InvalidRequest.code(), "{prefix}");
        assert!(response.error_message.unwrap().starts_with(prefix), "{prefix}");
    }
}

#[tokio::test]
async fn both_describe_apis_show_the_members_of_a_share_group() {
    use share_group_describe::{Assignment, DescribedGroup, Member, TopicPartitions};

    let coordinator = with_share_group().await;
    let client = ClientInfo { id: "client".into(), host: "host".into() };
    let joined =
        with_tasks(&coordinator, coordinator.share_group_heartbeat(client, share_join())).await;
    assert_eq!(joined.member_id.as_deref(), Some("a"));

    let assigned =
        TopicPartitions { topic_id: TOPIC_ID, topic_name: "t".into(), partitions: vec![0] };
    let expected = DescribedGroup {
        group_id: "g".into(),
        group_state: "Stable".into(),
        group_epoch: joined.member_epoch,
        assignment_epoch: joined.member_epoch,
        assignor_name: "simple".into(),
        members: vec![Member {
            member_id: "a".into(),
            rack_id: Some("east".into()),
            member_epoch: joined.member_epoch,
            client_id: "client".into(),
            client_host: "host".into(),
            subscribed_topic_names: vec!["t".into()],
            assignment: Assignment { topic_partitions: vec![assigned] },
        }],
        ..Default::default()
    };
    assert_eq!(coordinator.describe_share_groups(vec!["g".into()]).await, [expected]);

    let assigned = vec![TopicPartition { topic: "t".into(), partitions: vec![0] }];
    let client = (&"client".into(), &"host".into());
    let expected = describe_groups::DescribedGroup {
        group_id: "g".into(),
        group_state: "Stable".into(),
        protocol_type: "share".into(),
        protocol_data: "simple".into(),
        members: vec![classic_member(&"a".into(), client, vec!["t".into()], assigned)],
        ..Default::default()
    };
    assert_eq!(coordinator.describe_groups(5, vec!["g".into()]).await, [expected]);
}

#[tokio::test]
async fn a_share_group_keeps_a_topic_until_its_state_is_deleted() {
    let group_id = "g".into();
    let missing = coordinator().delete_shares(&group_id, vec![TOPIC_ID], Deletion::Pending).await;
    assert_eq!(missing, Err(StatesError::NotFound));
    let coordinator = with_share_group().await;
    for (deletion, topic_count) in [(Deletion::Pending, 1), (Deletion::Done, 0)] {
        coordinator.delete_shares(&group_id, vec![TOPIC_ID], deletion).await.unwrap();
        let (_, states) = coordinator.share_states(&group_id, false).await.unwrap();
        assert_eq!((states.topics().len(), states.contains(TOPIC_ID, 0)), (topic_count, false));
    }
}

#[tokio::test]
async fn a_leaving_share_consumer_receives_its_member_id_and_leave_epoch() {
    let coordinator = with_share_group().await;
    let send = |request| {
        with_tasks(&coordinator, coordinator.share_group_heartbeat(ClientInfo::default(), request))
    };
    send(share_join()).await;
    let left = send(share_group_heartbeat::Request { member_epoch: -1, ..share_join() }).await;
    assert_eq!((left.member_id.as_deref(), left.member_epoch), (Some("a"), -1));
}

#[tokio::test]
async fn an_offset_fetch_of_a_member_needs_its_current_epoch() {
    let coordinator = coordinator();
    let epoch = heartbeat(&coordinator, join()).await.member_epoch;
    for (member_id, member_epoch, error) in [
        (None, -1, ErrorCode::None),
        (None, 0, ErrorCode::UnknownMemberId),
        (Some("a".into()), epoch, ErrorCode::None),
        (Some("a".into()), epoch - 1, ErrorCode::StaleMemberEpoch),
        (Some("b".into()), epoch, ErrorCode::UnknownMemberId),
    ] {
        let group =
            OffsetFetch { group_id: "g".into(), member_id, member_epoch, ..Default::default() };
        let (response, _) = coordinator.offset_fetch(vec![group]).await.remove(0);
        assert_eq!((&*response.group_id, response.error_code), ("g", error.code()));
    }
}

/// Clients compare the protocol type with their own (KIP-559).
#[tokio::test]
async fn a_classic_member_of_a_consumer_group_receives_the_protocol_type() {
    let coordinator = coordinator();
    heartbeat(&coordinator, join()).await;
    let metadata = encode_with_version(&ConsumerProtocolSubscription::default(), 1).unwrap();
    let request = join_group::Request {
        group_id: "g".into(),
        group_instance_id: Some("i".into()),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::JoinGroupRequestProtocol { name: "range".into(), metadata }],
        ..Default::default()
    };
    let response = coordinator.join_group(9, ClientInfo::default(), "1".into(), request);
    assert_eq!(with_tasks(&coordinator, response).await.protocol_type.as_deref(), Some("consumer"));
}
