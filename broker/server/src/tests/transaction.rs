//! Wire-level tests of the transaction configs and of a fenced producer's offsets.

use broker_client::{Client, ClientConfig};
use node_common::address::Address;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::ErrorCode;
use protocol_codec::messages::{
    add_offsets_to_txn, create_topics, find_coordinator, init_producer_id, txn_offset_commit,
};

use crate::run::testing::TestNode;

const ID: &str = "t";
const TIMEOUT_MS: i32 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn state_topic_and_max_timeout_follow_config() {
    let node = TestNode::start(&[
        "transaction.state.log.num.partitions=3",
        "transaction.state.log.min.isr=2",
        "transaction.state.log.segment.bytes=2000000",
        "transaction.max.timeout.ms=5000",
    ])
    .await;
    let address = Address::new("127.0.0.1", node.address().port());
    let client = Client::connect(address, ClientConfig::default());
    let coordinator_keys = vec![ID.into()];
    let find = find_coordinator::Request { key_type: 1, coordinator_keys, ..Default::default() };
    while client.call(4, &find).await.unwrap().coordinators[0].error_code != 0 {}
    let broker = node.broker();
    let image = node.broker().image();
    let topic = image.topics.by_name(TRANSACTION_STATE_TOPIC).unwrap();
    assert_eq!(topic.partition_count(), 3);
    let config = broker.config().topic_log_config(&image.configs, TRANSACTION_STATE_TOPIC);
    assert_eq!((config.segment_bytes, config.min_insync_replicas), (2_000_000, Some(2)));

    let mut init = init_producer_id::Request {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 5_001,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = client.call(5, &init).await.unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidTransactionTimeout.code());
    init.transaction_timeout_ms = 5_000;
    // A single replica is enough, regardless of `transaction.state.log.min.isr`.
    assert_eq!(client.call(5, &init).await.unwrap().error_code, 0);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_producer_offsets_are_rejected_without_reload() {
    let node = TestNode::start(&["offsets.topic.num.partitions=1"]).await;
    let address = Address::new("127.0.0.1", node.address().port());
    let client = Client::connect(address, ClientConfig::default());
    for (key_type, key) in [(0, "g"), (1, ID)] {
        let coordinator_keys = vec![key.into()];
        let find = find_coordinator::Request { key_type, coordinator_keys, ..Default::default() };
        while client.call(4, &find).await.unwrap().coordinators[0].error_code != 0 {}
    }
    let name = "t".into();
    let num_partitions = 1;
    let replication_factor = 1;
    let topic = create_topics::CreatableTopic {
        name,
        num_partitions,
        replication_factor,
        ..Default::default()
    };
    let create = create_topics::Request { topics: vec![topic], ..Default::default() };
    assert_eq!(client.call(5, &create).await.unwrap().topics[0].error_code, 0);

    let init = init_producer_id::Request {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: TIMEOUT_MS,
        producer_epoch: -1,
        ..Default::default()
    };
    let old = client.call(5, &init).await.unwrap();
    let add = add_offsets_to_txn::Request {
        transactional_id: ID.into(),
        producer_id: old.producer_id,
        producer_epoch: old.producer_epoch,
        group_id: "g".into(),
    };
    assert_eq!(client.call(3, &add).await.unwrap().error_code, 0);
    let partition = txn_offset_commit::TxnOffsetCommitRequestPartition::default();
    let topic = txn_offset_commit::TxnOffsetCommitRequestTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let commit = txn_offset_commit::Request {
        transactional_id: ID.into(),
        group_id: "g".into(),
        producer_id: old.producer_id,
        producer_epoch: old.producer_epoch,
        topics: vec![topic],
        ..Default::default()
    };
    let commit = async || {
        let response = client.call(3, &commit).await.unwrap();
        ErrorCode::from_code(response.topics[0].partitions[0].error_code)
    };
    assert_eq!(commit().await, Some(ErrorCode::None));
    assert_eq!(client.call(5, &init).await.unwrap().error_code, 0);
    for _ in 0..2 {
        assert_eq!(commit().await, Some(ErrorCode::InvalidProducerEpoch));
    }
    node.stop().await;
}
