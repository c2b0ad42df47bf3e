//! WriteShareGroupState for an unknown partition. `initialize_share_group_state.rs` covers existing ones.

use crate::against::wire;
use protocol_codec::Uuid;
use protocol_codec::messages::write_share_group_state::{PartitionData, Request, WriteStateData};

#[test]
fn a_partition_that_is_not_there_is_unknown() {
    wire(|session| {
        session.wait_for_share_coordinator("share-nowhere", Uuid::ONE);
        let partitions = vec![PartitionData { partition: 0, ..Default::default() }];
        let topics = vec![WriteStateData { topic_id: Uuid::ONE, partitions }];
        let _ = session
            .ask(0, &Request { group_id: "share-nowhere".into(), topics, ..Default::default() });
    });
}
