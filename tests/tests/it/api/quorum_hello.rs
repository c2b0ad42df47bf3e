//! QuorumHello, the handshake between nodes, is not served to clients. `cluster.rs` covers its use.

use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_hello::Request;
use tests::barnabas::Node;
use tests::client::ask;
use tests::cluster::{NODES, configured, wait_until};
use tests::ports::free_port;
use tests::secured::AUTHORIZER;

#[test]
fn a_client_gets_nothing_by_it() {
    super::gets_a_client_nothing(&Request::default());
}

/// Before bootstrap the node has no ACLs.
#[test]
fn a_node_that_looks_for_its_cluster_greets_super_users_only() {
    let controllers = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
    let greeted = |super_user| {
        let node = configured(Node::new(), 1, &controllers)
            .with("authorizer.class.name", AUTHORIZER)
            .with("super.users", super_user);
        let waiting = node.launch();
        let answer = wait_until("a response", || ask(&controllers[0], 0, &Request::default()));
        waiting.kill();
        (answer.error_code, answer.greeting.node_id)
    };
    assert_eq!(greeted("User:ANONYMOUS"), (ErrorCode::None.code(), 1));
    assert_eq!(greeted("User:admin"), (ErrorCode::ClusterAuthorizationFailed.code(), 0));
}
