//! DeleteShareGroupState for uninitialized state. `initialize_share_group_state.rs` covers initialized state.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;
use protocol_codec::messages::delete_share_group_state::{DeleteStateData, PartitionData, Request};
use tests::coordinator::{SHARE_KEY_TYPE, retry_transient, wait_for_coordinator};

#[test]
fn deletes_uninitialized_state() {
    compare_responses(|session| {
        let topic_id = create_known_topic(session, "share-ended", 1);
        let key = format!("share-ended:{topic_id}:0");
        wait_for_coordinator(&mut session.client, SHARE_KEY_TYPE, &key);
        let partitions = vec![PartitionData { partition: 0 }];
        let topics = vec![DeleteStateData { topic_id, partitions }];
        let request = Request { group_id: "share-ended".into(), topics, ..Default::default() };
        let code = retry_transient(|| {
            session.client.call(0, &request).results[0].partitions[0].error_code
        });
        session.note("deleted", &code);
    });
}
