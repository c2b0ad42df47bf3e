//! During controlled shutdown, Produce errors name the new leader (KIP-951).

use protocol_codec::ErrorCode;
use protocol_codec::messages::produce;
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::client::Client;
use tests::cluster::Cluster;
use tests::topics::create_topic;

const TOPIC: &str = "handed-over";

/// The last version that identifies topics by name.
const VERSION: i16 = 12;

/// On a busy machine the producer can miss the few milliseconds in which leadership moves.
const ATTEMPTS_MAX: usize = 10;

fn one_record() -> produce::Request {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(b"letter"), &[]).expect("a record");
    let records = Some(Records::Memory(builder.build().expect("a batch")));
    let topic = produce::TopicProduceData {
        name: TOPIC.into(),
        partition_data: vec![produce::PartitionProduceData { index: 0, records }],
        ..Default::default()
    };
    produce::Request { acks: 1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

/// Stops the leader while producing to it, and returns the first error response. Returns `None` if the connection
/// closed first, because no request was in flight when leadership moved.
fn produce_until_rejected(cluster: &mut Cluster, stopped: i32) -> Option<produce::Response> {
    let mut client = Client::connect(&cluster.bootstrap_of(stopped));
    std::thread::scope(|scope| {
        let _stopping = scope.spawn(|| cluster.stop(stopped));
        loop {
            client.try_send(VERSION, &one_record(), |_| {}).ok()?;
            let response = client.receive::<produce::Request>(VERSION)?;
            if response.responses[0].partition_responses[0].error_code != 0 {
                return Some(response);
            }
        }
    })
}

#[test]
fn stopping_leader_names_its_successor() {
    let mut cluster = Cluster::start(&[]);
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, 1, &[]);
    let rejected_by = |stopped: i32, cluster: &mut Cluster| {
        let rejected = produce_until_rejected(cluster, stopped);
        if rejected.is_none() {
            cluster.launch(stopped);
            cluster.wait_until_serving(stopped);
        }
        rejected
    };
    let (stopped, rejected) = (0..ATTEMPTS_MAX)
        .find_map(|_| {
            cluster.wait_until_healthy();
            let stopped = cluster.leader(TOPIC, 0, -1);
            Some((stopped, rejected_by(stopped, &mut cluster)?))
        })
        .expect("a continuous producer receives an error response");
    let partition = &rejected.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code());
    let leader = cluster.leader(TOPIC, 0, stopped);
    assert_eq!(partition.current_leader.leader_id, leader);
    let endpoints: Vec<i32> = rejected.node_endpoints.iter().map(|node| node.node_id).collect();
    assert_eq!(endpoints, [leader]);
}
