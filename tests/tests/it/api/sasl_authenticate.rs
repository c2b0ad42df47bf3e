//! SaslAuthenticate on a listener without SASL. `security/sasl.rs` covers SASL listeners.

use crate::differential::compare_responses;
use protocol_codec::messages::sasl_authenticate::Request;

#[test]
fn fails_on_a_plaintext_listener() {
    compare_responses(|session| {
        for version in 0..=2 {
            let _ = session.call(version, &Request { auth_bytes: b"\0a\0b"[..].into() });
        }
    });
}
