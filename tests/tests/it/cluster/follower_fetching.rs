//! Consumers fetch from the replica in their own rack (KIP-392).

use std::process::Command;

use protocol_codec::messages::fetch;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, rack};
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::tool::{kcat, output_of};
use tests::topics::create_topic;

const TOPIC: &str = "near";

/// The last version that identifies topics by name.
const VERSION: i16 = 12;

/// Longer than any timeout in the test.
const MAX_WAIT_MS: i32 = 60_000;

/// Builds a Fetch request. It includes the topic's only partition if `offset` is set.
fn fetch(
    rack_id: &str,
    (session_id, session_epoch): (i32, i32),
    offset: Option<i64>,
) -> fetch::Request {
    let topic = |fetch_offset| fetch::FetchTopic {
        topic: TOPIC.into(),
        partitions: vec![fetch::FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }],
        ..Default::default()
    };
    fetch::Request {
        session_id,
        session_epoch,
        rack_id: rack_id.into(),
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics: offset.map(topic).into_iter().collect(),
        ..Default::default()
    }
}

fn only_partition(mut response: fetch::Response) -> fetch::PartitionData {
    response.responses.remove(0).partitions.remove(0)
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn consumers_read_from_the_replica_in_their_own_rack() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let mut cluster = Cluster::new(&[("replica.selector.class", selector)]);
    let http = NODES.map(|id| {
        let address = format!("127.0.0.1:{}", free_port());
        cluster.configure(id, "barnabas.http.listeners", &format!("http://{address}"));
        address
    });
    cluster.start_all();
    let bootstrap = cluster.bootstrap();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, 1, &[]);
    let leader = cluster.leader(TOPIC, 0, -1);
    let near = NODES.into_iter().find(|id| *id != leader).expect("a follower");
    let produce = |line| drop(kcat(&bootstrap, &format!("-P -t {TOPIC} -X acks=all"), line));
    produce("one\n");

    let mut at_leader = Client::connect(&cluster.bootstrap_of(leader));
    let mut fetch_at_leader = |rack: &str, session, offset| {
        let response = at_leader.call(VERSION, &fetch(rack, session, offset));
        (response.session_id, only_partition(response).preferred_read_replica)
    };
    assert_eq!(fetch_at_leader(&rack(leader), (0, -1), Some(0)).1, -1);
    assert_eq!(fetch_at_leader("elsewhere", (0, -1), Some(0)).1, -1);
    // A fetch session stays valid after a redirect and receives the redirect again.
    let (session, preferred) = fetch_at_leader(&rack(near), (0, 0), Some(0));
    assert_eq!(preferred, near);
    assert_eq!(fetch_at_leader(&rack(near), (session, 1), None).1, near);

    // A consumer at the end of the follower's log waits there for new records.
    let mut at_follower = Client::connect(&cluster.bootstrap_of(near));
    at_follower.send(VERSION, &fetch(&rack(near), (0, -1), Some(1)));
    produce("two\n");
    let response =
        only_partition(at_follower.receive::<fetch::Request>(VERSION).expect("a response"));
    assert_eq!((response.error_code, response.high_watermark), (0, 2));

    let metric = format!("kafka_server_brokertopicmetrics_bytesout_total{{topic=\"{TOPIC}\"}}");
    let bytes_out =
        || http.each_ref().map(|address| value(&scrape(address), &metric).unwrap_or(0.0));
    let before = bytes_out();
    let mut consumer = Command::new("timeout");
    consumer.args(["30", "kcat", "-b", &bootstrap, "-C", "-t", TOPIC, "-o", "beginning", "-e"]);
    consumer.args(["-X", &format!("client.rack={}", rack(near)), "-X", "debug=topic"]);
    let read = output_of(&mut consumer, "");
    assert_eq!(read.stdout, "one\ntwo\n");
    let moved = format!("migrating from broker {leader} to {near}");
    assert!(read.stderr.contains(&moved), "{}", read.stderr);
    for ((id, before), after) in NODES.into_iter().zip(before).zip(bytes_out()) {
        assert_eq!(
            after > before,
            id == near,
            "node {id} had sent {before} bytes, and now {after}"
        );
    }
}
