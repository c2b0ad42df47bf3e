//! Tests of uploads and retention with a faulty bucket. The time is virtual.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_bucket::testing::{Fault, Operation, Request};
use bytes::Bytes;
use protocol_codec::{LeaderEpoch, Offset};
use storage::remote::{Footer, PART_BYTES};
use storage::{CommitLimit, retention, truncation};
use tokio::time::{Instant, sleep};

use crate::testing::{CommitFault, TestBroker};

const SECOND: Duration = Duration::from_secs(1);

fn is_upload(request: &Request) -> bool {
    request.operation == Operation::Put && request.key.starts_with("topics/")
}

/// Applies `fault` to the uploads, which are numbered from 0, and returns their counter.
fn on_upload(
    broker: &TestBroker,
    fault: impl Fn(usize) -> Fault + Send + 'static,
) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    broker.store.set_hook(move |request: &Request| {
        if is_upload(request) {
            fault(counter.fetch_add(1, Ordering::Relaxed))
        } else {
            Fault::None
        }
    });
    count
}

/// Returns the batches of all remote segments, after verifying them against their footers.
fn remote_batches(broker: &TestBroker, partition: i32) -> Vec<u8> {
    let mut batches = Vec::new();
    for segment in broker.manifest(partition).segments {
        let key = |part| segment.id.part_key(broker.key(partition).0, partition, part);
        let parts = (0..segment.part_count()).map(|part| broker.store.object(&key(part)).unwrap());
        let bytes = parts.collect::<Vec<Bytes>>().concat();
        let index = segment.index_range();
        assert_eq!(bytes.len() as u64, segment.total_size());
        let footer = Footer::decode(&segment, &bytes[index.start as usize..index.end as usize]);
        for block in footer.unwrap().blocks() {
            block.verify(&bytes[block.position as usize..][..block.size as usize]).unwrap();
        }
        batches.extend_from_slice(&bytes[..segment.size as usize]);
    }
    batches
}

