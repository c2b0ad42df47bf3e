//! ReadShareGroupStateSummary for uninitialized state. `initialize_share_group_state.rs` covers initialized state.

use super::consumer_group_heartbeat::create_known_topic;
use crate::differential::compare_responses;
use protocol_codec::messages::read_share_group_state_summary::{
    PartitionData, ReadStateSummaryData, Request,
};

#[test]
fn summarizes_uninitialized_state() {
    compare_responses(|session| {
        let topic_id = create_known_topic(session, "share-summary", 1);
        session.wait_for_share_coordinator("share-summary", topic_id);
        let partitions = vec![PartitionData { partition: 0, leader_epoch: 0 }];
        let topics = vec![ReadStateSummaryData { topic_id, partitions }];
        let _ = session
            .call(1, &Request { group_id: "share-summary".into(), topics, ..Default::default() });
    });
}
