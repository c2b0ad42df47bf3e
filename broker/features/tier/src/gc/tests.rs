//! Tests of garbage collection with a faulty bucket. The time is virtual.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_bucket::testing::{Fault, Operation, Request};
use bytes::Bytes;
use controller::command::{AnnounceBackup, DeleteTopics, TopicRef};
use protocol_codec::{LeaderEpoch, Offset};

use super::schedule::SWEEP_ROUNDS;
use super::*;
use crate::backup::MetadataKey;
use crate::owner::take_over;
use crate::testing::TestBroker;

const INTERVAL: Duration = Duration::from_secs(2);
const GRACE: Duration = Duration::from_secs(20);
const CONFIGS: [&str; 2] = ["barnabas.tier.gc.interval.ms=2000", "barnabas.tier.gc.grace.ms=20000"];

fn id(version: u64, leader_epoch: i32) -> ObjectId {
    ObjectId { version, leader_epoch: LeaderEpoch(leader_epoch), random: 7 }
}

/// Stores the key of a backup of the current image.
fn back_up(broker: &TestBroker, generation: u64) {
    let position = broker.tier.image().backup_position();
    if broker.tier.image().tier.announced_backup < position {
        broker.controller.submit(AnnounceBackup(position));
    }
    let key = MetadataKey { generation, term: position.term, index: position.index, time_ms: 0 };
    broker.store.insert(&key.to_string(), Bytes::new());
}

fn objects(broker: &TestBroker) -> BTreeSet<String> {
    broker.store.keys().into_iter().filter(|key| key.starts_with("topics/")).collect()
}

/// Returns the keys that the pointer of partition 0 references. Each segment has one part.
fn referenced(broker: &TestBroker) -> BTreeSet<String> {
    let topic_id = broker.key(0).0;
    let parts = broker.manifest(0).segments.into_iter().map(|it| it.id.part_key(topic_id, 0, 0));
    parts.chain(broker.pointer(0).manifest.map(|id| id.manifest_key(topic_id, 0))).collect()
}

/// Commits two segments, which leaves a superseded manifest.
async fn upload_twice(broker: &TestBroker) {
    for _ in 0..2 {
        broker.append_segment(0, 3, b"value");
        broker.wait_until_uploaded(0).await;
    }
    assert_eq!((objects(broker).len(), referenced(broker).len()), (4, 3));
}

async fn wait_until_collected(broker: &TestBroker) {
    back_up(broker, 1);
    broker.wait_until("the garbage is deleted", || objects(broker) == referenced(broker)).await;
}

#[tokio::test(start_paused = true)]
async fn only_objects_that_can_never_be_committed_are_garbage() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    let manifest = broker.manifest(0);
    let current = broker.pointer(0).manifest.unwrap();
    let observed = Observed {
        version: 2,
        manifest: Some(current),
        leader_epoch: LeaderEpoch(5),
        start_offset: Offset::ZERO,
        end_offset: Offset(6),
    };
    let part = |id: ObjectId| id.part_key(Uuid::ONE, 0, 3);
    for (key, is_garbage, reason) in [
        (current.manifest_key(Uuid::ONE, 0), false, "the current manifest"),
        (part(manifest.segments[0].id), false, "a segment of a former leader"),
        (manifest.segments[0].id.manifest_key(Uuid::ONE, 0), true, "a superseded manifest"),
        (part(id(2, 5)), true, "another upload has committed this version"),
        (part(id(3, 4)), true, "an upload of a former leader"),
        (part(id(3, 5)), false, "an upload in progress"),
        (part(id(9, 6)), false, "an upload after the observation"),
        (format!("{}notes.txt", partition_prefix(Uuid::ONE, 0)), false, "not our key"),
    ] {
        let listed = manifest.segments.iter().map(|it| it.id.part_key(Uuid::ONE, 0, 0));
        let objects = listed.chain([key]).map(|key| ObjectInfo { key, size: 1 }).collect();
        let found = garbage(objects, observed, &manifest);
        assert_eq!(found.len(), usize::from(is_garbage), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_objects_before_a_missing_segment_are_kept() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    broker.store.remove(&broker.manifest(0).segments[1].id.part_key(broker.key(0).0, 0, 0));
    back_up(&broker, 1);
    let before = objects(&broker);
    sleep(GRACE * 5).await;
    assert_eq!(objects(&broker), before);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_restarts_with_a_full_bucket_frees_space() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    broker.tier.stop();
    broker.store.set_hook(|request: &Request| match request.operation {
        Operation::Put => Fault::Fail,
        _ => Fault::None,
    });
    let broker = broker.copy();
    broker.wait_until("the garbage is deleted", || objects(&broker) == referenced(&broker)).await;
}

#[tokio::test(start_paused = true)]
async fn deletion_waits_for_the_grace_period_and_for_a_backup() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    back_up(&broker, 1);
    let before = objects(&broker);
    sleep(GRACE.saturating_sub(INTERVAL)).await;
    assert_eq!(objects(&broker), before, "the grace period has not passed");
    wait_until_collected(&broker).await;

    broker.append_segment(0, 3, b"value");
    broker.wait_until_uploaded(0).await;
    back_up(&broker, 0);
    let before = objects(&broker);
    sleep(GRACE * 5).await;
    assert_eq!(objects(&broker), before, "the backup of this generation has the old manifest");
    assert_ne!(before, referenced(&broker));
    wait_until_collected(&broker).await;
}

