//! Tests of uploaded transactions whose markers were lost.

use protocol_codec::records::control::EndTransactionMarker;

use super::*;
use crate::log::LogJob;
use crate::producer_state::TransactionVersion;
use crate::{EndTransaction, RemoteRange, UploadedTransaction, tiering};

/// The epoch of the unclean leader.
pub(super) const EPOCH: LeaderEpoch = LeaderEpoch(5);

/// The end of the uploaded records.
pub(super) const END: Offset = Offset(4);

/// In the bucket, producer 7 has committed and producer 8 has aborted.
pub(super) const OUTCOMES: [UploadedTransaction; 2] = [
    UploadedTransaction { producer_id: ProducerId(7), first_offset: Offset(0), is_committed: true },
    UploadedTransaction {
        producer_id: ProducerId(8),
        first_offset: Offset(2),
        is_committed: false,
    },
];

fn tiered() -> TestDisk {
    TestDisk::with(|config| {
        config.remote_storage_enable = true;
        config.tier_max_lag_ms = -1;
    })
}

/// Returns the range that the leader of `commit_epoch` has uploaded. Its markers at offsets 4 and 5 have `marker_epoch`.
pub(super) fn uploaded(marker_epoch: i32, commit_epoch: i32) -> Option<RemoteRange> {
    Some(RemoteRange {
        start_offset: Offset::ZERO,
        end_offset: END,
        last_epoch: Some(LeaderEpoch(0)),
        min_local_offset: Offset::ZERO,
        commit_epoch: Some(LeaderEpoch(commit_epoch)),
        markers_end: Some((Offset(6), LeaderEpoch(marker_epoch))),
    })
}

/// Appends two transactional records.
pub(super) fn write(log: &Arc<Log>, epoch: i32, producer_id: i64, sequence: i32) {
    let builder = BatchBuilder::new().producer(producer_id, 0, sequence).transactional(true);
    let batch = build(builder, 2, 7);
    log.lead_alone(epoch)
        .append_as_leader(&batch, LeaderEpoch(epoch), RequiredAcks::Leader, 0)
        .unwrap();
}

pub(super) fn end(log: &Arc<Log>, epoch: i32, producer_id: i64, committed: bool) {
    let end = EndTransaction {
        producer_id: ProducerId(producer_id),
        producer_epoch: 0,
        marker: EndTransactionMarker { committed, coordinator_epoch: 1 },
        version: TransactionVersion(1),
        fence: None,
    };
    let log = log.lead_alone(epoch);
    log.append_end_transaction(&end, LeaderEpoch(epoch), RequiredAcks::Leader, 9).unwrap();
}

/// Returns a log whose sealed segment has the records of [`OUTCOMES`].
pub(super) fn with_open_transactions(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    write(&log, 0, 7, 0);
    write(&log, 0, 8, 0);
    log.roll().unwrap();
    log
}

/// Asserts that the check fails in [`EPOCH`], restores the markers twice, and starts leading.
fn restore(log: &Arc<Log>) {
    log.become_follower(EPOCH);
    assert!(!tiering::has_uploaded_markers(log, EPOCH));
    for _ in 0..2 {
        tiering::truncate_contradicting_markers(LogJob(log), END, &OUTCOMES, EPOCH).unwrap();
        tiering::restore_markers(LogJob(log), END, &OUTCOMES, EPOCH, 9).unwrap();
    }
    log.lead_alone(EPOCH.0).flush().unwrap();
}

/// Returns the producer and the marker offset of each aborted transaction, and the last stable offset.
fn outcomes(log: &Log) -> (Vec<(i64, i64)>, i64) {
    let read = log.read_committed(Offset::ZERO, 1000, true).unwrap();
    let aborted = read.aborted.iter().map(|txn| (txn.producer_id.0, txn.last_offset.0));
    (aborted.collect(), read.last_stable_offset.0)
}

#[test]
fn an_export_names_the_end_of_the_markers_only_if_a_transaction_is_open() {
    let log = with_open_transactions(&tiered());
    end(&log, 1, 7, true);
    end(&log, 2, 8, false);
    log.roll().unwrap();
    write(&log, 2, 7, 2);
    log.flush().unwrap();
    let markers_end =
        |until| tiering::export(&log, Offset::ZERO, until, u64::MAX).unwrap().unwrap().markers_end;
    assert_eq!(markers_end(END), Some((Offset(8), LeaderEpoch(2))));
    assert_eq!(markers_end(Offset(6)), None);
}

#[test]
fn a_log_with_the_markers_passes_after_elections_without_records() {
    let log = with_open_transactions(&tiered());
    end(&log, 1, 7, true);
    end(&log, 1, 8, false);
    log.lead_alone(4).set_remote(uploaded(1, 3));
    assert!(tiering::has_uploaded_markers(&log, EPOCH));
}

#[test]
fn lost_markers_are_written_again_and_outlast_the_bucket() {
    let disk = tiered();
    let log = with_open_transactions(&disk);
    write(&log, 0, 9, 0);
    log.set_remote(uploaded(0, 0));
    restore(&log);
    assert!(tiering::has_uploaded_markers(&log, EPOCH.next()));
    assert_eq!((log.log_end_offset(), log.epoch_for_offset(Offset(6))), (Offset(8), Some(EPOCH)));
    disk.mem.crash();

    let log = disk.open();
    // The transaction of producer 9 is not uploaded, so it stays open.
    assert_eq!(outcomes(&log.lead_alone(6)), (vec![(8, 7)], 4));
}

#[test]
fn a_marker_that_contradicts_the_bucket_is_replaced() {
    let log = with_open_transactions(&tiered());
    end(&log, 1, 7, true);
    end(&log, 1, 8, true);
    log.set_remote(uploaded(0, 2));
    restore(&log);
    assert_eq!(outcomes(&log), (vec![(8, 5)], 6));
    assert_eq!(log.epoch_for_offset(END), Some(LeaderEpoch(1)), "the first marker stays");
}

#[test]
fn another_history_with_the_same_outcomes_is_kept() {
    let log = with_open_transactions(&tiered());
    end(&log, 1, 8, false);
    end(&log, 1, 7, true);
    write(&log, 1, 8, 2);
    end(&log, 1, 8, true);
    log.set_remote(uploaded(0, 2));
    restore(&log);
    assert_eq!(outcomes(&log), (vec![(8, 4)], 9));
}

#[test]
fn a_copying_leader_leaves_the_markers_to_its_source() {
    let log = with_open_transactions(&tiered());
    log.set_remote(uploaded(0, 2));
    log.set_view(ReplicationView { first_local_epoch: EPOCH.next(), ..log.view() });
    log.become_follower(EPOCH);
    tiering::restore_markers(LogJob(&log), END, &OUTCOMES, EPOCH, 9).unwrap();
    assert_eq!(log.log_end_offset(), END);
    assert!(
        tiering::has_uploaded_markers(&log, EPOCH)
            && !tiering::has_uploaded_markers(&log, EPOCH.next())
    );
}
