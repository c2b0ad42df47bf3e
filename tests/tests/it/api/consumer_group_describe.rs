//! ConsumerGroupDescribe (KIP-848) for consumer, classic and unknown groups.

use protocol_codec::messages::consumer_group_describe::Request;
use protocol_codec::messages::describe_groups;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{OF_GROUP, wait_for_coordinator};
use tests::member::Member;
use tests::topics::create_topic;

use super::consumer_group_heartbeat::{known_topic, settle};
use super::describe_groups::until_known;
use super::join_group::{join, request as join_request};
use crate::against::wire;

#[test]
fn members_with_what_they_have_and_get() {
    wire(|session| {
        session.wait_for_coordinator("described");
        let topic_id = known_topic(session, "described-topic", 2);
        session.mask(topic_id, "TOPIC");
        let mut one = Member::new("described", "one", "described-topic");
        settle(&mut session.client, &mut [&mut one], &[2]);
        let _ = join(session, 3, &join_request("described-classic", "", &["range"]));
        until_known(session, "described-classic");
        let names = ["described", "described-classic", "described-missing"];
        for version in 0..=1 {
            let group_ids = names.iter().map(|name| (*name).into()).collect();
            let request = Request { group_ids, include_authorized_operations: true };
            // Kafka's order depends on thread scheduling.
            let mut answer = session.client.call(version, &request);
            answer.groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
            session.note(&format!("version {version}"), &answer);
        }
        let groups = vec!["described".into()];
        let _ = session.ask(6, &describe_groups::Request { groups, ..Default::default() });
    });
}

/// Kafka reports such a group as dead in DescribeGroups, which misleads monitoring tools.
#[test]
fn older_tools_see_the_members_too() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    wait_for_coordinator(&mut client, OF_GROUP, "old-tools");
    let _ = create_topic(&mut client, "old-tools", 2, &[]);
    let mut one = Member::new("old-tools", "one", "old-tools");
    settle(&mut client, &mut [&mut one], &[2]);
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
