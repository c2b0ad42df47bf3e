//! Tests of a streams group with a static member: its heartbeats, its description and its replacement.

use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::messages::streams_group_heartbeat::KeyValue;
use protocol_codec::messages::{describe_groups, streams_group_describe as describe};

use super::*;
use crate::group::described::classic_member;
use crate::group::modern::epochs::STATIC_LEAVE_EPOCH;
use crate::group::streams::group::StreamsGroup;
use crate::group::streams::heartbeat::check;
use crate::lag::Rebalances;

fn join(member_id: &str) -> Request {
    Request {
        group_id: "g".into(),
        member_id: member_id.into(),
        instance_id: Some("i".into()),
        rack_id: Some("east".into()),
        rebalance_timeout_ms: REBALANCE_MS,
        process_id: Some("process".into()),
        topology: Some(Topology { epoch: 4, ..topology() }),
        user_endpoint: Some(Endpoint { host: "here".into(), port: 7_000 }),
        client_tags: Some(vec![KeyValue { key: "zone".into(), value: "z".into() }]),
        ..Request::default()
    }
}

fn heartbeat(member_epoch: i32) -> Request {
    Request { member_epoch, topology: None, ..join("m0") }
}

/// Returns a group in which `m0` runs all tasks, and the response to its join.
fn joined() -> (World, Response) {
    let config = configured(
        "group.streams.initial.rebalance.delay.ms=0\ngroup.streams.assignment.interval.ms=0",
    );
    let mut world = World::new(Arc::new(config), 2);
    let response = world.send(join("m0"), 0);
    (world, response)
}

fn group(world: &World) -> &StreamsGroup {
    let Group::Streams(group) = &world.machine.groups["g"] else { panic!("not a streams group") };
    group
}

#[test]
fn a_static_member_is_replaced_without_a_rebalance_once_it_has_left() {
    let (mut world, first) = joined();
    assert_eq!(world.send(join("m1"), 1).error_code, ErrorCode::UnreleasedInstanceId.code());
    assert_eq!(world.send(heartbeat(STATIC_LEAVE_EPOCH), 0).member_epoch, STATIC_LEAVE_EPOCH);
    let second = world.send(join("m1"), 1);
    assert_eq!(
        (second.member_epoch, second.active_tasks),
        (first.member_epoch, first.active_tasks)
    );
}

#[test]
fn endpoints_are_sent_again_only_after_a_change() {
    let (mut world, first) = joined();
    for (port, expected) in [(7_000, None), (7_001, Some(7_001))] {
        let request = Request {
            user_endpoint: Some(Endpoint { host: "here".into(), port }),
            endpoint_information_epoch: first.endpoint_information_epoch,
            ..heartbeat(first.member_epoch)
        };
        let endpoints = world.send(request, 0).partitions_by_user_endpoint;
        assert_eq!(endpoints.map(|endpoints| endpoints[0].user_endpoint.port), expected);
    }
}

#[test]
fn a_join_is_a_rebalance_reason_but_a_heartbeat_is_not() {
    let (mut world, first) = joined();
    let mut expected = Rebalances::default();
    expected.record("member m0 joined");
    assert_eq!(group(&world).live.rebalances, expected);
    world.send(heartbeat(first.member_epoch), 0);
    assert_eq!(group(&world).live.rebalances, expected);
}

#[test]
fn an_expired_static_member_has_failed_only_if_it_has_not_left() {
    for has_left in [false, true] {
        let (mut world, _) = joined();
        if has_left {
            world.send(heartbeat(STATIC_LEAVE_EPOCH), 0);
        }
        world.advance(60_000);
        let rebalances = format!("{:?}", group(&world).live.rebalances);
        let expected = format!("departures: 1, is_timeout: {}", !has_left);
        assert!(rebalances.contains(&expected), "{rebalances}");
    }
}

#[test]
fn a_config_change_bumps_the_epoch_only_while_the_group_has_members() {
    let (mut world, first) = joined();
    world.set_group_config("streams.num.standby.replicas", "1");
    assert_eq!(group(&world).epochs.group, first.member_epoch + 1);
    world.send(heartbeat(LEAVE_EPOCH), 0);
    let epoch = group(&world).epochs.group;
    world.set_group_config("streams.num.standby.replicas", "2");
    assert_eq!(group(&world).epochs.group, epoch);
}

