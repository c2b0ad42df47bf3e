//! ShareGroupHeartbeat: validation errors, and members that share partitions.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::{Session, compare_responses};
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use protocol_codec::{StrBytes, Uuid};
use tests::coordinator::eventually;

/// Joins a group, waits for an assignment and returns the member epoch.
pub(super) fn join(session: &mut Session, group: &str, member: &str, topic: &str) -> i32 {
    session.wait_for_coordinator(group);
    let mut request = Request {
        group_id: group.into(),
        member_id: member.into(),
        subscribed_topic_names: Some(vec![topic.into()]),
        ..Default::default()
    };
    let assigned = eventually(|| {
        let response: Response = session.client.call(1, &request);
        request.member_epoch = response.member_epoch;
        let topics =
            response.assignment.map(|assignment| assignment.topic_partitions).unwrap_or_default();
        (!topics.is_empty()).then_some(response.member_epoch)
    });
    assigned.expect("an assignment")
}

fn request(group: &str, member: &str, member_epoch: i32, topics: Option<&[&str]>) -> Request {
    let topics = topics.map(|topics| topics.iter().map(|topic| StrBytes::from(*topic)).collect());
    Request {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: topics,
        ..Default::default()
    }
}

#[test]
fn rejects_invalid_heartbeats() {
    compare_responses(|session| {
        session.wait_for_coordinator("share-refused");
        let group = "share-refused";
        let member = &*Uuid::ONE.to_string();
        let blank =
            Request { rack_id: Some(" ".into()), ..request(group, member, 0, Some(&["t"])) };
        for rejected in [
            request("", member, 0, Some(&["t"])),
            request(group, "", 0, Some(&["t"])),
            request(group, " ", 0, Some(&["t"])),
            request(group, &"m".repeat(37), 0, Some(&["t"])),
            blank,
            request(group, member, 0, None),
            request(group, member, 0, Some(&[])),
            request(group, member, -2, None),
            request(group, member, 3, None),
            request(group, member, -1, None),
        ] {
            let _ = session.call(1, &rejected);
        }
    });
}

#[test]
fn members_share_a_partition_and_leave() {
    compare_responses(|session| {
        let _ = create_known_topic(session, "share-members", 1);
        let group = "share-members";
        let one = "one";
        let two = "two";
        let epoch = join(session, group, one, "share-members");
        let _ = join(session, group, two, "share-members");
        let _ = session.call(3, &super::join_group::request(group, "classic", &["range"]));
        for (member, epoch) in [(one, epoch + 100), (two, -1), (two, -1), ("three", 1), (one, -1)] {
            let response = session.client.call(1, &request(group, member, epoch, None));
            session.note(member, &(response.error_code, response.member_epoch));
        }
    });
}
