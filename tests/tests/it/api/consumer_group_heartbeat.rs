//! ConsumerGroupHeartbeat (KIP-848): joining, reconciliation and leaving.

use bytes::Bytes;
use protocol_codec::messages::consumer_group_describe;
use protocol_codec::messages::consumer_group_heartbeat::{Request, TopicPartitions};
use protocol_codec::messages::create_acls::{self, AclCreation};
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, eventually, wait_for_coordinator};
use tests::member::Member;
use tests::topics::create_topic;

use super::create_acls::creation;
use super::join_group::request as join_request;
use super::sync_group::consume_alone;
use crate::differential::{ACL_CONFIGS, Session, compare_responses};

/// Sends heartbeats until all members have the same epoch and the given partition counts.
pub(super) fn reconcile(client: &mut Client, members: &mut [&mut Member], counts: &[usize]) {
    let converged = eventually(|| {
        for member in members.iter_mut() {
            member.heartbeat(client);
        }
        let epochs: Vec<i32> = members.iter().map(|member| member.epoch).collect();
        let has_counts = members.iter().zip(counts).all(|(member, count)| member.count() == *count);
        (has_counts && epochs.iter().all(|epoch| *epoch == epochs[0])).then_some(())
    });
    assert!(converged.is_some(), "the members never reached their expected assignments");
}

/// Creates a topic and waits until the coordinators know it. Kafka's coordinators see a topic slightly after clients
/// do, and a group that starts earlier ends up one epoch ahead.
pub(super) fn create_known_topic(session: &mut Session, topic: &str, partitions: i32) -> Uuid {
    let topic_id = session.topic(topic, partitions);
    // The shards are updated in turn, but all before the next topic is served.
    session.wait_for_metadata();
    let group = format!("{topic}-known");
    session.wait_for_coordinator(&group);
    let mut first = Member::new(&group, "first", topic);
    reconcile(
        &mut session.client,
        &mut [&mut first],
        &[usize::try_from(partitions).expect("a few")],
    );
    topic_id
}

#[test]
fn rejects_invalid_heartbeats() {
    compare_responses(|session| {
        session.wait_for_coordinator("beat-bad");
        let good = Member::new("beat-bad", "m", "t").request();
        let owned = TopicPartitions { topic_id: Uuid::ONE, partitions: vec![1] };
        let with_epoch = |epoch| Request { member_epoch: epoch, ..good.clone() };
        for request in [
            Request { group_id: "".into(), ..good.clone() },
            Request { member_id: "".into(), ..good.clone() },
            Request { instance_id: Some("".into()), ..good.clone() },
            Request { rack_id: Some("".into()), ..good.clone() },
            Request { rebalance_timeout_ms: -1, ..good.clone() },
            Request { topic_partitions: None, ..good.clone() },
            Request { topic_partitions: Some(vec![owned]), ..good.clone() },
            Request { subscribed_topic_names: None, ..good.clone() },
            Request { server_assignor: Some("x".into()), ..good.clone() },
            with_epoch(-3),
            with_epoch(-2),
            with_epoch(-1),
            with_epoch(7),
            Request { member_id: "".into(), ..with_epoch(1) },
        ] {
            let _ = session.call(1, &request);
        }
        let _ = session.call(0, &Request { member_id: "".into(), ..with_epoch(-1) });
        for pattern in ["(", "[z-a]", "(?=a)"] {
            let response =
                session.client.call(1, &Member::matching("beat-bad", "m", pattern).request());
            session.note(pattern, &response.error_code);
        }
    });
}

/// The first member must revoke partitions before the second one receives them.
#[test]
fn members_join_reconcile_and_leave() {
    compare_responses(|session| {
        session.wait_for_coordinator("beat");
        let _ = create_known_topic(session, "beat-topic", 4);
        let mut one = Member::new("beat", "one", "beat-topic");
        let mut two = Member::new("beat", "two", "beat-topic");
        reconcile(&mut session.client, &mut [&mut one], &[4]);
        reconcile(&mut session.client, &mut [&mut one, &mut two], &[2, 2]);
        session.note("epochs", &[one.epoch, two.epoch]);
        let interval_ms = one.heartbeat(&mut session.client).heartbeat_interval_ms;
        session.note("heartbeat interval", &interval_ms);
        let with_epoch =
            |epoch| Request { member_epoch: epoch, topic_partitions: None, ..two.request() };
        for request in [
            with_epoch(two.epoch + 1),
            with_epoch(1),
            Request { member_id: "three".into(), ..with_epoch(two.epoch) },
            Request { instance_id: Some("i".into()), ..with_epoch(two.epoch) },
        ] {
            let _ = session.call(1, &request);
        }
        let _ = session.call(1, &with_epoch(-1));
        let _ = session.call(1, &with_epoch(-1));
        reconcile(&mut session.client, &mut [&mut one], &[4]);
        session.note("epoch", &one.epoch);
    });
}

