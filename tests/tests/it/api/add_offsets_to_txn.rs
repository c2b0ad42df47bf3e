//! AddOffsetsToTxn with a producer ID that does not own the transactional ID.

use crate::differential::compare_responses;
use protocol_codec::messages::add_offsets_to_txn::Request;
use tests::transactions::Producer;

#[test]
fn rejects_wrong_producer_id_in_every_version() {
    compare_responses(|session| {
        let _ = Producer::start(&mut session.client, "api");
        for version in 0..=4 {
            let request = Request {
                transactional_id: "api".into(),
                producer_id: 999_999,
                group_id: "g".into(),
                ..Default::default()
            };
            let _ = session.call(version, &request);
        }
    });
}
