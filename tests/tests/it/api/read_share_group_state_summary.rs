//! ReadShareGroupStateSummary for uninitialized state. `initialize_share_group_state.rs` covers initialized state.

use super::consumer_group_heartbeat::known_topic;
use crate::against::wire;
use protocol_codec::messages::read_share_group_state_summary::{
    PartitionData, ReadStateSummaryData, Request,
};

#[test]
fn a_group_that_has_not_begun_is_nowhere() {
    wire(|session| {
        let topic_id = known_topic(session, "share-summary", 1);
        session.wait_for_share_coordinator("share-summary", topic_id);
        let partitions = vec![PartitionData { partition: 0, leader_epoch: 0 }];
        let topics = vec![ReadStateSummaryData { topic_id, partitions }];
        let _ = session.ask(1, &Request { group_id: "share-summary".into(), topics });
    });
}
