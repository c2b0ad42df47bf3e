//! StreamsGroupDescribe: the topology and tasks of streams groups, and errors for other groups.

use protocol_codec::messages::streams_group_describe::Request;

use super::consumer_group_heartbeat::known_topic;
use super::describe_groups::until_known;
use super::join_group::{join, request as join_request};
use super::streams_group_heartbeat::{joining, work};
use crate::against::wire;

#[test]
fn groups_with_their_topology_and_those_that_are_none() {
    wire(|session| {
        session.wait_for_coordinator("streams-shown");
        let _ = known_topic(session, "streams-shown", 2);
        let _ = work(&mut session.client, &joining("streams-shown", "one", "streams-shown"));
        let _ = join(session, 5, &join_request("streams-classic", "", &["range"]));
        until_known(session, "streams-classic");
        for group in ["streams-classic", "streams-missing"] {
            let request = Request { group_ids: vec![group.into()], ..Request::default() };
            let _ = session.ask(1, &request);
        }
        let group_ids = vec!["streams-shown".into()];
        let request =
            Request { group_ids, include_authorized_operations: true, ..Request::default() };
        let mut response = session.client.call(1, &request);
        for group in &mut response.groups {
            // The number of epoch bumps differs between the brokers.
            (group.group_epoch, group.assignment_epoch) = (0, 0);
            group.members.iter_mut().for_each(|member| member.member_epoch = 0);
            for part in
                group.topology.iter_mut().flat_map(|one| one.subtopologies.iter_mut().flatten())
            {
                part.source_topics.sort();
            }
        }
        session.note("described", &response);
    });
}
