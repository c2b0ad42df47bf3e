//! Tests of claiming and fencing with a faulty bucket. The time is virtual.

use std::time::Duration;

use broker_bucket::testing::{Fault, FaultyBackend, Operation, Request};
use controller::command::AnnounceBackup;
use controller::features::tier::image::{LEADER_EPOCH_GAP, TierRecord};
use controller::image::brokers::BrokerRegistration;
use controller::{LogPosition, MetadataRecord, apply};

use super::*;
use crate::testing::TestBroker;

const MINUTE: Duration = Duration::from_secs(60);

/// Starts a cluster of one broker that uses `store`.
fn launch(store: &Arc<FaultyBackend>, seed: u64) -> TestBroker {
    TestBroker::launch(store.clone(), seed, 1, &[])
}

async fn rejection(broker: &TestBroker) -> String {
    let is_rejected = || matches!(broker.tier.owner_state(), OwnerState::Rejected(_));
    broker.wait_until("the bucket is rejected", is_rejected).await;
    broker.tier.check_owner().unwrap_err().to_string()
}

/// Asserts that a new segment does not change the bucket.
async fn assert_no_writes(broker: &TestBroker) {
    let before = broker.store.keys();
    broker.append_segment(0, 3, b"value");
    sleep(MINUTE).await;
    assert_eq!(broker.store.keys(), before);
}

