//! UnregisterBroker for unknown broker IDs.

use crate::differential::compare_responses;
use protocol_codec::messages::unregister_broker::Request;

#[test]
fn unknown_brokers() {
    compare_responses(|session| {
        for broker_id in [9, -1] {
            let _ = session.call(0, &Request { broker_id });
        }
    });
}
