//! DeleteGroups: only empty groups can be deleted.

use super::join_group::{join, request as join_request};
use super::offset_commit::request as commit;
use crate::differential::compare_responses;
use protocol_codec::messages::delete_groups::Request;

#[test]
fn every_version() {
    compare_responses(|session| {
        session.wait_for_coordinator("delete-empty");
        let id = session.topic("delete-groups", 1);
        let _ = join(session, 5, &join_request("delete-living", "", &["range"]));
        for version in 0..=3 {
            let _ = session.client.call(7, &commit(7, "delete-empty", "delete-groups", id, 0, 5));
            for group in ["delete-empty", "delete-empty", "delete-living", "delete-missing", ""] {
                let _ = session.call(version, &Request { groups_names: vec![group.into()] });
            }
        }
    });
}