#[test]
fn a_description_has_the_metadata_and_the_tasks_of_each_member() {
    let (world, Response { member_epoch, .. }) = joined();
    let tasks = [("0", 4), ("1", 3)].map(|(id, count)| describe::TaskIds {
        subtopology_id: id.into(),
        partitions: (0..count).collect(),
    });
    let assignment = describe::Assignment { active_tasks: tasks.to_vec(), ..Default::default() };
    let expected = describe::DescribedGroup {
        group_id: "g".into(),
        group_state: "Stable".into(),
        group_epoch: member_epoch,
        assignment_epoch: member_epoch,
        assignor_name: Some("sticky".into()),
        topology: None,
        members: vec![describe::Member {
            member_id: "m0".into(),
            member_epoch,
            instance_id: Some("i".into()),
            rack_id: Some("east".into()),
            client_id: "client".into(),
            client_host: "host".into(),
            topology_epoch: 4,
            process_id: "process".into(),
            user_endpoint: Some(describe::Endpoint { host: "here".into(), port: 7_000 }),
            client_tags: vec![describe::KeyValue { key: "zone".into(), value: "z".into() }],
            target_assignment: assignment.clone(),
            assignment,
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut described = group(&world).describe();
    let subtopologies = described.topology.take().unwrap().subtopologies.unwrap();
    assert_eq!(subtopologies[0].state_changelog_topics[0].partitions, 4);
    assert_eq!(described, expected);
}

#[test]
fn a_classic_description_has_the_input_partitions_of_the_active_tasks() {
    let (world, _) = joined();
    let inputs = [("t", 4), ("u", 3)].map(|(topic, count)| TopicPartition {
        topic: topic.into(),
        partitions: (0..count).collect(),
    });
    let client = (&"client".into(), &"host".into());
    let topics = vec!["t".into(), "u".into()];
    let mut member = classic_member(&"m0".into(), client, topics, inputs.to_vec());
    member.group_instance_id = Some("i".into());
    let expected = describe_groups::DescribedGroup {
        group_id: "g".into(),
        group_state: "Stable".into(),
        protocol_type: "streams".into(),
        protocol_data: "sticky".into(),
        members: vec![member],
        ..Default::default()
    };
    assert_eq!(group(&world).describe_as_classic(&world.image), expected);
}

#[test]
fn an_invalid_streams_heartbeat_names_the_field() {
    let owned = || Some(vec![TaskIds::default()]);
    let changed = |change: fn(&mut Subtopology)| {
        let mut topology = topology();
        change(&mut topology.subtopologies[0]);
        Request { topology: Some(topology), ..join("m0") }
    };
    let with_tasks = |request| Request {
        active_tasks: owned(),
        standby_tasks: owned(),
        warmup_tasks: owned(),
        ..request
    };
    for (request, prefix) in [
        (changed(|part| part.source_topic_regex.push("t".into())), "Regular expressions"),
        (changed(|part| part.state_changelog_topics[0].partitions = 1), "Changelog topic"),
        (join(" "), "MemberId"),
        (Request { group_id: " ".into(), ..join("m0") }, "GroupId"),
        (Request { instance_id: Some(" ".into()), ..join("m0") }, "InstanceId"),
        (Request { rack_id: Some(" ".into()), ..join("m0") }, "RackId"),
        (Request { rebalance_timeout_ms: -1, ..join("m0") }, "RebalanceTimeoutMs"),
        (with_tasks(join("m0")), "ActiveTasks"),
        (heartbeat(0), "Topology must"),
        (Request { instance_id: None, ..heartbeat(STATIC_LEAVE_EPOCH) }, "InstanceId"),
        (heartbeat(-3), "MemberEpoch"),
        (Request { active_tasks: owned(), ..heartbeat(1) }, "If one task-type"),
        (Request { member_epoch: 1, ..join("m0") }, "Topology can"),
    ] {
        assert!(
            check(&request).expect_err(prefix).message.unwrap().starts_with(prefix),
            "{prefix}"
        );
    }
    for request in [
        join("m0"),
        with_tasks(heartbeat(1)),
        heartbeat(LEAVE_EPOCH),
        heartbeat(STATIC_LEAVE_EPOCH),
    ] {
        check(&request).unwrap();
    }
}

#[test]
fn a_different_topology_is_accepted_only_if_it_is_stale_or_from_the_only_member() {
    for (member_id, instance_id, epoch, error, expected_epoch) in [
        ("m1", "j", 3, ErrorCode::None, 4),
        ("m1", "j", 4, ErrorCode::InvalidRequest, 4),
        ("m1", "j", 5, ErrorCode::InvalidRequest, 4),
        ("m0", "i", 5, ErrorCode::None, 5),
    ] {
        let (mut world, _) = joined();
        let topology =
            Some(Topology { epoch, subtopologies: topology().subtopologies.split_off(1) });
        let response = world.send(
            Request { topology, instance_id: Some(instance_id.into()), ..join(member_id) },
            1,
        );
        assert_eq!(response.error_code, error.code(), "{member_id} at epoch {epoch}");
        assert_eq!(group(&world).specific.topology.as_ref().unwrap().epoch, expected_epoch);
        let is_stale = response
            .status
            .iter()
            .flatten()
            .any(|status| status.status_detail.contains("is behind"));
        assert_eq!(is_stale, epoch < expected_epoch);
    }
}

#[test]
fn status_reports_missing_internal_topics() {
    let (mut world, first) = joined();
    assert_eq!(first.status, Some(Vec::new()));
    world.machine.on_metadata(world.now(), &topics(&["t:4", "u:3"].map(str::to_owned)));
    world.advance(0);
    let status = world.send(heartbeat(first.member_epoch), 0).status.unwrap();
    assert_eq!(
        (status[0].status_code, &*status[0].status_detail),
        (3, "Internal topics are missing: [log]")
    );
}

#[test]
fn endpoints_are_sent_again_when_their_tasks_change() {
    let (mut world, Response { member_epoch, .. }) = joined();
    let Response { endpoint_information_epoch, .. } = world.heartbeat(1, None, true);
    let response = world.send(Request { endpoint_information_epoch, ..heartbeat(member_epoch) }, 0);
    assert!(response.endpoint_information_epoch > endpoint_information_epoch);
    assert!(response.partitions_by_user_endpoint.is_some());
}
