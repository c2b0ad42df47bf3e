//! DescribeTransactions with unknown and empty transactional IDs.

use crate::against::wire;
use protocol_codec::messages::describe_transactions::Request;
use tests::transactions::Producer;

#[test]
fn every_version_of_describe_transactions_is_refused_as_kafka_does() {
    wire(|session| {
        let _ = Producer::begin(&mut session.client, "api");
        for version in 0..=0 {
            let request = Request { transactional_ids: vec!["api-nobody".into(), "".into()] };
            let _ = session.ask(version, &request);
        }
    });
}
