//! Tests of the decisions, and of a bootstrap from a real upload.

use broker_bucket::testing::Fault;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, ProducerId};
use storage::{EndTransaction, RequiredAcks, TransactionVersion, tiering};

use super::*;
use crate::testing::TestBroker;

const EPOCH: LeaderEpoch = LeaderEpoch(0);
const PRODUCER: ProducerId = ProducerId(7);

#[test]
fn only_an_empty_or_distant_follower_skips_the_uploaded_records() {
    let pointer = ManifestPointer {
        start_offset: Offset(100),
        end_offset: Offset(1_100),
        size_bytes: 10 * SAVED_BYTES_MIN,
        ..ManifestPointer::default()
    };
    let skips = |log_end, is_empty| is_worthwhile(&pointer, Offset(log_end), is_empty);
    assert!(skips(1_000, false) && !skips(1_001, false));
    assert!(skips(1_099, true) && !skips(1_100, true));
    let small = ManifestPointer { size_bytes: 1, ..pointer };
    assert!(is_worthwhile(&small, Offset(100), false));
    assert!(!is_worthwhile(&small, Offset(101), false));
    let expired = ManifestPointer { start_offset: pointer.end_offset, ..pointer };
    assert!(!is_worthwhile(&expired, Offset::ZERO, true));
}

#[test]
fn an_optional_bootstrap_stops_waiting_for_a_slow_or_failed_store() {
    let brief = Duration::ZERO;
    assert_eq!(pending_step(false, false, brief), BootstrapStep::Wait(POLL_INTERVAL_MIN));
    assert_eq!(pending_step(false, true, brief), BootstrapStep::Fetch);
    assert_eq!(pending_step(false, false, OPTIONAL_WAIT), BootstrapStep::Fetch);
    let long = Duration::from_secs(3_600);
    assert_eq!(pending_step(true, true, long), BootstrapStep::Wait(POLL_INTERVAL_MAX));
}

/// Uploads one transactional batch at offset 0. Its marker is only in the leader's active segment.
async fn upload_part_of_a_transaction(broker: &TestBroker, committed: bool) {
    let log = broker.log(0);
    let now_ms = broker.tier.wall_ms();
    let mut builder = BatchBuilder::new().producer(PRODUCER.0, 0, 0).transactional(true);
    builder.append(now_ms, None, Some(b"value"), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, EPOCH, RequiredAcks::Leader, now_ms).unwrap();
    log.roll().unwrap();
    let end = EndTransaction {
        producer_id: PRODUCER,
        producer_epoch: 0,
        marker: EndTransactionMarker { committed, coordinator_epoch: 0 },
        version: TransactionVersion(1),
        fence: None,
    };
    log.append_end_transaction(&end, EPOCH, RequiredAcks::Leader, now_ms).unwrap();
    log.flush().unwrap();
    broker.wait_until("the batch is uploaded", || broker.pointer(0).end_offset == Offset(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_bootstrap_outlasts_an_outage_and_keeps_producers_and_open_transactions() {
    let broker = TestBroker::start(1, &["follower.fetch.last.tiered.offset.enable=true"]).await;
    upload_part_of_a_transaction(&broker, true).await;
    broker.store.set_hook(|_| Fault::Fail);
    let tier = broker.add_node(BrokerId(2));
    let log = tier.logs().get(broker.log(0).topic_partition()).unwrap();
    log.become_follower(EPOCH);

    assert!(tier.should_skip(broker.key(0), &log));
    let mut bootstrap = tier.clone().bootstrap(broker.key(0));
    let mut step = bootstrap.advance(&log, EPOCH);
    while let BootstrapStep::Wait(time) = step {
        sleep(time).await;
        step = bootstrap.advance(&log, EPOCH);
    }
    assert_eq!((step, log.log_end_offset()), (BootstrapStep::Fetch, Offset::ZERO));

    broker.store.clear_hook();
    bootstrap.require(BootstrapRole::Follower(Offset(1)));
    while let BootstrapStep::Wait(time) = bootstrap.advance(&log, EPOCH) {
        sleep(time).await;
    }
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset::ZERO, Offset(1)));
    assert_eq!(log.epoch_for_offset(Offset::ZERO), Some(EPOCH));
    let producer = log.producer(PRODUCER).unwrap();
    assert_eq!(producer.last_data_offset(), Some(Offset::ZERO));
    assert_eq!(
        (producer.current_txn_first_offset(), log.last_stable_offset()),
        (Some(Offset::ZERO), Offset::ZERO)
    );
}

/// Bootstraps the empty log of a new leader, and returns that log.
async fn elect_empty_replica(broker: &TestBroker) -> Arc<Log> {
    let tier = broker.add_node(BrokerId(2));
    let log = tier.logs().get(broker.log(0).topic_partition()).unwrap();
    log.become_follower(EPOCH.next());
    let mut bootstrap = tier.bootstrap(broker.key(0));
    bootstrap.require(BootstrapRole::Leader);
    while let BootstrapStep::Wait(time) = bootstrap.advance(&log, EPOCH.next()) {
        sleep(time).await;
    }
    log
}

#[tokio::test(start_paused = true)]
async fn a_leader_ends_an_uploaded_transaction_with_its_outcome() {
    for committed in [true, false] {
        let broker = TestBroker::start(1, &[]).await;
        upload_part_of_a_transaction(&broker, committed).await;
        assert_eq!(broker.pointer(0).markers_end, Some((Offset(2), EPOCH)));
        let log = elect_empty_replica(&broker).await;
        let aborted = log.aborted_transactions(Offset::ZERO, Offset(2)).unwrap();
        assert_eq!((log.log_end_offset(), aborted.is_empty()), (Offset(2), committed));
        assert!(tiering::has_uploaded_markers(&log, EPOCH.next()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_wait_for_an_object_that_is_lost() {
    let broker = TestBroker::start(1, &[]).await;
    upload_part_of_a_transaction(&broker, true).await;
    let part = broker.manifest(0).segments[0].id.part_key(broker.key(0).0, 0, 0);
    broker.tier.bucket().delete(&[part]).await.unwrap();
    let log = elect_empty_replica(&broker).await;
    assert_eq!(
        (log.log_end_offset(), log.epoch_for_offset(Offset::ZERO)),
        (Offset(1), Some(EPOCH))
    );
}
