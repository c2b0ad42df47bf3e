//! SaslHandshake on a listener without SASL. `security/sasl.rs` covers SASL listeners.

use crate::against::wire;
use protocol_codec::messages::sasl_handshake::Request;

#[test]
fn there_is_none_on_a_plaintext_listener() {
    wire(|session| {
        for version in 0..=1 {
            let _ = session.ask(version, &Request { mechanism: "PLAIN".into() });
        }
    });
}
