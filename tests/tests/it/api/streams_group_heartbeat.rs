//! StreamsGroupHeartbeat (KIP-1071): validation errors, internal topics and task assignment.

use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_heartbeat::{
    CopartitionGroup, KeyValue, Request, Response, Subtopology, TaskIds, TopicInfo, Topology,
};
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs;
use tests::coordinator::{GROUP_KEY_TYPE, eventually, wait_for_coordinator};
use tests::topics::create_topic;

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;

fn topic(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo { name: name.into(), partitions, ..TopicInfo::default() }
}

/// Returns a topology that repartitions `source` by key and counts the records.
fn count_topology(source: &str) -> Topology {
    let repartitioned = format!("{source}-repartition");
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![source.into()],
        repartition_sink_topics: vec![repartitioned.as_str().into()],
        ..Subtopology::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![topic(&repartitioned, 0)],
        state_changelog_topics: vec![topic(&format!("{source}-changelog"), 0)],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

pub(super) fn streams_join_request(group: &str, member: &str, source: &str) -> Request {
    Request {
        group_id: group.into(),
        member_id: member.into(),
        endpoint_information_epoch: -1,
        rebalance_timeout_ms: 60_000,
        topology: Some(count_topology(source)),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        client_tags: Some(Vec::new()),
        ..Request::default()
    }
}

/// Joins and sends heartbeats until the member has tasks.
pub(super) fn join_until_assigned(client: &mut Client, joining: &Request) -> Response {
    let mut request = joining.clone();
    let working = eventually(|| {
        let response = client.call(1, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        request = Request {
            member_epoch: response.member_epoch,
            topology: None,
            active_tasks: response.active_tasks.clone().or(request.active_tasks.take()),
            ..joining.clone()
        };
        response.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty()).then_some(response)
    });
    working.expect("the member gets tasks")
}

#[test]
fn rejects_invalid_heartbeats() {
    compare_responses(|session| {
        session.wait_for_coordinator("streams-bad");
        let good = streams_join_request("streams-bad", "m", "streams-bad");
        let request_with = |epoch| Request { member_epoch: epoch, topology: None, ..good.clone() };
        let with = |change: fn(&mut Subtopology)| {
            let mut topology = count_topology("streams-bad");
            change(&mut topology.subtopologies[1]);
            Request { topology: Some(topology), ..good.clone() }
        };
        let tasks = vec![TaskIds { subtopology_id: "0".into(), partitions: vec![0] }];
        for request in [
            Request { group_id: "".into(), ..good.clone() },
            Request { member_id: "".into(), ..good.clone() },
            Request { instance_id: Some("".into()), ..good.clone() },
            Request { rack_id: Some("".into()), ..good.clone() },
            Request { rebalance_timeout_ms: -1, ..good.clone() },
            Request { topology: None, ..good.clone() },
            Request { active_tasks: Some(tasks), ..good.clone() },
            Request { standby_tasks: None, ..request_with(1) },
            with(|part| part.state_changelog_topics = vec![topic("log", 3)]),
            with(|part| part.source_topic_regex = vec!["a.*".into()]),
            with(|part| part.source_topics = vec!["__consumer_offsets".into()]),
            with(|part| part.source_topics = vec!["no topic".into()]),
            request_with(-3),
            request_with(-2),
            request_with(-1),
            request_with(7),
        ] {
            let _ = session.call(1, &request);
        }
    });
}

/// Internal topics get the partition count of their source, and each partition gets a task.
#[test]
fn creates_internal_topics_and_assigns_tasks() {
    compare_responses(|session| {
        session.wait_for_coordinator("streams-first");
        let _ = create_known_topic(session, "streams-first", 3);
        let first = streams_join_request("streams-first", "one", "streams-first");
        let response = join_until_assigned(&mut session.client, &first);
        session.note("tasks", &response.active_tasks);
        let request_with = |epoch| Request { member_epoch: epoch, topology: None, ..first.clone() };
        let mut other = streams_join_request("streams-first", "two", "streams-first");
        other.topology = Some(count_topology("streams-other"));
        for request in [
            request_with(response.member_epoch + 1),
            Request { member_id: "three".into(), ..request_with(response.member_epoch) },
            other,
            request_with(-1),
            request_with(-1),
        ] {
            let mut rejection = session.client.call(1, &request);
            // Epochs and intervals differ between the brokers.
            let message = rejection.error_message.take();
            let digits = |text: &StrBytes| text.replace(|c: char| c.is_ascii_digit(), "#");
            session.note("refused", &(rejection.error_code, message.as_ref().map(digits)));
        }
    });
}

/// Topics that are joined must have equal numbers of partitions.
#[test]
fn reports_topics_that_are_not_copartitioned() {
    compare_responses(|session| {
        session.wait_for_coordinator("streams-join");
        let _ = create_known_topic(session, "streams-two", 2);
        let _ = create_known_topic(session, "streams-three", 3);
        let join = CopartitionGroup { source_topics: vec![0, 1], ..CopartitionGroup::default() };
        let part = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["streams-three".into(), "streams-two".into()],
            repartition_source_topics: vec![topic("streams-joined", 2)],
            repartition_sink_topics: vec!["streams-joined".into()],
            copartition_groups: vec![join],
            ..Subtopology::default()
        };
        let topology = Some(Topology { epoch: 0, subtopologies: vec![part] });
        let request =
            Request { topology, ..streams_join_request("streams-join", "m", "streams-two") };
        let response = session.client.call(1, &request);
        session.note("status", &response.status);
    });
}

