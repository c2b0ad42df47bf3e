//! QuorumHello, the handshake between nodes, is not served to clients. `cluster.rs` covers its use.

use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_hello::Request;
use tests::barnabas::Node;
use tests::client::call_once;
use tests::cluster::{NODES, configured, wait_until};
use tests::ports::free_port;
use tests::secured::AUTHORIZER;

#[test]
fn rejected_on_client_listener() {
    super::assert_rejected_for_clients(&Request::default());
}

/// Before bootstrap the node has no ACLs.
#[test]
fn bootstrapping_node_accepts_only_super_users() {
    let controllers = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
    let handshake = |super_user| {
        let node = configured(Node::new(), 1, &controllers)
            .with("authorizer.class.name", AUTHORIZER)
            .with("super.users", super_user);
        let waiting = node.launch();
        let response =
            wait_until("a response", || call_once(&controllers[0], 0, &Request::default()));
        waiting.kill();
        (response.error_code, response.sender.node_id)
    };
    assert_eq!(handshake("User:ANONYMOUS"), (ErrorCode::None.code(), 1));
    assert_eq!(handshake("User:admin"), (ErrorCode::ClusterAuthorizationFailed.code(), 0));
}
