//! QuorumFetch, which replicates metadata to brokers, is not served to clients. `cluster/roles.rs` covers its use.

use protocol_codec::messages::quorum_fetch::Request;
use tests::barnabas::Node;
use tests::client::Client;

#[test]
fn rejected_on_client_listener() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!(client.try_call(0, &Request::default()), None);
    broker.stop();
}
