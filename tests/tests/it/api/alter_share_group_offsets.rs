//! AlterShareGroupOffsets without an existing share group. `describe_share_group_offsets.rs` covers existing ones.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;
use protocol_codec::messages::alter_share_group_offsets::Request;

#[test]
fn unknown_and_non_share_groups() {
    compare_responses(|session| {
        // This creates the consumer group `share-altered-known`.
        let _ = create_known_topic(session, "share-altered", 1);
        for group in ["share-unaltered", "share-altered-known", ""] {
            let _ = session.call(0, &Request { group_id: group.into(), topics: Vec::new() });
        }
    });
}
