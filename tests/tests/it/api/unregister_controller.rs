//! UnregisterController for the active controller and for unknown IDs. `cluster/voters.rs` covers other controllers.

use crate::differential::compare_responses;
use protocol_codec::messages::unregister_controller::Request;

#[test]
fn rejects_the_active_controller_and_unknown_ones() {
    compare_responses(|session| {
        for controller_id in [1, 9, -1] {
            let _ = session.call(0, &Request { controller_id });
        }
    });
}