#[tokio::test(start_paused = true)]
async fn failed_uploads_and_expired_segments_are_deleted_despite_faults() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    let mut faults = [Fault::LoseResponse, Fault::ApplyLate(GRACE), Fault::Hang, Fault::Fail]
        .into_iter()
        .cycle();
    let mut requests = 0;
    broker.store.set_hook(move |_: &Request| {
        requests += 1;
        // Bursts of failures are longer than the retries of one request.
        if requests % 23 < 6 { faults.next().unwrap() } else { Fault::None }
    });
    for _ in 0..10 {
        broker.append_segment(0, 3, b"value");
        broker.wait_until_uploaded(0).await;
        back_up(&broker, 1);
        sleep(GRACE).await;
        assert!(objects(&broker).is_superset(&referenced(&broker)));
    }
    wait_until_collected(&broker).await;
    assert_eq!(objects(&broker).len(), 11);

    broker.configure(&[("retention.ms", "1")]);
    broker.wait_until("all segments expire", || broker.manifest(0).segments.is_empty()).await;
    wait_until_collected(&broker).await;
}

#[tokio::test(start_paused = true)]
async fn the_retries_of_a_segment_that_does_not_fit_leave_no_parts() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    broker.store.set_hook(
        |request: &Request| {
            if request.key.ends_with(".1") { Fault::Fail } else { Fault::None }
        },
    );
    broker.append_segment(0, 34, &vec![0; 1_000_000]);
    broker.wait_until("two uploads fail", || broker.tier.status().counters.copy_errors == 2).await;
    assert!(broker.tier.status().counters.copy_bytes > 0);
    assert_eq!(objects(&broker), BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_manifest_or_fencing_stops_all_deletions() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    back_up(&broker, 1);
    let key = broker.pointer(0).manifest.unwrap().manifest_key(broker.key(0).0, 0);
    let intact = broker.store.object(&key).unwrap();
    for replacement in [None, Some(intact.slice(1..))] {
        broker.store.remove(&key);
        replacement.into_iter().for_each(|bytes| broker.store.insert(&key, bytes));
        let before = objects(&broker);
        sleep(GRACE * 5).await;
        assert_eq!(objects(&broker), before);
        let error = broker.tier.status().last_error.unwrap().message;
        assert!(error.contains(&key), "{error}");
    }
    broker.store.remove(&key);
    broker.store.insert(&key, intact);

    // The periodic check has not noticed the new owner when the round starts.
    broker.tier.stop();
    take_over(&broker.store.bucket(), Uuid::ONE).await.unwrap();
    let mut schedule = Schedule::default();
    round(&broker.tier, &mut schedule).await.unwrap();
    sleep(GRACE).await;
    assert!(broker.tier.check_owner().is_ok());
    assert!(matches!(round(&broker.tier, &mut schedule).await, Err(TierError::NotOwner(_))));
    assert_eq!(objects(&broker).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn idle_partitions_are_listed_only_by_the_sweep() {
    const PARTITIONS: usize = 20;
    let broker = TestBroker::start(PARTITIONS as i32, &CONFIGS).await;
    upload_twice(&broker).await;
    wait_until_collected(&broker).await;
    let listings = Arc::new(AtomicUsize::new(0));
    let counter = listings.clone();
    broker.store.set_hook(move |request: &Request| {
        // The ownership check lists the markers and the backups at each interval.
        let is_counted = request.operation == Operation::List && request.key.starts_with("topics");
        counter.fetch_add(usize::from(is_counted), Ordering::Relaxed);
        Fault::None
    });
    broker.store.insert(&id(1, 0).part_key(broker.key(0).0, 0, 0), Bytes::new());
    sleep(INTERVAL * (SWEEP_ROUNDS as u32 - 30)).await;
    assert_eq!(listings.load(Ordering::Relaxed), 0);
    sleep(INTERVAL * 35).await;
    assert_eq!(objects(&broker), referenced(&broker), "the late upload is found");
    assert_eq!(listings.load(Ordering::Relaxed), PARTITIONS);
}

#[tokio::test(start_paused = true)]
async fn disabling_and_deleting_a_topic_empty_its_prefix() {
    let broker = TestBroker::start(2, &CONFIGS).await;
    let topic_id = broker.key(0).0;
    upload_twice(&broker).await;
    let uncommitted = id(1, 0).part_key(topic_id, 1, 0);
    broker.store.insert(&uncommitted, Bytes::new());
    broker
        .configure(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    wait_until_collected(&broker).await;
    assert_eq!(objects(&broker), BTreeSet::new());

    broker.configure(&[("remote.storage.enable", "true")]);
    broker.wait_until_uploaded(0).await;
    let topics = vec![TopicRef { name: None, id: topic_id }];
    broker.controller.submit(DeleteTopics { topics });
    let is_listed = || broker.tier.image().tier.deleted_topics.contains(&topic_id);
    sleep(GRACE * 5).await;
    assert!(is_listed() && !objects(&broker).is_empty(), "the backup still has the topic");
    back_up(&broker, 1);
    // A former leader completes an upload before, and then after, the topic has left the metadata.
    for is_still_listed in [true, false] {
        broker.wait_until("the prefix is empty", || objects(&broker).is_empty()).await;
        if !is_still_listed {
            broker.wait_until("the topic leaves the metadata", || !is_listed()).await;
        }
        assert_eq!(is_listed(), is_still_listed);
        broker.store.insert(&uncommitted, Bytes::new());
    }
    broker.wait_until("the sweep finds the upload", || objects(&broker).is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_violated_invariant_deletes_nothing() {
    let broker = TestBroker::start(1, &CONFIGS).await;
    upload_twice(&broker).await;
    let key = broker.key(0);
    let before = objects(&broker);
    let valid = Observed {
        version: 2,
        manifest: broker.pointer(0).manifest,
        leader_epoch: LeaderEpoch(0),
        start_offset: Offset::ZERO,
        end_offset: Offset(6),
    };
    for (target, observed) in [
        (Target::DeletedTopic(key.0), valid),
        (Target::Partition(key), Observed { version: 3, ..valid }),
        (Target::Partition(key), Observed { start_offset: Offset(3), ..valid }),
        (Target::Partition(key), Observed { end_offset: Offset(7), ..valid }),
        (Target::Partition(key), Observed { manifest: None, end_offset: Offset::ZERO, ..valid }),
    ] {
        let result = collect(&broker.tier, target, observed).await;
        assert!(matches!(result, Err(TierError::Invariant(_))), "{observed:?}: {result:?}");
        assert_eq!(objects(&broker), before);
    }
    for object in referenced(&broker) {
        assert!(
            check_garbage(&broker.tier.image(), key, valid, &broker.manifest(0), &[object])
                .is_err()
        );
    }
    assert_eq!(collect(&broker.tier, Target::Partition(key), valid).await.unwrap(), 1);
}
