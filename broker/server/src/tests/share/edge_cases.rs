//! Single-node tests of oversized DLQ records, retry backoffs and recreated groups.

use protocol_codec::records::Header;

use super::*;

const REJECT: i8 = 3;

/// Starts a node with a topic and a group that has these configs.
pub(super) async fn start(configs: &[(&str, &str)]) -> (TestNode, Client, Uuid) {
    let node = TestNode::start(&["share.coordinator.state.topic.num.partitions=1"]).await;
    let client = connect(&node);
    configure(&client, GROUP, configs).await;
    let topic_id = topic(&node, &client).await;
    (node, client, topic_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_record_gets_dlq_record_without_copy() {
    let (node, client, topic_id) = start(&[
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ])
    .await;
    create(&client, "dlq.t").await;
    let small = [
        ("errors.deadletterqueue.group.enable", "true"),
        ("max.message.bytes", "1000"),
        ("cleanup.policy", "compact"),
    ];
    configure(&client, (2, "dlq.t"), &small).await;
    let mut large = BatchBuilder::new();
    large.append(1_700_000_000_000, None, Some(&[0; 2_000]), &[]).unwrap();
    append(&client, large, 0..0).await;
    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(1, &[]).await, [(0, 0, 1)]);
    assert_eq!(member.acknowledge(member.epoch, 0, 0, REJECT).await, ErrorCode::None);

    let batch = split_batches(first_dlq_batch(&node, "dlq.t").await).next().unwrap().unwrap();
    let record = batch.view().records().unwrap().next().unwrap().unwrap();
    let is_rejected =
        |header: &Header<'_>| header.value == Some(&b"Offset rejected by client."[..]);
    assert_eq!(record.headers.filter(is_rejected).count(), 1);
    assert_eq!((record.value, record.headers.count()), (None, 6));
    assert_eq!(record.key, Some(&b"t-0@0"[..]), "a compacted topic requires a key");
    node.stop().await;
}

const LONG_BACKOFF: (&str, &str) = ("barnabas.share.retry.backoff.ms", "3600000");

#[tokio::test(flavor = "multi_thread")]
async fn backoff_does_not_block_fetch_at_lock_limit() {
    let (node, client, topic_id) =
        start(&[LONG_BACKOFF, ("share.partition.max.record.locks", "100")]).await;
    produce(&client, 0..150).await;
    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(100, &[]).await, [(0, 99, 1)]);
    assert_eq!(member.acknowledge(member.epoch, 0, 0, RELEASE).await, ErrorCode::None);
    assert_eq!(member.get(100, &[(1, 99, ACCEPT)]).await, [(100, 149, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backoff_survives_unload_but_not_offset_reset() {
    let (node, client, topic_id) = start(&[LONG_BACKOFF]).await;
    produce(&client, 0..2).await;
    for (id, offset) in [("a", 0), ("b", 1)] {
        let mut member = Member::new(&node, id, topic_id);
        assert_eq!(member.get(1, &[]).await, [(offset, offset, 1)]);
        assert_eq!(member.acknowledge(-1, offset, offset, RELEASE).await, ErrorCode::None);
    }
    let initialize = StateRequest::Initialize { state_epoch: 2, start_offset: 0 };
    persister::change(node.broker().share_context(), &key(topic_id), &initialize).await.unwrap();
    assert_eq!(Member::new(&node, "c", topic_id).get(2, &[]).await, [(0, 1, 1)]);
    node.stop().await;
}

/// The former member's session stays open, as after `unsubscribe` or in a frozen client.
#[tokio::test(flavor = "multi_thread")]
async fn recreated_group_restarts_despite_open_session() {
    let (node, client, topic_id) = start(&[]).await;
    produce(&client, 0..5).await;
    let mut former = Member::new(&node, "a", topic_id);
    assert_eq!(former.get(3, &[]).await, [(0, 2, 1)]);
    assert_eq!(former.acknowledge(former.epoch, 0, 1, ACCEPT).await, ErrorCode::None);
    for request in
        [StateRequest::Delete, StateRequest::Initialize { state_epoch: 1, start_offset: 0 }]
    {
        persister::change(node.broker().share_context(), &key(topic_id), &request).await.unwrap();
    }
    let mut member = Member::new(&node, "b", topic_id);
    assert_eq!(member.fetch(9, &[]).await.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(member.get(9, &[]).await, [(0, 4, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_state_stops_growing_at_the_share_of_its_principal() {
    let configs =
        ["share.coordinator.state.topic.num.partitions=1", "barnabas.session.cache.max.bytes=8000"];
    let node = TestNode::start(&configs).await;
    let client = connect(&node);
    let topic_id = topic(&node, &client).await;
    produce(&client, 0..100).await;
    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(100, &[]).await, [(0, 99, 1)]);
    // Each acknowledgement adds two ranges, and the principal's 6,000 bytes hold 19.
    for offset in (2..=18).step_by(2) {
        assert_eq!(member.acknowledge(member.epoch, offset, offset, ACCEPT).await, ErrorCode::None);
    }
    let rejected = member.acknowledge(member.epoch, 20, 20, ACCEPT).await;
    assert_eq!(rejected, ErrorCode::ReplicaNotAvailable);

    // Whole ranges can still be acknowledged, and delivery continues with single records.
    assert_eq!(member.acknowledge(member.epoch, 0, 1, RELEASE).await, ErrorCode::None);
    assert_eq!(member.get(100, &[]).await, [(0, 0, 2)]);
    for offset in [0, 3, 5] {
        assert_eq!(member.acknowledge(member.epoch, offset, offset, ACCEPT).await, ErrorCode::None);
    }
    assert_eq!(member.acknowledge(member.epoch, 20, 20, ACCEPT).await, ErrorCode::None);
    node.stop().await;
}
