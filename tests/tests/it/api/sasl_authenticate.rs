//! SaslAuthenticate on a listener without SASL. `security/sasl.rs` covers SASL listeners.

use crate::against::wire;
use protocol_codec::messages::sasl_authenticate::Request;

#[test]
fn nobody_is_asked_on_a_plaintext_listener() {
    wire(|session| {
        for version in 0..=2 {
            let _ = session.ask(version, &Request { auth_bytes: b"\0a\0b"[..].into() });
        }
    });
}
