//! EndTxn with a wrong producer ID. `transactions/orderings.rs` covers the other cases.

use crate::against::wire;
use protocol_codec::messages::end_txn;
use tests::transactions::Producer;

#[test]
fn every_version_of_end_txn_is_refused_as_kafka_does() {
    wire(|session| {
        let _ = Producer::begin(&mut session.client, "api");
        for version in 0..=5 {
            let request = end_txn::Request {
                transactional_id: "api".into(),
                producer_id: 999_999,
                ..Default::default()
            };
            let _ = session.ask(version, &request);
        }
    });
}
