//! Nodes and clients that do not belong to the cluster are rejected. Both sides log why, and the cluster keeps working.

use std::io::{Read, Write};
use std::net::TcpStream;

use protocol_codec::ErrorCode;
use protocol_codec::messages::fetch::{FetchPartition, FetchTopic, Request};
use seeded_rng::SeededRng;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, configured};
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;

/// Returns a node with its own disk and addresses that reuses a member's node ID, as with a copied config.
fn node_with_taken_id(cluster: &Cluster, id: i32) -> Node {
    let own = format!("127.0.0.1:{}", free_port());
    let address_of =
        |other| if other == id { own.clone() } else { cluster.controller_of(other).into() };
    configured(Node::new(), id, &NODES.map(address_of))
}

#[test]
fn rejects_foreign_nodes_and_garbage() {
    let mut cluster = Cluster::start(&[]);
    super::create_topic(&cluster, 1, "before");
    cluster.wait_until_healthy();
    check_duplicate_node_id(&cluster);
    check_foreign_cluster_id(&mut cluster);
    check_garbage_input(&cluster);
    check_client_posing_as_follower(&cluster);
    super::create_topic(&cluster, 2, "after");
    cluster.wait_until_healthy();
    cluster.stop_together(&NODES);
}

fn check_duplicate_node_id(cluster: &Cluster) {
    let node = node_with_taken_id(cluster, 3);
    let mut duplicate = node.launch();
    let _ = duplicate.process().wait_for_line("is already an active member of the quorum");
    cluster.wait_until_healthy();
    duplicate.kill();
}

/// The node first bootstraps its own cluster and is then configured to join this one.
fn check_foreign_cluster_id(cluster: &mut Cluster) {
    let other = Node::new().with("node.id", "3");
    other.start().stop();
    let node = node_with_taken_id(cluster, 3).on(other.scratch());
    let mut foreign = node.launch();
    let _ = foreign.process().wait_for_line("it belongs to another cluster");
    let _ = cluster.broker(1).process().wait_for_line("it belongs to another cluster");
    cluster.wait_until_healthy();
    foreign.kill();
}

/// Sends random bytes to every listener, with a valid and with an invalid frame length.
fn check_garbage_input(cluster: &Cluster) {
    let mut numbers = SeededRng::new(13);
    for id in NODES {
        for address in [cluster.controller_of(id).to_owned(), cluster.bootstrap_of(id)] {
            for length in [0x7fff_ffff_u32, 64] {
                let mut bytes = length.to_be_bytes().to_vec();
                bytes.extend((0..64).map(|_| numbers.below(256).to_le_bytes()[0]));
                let mut stream = TcpStream::connect(&address).expect("the node listens");
                stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a valid timeout");
                stream.write_all(&bytes).expect("the node reads");
                // A reset counts as a closed connection.
                assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0, "{address} responded to garbage");
            }
        }
    }
}

/// Follower fetches advance the high watermark, so a client must not be able to pose as a follower.
fn check_client_posing_as_follower(cluster: &Cluster) {
    let leader = cluster.leader("before", 0, -1);
    let partition = FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() };
    let topics = vec![FetchTopic {
        topic: "before".into(),
        partitions: vec![partition],
        ..Default::default()
    }];
    let request = Request { replica_id: leader % 3 + 1, topics, ..Request::default() };
    let response = Client::connect(&cluster.bootstrap_of(leader)).call(12, &request);
    let error = response.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::NotLeaderOrFollower.code());
}
