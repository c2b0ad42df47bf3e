//! AlterShareGroupOffsets of a group that is not there; `describe_share_group_offsets.rs` has one that is.

use crate::against::wire;
use protocol_codec::messages::alter_share_group_offsets::Request;

#[test]
fn a_group_that_is_not_there_has_no_offsets() {
    wire(|session| {
        session.wait_for_coordinator("share-unaltered");
        let request = Request { group_id: "share-unaltered".into(), topics: Vec::new() };
        let code = session.client.call(0, &request).error_code;
        session.note("unknown group", &code);
    });
}