#[tokio::test(start_paused = true)]
async fn a_claim_survives_each_fault_of_each_request() {
    for failing in 0..6 {
        for fault in [Fault::Fail, Fault::Hang, Fault::LoseResponse, Fault::ApplyLate(MINUTE)] {
            let store = FaultyBackend::new();
            let mut fault = Some(fault);
            let mut requests = 0;
            store.set_hook(move |_: &Request| {
                requests += 1;
                fault.take_if(|_| requests > failing).unwrap_or(Fault::None)
            });
            let broker = launch(&store, 1);
            let owner = broker.tier.wait_for_owner().await;
            sleep(2 * MINUTE).await;
            assert_eq!(store.keys(), [marker_key(owner)]);
            assert!(broker.tier.status().last_error.is_some(), "request {failing} did not fail");
            broker.tier.stop();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_bucket_of_another_cluster_is_rejected_even_without_its_marker() {
    let first = TestBroker::start(1, &[]).await;
    let second = launch(&first.store, 2);
    let message = rejection(&second).await;
    assert!(message.contains("belongs to another cluster") && message.contains("barnabas restore"));
    assert_no_writes(&second).await;

    first.tier.stop();
    first.store.insert("metadata/1-1-1-1", Bytes::new());
    first.store.remove(&marker_key(first.tier.check_owner().unwrap()));
    assert_no_writes(&second).await;
    assert_eq!(second.tier.image().tier.owner, None);
}

#[tokio::test(start_paused = true)]
async fn simultaneous_claims_are_rejected_until_one_marker_is_deleted() {
    let store = FaultyBackend::new();
    store.set_hook(|_: &Request| Fault::Slow(Duration::from_secs(1)));
    let first = launch(&store, 1);
    let second = launch(&store, 2);
    for broker in [&first, &second] {
        assert!(rejection(broker).await.contains("at the same time"));
        assert_no_writes(broker).await;
    }
    store.remove(&marker_key(second.tier.image().tier.owner.unwrap()));
    first.wait_until_uploaded(0).await;
    assert!(rejection(&second).await.contains("belongs to another cluster"));
}

#[tokio::test(start_paused = true)]
async fn an_empty_bucket_is_claimed_again_only_before_the_first_upload() {
    let broker = TestBroker::start(1, &[]).await;
    let first = broker.tier.check_owner().unwrap();
    broker.store.remove(&marker_key(first));
    let has_changed = || broker.tier.check_owner().is_ok_and(|owner| owner != first);
    broker.wait_until("the bucket is claimed again", has_changed).await;

    broker.append_segment(0, 3, b"value");
    broker.wait_until_uploaded(0).await;
    broker.store.keys().iter().for_each(|key| broker.store.remove(key));
    assert!(rejection(&broker).await.contains("lacks this cluster's marker"));
    assert_no_writes(&broker).await;
}

#[tokio::test(start_paused = true)]
async fn a_higher_generation_fences_the_owner_but_an_outage_or_a_late_claim_does_not() {
    let broker = TestBroker::start(1, &[]).await;
    let owner = broker.tier.check_owner().unwrap();
    let bucket = broker.store.bucket();
    let id = Uuid::from_bytes([0xFF; 16]);
    write_marker(&bucket, BucketOwner { generation: 1, id }).await.unwrap();
    assert_eq!(broker.tier.verify_owner().await.unwrap(), owner);
    broker.store.set_hook(|_: &Request| Fault::Fail);
    sleep(MINUTE).await;
    assert!(broker.tier.verify_owner().await.is_err());
    assert_eq!(broker.tier.owner_state(), OwnerState::Owned(owner));

    broker.store.clear_hook();
    take_over(&bucket, id).await.unwrap();
    let is_fenced = || broker.tier.owner_state() == OwnerState::Fenced { generation: 2 };
    broker.wait_until("the cluster is fenced", is_fenced).await;
    assert!(broker.tier.status().last_error.unwrap().message.contains("fenced"));
    assert_no_writes(&broker).await;
}

#[tokio::test(start_paused = true)]
async fn an_unannounced_backup_suspends_the_cluster_however_far_its_metadata_advances() {
    let broker = TestBroker::start(1, &[]).await;
    let index = broker.tier.image().last_applied.index + 1;
    broker.store.insert(&format!("metadata/1-1-{index}-0"), Bytes::new());
    for bytes in ["100000", "200000", "300000"] {
        broker.configure(&[("max.message.bytes", bytes)]);
    }
    let error = broker.tier.verify_owner().await.unwrap_err().to_string();
    assert!(error.contains("newer than this cluster's metadata"), "{error}");
    let position = broker.tier.image().last_applied;
    assert_no_writes(&broker).await;
    assert_eq!(broker.tier.image().last_applied, position, "later checks write no metadata");
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_lags_behind_the_announcement_of_a_backup_is_not_suspended() {
    let broker = TestBroker::start(1, &[]).await;
    let owner = broker.tier.check_owner().unwrap();
    let stale = broker.tier.image();
    let position = stale.backup_position();
    broker.controller.submit(AnnounceBackup(position));
    broker.store.insert(&format!("metadata/1-1-{}-0", position.index), Bytes::new());
    broker.controller.publisher.get().unwrap().publish(stale);
    assert_eq!(broker.tier.image().tier.announced_backup, BackupPosition::default());
    assert_eq!(broker.tier.verify_owner().await.unwrap(), owner);
    assert_eq!(broker.tier.status().last_error, None);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_running_cluster_is_suspended_but_another_broker_is_not() {
    let original = TestBroker::start(1, &[]).await;
    let copy = original.copy();
    let is_suspended = || matches!(copy.tier.owner_state(), OwnerState::RolledBack(_));
    copy.wait_until("the copy is suspended", is_suspended).await;
    original.add_node(BrokerId(2)).wait_for_owner().await;
    original.tier.verify_owner().await.unwrap();
    original.tier.stop();
    original.tier.record_shutdown().await;
    assert_no_writes(&copy).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_waits_only_after_a_crash() {
    for is_clean in [true, false] {
        let broker = TestBroker::start(1, &[]).await;
        broker.tier.stop();
        if is_clean {
            broker.tier.record_shutdown().await;
        }
        let restarted = broker.copy();
        sleep(Duration::from_secs(1)).await;
        assert_eq!(restarted.tier.owner_state() == OwnerState::Starting, !is_clean);
        let owner = restarted.tier.wait_for_owner().await;
        assert_eq!(restarted.store.keys(), [marker_key(owner)]);
    }
}

#[tokio::test(start_paused = true)]
async fn backups_that_cannot_become_the_newest_or_never_complete_are_reported() {
    // This broker has no task that writes backups.
    let broker = TestBroker::start(1, &[]).await;
    assert_eq!(broker.tier.backup_age().unwrap().error, None);
    sleep(6 * MINUTE).await;
    assert!(broker.tier.backup_age().unwrap().error.is_some());

    broker.store.insert("metadata/2-1-1-1", Bytes::new());
    assert!(broker.tier.verify_owner().await.is_err());
    assert_eq!(broker.tier.owner_state(), OwnerState::Fenced { generation: 2 });
}

#[tokio::test(start_paused = true)]
async fn simultaneous_takeovers_fail() {
    let store = FaultyBackend::new();
    store.set_hook(|request: &Request| match request.operation {
        Operation::List => Fault::Slow(MINUTE / 10),
        _ => Fault::Slow(MINUTE / 20),
    });
    let bucket = store.bucket();
    let results = tokio::join!(take_over(&bucket, Uuid::ZERO), take_over(&bucket, Uuid::ONE));
    assert!(matches!(results, (Err(TierError::NotOwner(_)), Err(TierError::NotOwner(_)))));
    assert_eq!(take_over(&bucket, Uuid::ONE).await.unwrap().generation, 2);
}

#[tokio::test(start_paused = true)]
async fn a_read_only_cluster_cannot_change_even_an_empty_bucket() {
    let broker = launch(&FaultyBackend::new(), 1);
    let record = TierRecord::ReadOnly;
    broker.controller.append(&[MetadataRecord::Tier(record)]);
    broker.store.set_hook(|request: &Request| {
        assert_eq!(request.operation, Operation::List);
        Fault::None
    });
    assert_no_writes(&broker).await;
    assert_eq!(broker.tier.owner_state(), OwnerState::ReadOnly);
    assert_eq!(broker.tier.probe().await, None);
    assert!(broker.tier.bucket().put("key", Bytes::new()).await.is_err());
    assert!(broker.tier.bucket().delete(&["key".to_owned()]).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_hole_that_a_restore_accepted_is_not_an_outdated_copy() {
    let broker = TestBroker::start(1, &[]).await;
    for _ in 0..3 {
        broker.append_segment(0, 3, b"value");
        broker.wait_until_uploaded(0).await;
    }
    // A compaction has replaced the second segment, and its output is missing.
    let topic_id = broker.key(0).0;
    let mut manifest = broker.manifest(0);
    manifest.segments[1].id.version = manifest.segments[2].id.version + 1;
    let key = broker.pointer(0).manifest.unwrap().manifest_key(topic_id, 0);
    broker.store.remove(&key);
    broker.store.insert(&key, manifest.encode());
    let is_outdated_at_startup = async || {
        *broker.tier.upload_check.lock().await = Default::default();
        assert_eq!(broker.tier.check_uploads().await.unwrap(), None);
        broker.tier.missing_upload(None).is_some()
    };
    assert!(is_outdated_at_startup().await);

    let image = broker.tier.image();
    let mut registration = (**image.topics.by_id(&topic_id).unwrap().partition(0).unwrap()).clone();
    registration.leader_epoch.0 += LEADER_EPOCH_GAP as i32;
    broker.controller.append(&[MetadataRecord::Partition {
        topic_id,
        partition_id: 0,
        registration,
    }]);
    assert!(!is_outdated_at_startup().await);
    broker.store.remove(&manifest.segments[2].id.part_key(topic_id, 0, 0));
    assert!(is_outdated_at_startup().await);
}

#[tokio::test(start_paused = true)]
async fn a_missing_last_upload_stops_only_its_partition_until_it_returns() {
    let broker = TestBroker::start(2, &[]).await;
    broker.append_segment(0, 3, b"value");
    broker.wait_until_uploaded(0).await;
    let key = broker.manifest(0).segments[0].id.part_key(broker.key(0).0, 0, 0);
    let part = broker.store.object(&key).unwrap();
    broker.store.remove(&key);
    *broker.tier.upload_check.lock().await = Default::default();
    broker.tier.verify_owner().await.unwrap();

    let before = broker.pointer(0);
    for partition in 0..2 {
        broker.append_segment(partition, 3, b"value");
    }
    broker.wait_until_uploaded(1).await;
    sleep(MINUTE).await;
    assert_eq!(broker.pointer(0), before);
    assert!(broker.tier.status().partitions[0].last_error.as_ref().unwrap().message.contains(&key));
    broker.store.insert(&key, part);
    broker.wait_until_uploaded(0).await;
}

#[test]
fn only_the_claimant_writes_the_marker_while_it_is_active() {
    let owner = BucketOwner { generation: 1, id: Uuid::ONE };
    let claimant = BrokerId(1);
    let decision = |node_id, fenced| {
        let broker = BrokerRegistration { id: claimant, fenced, ..Default::default() };
        let claim = TierRecord::Owner { owner, claimant: Some(claimant) };
        let records = [MetadataRecord::RegisterBroker(broker), MetadataRecord::Tier(claim)];
        let image = apply(&MetadataImage::default(), LogPosition::default(), &records).unwrap();
        decision::assess(&image, BrokerId(node_id), "file:///bucket", &[])
    };
    assert_eq!(decision(1, false), Decision::WriteMarker(owner));
    assert!(matches!(decision(2, false), Decision::Is(OwnerState::Unverified(_))));
    assert_eq!(decision(2, true), Decision::Claim(Some(owner)));
}
