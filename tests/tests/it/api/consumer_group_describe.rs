//! ConsumerGroupDescribe (KIP-848) for consumer, classic and unknown groups.

use protocol_codec::messages::consumer_group_describe::Request;
use protocol_codec::messages::describe_groups;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, wait_for_coordinator};
use tests::member::Member;
use tests::topics::create_topic;

use super::consumer_group_heartbeat::{create_known_topic, reconcile};
use super::describe_groups::wait_for_group;
use super::join_group::{join, request as join_request};
use crate::differential::compare_responses;

#[test]
fn describes_current_and_target_assignments() {
    compare_responses(|session| {
        session.wait_for_coordinator("described");
        let topic_id = create_known_topic(session, "described-topic", 2);
        session.mask(topic_id, "TOPIC");
        let mut first = Member::new("described", "one", "described-topic");
        reconcile(&mut session.client, &mut [&mut first], &[2]);
        let _ = join(session, 3, &join_request("described-classic", "", &["range"]));
        wait_for_group(session, "described-classic");
        let names = ["described", "described-classic", "described-missing"];
        for version in 0..=1 {
            let group_ids = names.iter().map(|name| (*name).into()).collect();
            let request = Request { group_ids, include_authorized_operations: true };
            // Kafka's order depends on thread scheduling.
            let mut response = session.client.call(version, &request);
            response.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
            session.note(&format!("version {version}"), &response);
        }
        let groups = vec!["described".into()];
        let _ = session.call(6, &describe_groups::Request { groups, ..Default::default() });
    });
}

/// Kafka reports such a group as dead in DescribeGroups, which misleads monitoring tools.
#[test]
fn describe_groups_shows_consumer_group_members() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "old-tools");
    let _ = create_topic(&mut client, "old-tools", 2, &[]);
    let mut first = Member::new("old-tools", "one", "old-tools");
    reconcile(&mut client, &mut [&mut first], &[2]);
    let request =
        describe_groups::Request { groups: vec!["old-tools".into()], ..Default::default() };
    let group = client.call(5, &request).groups.remove(0);
    assert_eq!((&*group.group_state, &*group.protocol_type), ("Stable", "consumer"));
    let [member] = &group.members[..] else { panic!("{group:?}") };
    assert_eq!(&*member.member_id, "one");
    assert_eq!(
        &member.member_assignment[..],
        b"\0\0\0\0\0\x01\0\x09old-tools\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff"
    );
}
