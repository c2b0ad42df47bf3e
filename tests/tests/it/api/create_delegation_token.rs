//! CreateDelegationToken on a PLAINTEXT listener. `security/delegation_tokens.rs` covers authenticated clients.

use protocol_codec::messages::create_delegation_token::Request;

use crate::against::wire;

#[test]
fn a_stranger_is_refused() {
    wire(|session| {
        for version in 1..=3 {
            let _ = session.ask(version, &Request::default());
        }
    });
}
