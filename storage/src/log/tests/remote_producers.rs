//! Tests of a tiered log that has lost its producer snapshots.

use super::lost_markers::{END, EPOCH, OUTCOMES, end, uploaded, with_open_transactions, write};
use super::*;
use crate::log::LogJob;
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::{Export, RemoteRange, checkpoint, retention, tiering, truncation};

fn tiered() -> TestDisk {
    TestDisk::with(|config| {
        config.remote_storage_enable = true;
        config.tier_max_lag_ms = -1;
        config.retention_ms = 1;
    })
}

fn range(start: i64, end: i64) -> Option<RemoteRange> {
    uploaded(0, 0).map(|it| RemoteRange {
        start_offset: Offset(start),
        end_offset: Offset(end),
        ..it
    })
}

fn snapshot_of(log: &Log) -> Vec<u8> {
    snapshot::encode(&log.state.lock().producers)
}

fn snapshots(disk: &TestDisk) -> Vec<String> {
    disk.names().into_iter().filter(|name| name.ends_with(".snapshot")).collect()
}

fn delete_snapshots(disk: &TestDisk) {
    for name in snapshots(disk) {
        disk.mem.remove_file(&TestDisk::path().join(name)).unwrap();
    }
}

fn open(disk: &TestDisk, end: i64) -> Arc<Log> {
    let log = disk.open();
    log.set_remote(range(0, end));
    log
}

fn restore(log: &Arc<Log>, offset: Offset, snapshot: &[u8]) {
    log.become_follower(LeaderEpoch(2));
    tiering::restore_producers(log, offset, snapshot).unwrap();
}

/// Returns a log whose open transactions are only in the bucket, and the producer snapshot there.
fn without_local_records(disk: &TestDisk) -> (Arc<Log>, Vec<u8>) {
    let log = with_open_transactions(disk);
    let uploaded = snapshot_of(&log);
    log.flush().unwrap();
    log.set_remote(range(0, END.0));
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 1);
    (log, uploaded)
}

/// Like [`without_local_records`], but the log has restarted without its snapshots.
fn without_snapshots(disk: &TestDisk) -> (Arc<Log>, Vec<u8>) {
    let (_, uploaded) = without_local_records(disk);
    delete_snapshots(disk);
    let log = open(disk, END.0);
    assert!(!tiering::has_remote_producers(&log));
    (log, uploaded)
}

#[test]
fn the_restored_state_covers_both_tiers_and_survives_a_restart() {
    let disk = tiered();
    let (log, uploaded) = without_snapshots(&disk);
    write(&log, 0, 8, 2);
    tiering::restore_producers(&log, END, &uploaded).unwrap();
    assert!(!tiering::has_remote_producers(&log), "a leader keeps its state");
    restore(&log, END, &uploaded);
    let intact = with_open_transactions(&tiered());
    write(&intact, 0, 8, 2);
    assert_eq!(snapshot_of(&log), snapshot_of(&intact));

    let log = open(&disk, END.0);
    assert!(tiering::has_remote_producers(&log) && !tiering::has_uploaded_markers(&log, EPOCH));
    log.become_follower(EPOCH);
    tiering::restore_markers(LogJob(&log), END, &OUTCOMES, EPOCH, 9).unwrap();
    assert_eq!(log.log_end_offset(), Offset(8));
    assert_eq!(
        [7, 8].map(|id| tiering::may_commit_from(&log, END, ProducerId(id)).unwrap()),
        [true, false]
    );
}

#[test]
fn an_incomplete_state_is_never_stored() {
    let disk = tiered();
    let (log, _) = without_snapshots(&disk);
    append(&log, &idempotent(9, 0, 2));
    log.roll().unwrap();
    log.flush().unwrap();
    log.set_remote(range(0, 6));
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 1);
    for sequence in (2..100_000).step_by(1000) {
        append(&log, &idempotent(9, sequence, 1000));
    }
    checkpoint::checkpoint(&log).unwrap();
    log.close().unwrap();
    // This process stops before it receives the metadata.
    disk.open().close().unwrap();
    assert_eq!(snapshots(&disk), [""; 0]);
    assert!(!tiering::has_remote_producers(&open(&disk, 6)));
}

#[test]
fn a_power_failure_leaves_a_log_without_producers_complete() {
    let disk = tiered();
    let log = disk.create();
    append(&log, &batch(4, 7));
    log.roll().unwrap();
    log.flush().unwrap();
    log.set_remote(range(0, 4));
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 1);
    disk.mem.crash();
    let log = open(&disk, 4);
    assert!(tiering::has_remote_producers(&log));

    log.become_follower(EPOCH);
    truncation::reset(LogJob(&log), Offset(20), &[], Some(&snapshot_of(&log)), EPOCH).unwrap();
    disk.mem.crash();
    assert!(tiering::has_remote_producers(&open(&disk, 20)));
}

