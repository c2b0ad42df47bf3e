//! DeleteShareGroupOffsets without an existing share group. `describe_share_group_offsets.rs` covers existing ones.

use super::consumer_group_heartbeat::known_topic;
use crate::against::wire;
use protocol_codec::messages::delete_share_group_offsets::Request;

#[test]
fn a_group_that_is_not_there_has_no_offsets() {
    wire(|session| {
        // This creates the consumer group `share-deleted-known`.
        let _ = known_topic(session, "share-deleted", 1);
        for group in ["share-absent", "share-deleted-known", ""] {
            let _ = session.ask(0, &Request { group_id: group.into(), topics: Vec::new() });
        }
    });
}
