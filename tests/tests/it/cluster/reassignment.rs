//! A broker deletes a replica that was reassigned while the broker was down.

use protocol_codec::ErrorCode;
use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartition, ReassignableTopic, Request,
};
use protocol_codec::messages::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::tool::kcat;
use tests::topics::create_topic;

const TOPIC: &str = "moved";

#[test]
#[ignore = "needs kcat; run ./test full"]
fn restarted_broker_deletes_reassigned_replica() {
    let mut cluster = Cluster::start(&[]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    // An empty log has no directory, so write a record.
    let _ = kcat(&cluster.bootstrap(), &format!("-P -t {TOPIC} -X acks=all"), "letter\n");
    cluster.wait_until_healthy();
    cluster.kill(3);
    let partition = ReassignablePartition { partition_index: 0, replicas: Some(vec![1, 2]) };
    let topic = ReassignableTopic { name: TOPIC.into(), partitions: vec![partition] };
    let request =
        Request { topics: vec![topic], allow_replication_factor_change: true, timeout_ms: 30_000 };
    wait_until("the replica is reassigned", || {
        let response = client.call(1, &request);
        (response.error_code == ErrorCode::None.code()).then_some(())
    });
    assert!(cluster.has_log(3, TOPIC, 0));
    cluster.start_all();
    wait_until("node 3 deletes the log", || (!cluster.has_log(3, TOPIC, 0)).then_some(()));
    assert!(cluster.has_log(1, TOPIC, 0) && cluster.has_log(2, TOPIC, 0));

    // A client with stale metadata must be sent to the leader and must not conclude that the topic was deleted.
    let latest = ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let error_for = |partition_index| {
        let partitions = vec![ListOffsetsPartition { partition_index, ..latest.clone() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
        let response = Client::connect(&cluster.bootstrap_of(3)).call(5, &request);
        response.topics[0].partitions[0].error_code
    };
    assert_eq!(error_for(0), ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(error_for(1), ErrorCode::UnknownTopicOrPartition.code());
    let data = vec![PartitionProduceData::default()];
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: data, ..Default::default() };
    let request = produce::Request { acks: 1, topic_data: vec![topic], ..Default::default() };
    let response = Client::connect(&cluster.bootstrap_of(3)).call(12, &request);
    let rejected = &response.responses[0].partition_responses[0];
    assert_eq!(rejected.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(rejected.current_leader.leader_id, cluster.leader(TOPIC, 0, -1));
}
