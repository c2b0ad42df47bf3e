//! AddPartitionsToTxn: unknown topics, and the batched versions that brokers send.

use crate::differential::compare_responses;
use protocol_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction, Request,
};
use tests::transactions::Producer;

#[test]
fn rejects_unknown_topic_in_client_versions() {
    compare_responses(|session| {
        for version in 0..=3 {
            let request = {
                let topic = AddPartitionsToTxnTopic { name: "nowhere".into(), partitions: vec![0] };
                Request {
                    v3_and_below_transactional_id: "api".into(),
                    v3_and_below_topics: vec![topic],
                    ..Default::default()
                }
            };
            let _ = session.call(version, &request);
        }
    });
}

#[test]
fn rejects_invalid_transactions_in_broker_versions() {
    compare_responses(|session| {
        let _ = session.topic("asked", 1);
        let _ = Producer::start(&mut session.client, "asked");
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
                for case in [
                    transaction("asked", 999_999, "asked", verify_only),
                    transaction("asked", 999_999, "nowhere", verify_only),
                    transaction("", 0, "asked", verify_only),
                ] {
                    let request = Request { transactions: vec![case], ..Default::default() };
                    let _ = session.call(version, &request);
                }
            }
        }
    });
}
