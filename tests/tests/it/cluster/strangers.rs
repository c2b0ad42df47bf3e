//! Nodes and clients that do not belong to the cluster are rejected. Both sides log why, and the cluster keeps working.

use std::io::{Read, Write};
use std::net::TcpStream;

use protocol_codec::ErrorCode;
use protocol_codec::messages::fetch::{FetchPartition, FetchTopic, Request};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, configured};
use tests::numbers::Numbers;
use tests::ports::free_port;
use tests::process::PATIENCE;

/// Returns a node with its own disk and addresses that reuses a member's node ID, as with a copied config.
fn pretender(cluster: &Cluster, id: i32) -> Node {
    let own = format!("127.0.0.1:{}", free_port());
    let meets = |other| if other == id { own.clone() } else { cluster.controller_of(other).into() };
    configured(Node::new(), id, &NODES.map(meets))
}

#[test]
fn strangers_are_kept_out() {
    let mut cluster = Cluster::start(&[]);
    super::create_topic(&cluster, 1, "before");
    cluster.wait_until_whole();
    a_second_node_of_the_same_id(&cluster);
    a_node_of_another_cluster(&mut cluster);
    noise(&cluster);
    a_client_that_calls_itself_a_broker(&cluster);
    super::create_topic(&cluster, 2, "after");
    cluster.wait_until_whole();
    cluster.stop_together(&NODES);
}

fn a_second_node_of_the_same_id(cluster: &Cluster) {
    let node = pretender(cluster, 3);
    let mut twin = node.launch();
    let _ = twin.process().wait_for_line("is already an active member of the quorum");
    cluster.wait_until_whole();
    twin.kill();
}

/// The node first bootstraps its own cluster and is then configured to join this one.
fn a_node_of_another_cluster(cluster: &mut Cluster) {
    let other = Node::new().with("node.id", "3");
    other.start().stop();
    let node = pretender(cluster, 3).on(other.scratch());
    let mut stranger = node.launch();
    let _ = stranger.process().wait_for_line("it belongs to another cluster");
    let _ = cluster.broker(1).process().wait_for_line("it belongs to another cluster");
    cluster.wait_until_whole();
    stranger.kill();
}

/// Sends random bytes to every listener, with a valid and with an invalid frame length.
fn noise(cluster: &Cluster) {
    let mut numbers = Numbers::new(13);
    for id in NODES {
        for address in [cluster.controller_of(id).to_owned(), cluster.bootstrap_of(id)] {
            for length in [0x7fff_ffff_u32, 64] {
                let mut bytes = length.to_be_bytes().to_vec();
                bytes.extend((0..64).map(|_| numbers.below(256).to_le_bytes()[0]));
                let mut stream = TcpStream::connect(&address).expect("the node listens");
                stream.set_read_timeout(Some(PATIENCE)).expect("a valid timeout");
                stream.write_all(&bytes).expect("the node reads");
                // A reset counts as a closed connection.
                assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0, "{address} responded to garbage");
            }
        }
    }
}

/// Follower fetches advance the high watermark, so a client must not be able to pose as a follower.
fn a_client_that_calls_itself_a_broker(cluster: &Cluster) {
    let leader = cluster.leader("before", 0, -1);
    let partition = FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() };
    let topics = vec![FetchTopic {
        topic: "before".into(),
        partitions: vec![partition],
        ..Default::default()
    }];
    let request = Request { replica_id: leader % 3 + 1, topics, ..Request::default() };
    let answer = Client::connect(&cluster.bootstrap_of(leader)).call(12, &request);
    let error = answer.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::NotLeaderOrFollower.code());
}
