//! QuorumMessages, which carries Raft messages, is not served to clients. `cluster.rs` covers its use.

use protocol_codec::messages::quorum_messages::Request;

#[test]
fn rejected_on_client_listener() {
    super::assert_rejected_for_clients(&Request::default());
}
