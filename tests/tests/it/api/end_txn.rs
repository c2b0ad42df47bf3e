//! EndTxn with a wrong producer ID. `transactions/orderings.rs` covers the other cases.

use crate::differential::compare_responses;
use protocol_codec::messages::end_txn;
use tests::transactions::Producer;

#[test]
fn rejects_wrong_producer_id_in_every_version() {
    compare_responses(|session| {
        let _ = Producer::start(&mut session.client, "api");
        for version in 0..=5 {
            let request = end_txn::Request {
                transactional_id: "api".into(),
                producer_id: 999_999,
                ..Default::default()
            };
            let _ = session.call(version, &request);
        }
    });
}