#[test]
fn a_reset_without_a_snapshot_leaves_the_state_incomplete() {
    let disk = tiered();
    let (log, _) = without_local_records(&disk);
    log.become_follower(EPOCH);
    truncation::reset(LogJob(&log), END, &[], None, EPOCH).unwrap();
    assert!(!tiering::has_remote_producers(&open(&disk, END.0)));
}

#[test]
fn deleted_records_need_no_producer_state() {
    let (log, _) = without_snapshots(&tiered());
    append(&log, &batch(2, 7));
    for range in [None, range(0, 0), range(4, 6)] {
        log.set_remote(range);
        assert!(tiering::has_remote_producers(&log), "{range:?}");
    }
}

#[test]
fn a_truncation_can_make_the_state_incomplete() {
    for offset in [END, END - 2] {
        let disk = tiered();
        let (log, _) = without_local_records(&disk);
        append(&log, &batch(2, 7));
        delete_snapshots(&disk);
        log.become_follower(EPOCH);
        assert!(tiering::has_remote_producers(&log));
        truncation::truncate_to(LogJob(&log), offset, EPOCH).unwrap();
        assert!(!tiering::has_remote_producers(&log));
    }
}

#[test]
fn a_snapshot_that_the_log_does_not_continue_is_ignored() {
    let (log, uploaded) = without_snapshots(&tiered());
    write(&log, 1, 9, 0);
    // The log starts later, has diverged, or is behind, or the bucket has been rolled back.
    for (offset, remote_end) in [(2, 4), (6, 6), (8, 8), (6, 4)] {
        log.set_remote(range(0, remote_end));
        restore(&log, Offset(offset), &uploaded);
        assert!(!tiering::has_remote_producers(&log), "{offset} of {remote_end}");
    }
}

#[test]
fn an_intact_log_exports_from_the_middle_of_a_segment_without_the_bucket() {
    let (log, _) = without_local_records(&tiered());
    end(&log, 0, 7, true);
    end(&log, 0, 8, false);
    log.roll().unwrap();
    log.flush().unwrap();
    log.set_remote(range(0, 5));
    let export = tiering::export(&log, Offset(5), Offset::MAX, u64::MAX).unwrap().unwrap();
    assert_eq!((export.lacks_base_state, export.aborted.len()), (false, 1));
}

#[test]
fn an_export_lists_an_abort_that_follows_index_entries_of_an_incomplete_state() {
    let (log, uploaded) = without_snapshots(&tiered());
    // The index entry of this transaction claims that no other one is open.
    write(&log, 0, 9, 0);
    end(&log, 0, 9, false);
    restore(&log, END, &uploaded);
    log.roll().unwrap();
    end(&log, 3, 7, true);
    end(&log, 3, 8, false);
    log.flush().unwrap();
    let export = tiering::export(&log, END, Offset::MAX, u64::MAX).unwrap().unwrap();
    assert_eq!(export.aborted.iter().map(|txn| txn.producer_id.0).collect::<Vec<_>>(), [8, 9]);
}

#[test]
fn an_export_with_the_state_of_the_bucket_equals_that_of_an_intact_log() {
    let (log, uploaded) = without_snapshots(&tiered());
    let intact = with_open_transactions(&tiered());
    for log in [&log, &intact] {
        // The transaction index gets a wrong first offset for producer 8, and no entry for producer 7.
        write(log, 0, 8, 2);
        log.roll().unwrap();
        end(log, 0, 8, false);
        end(log, 0, 7, false);
        log.flush().unwrap();
    }
    let export = |log: &Log| tiering::export(log, END, Offset::MAX, u64::MAX).unwrap().unwrap();
    assert!(export(&log).lacks_base_state && !export(&intact).lacks_base_state);
    let state = ProducerStateManager::from_entries(snapshot::decode(&uploaded).unwrap());
    let completed =
        tiering::export_after(&log, Some(&state), END, Offset::MAX, u64::MAX).unwrap().unwrap();
    let describe = |it: Export| {
        let aborted =
            it.aborted.iter().map(|txn| (txn.producer_id, txn.first_offset, txn.last_offset));
        (aborted.collect::<Vec<_>>(), it.producer_snapshot, it.markers_end)
    };
    assert_eq!(describe(completed), describe(export(&intact)));
}
