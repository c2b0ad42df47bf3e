//! DescribeTransactions with unknown and empty transactional IDs.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_transactions::Request;
use tests::transactions::Producer;

#[test]
fn rejects_unknown_transactional_ids() {
    compare_responses(|session| {
        let _ = Producer::start(&mut session.client, "api");
        for version in 0..=0 {
            let request = Request { transactional_ids: vec!["api-nobody".into(), "".into()] };
            let _ = session.call(version, &request);
        }
    });
}