#[tokio::test(start_paused = true)]
async fn an_upload_survives_each_fault_of_each_request() {
    let broker = TestBroker::start(1, &[]).await;
    let mut written = Vec::new();
    let faults: [fn() -> Fault; 5] = [
        || Fault::Fail,
        || Fault::Hang,
        || Fault::LoseResponse,
        || Fault::ApplyLate(10 * SECOND),
        || panic!("an injected panic"),
    ];
    for fault in faults {
        // The part and the manifest fail once, and often enough to restart the upload.
        for failing in [0..1, 1..2, 0..4, 1..5] {
            let last = failing.end;
            let puts = on_upload(
                &broker,
                move |n| if failing.contains(&n) { fault() } else { Fault::None },
            );
            written.extend(broker.append_segment(0, 3, b"value"));
            broker.wait_until_uploaded(0).await;
            assert!(puts.load(Ordering::Relaxed) > last);
        }
    }
    assert_eq!(remote_batches(&broker, 0), written);
    assert_eq!(broker.store.overwritten(), Vec::<String>::new());
    let status = broker.tier.status();
    assert_eq!((status.lag_bytes, status.remote_bytes), (0, written.len() as u64));
    assert!(status.last_error.is_some() && status.counters.copy_errors >= 10, "{status:?}");
    assert_eq!(status.partitions[0].last_error, None);
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_a_result_is_repeated_without_another_upload() {
    let broker = TestBroker::start(1, &[]).await;
    let puts = on_upload(&broker, |_| Fault::None);
    let mut written = Vec::new();
    for fault in [CommitFault::LoseRequest, CommitFault::LoseResponse] {
        broker.controller.faults.lock().extend([fault, fault]);
        written.extend(broker.append_segment(0, 3, b"value"));
        broker.wait_until_uploaded(0).await;
    }
    written.extend(broker.append_segment(0, 3, b"value"));
    broker.wait_until_uploaded(0).await;
    assert_eq!((broker.pointer(0).version, puts.load(Ordering::Relaxed)), (3, 6));
    assert_eq!(broker.controller.commit_sizes.lock().len(), 7);
    assert_eq!(remote_batches(&broker, 0), written);
}

#[tokio::test(start_paused = true)]
async fn uploads_are_limited_and_commits_are_batched() {
    let broker = TestBroker::start(12, &["remote.log.manager.copier.thread.pool.size=4"]).await;
    let puts = on_upload(&broker, |_| Fault::Slow(5 * SECOND));
    for partition in 0..12 {
        broker.append_segment(partition, 1, b"value");
    }
    broker.wait_until("the uploads start", || puts.load(Ordering::Relaxed) > 0).await;
    assert_eq!((puts.load(Ordering::Relaxed), broker.tier.status().lag_segments), (4, 12));
    broker.wait_until("the lag is 0", || broker.tier.status().lag_segments == 0).await;
    assert_eq!(*broker.controller.commit_sizes.lock(), [4, 4, 4]);

    let image = broker.tier.image();
    let gets = broker.tier.bucket().stats().get.requests;
    sleep(100 * SECOND).await;
    assert!(Arc::ptr_eq(&image, &broker.tier.image()), "idle partitions change no metadata");
    assert_eq!(
        (puts.load(Ordering::Relaxed), broker.tier.bucket().stats().get.requests),
        (24, gets)
    );
}

#[tokio::test(start_paused = true)]
async fn a_backlog_or_a_failure_does_not_delay_other_partitions() {
    let broker = TestBroker::start(3, &["remote.log.manager.copier.thread.pool.size=1"]).await;
    let failing = storage::remote::partition_prefix(broker.key(0).0, 0);
    broker.store.set_hook(move |request: &Request| {
        if request.key.starts_with(&failing) { Fault::Fail } else { Fault::Slow(SECOND) }
    });
    // This limit is not reached, but it keeps the segments from being combined.
    broker.configure(&[("retention.bytes", "12000")]);
    for partition in [0, 1, 1, 1, 1, 2] {
        broker.append_segment(partition, 1, &[0; 1_000]);
    }
    broker.wait_until_uploaded(2).await;
    assert_eq!([0, 1].map(|partition| broker.pointer(partition).end_offset.0), [0, 1]);
    broker.wait_until_uploaded(1).await;
    let error = broker.tier.status().partitions[0].last_error.clone().unwrap();
    assert!(error.message.starts_with("tiered-0: "), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn small_segments_are_combined_and_the_quota_applies_to_each_part() {
    let quota = format!("remote.log.manager.copy.max.bytes.per.second={}", PART_BYTES / 32);
    let broker = TestBroker::start(1, &[&quota]).await;
    let puts = on_upload(&broker, |_| Fault::None);
    let value = vec![7; 1 << 20];
    broker.configure(&[("max.message.bytes", "2000000")]);
    let written: Vec<Bytes> = (0..3).map(|_| broker.append_segment(0, 11, &value)).collect();
    let started = Instant::now();
    sleep(30 * SECOND).await;
    assert_eq!(puts.load(Ordering::Relaxed), 1);
    broker.wait_until_uploaded(0).await;
    assert_eq!((puts.load(Ordering::Relaxed), started.elapsed().as_secs() / 10), (3, 3));
    assert!(remote_batches(&broker, 0) == written.concat());
    assert_eq!(broker.tier.status().counters.copy_throttle_ms / 1_000, 31);
}

#[tokio::test(start_paused = true)]
async fn copying_can_be_delayed_and_disabled() {
    let broker = TestBroker::start(1, &[]).await;
    broker.configure(&[("remote.copy.lag.ms", "60000")]);
    broker.append_segment(0, 1, b"value");
    sleep(59 * SECOND).await;
    assert_eq!(broker.pointer(0).end_offset, Offset(0));
    broker.wait_until_uploaded(0).await;

    broker.configure(&[("remote.copy.lag.ms", "9999999"), ("remote.copy.lag.bytes", "1000")]);
    broker.append_segment(0, 1, b"value");
    broker.append_segment(0, 1, &[0; 1_000]);
    sleep(10 * SECOND).await;
    assert_eq!(broker.pointer(0).end_offset, Offset(2));

    broker.configure(&[("remote.copy.lag.ms", "0"), ("remote.log.copy.disable", "true")]);
    sleep(10 * SECOND).await;
    assert_eq!(broker.pointer(0).end_offset, Offset(2));
    // Retention still applies.
    broker.configure(&[("retention.ms", "60000")]);
    broker.wait_until("the manifest is trimmed", || broker.manifest(0).segments.len() == 1).await;
    assert_eq!((broker.pointer(0).start_offset.0, broker.pointer(0).end_offset.0), (1, 2));
    broker.configure(&[("remote.log.copy.disable", "false")]);
    broker.wait_until_uploaded(0).await;
    assert_eq!(broker.manifest(0).segments.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn retention_counts_each_byte_of_both_tiers_once() {
    let broker = TestBroker::start(1, &[]).await;
    let mut size = 0;
    for _ in 0..3 {
        size = broker.append_segment(0, 10, b"value").len();
        broker.wait_until_uploaded(0).await;
    }
    broker.configure(&[("remote.log.copy.disable", "true")]);
    broker.append_segment(0, 10, b"value");
    broker.append_segment(0, 10, b"value");
    for (limit, start, remote_segments) in
        [(4 * size + 1, 0, 3), (4 * size, 10, 2), (2 * size + 1, 20, 1), (1, 40, 0)]
    {
        broker.configure(&[("retention.bytes", &limit.to_string())]);
        sleep(5 * SECOND).await;
        assert_eq!(broker.log(0).log_start_offset(), Offset(start), "{limit}");
        assert_eq!(broker.manifest(0).segments.len(), remote_segments, "{limit}");
    }
}

#[tokio::test(start_paused = true)]
async fn during_an_outage_only_expired_data_is_deleted() {
    let broker = TestBroker::start(1, &[]).await;
    broker.configure(&[("retention.ms", "100000"), ("local.retention.ms", "1000")]);
    let log = broker.log(0);
    broker.append_segment(0, 10, b"uploaded");
    broker.wait_until_uploaded(0).await;
    broker.store.set_hook(|_| Fault::Hang);
    let mut offsets = Vec::new();
    for step in 0..7 {
        if step == 1 || step == 2 {
            broker.append_segment(0, 10, b"never uploaded");
        }
        sleep(28 * SECOND).await;
        retention::delete_old_segments(&log, broker.tier.wall_ms()).unwrap();
        offsets.push((log.log_start_offset().0, log.local_log_start_offset().0));
    }
    assert_eq!(offsets, [(0, 10), (0, 10), (0, 10), (10, 10), (20, 20), (30, 30), (30, 30)]);
    assert_eq!(log.size(), 0);

    broker.store.clear_hook();
    let written = broker.append_segment(0, 10, b"after the outage");
    broker.wait_until_uploaded(0).await;
    assert_eq!(
        (broker.pointer(0).start_offset.0, remote_batches(&broker, 0)),
        (30, written.into())
    );
}

#[tokio::test(start_paused = true)]
async fn the_first_commit_of_a_compacted_log_covers_all_its_records() {
    let broker = TestBroker::start(1, &[]).await;
    broker.configure(&[("cleanup.policy", "compact,delete"), ("retention.bytes", "12000")]);
    for _ in 0..3 {
        broker.append_segment(0, 1, &[0; 1_000]);
    }
    broker.wait_until("the first commit", || broker.pointer(0).version > 0).await;
    assert_eq!(broker.pointer(0).end_offset, Offset(3));
    assert_eq!(broker.tier.status().counters.copy_requests, 3);
}

#[tokio::test(start_paused = true)]
async fn retries_back_off_up_to_the_maximum() {
    let configs = [
        "remote.log.manager.task.retry.backoff.ms=1000",
        "remote.log.manager.task.retry.backoff.max.ms=5000",
    ];
    let broker = TestBroker::start(1, &configs).await;
    for (failures, max_ms) in [(1, 1_000), (3, 4_000), (4, 5_000), (u32::MAX, 5_000)] {
        let delay_ms = broker.tier.backoff(failures).as_millis();
        assert!((max_ms * 4 / 5..=max_ms).contains(&delay_ms), "{failures}: {delay_ms} ms");
    }
    let puts = on_upload(&broker, |_| Fault::Fail);
    broker.append_segment(0, 1, b"value");
    sleep(100 * SECOND).await;
    // Each attempt sends three requests, and the delays add up to about 7 seconds.
    assert!((35..55).contains(&puts.load(Ordering::Relaxed)), "{puts:?}");
}

#[tokio::test(start_paused = true)]
async fn lost_local_segments_do_not_delete_the_remote_history() {
    let broker = TestBroker::start(1, &[]).await;
    let log = broker.log(0);
    let epoch = LeaderEpoch(0);
    let mut written = broker.append_segment(0, 3, b"value").to_vec();
    broker.wait_until_uploaded(0).await;
    log.become_follower(epoch);
    log.run_job(move |log| truncation::reset(log, Offset(6), &[], None, epoch)).unwrap().unwrap();
    log.become_leader(epoch);
    log.set_committed(CommitLimit::SoleReplica);
    sleep(100 * SECOND).await;
    let error = broker.tier.status().last_error.unwrap().message;
    assert!(error.contains("offsets 3 to 5 are neither"), "{error}");

    written.extend(broker.append_segment(0, 3, b"value"));
    broker.wait_until_uploaded(0).await;
    assert_eq!((log.log_start_offset(), remote_batches(&broker, 0)), (Offset::ZERO, written));
}

#[tokio::test(start_paused = true)]
async fn an_earlier_trim_is_committed_without_an_upload() {
    let broker = TestBroker::start(1, &[]).await;
    broker
        .configure(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    broker.append_segment(0, 3, b"value");
    broker.log(0).delete_records_before(Offset(2)).unwrap();
    broker.configure(&[("remote.storage.enable", "true"), ("remote.log.copy.disable", "true")]);
    let is_committed = || broker.pointer(0).start_offset == Offset(2);
    broker.wait_until("the start offset is committed", is_committed).await;
}

#[tokio::test(start_paused = true)]
async fn retries_of_a_corrupt_segment_store_no_further_parts() {
    let broker = TestBroker::start(1, &[]).await;
    let puts = on_upload(&broker, |_| Fault::None);
    broker.configure(&[("max.message.bytes", "2000000")]);
    let size = broker.append_segment(0, 34, &vec![7; 1 << 20]).len() as u64;
    let slices = broker.log(0).read(Offset::ZERO, 1, Offset::MAX, true).unwrap();
    slices.regions[0].file.write_at(&[IoSlice::new(&[0])], size - 100).unwrap();
    let errors = || broker.tier.status().counters.copy_errors;
    broker.wait_until("the upload has failed three times", || errors() >= 3).await;
    // Only the first attempt starts an upload.
    assert_eq!(broker.tier.status().counters.copy_requests, 1);
    assert!(puts.load(Ordering::Relaxed) <= 1);
}
