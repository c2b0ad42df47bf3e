//! DescribeGroups: members, states and unknown groups.

use super::join_group::{join, request as join_request};
use super::sync_group::sync;
use crate::differential::{Session, compare_responses};
use protocol_codec::messages::describe_groups::Request;
use protocol_codec::messages::{heartbeat, join_group, leave_group};
use tests::coordinator::eventually;

fn describe(group: &str) -> Request {
    Request { groups: vec![group.into()], ..Default::default() }
}

/// Kafka responds to the first JoinGroup before the new group is visible to other requests.
pub(super) fn wait_for_group(session: &mut Session, group: &str) {
    let is_known =
        || (session.client.call(6, &describe(group)).groups[0].error_code == 0).then_some(());
    assert!(eventually(is_known).is_some(), "group {group} never became visible");
}

#[test]
fn every_version() {
    compare_responses(|session| {
        session.wait_for_coordinator("describe-stable");
        let joined = join(session, 5, &join_request("describe-stable", "", &["range"]));
        sync(session, 3, "describe-stable", &joined, None);
        let _ = join(session, 5, &join_request("describe-waiting", "", &["range"]));
        wait_for_group(session, "describe-waiting");
        for version in 0..=6 {
            for group in ["describe-stable", "describe-waiting", "describe-missing"] {
                let request = Request {
                    groups: vec![group.into()],
                    include_authorized_operations: version >= 3,
                };
                let _ = session.call(version, &request);
            }
        }
    });
}

/// The first JoinGroup creates the group, even if the member never finishes joining.
#[test]
fn group_outlives_its_only_member() {
    compare_responses(|session| {
        session.wait_for_coordinator("describe-left");
        let rejected = session.client.call(5, &join_request("describe-left", "", &["range"]));
        session.mask(rejected.member_id.clone(), "MEMBER");
        session.note("JoinGroup version 5", &rejected);
        let member =
            leave_group::MemberIdentity { member_id: rejected.member_id, ..Default::default() };
        let leave = leave_group::Request {
            group_id: "describe-left".into(),
            members: vec![member.clone()],
            ..Default::default()
        };
        let _ = session.call(5, &leave);
        let _ = session.call(6, &describe("describe-left"));
        let beat = heartbeat::Request {
            group_id: "describe-left".into(),
            member_id: member.member_id,
            generation_id: 1,
            ..Default::default()
        };
        let _ = session.call(4, &beat);
        // Only the error is compared: Kafka creates this group and Barnabas does not (see `security::state_limits`).
        let _ = session.call(5, &join_request("describe-refused", "", &[]));
    });
}

/// A generation that is replaced before its SyncGroup leaves no stale assignment.
#[test]
fn assignments_during_a_rebalance() {
    compare_responses(|session| {
        session.wait_for_coordinator("describe-again");
        let request = describe("describe-again");
        let first = join(session, 5, &join_request("describe-again", "", &["range"]));
        sync(session, 3, "describe-again", &first, None);
        for protocols in [&["range"][..], &["sticky"], &["range"]] {
            let again: join_group::Request =
                join_request("describe-again", &first.member_id, protocols);
            let _ = session.call(5, &again);
            let _ = session.call(5, &request);
        }
    });
}
