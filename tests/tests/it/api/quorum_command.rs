//! QuorumCommand, which forwards commands between nodes, is not served to clients. `cluster.rs` covers its use.

use protocol_codec::messages::quorum_command::Request;

#[test]
fn a_client_gets_nothing_by_it() {
    super::gets_a_client_nothing(&Request::default());
}
