//! DeleteShareGroupOffsets without an existing share group. `describe_share_group_offsets.rs` covers existing ones.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;
use protocol_codec::messages::delete_share_group_offsets::Request;

#[test]
fn unknown_and_non_share_groups() {
    compare_responses(|session| {
        // This creates the consumer group `share-deleted-known`.
        let _ = create_known_topic(session, "share-deleted", 1);
        for group in ["share-absent", "share-deleted-known", ""] {
            let _ = session.call(0, &Request { group_id: group.into(), topics: Vec::new() });
        }
    });
}
