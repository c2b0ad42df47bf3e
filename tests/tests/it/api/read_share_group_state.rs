//! ReadShareGroupState for an unknown partition. `initialize_share_group_state.rs` covers existing ones.

use crate::differential::compare_responses;
use protocol_codec::Uuid;
use protocol_codec::messages::read_share_group_state::{PartitionData, ReadStateData, Request};

#[test]
fn rejects_unknown_partition() {
    compare_responses(|session| {
        session.wait_for_share_coordinator("share-nowhere", Uuid::ONE);
        let partitions = vec![PartitionData { partition: 0, leader_epoch: 0 }];
        let topics = vec![ReadStateData { topic_id: Uuid::ONE, partitions }];
        let _ = session
            .call(0, &Request { group_id: "share-nowhere".into(), topics, ..Default::default() });
    });
}
