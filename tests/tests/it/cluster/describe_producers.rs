//! DescribeProducers is served by every replica of a partition (KIP-664).

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_producers::{Request, TopicRequest};
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::topics::create_topic_on;
use tests::transactions::produce_request;

const TOPIC: &str = "described";
const PRODUCER_ID: i64 = 77;

#[test]
fn a_follower_describes_its_producers() {
    let cluster = Cluster::start(&[]);
    let mut leader = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut leader, TOPIC, &[1, 2]);
    assert_eq!(cluster.leader(TOPIC, 0, -1), 1);
    let batch = BatchBuilder::new().producer(PRODUCER_ID, 0, 0);
    let produce = produce_request(batch, (TOPIC, &[0]), &[(0, b"v".to_vec())]);
    wait_until("both replicas have the batch", || {
        let response = leader.call(12, &produce);
        (response.responses[0].partition_responses[0].error_code == 0).then_some(())
    });

    let describe = |node: i32| {
        let topics = vec![TopicRequest { name: TOPIC.into(), partition_indexes: vec![0] }];
        let response = Client::connect(&cluster.bootstrap_of(node)).call(0, &Request { topics });
        let partition = &response.topics[0].partitions[0];
        let producers = partition.active_producers.iter().map(|producer| producer.producer_id);
        (partition.error_code, producers.collect::<Vec<_>>())
    };
    assert_eq!(describe(1), (0, vec![PRODUCER_ID]));
    assert_eq!(describe(2), (0, vec![PRODUCER_ID]));
    assert_eq!(describe(3), (ErrorCode::NotLeaderOrFollower.code(), Vec::new()));
}
