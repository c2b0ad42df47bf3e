//! Records whose timestamps differ from the time at which they were written.

use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::cluster::wait_until;
use tests::schedule::{now_ms, produce_request};

use super::{Pair, Site, assert_contains};

const HOUR_MS: i64 = 3_600_000;

/// Appends one record to `events`.
fn append(site: &Site, time_ms: i64, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new();
    batch.append(time_ms, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    let response = site.client().call(9, &produce_request("events", batch, &[]));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// Copies a record, and resumes the mirror after the source has compacted the record's first tombstone. A second one
/// follows it if `is_deleted_twice` is set. The producer's clock is wrong by `skew_ms`.
fn compact_during_a_pause(delete_retention_ms: i64, skew_ms: i64, is_deleted_twice: bool) -> Pair {
    let mut pair = Pair::of(Node::new().with("log.cleaner.backoff.ms", "50"), Node::new());
    pair.source.run(&format!(
        "topic create events --set cleanup.policy=compact --set segment.ms=1 \
         --set min.cleanable.dirty.ratio=0 --set delete.retention.ms={delete_retention_ms}"
    ));
    let write = |site: &Site, key: &str, value| append(site, now_ms() + skew_ms, key, value);
    write(&pair.source, "a", Some("erased"));
    pair.mirror.run("create");
    pair.wait_for_copy("events");
    pair.pause();
    write(&pair.source, "a", None);
    if is_deleted_twice {
        write(&pair.source, "a", None);
    }
    wait_until("compaction removes the tombstone", || {
        write(&pair.source, &now_ms().to_string(), Some("filler"));
        let batches = pair.source.log("events").batches;
        (!batches.iter().any(|it| it.starts_with(&1_i64.to_be_bytes()))).then_some(())
    });
    pair.mirror.run("resume");
    pair
}

#[test]
fn a_topic_that_may_have_missed_a_tombstone_fails_despite_future_timestamps() {
    let pair = compact_during_a_pause(1, HOUR_MS / 2, false);
    assert_contains(pair.mirror.wait_for_state("events", "failed"), "delete.retention.ms=1,");
    assert_eq!(pair.destination.log("events").high_watermark, 1);
}

#[test]
fn a_short_pause_of_a_compacted_topic_is_harmless_despite_old_timestamps() {
    let pair = compact_during_a_pause(HOUR_MS, -48 * HOUR_MS, true);
    let end = pair.source.log("events").high_watermark;
    wait_until("the copy is complete", || {
        (pair.destination.log("events").high_watermark == end).then_some(())
    });
}

#[test]
fn batches_that_are_an_hour_apart_share_a_segment() {
    let pair = Pair::start();
    pair.source.run("topic create events --set retention.ms=-1 --set segment.ms=999999999999");
    let value = "x".repeat(4_000);
    for hour in (1..=100).rev() {
        append(&pair.source, now_ms() - hour * HOUR_MS, "key", Some(&value));
    }
    pair.mirror.run("create --config segment.ms=600000 --rate-limit 2MB");
    pair.wait_for_copy("events");
    let files = std::fs::read_dir(pair.destination.node.data().join("events-0")).unwrap();
    let is_segment = |name: &str| name.ends_with(".log");
    let segments = files.flatten().filter(|it| is_segment(&it.file_name().to_string_lossy()));
    assert_eq!(segments.count(), 1);
}
