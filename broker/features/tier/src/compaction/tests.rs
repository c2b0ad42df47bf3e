//! Tests of remote compaction with two replicas and a faulty bucket. The time is virtual.

mod model;
mod replicas;

use protocol_codec::Offset;
use storage::remote::{ObjectId, PART_BYTES};
use storage::retention;

use self::replicas::Replicas;

const EAGER: (&str, &str) = ("min.cleanable.dirty.ratio", "0");

/// Enough time for several checks of the compaction task.
const CHECKS_MS: u64 = 10_000;

fn keys(replicas: &Replicas) -> Vec<String> {
    replicas.consume(0).into_iter().map(|(_, (key, _))| key).collect()
}

fn segment_ids(replicas: &Replicas) -> Vec<ObjectId> {
    replicas.broker.manifest(0).segments.iter().map(|segment| segment.id).collect()
}

/// Writes one record with a value of `bytes` for each key, and uploads them as one segment.
async fn upload_keys(replicas: &mut Replicas, keys: &[&str], bytes: usize) {
    for key in keys {
        replicas.put(None, key, Some(&"v".repeat(bytes)));
    }
    replicas.upload().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_downloaded_until_the_dirty_ratio_or_the_maximum_lag_is_exceeded() {
    let mut replicas = Replicas::start(&[], &[("max.compaction.lag.ms", "100000")]).await;
    upload_keys(&mut replicas, &["a", "b", "c"], 100).await;
    replicas.compact().await;
    let before = replicas.tiers[0].compaction_stats();
    upload_keys(&mut replicas, &["a"], 100).await;
    replicas.advance(90_000).await;
    let after = replicas.tiers[0].compaction_stats();
    assert_eq!((after.bytes_read, after.max_dirty_percent), (before.bytes_read, 25));
    replicas.advance(2 * CHECKS_MS).await;
    assert_eq!(keys(&replicas), ["b", "c", "a"]);

    upload_keys(&mut replicas, &["c", "b", "c", "b"], 100).await;
    replicas.advance(CHECKS_MS).await;
    assert_eq!(keys(&replicas), ["a", "c", "b"]);
    let stats = replicas.tiers[0].compaction_stats();
    assert_eq!((stats.runs, stats.records_removed, stats.errors), (3, 5, 0));
    assert_eq!(segment_ids(&replicas).len(), 1, "small segments are merged");
}

#[tokio::test(start_paused = true)]
async fn young_records_and_tombstones_are_retained() {
    let topic = [EAGER, ("min.compaction.lag.ms", "60000"), ("delete.retention.ms", "200000")];
    let mut replicas = Replicas::start(&[], &topic).await;
    replicas.put(None, "deleted", Some("value"));
    replicas.put(None, "deleted", None);
    replicas.upload().await;
    replicas.advance(50_000).await;
    assert_eq!(keys(&replicas), ["deleted", "deleted"]);
    replicas.advance(2 * CHECKS_MS).await;
    assert_eq!(replicas.consume(0), [(Offset(1), ("deleted".to_owned(), None))]);

    upload_keys(&mut replicas, &["a"], 1).await;
    replicas.compact().await;
    assert_eq!(keys(&replicas), ["deleted", "a"]);
    replicas.advance(100_000).await;
    upload_keys(&mut replicas, &["a"], 1).await;
    replicas.compact().await;
    assert_eq!(keys(&replicas), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_disabled_cleaner_or_the_delete_policy_prevents_compaction() {
    for (config, policy) in [("log.cleaner.enable=false", "compact"), ("node.id=1", "delete")] {
        let mut replicas = Replicas::start(&[config], &[EAGER, ("cleanup.policy", policy)]).await;
        upload_keys(&mut replicas, &["a", "a"], 1).await;
        replicas.advance(CHECKS_MS).await;
        assert_eq!(keys(&replicas), ["a", "a"]);
        assert_eq!(replicas.tiers[0].compaction_stats().bytes_read, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_segment_is_kept_and_an_empty_one_is_removed() {
    let topic = [EAGER, ("internal.segment.bytes", "1000")];
    let mut replicas = Replicas::start(&[], &topic).await;
    for key in ["a", "b", "c"] {
        upload_keys(&mut replicas, &[key], 600).await;
    }
    let before = segment_ids(&replicas);
    upload_keys(&mut replicas, &["b"], 600).await;
    replicas.compact().await;
    let after = segment_ids(&replicas);
    assert_eq!((&after[..2], after.len()), (&[before[0], before[2]][..], 3));
    assert_eq!(keys(&replicas), ["a", "c", "b"]);
    assert_eq!(replicas.tiers[0].compaction_stats().bytes_written, 0);
}

#[tokio::test(start_paused = true)]
async fn a_segment_of_several_parts_keeps_its_unchanged_prefix() {
    let mut replicas = Replicas::start(&[], &[EAGER]).await;
    // The first change is in the second chunk.
    let names: Vec<String> = (0..10).chain(9..34).map(|number| number.to_string()).collect();
    upload_keys(&mut replicas, &names.iter().map(String::as_str).collect::<Vec<_>>(), 1_000_000)
        .await;
    replicas.compact().await;
    let [segment] = replicas.broker.manifest(0).segments[..] else { panic!("not one segment") };
    assert!(segment.size > PART_BYTES);
    let batches = replicas.remote_batches();
    let offsets: Vec<i64> = batches.iter().map(|batch| batch.header().base_offset).collect();
    assert_eq!(offsets, (0..9).chain(10..35).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_with_a_lost_marker_keeps_its_outcome() {
    let mut replicas = Replicas::start(&[], &[("min.cleanable.dirty.ratio", "1")]).await;
    upload_keys(&mut replicas, &["old"], 1).await;
    replicas.put(Some(1), "aborted", Some("value"));
    replicas.put(Some(1), "old", None);
    replicas.put(Some(2), "committed", Some("value"));
    replicas.roll(0);
    let end_offset = replicas.log(0).log_end_offset();
    replicas.end_transaction(1, false);
    replicas.end_transaction(2, true);
    replicas.advance(CHECKS_MS).await;
    assert_eq!(replicas.broker.pointer(0).end_offset, end_offset, "the markers are not uploaded");
    replicas.elect_uncleanly();
    replicas.put(Some(1), "later", Some("value"));
    replicas.end_transaction(1, true);
    replicas.upload().await;
    replicas.broker.configure(&[EAGER]);
    replicas.compact().await;
    assert_eq!(keys(&replicas), ["old", "committed", "later"]);
    assert_eq!(replicas.tiers[1].compaction_stats().records_removed, 2);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_replaces_no_value_until_its_marker_is_uploaded() {
    let mut replicas = Replicas::start(&[], &[EAGER]).await;
    upload_keys(&mut replicas, &["a"], 1).await;
    replicas.put(Some(1), "a", Some("new"));
    replicas.roll(0);
    replicas.end_transaction(1, true);
    replicas.advance(2 * CHECKS_MS).await;
    assert_eq!(replicas.broker.pointer(0).end_offset, Offset(2));
    assert_eq!(keys(&replicas), ["a", "a"]);
    replicas.compact().await;
    assert_eq!(keys(&replicas), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn an_aborted_transaction_stays_in_its_footer_until_its_marker_is_uploaded() {
    let mut replicas = Replicas::start(&[], &[EAGER]).await;
    upload_keys(&mut replicas, &["a"], 1).await;
    replicas.put(Some(1), "a", Some("aborted"));
    replicas.roll(0);
    replicas.end_transaction(1, false);
    replicas.advance(2 * CHECKS_MS).await;
    let pointer = replicas.broker.pointer(0);
    assert_eq!((pointer.first_dirty_offset, pointer.end_offset), (Offset(1), Offset(2)));
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_may_be_retried_keeps_its_header() {
    let mut replicas = Replicas::start(&[], &[EAGER]).await;
    replicas.put_idempotent(7, "a");
    replicas.put(None, "a", Some("newer"));
    replicas.upload().await;
    replicas.compact().await;
    let first = *replicas.remote_batches()[0].header();
    assert_eq!((first.producer_id, first.records_count), (7, 0));
}

#[tokio::test(start_paused = true)]
async fn the_last_segment_keeps_the_producer_snapshot() {
    let mut replicas = Replicas::start(&[], &[("min.cleanable.dirty.ratio", "1")]).await;
    upload_keys(&mut replicas, &["a"], 1).await;
    replicas.put(Some(7), "a", Some("aborted"));
    replicas.end_transaction(7, false);
    replicas.upload().await;
    let snapshot = |replicas: &Replicas| {
        let last = *replicas.broker.manifest(0).segments.last().unwrap();
        let key = last.id.part_key(replicas.broker.key(0).0, 0, 0);
        let object = replicas.broker.store.object(&key).unwrap();
        let section = &object[last.snapshot_range().start as usize..];
        (last.id, last.decode_snapshot(section).unwrap().to_vec())
    };
    let before = snapshot(&replicas);
    assert_eq!(storage::producer_state::snapshot::decode(&before.1).unwrap().len(), 1);
    replicas.broker.configure(&[EAGER]);
    replicas.compact().await;
    let after = snapshot(&replicas);
    assert!(after.0 != before.0 && after.1 == before.1);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_object_is_reported_and_never_rewritten() {
    let mut replicas = Replicas::start(&[], &[("min.cleanable.dirty.ratio", "1")]).await;
    upload_keys(&mut replicas, &["a", "a"], 100).await;
    let store = replicas.broker.store.clone();
    let pointer = replicas.broker.pointer(0);
    let key = segment_ids(&replicas)[0].part_key(replicas.broker.key(0).0, 0, 0);
    let intact = store.object(&key).unwrap();
    let mut corrupt = intact.to_vec();
    corrupt[300] ^= 1;
    store.insert(&key, corrupt.into());
    replicas.broker.configure(&[EAGER]);
    replicas.advance(100_000).await;
    let stats = replicas.tiers[0].compaction_stats();
    assert!(stats.last_error.as_ref().is_some_and(|error| error.contains(&key)), "{stats:?}");
    assert!(stats.errors < 10, "the retries have a backoff: {stats:?}");
    assert_eq!(replicas.broker.pointer(0), pointer);
    store.insert(&key, intact);
    replicas.compact().await;
    assert_eq!(keys(&replicas), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn quotas_slow_down_a_run_and_uploads_continue_between_its_groups() {
    for quota in [
        "remote.log.manager.fetch.max.bytes.per.second=1000",
        "remote.log.manager.copy.max.bytes.per.second=100",
        "log.cleaner.io.max.bytes.per.second=1000",
    ] {
        let topic = [("min.cleanable.dirty.ratio", "1"), ("internal.segment.bytes", "3000")];
        let mut replicas = Replicas::start(&[quota], &topic).await;
        for number in 0..10 {
            upload_keys(&mut replicas, &["same", &number.to_string()], 1_000).await;
        }
        replicas.broker.configure(&[EAGER]);
        let clean_end = |replicas: &Replicas| replicas.broker.pointer(0).first_dirty_offset.0;
        replicas.broker.wait_until("a group is committed", || clean_end(&replicas) > 0).await;
        upload_keys(&mut replicas, &["new"], 1).await;
        assert!(clean_end(&replicas) < 20, "{quota}");
        replicas.compact().await;
        replicas.assert_matches_model(quota);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_stays_deleted_if_the_policy_changed_to_delete_before_tiering() {
    for is_new_replica in [false, true] {
        let topic = [
            ("remote.storage.enable", "false"),
            ("remote.log.delete.on.disable", "true"),
            ("delete.retention.ms", "0"),
        ];
        let mut replicas = Replicas::start(&[], &topic).await;
        for key in ["kept", "kept", "deleted"] {
            replicas.put(None, key, Some("value"));
        }
        let cleaned = if is_new_replica { 0 } else { 1 };
        replicas.roll(cleaned);
        replicas.compact_locally(cleaned);
        if is_new_replica {
            replicas.refetch();
            replicas.roll(1);
        }
        // Node 1 has the value in a sealed segment and the tombstone in the active one. Node 0 drops both.
        replicas.put(None, "deleted", None);
        for _ in 0..2 {
            replicas.put(None, "last", Some("value"));
            replicas.roll(0);
            replicas.compact_locally(0);
        }
        assert_eq!(keys(&replicas), ["kept", "last"]);

        replicas.elect(1);
        replicas.broker.configure(&[("cleanup.policy", "delete")]);
        replicas
            .broker
            .configure(&[("remote.storage.enable", "true"), ("local.retention.ms", "1")]);
        replicas.advance(CHECKS_MS).await;
        replicas.elect(0);
        replicas.put(None, "last", Some("value"));
        replicas.upload().await;
        replicas.advance(CHECKS_MS).await;
        retention::delete_old_segments(&replicas.log(0), replicas.broker.tier.wall_ms()).unwrap();
        assert_eq!(replicas.log(0).local_log_start_offset(), replicas.log(0).log_end_offset());
        replicas.assert_matches_model(&format!("node 1 is a new replica: {is_new_replica}"));
    }
}
