//! Tests of uploaded transactions whose markers were lost.

use protocol_codec::records::control::EndTransactionMarker;

use super::*;
use crate::log::producer_state::TransactionVersion;
use crate::log::start::file::{START_OFFSETS_FILE, StoredOffsets};
use crate::{EndTransaction, ReadError, RemoteRange};

/// The epoch of the unclean leader.
const EPOCH: LeaderEpoch = LeaderEpoch(5);

fn tiered() -> TestDisk {
    TestDisk::with(|config| (config.remote_storage_enable, config.tier_max_lag_ms) = (true, -1))
}

/// Returns the range `0..end` of records from epoch 0, which the leader of `commit_epoch` has uploaded.
fn uploaded(end: i64, commit_epoch: i32) -> Option<RemoteRange> {
    Some(RemoteRange {
        start_offset: Offset::ZERO,
        end_offset: Offset(end),
        last_epoch: Some(LeaderEpoch(0)),
        min_local_offset: Offset::ZERO,
        commit_epoch: Some(LeaderEpoch(commit_epoch)),
    })
}

/// Appends two transactional records.
fn write(log: &Arc<Log>, epoch: i32, producer_id: i64, sequence: i32) {
    let builder = BatchBuilder::new().producer(producer_id, 0, sequence).transactional(true);
    let (batch, acks) = (build(builder, 2, 7), RequiredAcks::Leader);
    log.lead_alone(epoch).append_as_leader(&batch, LeaderEpoch(epoch), acks, 0).unwrap();
}