#[test]
fn static_member_regains_tasks_after_shutdown() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "t", 2, &[]);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "static");
    let request_with = |member| Request {
        instance_id: Some("i".into()),
        ..streams_join_request("static", member, "t")
    };
    let before = join_until_assigned(&mut client, &request_with("old"));
    let fatal = Request {
        member_epoch: -2,
        topology: None,
        shutdown_application: true,
        ..request_with("old")
    };
    assert_eq!(client.call(1, &fatal).error_code, 0);

    let back = client.call(1, &request_with("new"));
    assert_eq!(back.status, Some(Vec::new()));
    assert_eq!((back.member_epoch, back.active_tasks), (before.member_epoch, before.active_tasks));
    broker.stop();
}

#[test]
fn the_status_reports_the_initial_delay_and_missing_client_tags() {
    const GROUP: &str = "streams-delayed";
    compare_responses(|session| {
        session.wait_for_coordinator(GROUP);
        let _ = create_known_topic(session, GROUP, 1);
        let settings = [
            ("streams.initial.rebalance.delay.ms", "1000000"),
            ("streams.rack.aware.assignment.tags", "zone,rack,region"),
        ];
        configs::set(&mut session.client, (configs::GROUP, GROUP), &settings);
        let part = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![GROUP.into()],
            ..Subtopology::default()
        };
        let join = Request {
            topology: Some(Topology { epoch: 0, subtopologies: vec![part] }),
            client_tags: Some(vec![KeyValue { key: "rack".into(), value: "a".into() }]),
            ..streams_join_request(GROUP, "m", GROUP)
        };
        let leave = Request { member_epoch: -1, topology: None, ..join.clone() };
        // Kafka applies a group config shortly after it has acknowledged the change.
        let configured = eventually(|| {
            let status = session.client.call(1, &join).status.unwrap_or_default();
            assert_eq!(session.client.call(1, &leave).error_code, 0);
            let codes: Vec<i8> = status.iter().map(|status| status.status_code).collect();
            (codes.contains(&5) && codes.contains(&6)).then_some(())
        });
        configured.expect("the statuses ASSIGNMENT_DELAYED and MISSING_CLIENT_TAGS");
        for version in 0..=1 {
            let response = session.client.call(version, &join);
            session.note(&format!("version {version}"), &(response.status, response.active_tasks));
            assert_eq!(session.client.call(version, &leave).error_code, 0);
        }
    });
}

/// Kafka rejects the new topology until the group is deleted.
#[test]
fn an_empty_group_accepts_a_changed_topology() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "old", 1, &[]);
    let _ = create_topic(&mut client, "new", 2, &[]);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "upgraded");
    let old = streams_join_request("upgraded", "old", "old");
    let _ = join_until_assigned(&mut client, &old);
    assert_eq!(client.call(1, &Request { member_epoch: -1, topology: None, ..old }).error_code, 0);

    let tasks = join_until_assigned(&mut client, &streams_join_request("upgraded", "new", "new"))
        .active_tasks
        .unwrap();
    assert_eq!(tasks[0].partitions, [0, 1]);
    broker.stop();
}
