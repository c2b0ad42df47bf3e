//! UnregisterBroker for unknown broker IDs.

use crate::against::wire;
use protocol_codec::messages::unregister_broker::Request;

#[test]
fn unknown_brokers() {
    wire(|session| {
        for broker_id in [9, -1] {
            let _ = session.ask(0, &Request { broker_id });
        }
    });
}
