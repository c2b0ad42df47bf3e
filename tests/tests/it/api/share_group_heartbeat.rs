//! ShareGroupHeartbeat: validation errors, and members that share partitions.

use super::consumer_group_heartbeat::known_topic;
use crate::against::{Session, wire};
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
        let answer: Response = session.client.call(1, &request);
        request.member_epoch = answer.member_epoch;
        let topics = answer.assignment.map(|one| one.topic_partitions).unwrap_or_default();
        (!topics.is_empty()).then_some(answer.member_epoch)
    });
    assigned.expect("an assignment")
}

fn request(group: &str, member: &str, member_epoch: i32, topics: Option<&[&str]>) -> Request {
    let topics = topics.map(|topics| topics.iter().map(|one| StrBytes::from(*one)).collect());
    Request {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: topics,
        ..Default::default()
    }
}

#[test]
fn what_no_share_group_takes_is_refused_as_in_kafka() {
    wire(|session| {
        session.wait_for_coordinator("share-refused");
        let (group, member) = ("share-refused", &*Uuid::ONE.to_string());
        let blank =
            Request { rack_id: Some(" ".into()), ..request(group, member, 0, Some(&["t"])) };
        for refused in [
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
            let _ = session.ask(1, &refused);
        }
    });
}

#[test]
fn members_have_the_same_partition_and_go() {
    wire(|session| {
        let _ = known_topic(session, "share-members", 1);
        let (group, one, two) = ("share-members", "one", "two");
        let epoch = join(session, group, one, "share-members");
        let _ = join(session, group, two, "share-members");
        let _ = session.ask(3, &super::join_group::request(group, "classic", &["range"]));
        for (member, epoch) in [(one, epoch + 100), (two, -1), (two, -1), ("three", 1), (one, -1)] {
            let answer = session.client.call(1, &request(group, member, epoch, None));
            session.note(member, &(answer.error_code, answer.member_epoch));
        }
    });
}
