//! AddOffsetsToTxn with a producer ID that does not own the transactional ID.

use crate::against::wire;
use protocol_codec::messages::add_offsets_to_txn::Request;
use tests::transactions::Producer;

#[test]
fn every_version_of_add_offsets_to_txn_is_refused_as_kafka_does() {
    wire(|session| {
        let _ = Producer::begin(&mut session.client, "api");
        for version in 0..=4 {
            let request = Request {
                transactional_id: "api".into(),
                producer_id: 999_999,
                group_id: "g".into(),
                ..Default::default()
            };
            let _ = session.ask(version, &request);
        }
    });
}
