//! QuorumFetch, which replicates metadata to brokers, is not served to clients. `cluster/roles.rs` covers its use.

use protocol_codec::messages::quorum_fetch::Request;
use tests::barnabas::Node;
use tests::client::Client;

#[test]
fn a_client_gets_nothing_by_it() {
    let node = Node::new();
    let broker = node.start();
    let mut stranger = Client::connect(&broker.bootstrap());
    assert_eq!(stranger.try_call(0, &Request::default()), None);
    broker.stop();
}
