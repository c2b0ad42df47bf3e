//! AddPartitionsToTxn: unknown topics, and the batched versions that brokers send.

use crate::against::wire;
use protocol_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction, Request,
};
use tests::transactions::Producer;

#[test]
fn every_version_of_add_partitions_to_txn_is_refused_as_kafka_does() {
    wire(|session| {
        for version in 0..=3 {
            let request = {
                let topic = AddPartitionsToTxnTopic { name: "nowhere".into(), partitions: vec![0] };
                Request {
                    v3_and_below_transactional_id: "api".into(),
                    v3_and_below_topics: vec![topic],
                    ..Default::default()
                }
            };
            let _ = session.ask(version, &request);
        }
    });
}

#[test]
fn brokers_ask_for_several_producers() {
    wire(|session| {
        let _ = session.topic("asked", 1);
        let _ = Producer::begin(&mut session.client, "asked");
        let transaction = |id: &str, producer_id, topic: &str, verify_only| {
            let topic = AddPartitionsToTxnTopic { name: topic.into(), partitions: vec![0] };
            AddPartitionsToTxnTransaction {
                transactional_id: id.into(),
                producer_id,
                verify_only,
                topics: vec![topic],
                ..Default::default()
            }
        };
        for version in [4, 5] {
            for verify_only in [true, false] {
                for asked in [
                    transaction("asked", 999_999, "asked", verify_only),
                    transaction("asked", 999_999, "nowhere", verify_only),
                    transaction("", 0, "asked", verify_only),
                ] {
                    let request = Request { transactions: vec![asked], ..Default::default() };
                    let _ = session.ask(version, &request);
                }
            }
        }
    });
}