/// An instance ID stays reserved until its member leaves with epoch -2. The successor then inherits the assignment.
#[test]
fn static_member_rejoins_with_its_assignment() {
    compare_responses(|session| {
        session.wait_for_coordinator("beat-static");
        let _ = create_known_topic(session, "beat-static", 1);
        let as_static =
            |member: &Member| Request { instance_id: Some("i".into()), ..member.request() };
        let mut old = Member::new("beat-static", "old", "beat-static");
        let joined = session.client.call(1, &as_static(&old));
        old.epoch = joined.member_epoch;
        let new = Member::new("beat-static", "new", "beat-static");
        let _ = session.call(1, &as_static(&new));
        let _ = session.call(1, &Request { member_epoch: -2, ..as_static(&old) });
        let back = session.client.call(1, &as_static(&new));
        assert_eq!(back.error_code, ErrorCode::None.code());
        assert_eq!(back.assignment, joined.assignment);
        session.note("epochs", &[joined.member_epoch, back.member_epoch]);
        let _ = session.call(1, &as_static(&old));
    });
}

/// Only an empty regex removes the previous one.
#[test]
fn a_member_that_rejoins_with_a_null_regex_keeps_its_regex() {
    compare_responses(|session| {
        session.wait_for_coordinator("rejoin");
        let _ = create_known_topic(session, "rejoin-matched", 1);
        let mut member = Member::matching("rejoin", "m", "rejoin-matche.");
        reconcile(&mut session.client, &mut [&mut member], &[1]);
        // A full request can have a regex instead of topic names. Its response repeats the assignment.
        let full = Request {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some("rejoin-matche.".into()),
            ..member.request()
        };
        let has_assignment = session.client.call(1, &full).assignment.is_some();
        session.note("assignment after a full request", &has_assignment);

        let describe = consumer_group_describe::Request {
            group_ids: vec!["rejoin".into()],
            ..Default::default()
        };
        for (topic, regex) in [("rejoin-first", None), ("rejoin-second", Some("".into()))] {
            let request = Member::new("rejoin", "m", topic).request();
            let request = Request { subscribed_topic_regex: regex, ..request };
            assert_eq!(session.client.call(1, &request).error_code, 0);
            let described = session.client.call(1, &describe).groups.remove(0).members.remove(0);
            let subscription = (described.subscribed_topic_names, described.subscribed_topic_regex);
            session.note("subscription", &subscription);
        }
    });
}

/// Not compared with Kafka, which re-resolves patterns only every ten minutes.
#[test]
fn regex_subscription_tracks_new_topics_and_acls() {
    let node = ACL_CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let allow_read = |client: &mut Client, user: &str| {
        let creations = vec![AclCreation { principal: user.into(), ..creation("letters-new") }];
        assert_eq!(client.call(3, &create_acls::Request { creations }).results[0].error_code, 0);
    };
    let _ = create_topic(client, "letters-old", 1, &[]);
    let _ = create_topic(client, "other-letters-old", 8, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "g");
    let mut member = Member::matching("g", "m", "letters-.*");
    reconcile(client, &mut [&mut member], &[1]);
    let _ = create_topic(client, "letters-new", 2, &[]);
    reconcile(client, &mut [&mut member], &[3]);
    // The first ACL on the topic ends the default access for everyone else.
    allow_read(client, "User:alice");
    reconcile(client, &mut [&mut member], &[1]);
    allow_read(client, "User:ANONYMOUS");
    reconcile(client, &mut [&mut member], &[3]);
    broker.stop();
}

/// Kafka Streams with the classic protocol, for example, stores its tasks in the user data.
#[test]
fn classic_group_upgrades_unless_assignment_has_user_data() {
    compare_responses(|session| {
        let _ = create_known_topic(session, "beat-custom", 1);
        for (group, user_data) in [("beat-plain", &b""[..]), ("beat-custom", b"tasks")] {
            consume_alone(&mut session.client, group, "beat-custom", user_data);
            let response =
                session.client.call(1, &Member::new(group, "m", "beat-custom").request());
            session.note(group, &(response.error_code, response.error_message));
        }
    });
}

#[test]
fn a_rejected_upgrade_of_a_classic_group_reports_the_reason() {
    compare_responses(|session| {
        for protocol_type in ["connect", "consumer"] {
            let group = format!("beat-upgrade-{protocol_type}");
            session.wait_for_coordinator(&group);
            let mut join = join_request(&group, "", &["range"]);
            join.protocol_type = protocol_type.into();
            join.session_timeout_ms = 300_000;
            join.protocols[0].metadata = Bytes::from_static(b"?");
            assert_eq!(session.client.call(3, &join).error_code, 0);
            let response = session.call(1, &Member::new(&group, "m", "t").request());
            assert_eq!(response.error_code, ErrorCode::GroupIdNotFound.code());
        }
    });
}
