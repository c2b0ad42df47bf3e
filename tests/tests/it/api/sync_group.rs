//! SyncGroup: distributing the leader's assignments.

use super::join_group::{join, request as join_request};
use crate::differential::{Session, compare_responses};
use bytes::Bytes;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, encode_with_version,
};
use protocol_codec::messages::join_group;
use protocol_codec::messages::sync_group::{Request, SyncGroupRequestAssignment};
use tests::client::Client;

/// Syncs as the leader with one assignment for itself.
pub(super) fn sync(
    session: &mut Session,
    version: i16,
    group: &str,
    joined: &join_group::Response,
    instance: Option<&str>,
) {
    let request = Request { group_instance_id: instance.map(Into::into), ..request(group, joined) };
    let _ = session.call(version, &request);
}

pub(super) fn request(group: &str, joined: &join_group::Response) -> Request {
    let assignment = SyncGroupRequestAssignment {
        member_id: joined.member_id.clone(),
        assignment: Bytes::from_static(b"mine"),
    };
    Request {
        group_id: group.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![assignment],
        ..Default::default()
    }
}

/// Creates a classic group whose only consumer assigns itself partition 0 of `topic`, with `user_data`.
pub(super) fn consume_alone(
    client: &mut Client,
    group: &str,
    topic: &str,
    user_data: &'static [u8],
) {
    let subscription =
        ConsumerProtocolSubscription { topics: vec![topic.into()], ..Default::default() };
    let mut joining = join_request(group, "", &["its-own"]);
    joining.session_timeout_ms = 300_000;
    joining.protocols[0].metadata = encode_with_version(&subscription, 0).expect("it is small");
    let mut syncing = request(group, &client.call(3, &joining));
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: vec![TopicPartition { topic: topic.into(), partitions: vec![0] }],
        user_data: Some(Bytes::from_static(user_data)),
    };
    syncing.assignments[0].assignment = encode_with_version(&assignment, 0).expect("it is small");
    assert_eq!(client.call(3, &syncing).error_code, 0);
}

#[test]
fn valid_and_stale_syncs_in_every_version() {
    compare_responses(|session| {
        session.wait_for_coordinator("sync");
        for version in 0..=5 {
            let group = format!("sync-v{version}");
            let joined = join(session, 5, &join_request(&group, "", &["range"]));
            let right = request(&group, &joined);
            let _ = session.call(version, &Request { generation_id: 99, ..right.clone() });
            let _ =
                session.call(version, &Request { member_id: "stranger".into(), ..right.clone() });
            let _ = session
                .call(version, &Request { group_id: "sync-missing".into(), ..right.clone() });
            if version >= 5 {
                let other = Request { protocol_type: Some("connect".into()), ..right.clone() };
                let _ = session.call(version, &other);
                let other = Request { protocol_name: Some("sticky".into()), ..right.clone() };
                let _ = session.call(version, &other);
            }
            let _ = session.call(version, &right);
            let _ = session.call(version, &right);
        }
    });
}

/// The follower's SyncGroup waits for the leader's.
#[test]
fn followers_receive_the_leaders_assignment() {
    compare_responses(|session| {
        session.wait_for_coordinator("sync-two");
        let first = join(session, 3, &join_request("sync-two", "", &["range"]));
        let mut follower = session.connect();
        follower.send(3, &join_request("sync-two", "", &["range"]));
        let leader = session.await_rebalance(
            "sync-two",
            &first,
            &join_request("sync-two", &first.member_id, &["range"]),
        );
        let followed = follower.receive::<join_group::Request>(3).expect("a response");
        session.mask(followed.member_id.clone(), "FOLLOWER");
        assert_eq!(leader.members.len(), 2);
        session.note("JoinGroup version 3 of the follower", &followed);
        follower.send(3, &Request { assignments: Vec::new(), ..request("sync-two", &followed) });
        let mut both = request("sync-two", &leader);
        both.assignments.push(SyncGroupRequestAssignment {
            member_id: followed.member_id,
            assignment: Bytes::from_static(b"yours"),
        });
        let _ = session.call(3, &both);
        let assigned = follower.receive::<Request>(3).expect("a response");
        session.note("SyncGroup version 3 of the follower", &assigned);
    });
}