fn end(log: &Arc<Log>, epoch: i32, producer_id: i64, committed: bool) {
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

/// Asserts that the check fails in [`EPOCH`], and releases the transactions.
fn release(log: &Arc<Log>) {
    log.become_follower(EPOCH);
    assert!(!log.check_uploaded_transactions(EPOCH));
    log.in_job().release_uploaded_transactions(EPOCH).unwrap();
    assert!(log.check_uploaded_transactions(EPOCH));
}

fn is_remote(log: &Log, offset: i64) -> bool {
    matches!(log.read_committed(Offset(offset), 1000, true), Err(ReadError::Remote { .. }))
}

/// Returns the range after tiering is disabled.
fn emptied() -> Option<RemoteRange> {
    uploaded(0, 0).map(|range| RemoteRange { last_epoch: None, commit_epoch: None, ..range })
}

fn starts(log: &Log) -> (i64, i64) {
    (log.log_start_offset().0, log.local_log_start_offset().0)
}

fn stored_released_end(disk: &TestDisk) -> Offset {
    StoredOffsets::read(&disk.mem, TestDisk::path()).unwrap().released_end.unwrap()
}

#[test]
fn upload_by_a_copying_leader_keeps_the_local_copies_readable() {
    for (first_local_epoch, is_verified) in [(i32::MAX, true), (5, true), (4, false)] {
        let log = tiered().create();
        write(&log, 0, 7, 0);
        end(&log, 0, 7, true);
        log.set_remote(uploaded(2, 4));
        log.set_view(ReplicationView {
            first_local_epoch: LeaderEpoch(first_local_epoch),
            ..log.view()
        });
        assert_eq!(log.check_uploaded_transactions(EPOCH), is_verified, "{first_local_epoch}");
    }
}

#[test]
fn truncated_marker_does_not_reopen_an_uploaded_transaction() {
    let log = tiered().create();
    write(&log, 0, 7, 0);
    end(&log, 0, 7, false);
    log.set_remote(uploaded(2, 0));
    log.become_follower(EPOCH);
    assert!(log.check_uploaded_transactions(EPOCH) && !is_remote(&log, 0));

    log.in_job().truncate_to(Offset(2), EPOCH).unwrap();
    release(&log);
    assert_eq!(log.last_stable_offset(), Offset(2));
    assert!(is_remote(&log, 1), "only the bucket knows that the transaction was aborted");
    assert_eq!(log.producer(ProducerId(7)).unwrap().last_sequence(), 1);
}

#[test]
fn transaction_stays_open_from_its_first_record_that_is_not_uploaded() {
    let log = tiered().create();
    write(&log, 0, 7, 0);
    write(&log, 0, 8, 0);
    append(&log, &batch(1, 0));
    log.roll().unwrap();
    write(&log, 0, 7, 2);
    write(&log, 0, 9, 0);
    log.set_remote(uploaded(4, 0));
    release(&log);
    assert_eq!((log.local_log_start_offset(), log.last_stable_offset()), (Offset(4), Offset(5)));

    end(&log, 6, 7, false);
    let read = log.read_committed(Offset(4), 1000, true).unwrap();
    let aborted: Vec<_> = read.aborted.iter().map(|it| (it.first_offset, it.last_offset)).collect();
    assert_eq!((aborted, read.last_stable_offset), (vec![(Offset(5), Offset(9))], Offset(7)));
}

#[test]
fn next_commit_never_exposes_the_uploaded_records_after_a_power_failure() {
    let disk = tiered();
    let log = disk.create();
    write(&log, 0, 7, 0);
    write(&log, 0, 8, 0);
    log.set_remote(uploaded(4, 0));
    release(&log);
    write(&log, 6, 7, 2);
    end(&log, 6, 7, true);
    log.flush().unwrap();
    disk.mem.crash();

    let log = disk.open();
    log.set_remote(uploaded(4, 0));
    assert!(is_remote(&log, 3) && !is_remote(&log, 4));
    // The replay has reopened the transaction of producer 8.
    release(&log);
    assert_eq!(log.last_stable_offset(), Offset(7));
}

#[test]
fn corrupt_released_end_sends_all_uploaded_records_to_the_bucket() {
    let disk = tiered();
    let log = disk.create();
    append(&log, &batch(4, 0));
    log.close().unwrap();
    let path = TestDisk::path().join(START_OFFSETS_FILE);
    crate::fs::replace_file(&disk.mem, &path, b"1").unwrap();
    let log = disk.open();
    log.set_remote(uploaded(4, 0));
    assert_eq!(log.local_log_start_offset(), Offset(4));
}

#[test]
fn corrupt_released_end_hides_no_other_records_and_is_rewritten() {
    for (range, end) in [(uploaded(2, 0), 2), (emptied(), 0)] {
        let disk = tiered();
        let log = disk.create();
        append(&log, &batch(2, 0));
        append(&log, &batch(2, 0));
        log.close().unwrap();
        let path = TestDisk::path().join(START_OFFSETS_FILE);
        crate::fs::replace_file(&disk.mem, &path, b"1").unwrap();
        let log = disk.open();
        log.set_remote(range);
        assert_eq!((starts(&log), log.delete_old_segments(0).unwrap()), ((0, end), 0));
        release(&log);
        assert_eq!((starts(&log), stored_released_end(&disk)), ((0, end), Offset(end)));
    }
}

#[test]
fn released_records_stay_hidden_after_tiering_is_disabled() {
    let disk = tiered();
    let log = disk.create();
    write(&log, 0, 7, 0);
    write(&log, 0, 8, 0);
    log.set_remote(uploaded(10, 0));
    release(&log);
    // The transaction is no longer open, so this marker adds no entry to the aborted index.
    end(&log, 6, 7, false);
    log.set_remote(emptied());
    assert_eq!(starts(&log), (4, 4));
    let read = log.read_committed(Offset(0), 1000, true);
    assert!(matches!(read, Err(ReadError::OffsetOutOfRange { .. })));
    log.flush().unwrap();
    disk.mem.crash();

    let log = disk.open();
    log.set_remote(emptied());
    assert_eq!(starts(&log), (4, 4));
    // The replay has reopened the transaction of producer 8.
    release(&log);
    assert_eq!(log.lead_alone(7).last_stable_offset(), Offset(5));
    // Tiering is enabled again, and another leader uploads its own copies.
    log.set_remote(uploaded(2, 0));
    assert_eq!(starts(&log), (4, 4));
    log.set_remote(uploaded(4, 0));
    assert_eq!(starts(&log), (0, 4));
}

#[test]
fn outdated_remote_range_does_not_delete_released_records() {
    let log = tiered().create();
    write(&log, 0, 7, 0);
    write(&log, 0, 7, 2);
    log.roll().unwrap();
    log.set_remote(uploaded(4, 0));
    release(&log);
    log.set_remote(uploaded(2, 0));
    assert_eq!((starts(&log), log.delete_old_segments(0).unwrap()), ((4, 4), 0));
}

#[test]
fn records_that_replace_released_records_are_not_hidden() {
    let disk = tiered();
    let log = disk.create();
    append(&log, &batch(2, 0));
    write(&log, 0, 7, 0);
    log.set_remote(uploaded(4, 0));
    release(&log);
    log.set_remote(emptied());
    log.in_job().truncate_to(Offset(2), EPOCH).unwrap();
    release(&log);
    write(&log, 6, 8, 0);
    assert_eq!((starts(&log), stored_released_end(&disk)), ((2, 2), Offset(2)));
}

#[test]
fn completely_uploaded_log_keeps_its_copies_after_elections_without_records() {
    let log = tiered().create();
    write(&log, 0, 7, 0);
    end(&log, 0, 7, true);
    log.set_remote(uploaded(3, 2));
    assert!(log.check_uploaded_transactions(EPOCH));
}

#[test]
fn marker_from_before_the_upload_epoch_is_not_trusted() {
    let log = tiered().create();
    write(&log, 0, 7, 0);
    end(&log, 1, 7, true);
    log.set_remote(uploaded(2, 1));
    assert!(log.check_uploaded_transactions(LeaderEpoch(4)));
    // The leader of epoch 2 may have had an abort marker at offset 2.
    log.set_remote(uploaded(2, 2));
    release(&log);
    assert!(is_remote(&log, 1) && !is_remote(&log, 2));

    let log = tiered().create();
    append(&log, &idempotent(7, 0, 2));
    log.set_remote(uploaded(2, 2));
    assert!(log.check_uploaded_transactions(EPOCH), "the log has no transactions");
}

#[test]
fn follower_that_catches_up_below_the_remote_end_keeps_its_records() {
    let leader = tiered().create();
    write(&leader, 0, 7, 0);
    let log = tiered().create();
    log.set_remote(uploaded(10, 0));
    log.become_follower(EPOCH);
    assert!(log.check_uploaded_transactions(EPOCH));
    log.append_as_follower(&read(&leader, 0), EPOCH, 0).unwrap();
    assert!(log.check_uploaded_transactions(EPOCH), "the same leader will send the marker");
    assert!(!log.check_uploaded_transactions(LeaderEpoch(6)));
}

#[test]
fn released_end_and_removal_offset_survive_each_other_and_a_power_failure() {
    let disk = tiered();
    let log = disk.create();
    write(&log, 0, 7, 0);
    write(&log, 0, 7, 2);
    log.flush().unwrap();
    log.become_follower(EPOCH);
    log.in_job().inherit_removal_offset(Offset(1), EPOCH).unwrap();
    log.set_remote(uploaded(4, 0));
    release(&log);
    assert_eq!(StoredOffsets::read(&disk.mem, TestDisk::path()).unwrap().removal, Offset(1));
    log.in_job().inherit_removal_offset(Offset(2), EPOCH).unwrap();
    disk.mem.crash();

    let log = disk.open();
    log.set_remote(emptied());
    assert_eq!((starts(&log), log.removal_offset()), ((4, 4), Offset(2)));
}
