//! CreateDelegationToken on a PLAINTEXT listener. `security/delegation_tokens.rs` covers authenticated clients.

use protocol_codec::messages::create_delegation_token::Request;

use crate::differential::compare_responses;

#[test]
fn rejects_unauthenticated_client() {
    compare_responses(|session| {
        for version in 1..=3 {
            let _ = session.call(version, &Request::default());
        }
    });
}
