//! Session timeouts of group members, which are independent of the members' connections.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    api_versions, consumer_group_heartbeat, describe_groups, heartbeat, join_group,
    streams_group_heartbeat,
};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::member::Member;
use tests::topics::create_topic;

use super::consumer_group_heartbeat::reconcile;
use super::join_group::request as join_request;
use super::streams_group_heartbeat::{join_until_assigned, streams_join_request};
use super::sync_group::request as sync_request;

const LONG_SESSION_MS: i32 = 600_000;

/// Creates a stable classic group with one member, and returns that member's heartbeat request.
fn join_classic(client: &mut Client, group: &str, session_timeout_ms: i32) -> heartbeat::Request {
    let request = join_group::Request { session_timeout_ms, ..join_request(group, "", &["range"]) };
    let mut joined = join_group::Response::default();
    let error_code = retry_transient(|| {
        joined = client.call(3, &request);
        joined.error_code
    });
    assert_eq!(error_code, 0);
    // If this request fails, so does the caller's next heartbeat.
    let _ = client.call(3, &sync_request(group, &joined));
    heartbeat::Request {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        group_instance_id: None,
    }
}

/// Returns once the coordinator has expired a new session of this length.
fn wait_for_session_expiry(client: &mut Client, session_timeout_ms: i32) {
    let _ = join_classic(client, "expiring", session_timeout_ms);
    let request =
        describe_groups::Request { groups: vec!["expiring".into()], ..Default::default() };
    wait_until("the session expires", || {
        client.call(5, &request).groups[0].members.is_empty().then_some(())
    });
}

/// A disconnected client keeps consuming for its whole session, so no other member may get its partitions earlier.
#[test]
fn members_keep_their_sessions_when_their_connections_close() {
    let mut node = Node::new();
    for protocol in ["consumer", "streams"] {
        for key in ["session.timeout.ms", "max.session.timeout.ms"] {
            node = node.with(&format!("group.{protocol}.{key}"), &LONG_SESSION_MS.to_string());
        }
    }
    let broker = node.start();
    let connect = || Client::connect(&broker.bootstrap());
    let client = &mut connect();
    let _ = create_topic(client, "t", 2, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "classic");

    let mut closing = connect();
    let classic = join_classic(&mut closing, "classic", LONG_SESSION_MS);
    for _ in 0..2 {
        assert_eq!(closing.call(4, &classic).error_code, 0);
    }
    drop(closing);
    let mut consumer = Member::new("consumer", "m", "t");
    reconcile(&mut connect(), &mut [&mut consumer], &[2]);
    let static_consumer = |member_id| consumer_group_heartbeat::Request {
        instance_id: Some("i".into()),
        ..Member::new("static", member_id, "t").request()
    };
    assert_eq!(retry_transient(|| connect().call(1, &static_consumer("old")).error_code), 0);
    let static_streams = |member_id| streams_group_heartbeat::Request {
        instance_id: Some("i".into()),
        ..streams_join_request("streams", member_id, "t")
    };
    let _ = join_until_assigned(&mut connect(), &static_streams("old"));

    wait_for_session_expiry(client, 7_000);
    let client = &mut connect();
    let error_codes = [
        client.call(4, &classic).error_code,
        client.call(1, &consumer.request()).error_code,
        client.call(1, &static_consumer("new")).error_code,
        client.call(1, &static_streams("new")).error_code,
    ];
    let unreleased = ErrorCode::UnreleasedInstanceId.code();
    assert_eq!(error_codes, [0, 0, unreleased, unreleased]);
    broker.stop();
}

/// The broker does not know the client's request timeout, so it must not delay a heartbeat response until the next
/// rebalance. The sessions here are so short that they would expire during such a delay.
#[test]
fn heartbeat_responses_to_java_clients_are_not_delayed() {
    /// A session can also expire because the machine is overloaded.
    const ATTEMPTS: usize = 5;
    let node = Node::new()
        .with("group.min.session.timeout.ms", "2000")
        .with("group.consumer.min.session.timeout.ms", "2000")
        .with("group.consumer.session.timeout.ms", "2000")
        .with("group.consumer.min.heartbeat.interval.ms", "500")
        .with("group.consumer.heartbeat.interval.ms", "500");
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let java = api_versions::Request {
        client_software_name: "apache-kafka-java".into(),
        client_software_version: "4.4.0".into(),
        ..Default::default()
    };
    assert_eq!(client.call(3, &java).error_code, 0);
    let _ = create_topic(client, "t", 1, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "classic-0");

    let classic_succeeds = (0..ATTEMPTS).any(|attempt| {
        let heartbeat = join_classic(client, &format!("classic-{attempt}"), 2_000);
        client.call(4, &heartbeat).error_code == 0
    });
    let consumer_succeeds = (0..ATTEMPTS).any(|attempt| {
        let mut member = Member::new(&format!("consumer-{attempt}"), "m", "t");
        member.epoch = client.call(1, &member.request()).member_epoch;
        member.epoch > 0 && client.call(1, &member.request()).error_code == 0
    });
    assert_eq!((classic_succeeds, consumer_succeeds), (true, true));
    broker.stop();
}
