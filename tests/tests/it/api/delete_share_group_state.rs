//! DeleteShareGroupState for uninitialized state. `initialize_share_group_state.rs` covers initialized state.

use super::consumer_group_heartbeat::known_topic;
use crate::against::wire;
use protocol_codec::messages::delete_share_group_state::{DeleteStateData, PartitionData, Request};
use tests::coordinator::{OF_SHARE, settled, wait_for_coordinator};

#[test]
fn what_has_not_begun_can_be_ended() {
    wire(|session| {
        let topic_id = known_topic(session, "share-ended", 1);
        let key = format!("share-ended:{topic_id}:0");
        wait_for_coordinator(&mut session.client, OF_SHARE, &key);
        let partitions = vec![PartitionData { partition: 0 }];
        let topics = vec![DeleteStateData { topic_id, partitions }];
        let request = Request { group_id: "share-ended".into(), topics, ..Default::default() };
        let code = settled(|| session.client.call(0, &request).results[0].partitions[0].error_code);
        session.note("deleted", &code);
    });
}
