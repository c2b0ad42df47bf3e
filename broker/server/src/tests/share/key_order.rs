//! Single-node tests of delivery in key order.

use protocol_codec::records::Compression;

use super::edge_cases::start;
use super::*;

const ORDERED: (&str, &str) = ("barnabas.share.key.order.enable", "true");

/// The tests of the order need the exact records of a fetch, which adaptive acquisition makes depend on timing.
const UNPACED: (&str, &str) = ("barnabas.share.adaptive.acquisition.enable", "false");

/// Appends one batch with a record per character, which is its key.
async fn append_keys(client: &Client, mut batch: BatchBuilder, keys: &str) {
    for key in keys.as_bytes().chunks(1) {
        batch.append(1_700_000_000_000, Some(key), Some(b"value"), &[]).unwrap();
    }
    append(client, batch, 0..0).await;
}

/// Returns the offsets of all records in a response.
fn sent_offsets(data: &share_fetch::PartitionData) -> Vec<i64> {
    let mut offsets = Vec::new();
    for batch in split_batches(data.records.as_ref().unwrap().in_memory().unwrap().clone()) {
        let batch = batch.unwrap();
        batch.view().verify_checksum().unwrap();
        let records = batch.view().plain_records(1 << 20).unwrap();
        offsets.extend(records.iter().map(|it| batch.header().offset_of(it.unwrap().offset_delta)));
    }
    offsets
}

fn has_metric(node: &TestNode, name: &str, value: u32) -> bool {
    let line = format!(r#"{name}{{group="g",topic="t",partition="0"}} {value}"#);
    node.broker().metrics().scrape(Instant::now(), usize::MAX).lines().any(|found| found == line)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_waits_for_its_key_and_gets_only_the_needed_records() {
    let (node, client, topic_id) = start(&[ORDERED, UNPACED]).await;
    append_keys(&client, BatchBuilder::new(), "aab").await;
    append_keys(&client, BatchBuilder::new(), "b").await;
    append_keys(&client, BatchBuilder::new().compression(Compression::Lz4, None), "cc").await;
    let mut a = Member::new(&node, "a", topic_id);
    let mut b = Member::new(&node, "b", topic_id);
    let data = a.fetch(100, &[]).await;
    let acquired: Vec<_> = data.acquired_records.iter().map(|it| it.first_offset).collect();
    assert_eq!(acquired, [0, 2, 4]);
    assert_eq!(sent_offsets(&data), [0, 2, 4, 5], "only a compressed batch is sent in full");
    assert!(has_metric(&node, "barnabas_share_key_order_blocked_records", 3));
    assert!(has_metric(&node, "barnabas_share_key_order_window_full", 0));

    let (got, accepted) = tokio::join!(b.get(100, &[]), a.acknowledge(a.epoch, 2, 2, ACCEPT));
    assert_eq!((got, accepted), (vec![(3, 3, 1)], ErrorCode::None));
    assert_eq!(a.get(100, &[(4, 4, RELEASE)]).await, [(4, 4, 2)]);

    // A new instance rebuilds the keys from the log, and an offset reset discards them.
    assert_eq!(b.acknowledge(-1, 3, 3, ACCEPT).await, ErrorCode::None);
    assert_eq!(a.acknowledge(-1, 4, 4, ACCEPT).await, ErrorCode::None);
    let mut c = Member::new(&node, "c", topic_id);
    assert_eq!(c.get(1, &[]).await, [(0, 0, 2)]);
    assert_eq!(c.get(100, &[]).await, [(5, 5, 1)]);
    let reset = StateRequest::Initialize { state_epoch: 2, start_offset: 2 };
    persister::change(node.broker().share_context(), &key(topic_id), &reset).await.unwrap();
    let mut d = Member::new(&node, "d", topic_id);
    assert_eq!(d.fetch(100, &[]).await.error_code, i16::from(ErrorCode::NotLeaderOrFollower));
    assert_eq!(d.get(100, &[]).await, [(2, 2, 1), (4, 4, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn key_order_is_enabled_and_disabled_with_records_in_flight() {
    let (node, client, topic_id) = start(&[]).await;
    append_keys(&client, BatchBuilder::new(), "aaaa").await;
    let mut a = Member::new(&node, "a", topic_id);
    assert_eq!(a.get(2, &[]).await, [(0, 1, 1)]);
    configure(&client, GROUP, &[ORDERED, UNPACED]).await;
    while !has_metric(&node, "barnabas_share_key_order_window_full", 0) {
        tokio::task::yield_now().await;
    }
    assert_eq!(a.get(9, &[(0, 1, RELEASE)]).await, [(0, 0, 2)]);
    // A new session lists its partition without records. The member holds a record, so the fetch must not wait.
    a.epoch = 0;
    assert_eq!(a.get(9, &[]).await, []);
    let disable = configure(&client, GROUP, &[(ORDERED.0, "false")]);
    let mut b = Member::new(&node, "b", topic_id);
    assert_eq!(tokio::join!(b.get(9, &[]), disable).0, [(1, 1, 2), (2, 3, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_records_and_markers_block_no_key() {
    let node = TestNode::start(&[
        "share.coordinator.state.topic.num.partitions=1",
        "transaction.partition.verification.enable=false",
    ])
    .await;
    let client = connect(&node);
    configure(&client, GROUP, &[ORDERED, UNPACED, ("share.isolation.level", "read_committed")])
        .await;
    let mut member = Member::new(&node, "a", topic(&node, &client).await);
    append_keys(&client, BatchBuilder::new().producer(77, 0, 0).transactional(true), "aa").await;
    append_keys(&client, BatchBuilder::new(), "a").await;
    assert_eq!(tokio::join!(member.get(9, &[]), abort(&client, 77)).0, [(2, 2, 1)]);
    append_keys(&client, BatchBuilder::new(), "a").await;
    assert_eq!(member.get(9, &[(2, 2, ACCEPT)]).await, [(4, 4, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_with_unknown_keys_is_ordered_with_all_records() {
    let (node, client, topic_id) = start(&[ORDERED, UNPACED]).await;
    append_keys(&client, BatchBuilder::new(), "a").await;
    let mut huge = BatchBuilder::new().compression(Compression::Zstd, Some(1));
    huge.append(1_700_000_000_000, Some(b"b"), Some(&vec![0; 65 << 20]), &[]).unwrap();
    append_keys(&client, huge, "c").await;
    append_keys(&client, BatchBuilder::new(), "de").await;
    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(9, &[]).await, [(0, 0, 1)]);
    assert!(has_metric(&node, "barnabas_share_key_order_window_full", 1));
    assert_eq!(member.get(9, &[(0, 0, ACCEPT)]).await, [(1, 1, 1)]);
    assert_eq!(member.get(9, &[(1, 1, ACCEPT)]).await, [(2, 2, 1)]);
    assert_eq!(member.get(9, &[(2, 2, ACCEPT)]).await, [(3, 4, 1)]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_exceeds_the_window_is_read_in_parts() {
    let (node, client, topic_id) = start(&[ORDERED, UNPACED]).await;
    append_keys(&client, BatchBuilder::new(), &("a".repeat(16_384) + "b")).await;
    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(9, &[]).await, [(0, 0, 1)]);
    assert!(has_metric(&node, "barnabas_share_key_order_window_full", 1));
    assert_eq!(member.get(9, &[(0, 0, ACCEPT)]).await, [(1, 1, 1)]);
    assert_eq!(member.get(9, &[]).await, [(16_384, 16_384, 1)]);
    node.stop().await;
}
