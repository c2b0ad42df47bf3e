//! Tests of a tiered log: start offsets, local retention, exports and resets.

use protocol_codec::records::control::EndTransactionMarker;

use parking_lot::Mutex;

use super::*;
use crate::files::names;
use crate::fs::PowerFailure;
use crate::leader_epoch_cache::EpochEntry;
use crate::log::{DeleteRecordsError, LogJob};
use crate::producer_state::TransactionVersion;
use crate::segment_change::ChangeError;
use crate::{
    EndTransaction, Export, ReadError, RemoteAgreement, RemoteRange, retention, tiering,
    timestamps, truncation,
};

fn tiered(change: impl FnOnce(&mut LogConfig)) -> TestDisk {
    TestDisk::with(|config| {
        config.remote_storage_enable = true;
        config.tier_max_lag_ms = -1;
        change(config);
    })
}

fn range(start: i64, end: i64, last_epoch: i32) -> RemoteRange {
    RemoteRange {
        start_offset: Offset(start),
        end_offset: Offset(end),
        last_epoch: LeaderEpoch::from_wire(last_epoch),
        min_local_offset: Offset::ZERO,
        commit_epoch: LeaderEpoch::from_wire(last_epoch),
        markers_end: None,
    }
}

fn epoch(epoch: i32, start_offset: i64) -> EpochEntry {
    EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset(start_offset) }
}

/// Returns a log with three sealed segments of ten offsets. Segment N has leader epoch N and two batches of producer 7.
fn three_segments(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    for epoch in 0..3 {
        for sequence in [epoch * 10, epoch * 10 + 5] {
            let batch = idempotent(7, sequence, 5);
            let acks = RequiredAcks::Leader;
            log.lead_alone(epoch).append_as_leader(&batch, LeaderEpoch(epoch), acks, 0).unwrap();
        }
        log.roll().unwrap();
    }
    log.flush().unwrap();
    log
}

fn starts(log: &Log) -> (i64, i64) {
    (log.log_start_offset().0, log.local_log_start_offset().0)
}

fn read_error(log: &Log, offset: i64) -> ReadError {
    log.read(Offset(offset), 1000, Offset::MAX, true).unwrap_err()
}

fn export(log: &Log, from: i64, bytes_target: u64) -> Option<Export> {
    tiering::export(log, Offset(from), Offset::MAX, bytes_target).unwrap()
}

#[test]
fn only_uploaded_segments_of_an_agreeing_log_are_deleted() {
    let mut disk = tiered(|config| config.retention_ms = 1);
    let log = three_segments(&disk);
    assert_eq!(
        retention::delete_old_segments(&log, 1000).unwrap(),
        0,
        "there is no remote range yet"
    );
    log.set_remote(Some(range(0, 25, 1)));
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 0, "offset 24 has epoch 2");
    log.set_remote(Some(range(0, 25, 2)));
    assert_eq!(
        retention::delete_old_segments(&log, 0).unwrap(),
        0,
        "the segments are not old enough"
    );
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 2);
    assert_eq!(starts(&log), (0, 20));
    assert!(matches!(read_error(&log, 19), ReadError::Remote { .. }));
    assert!(matches!(read_error(&log, 31), ReadError::OffsetOutOfRange { .. }));
    assert!(matches!(log.delete_records_before(Offset(30)), Err(DeleteRecordsError::Tiered)));

    // A log is opened with the default config, and learns its remote range later.
    let config = std::mem::take(&mut disk.config);
    log.close().unwrap();
    let log = disk.open();
    log.update_config(config);
    assert_eq!((retention::delete_old_segments(&log, 1000).unwrap(), starts(&log)), (0, (20, 20)));
    log.set_remote(Some(range(3, 25, 2)));
    assert_eq!(starts(&log), (3, 20));
    assert!(matches!(read_error(&log, 2), ReadError::OffsetOutOfRange { .. }));
    let epochs = [2, 3, 19].map(|offset| log.epoch_for_offset(Offset(offset)));
    assert_eq!(epochs, [None, Some(LeaderEpoch(0)), Some(LeaderEpoch(1))]);
}

#[test]
fn without_a_verified_bucket_only_the_log_start_offset_deletes_segments() {
    let log = three_segments(&tiered(|config| config.local_retention_ms = 1));
    let unverified = retention::RetentionInputs { has_uploads: false, ..1000.into() };
    log.set_remote(Some(RemoteRange { min_local_offset: Offset(20), ..range(0, 30, 2) }));
    assert_eq!(retention::delete_old_segments(&log, unverified).unwrap(), 0);
    log.set_remote(Some(range(10, 30, 2)));
    assert_eq!(retention::delete_old_segments(&log, unverified).unwrap(), 1);
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 2);
}

#[test]
fn remote_range_moves_both_start_offsets() {
    let log = three_segments(&tiered(|_| {}));
    log.set_remote(Some(RemoteRange { min_local_offset: Offset(15), ..range(0, 20, 1) }));
    assert_eq!(starts(&log), (0, 15));
    assert!(matches!(read_error(&log, 14), ReadError::Remote { .. }));
    assert_eq!(timestamps::offset_for_timestamp(&log, 0).unwrap().unwrap().offset, Offset(15));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    log.set_remote(Some(range(22, 22, -1)));
    log.set_remote(None);
    assert_eq!(starts(&log), (22, 22), "deleted records stay deleted");

    // Total retention also expires the active segment, although it was never uploaded.
    log.append_as_leader(&batch(2, 0), LeaderEpoch(2), RequiredAcks::Leader, 0).unwrap();
    log.set_remote(Some(range(32, 32, -1)));
    assert_eq!((retention::delete_old_segments(&log, 0).unwrap(), log.size()), (3, 0));
    log.set_remote(Some(range(90, 100, 5)));
    assert_eq!(starts(&log), (32, 32), "the start offsets of a lagging replica stop at its end");
}

#[test]
fn compares_the_log_with_a_remote_range() {
    let disk = tiered(|config| config.local_retention_bytes = 1);
    let log = three_segments(&disk);
    log.set_remote(Some(range(0, 10, 0)));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    for (range, expected) in [
        (range(0, 5, 0), RemoteAgreement::StartsLater),
        (range(0, 10, 0), RemoteAgreement::Agrees),
        (range(0, 10, 1), RemoteAgreement::Diverged),
        (range(0, 30, 2), RemoteAgreement::Agrees),
        (range(0, 30, 3), RemoteAgreement::Diverged),
        (range(0, 30, -1), RemoteAgreement::Agrees),
        (range(0, 31, 2), RemoteAgreement::Behind),
    ] {
        assert_eq!(tiering::check_remote(&log, &range).unwrap(), expected, "{range:?}");
    }

    // The previous leader has compacted offsets 30 to 39, so this replica does not know their epoch.
    let mut bytes = read(&log, 25).to_vec();
    bytes[..8].copy_from_slice(&40_i64.to_be_bytes());
    log.become_follower(LeaderEpoch(4));
    log.append_as_follower(&bytes.into(), LeaderEpoch(4), 0).unwrap();
    assert_eq!(tiering::check_remote(&log, &range(0, 40, 3)).unwrap(), RemoteAgreement::Agrees);
}

#[test]
fn idle_active_segment_rolls_and_future_timestamps_do_not_delay_deletion() {
    let changes: [fn(&mut LogConfig); 2] =
        [|config| config.local_retention_ms = 100, |config| config.tier_max_lag_ms = 100];
    for change in changes {
        // The in-memory file system reports 0 as the modification time.
        for (timestamp, is_leader) in [(0, true), (0, false), (i64::MAX / 2, true)] {
            let log = tiered(change).create();
            append(&log, &batch(1, timestamp));
            if !is_leader {
                log.become_follower(LeaderEpoch(1));
            }
            retention::delete_old_segments(&log, 100).unwrap();
            assert_eq!(log.segment_count(), 1);
            retention::delete_old_segments(&log, 101).unwrap();
            assert_eq!(log.segment_offsets(), [Offset(0), Offset(1)]);
            log.set_remote(Some(range(0, 1, 0)));
            let is_expired = log.config().local_retention_ms == 100;
            assert_eq!(retention::delete_old_segments(&log, 101).unwrap(), usize::from(is_expired));
        }
    }
}

#[test]
fn segment_created_while_the_clock_was_ahead_rolls_for_upload() {
    const AHEAD_MS: i64 = 1_000_000;
    let log = tiered(|config| config.tier_max_lag_ms = 100).create();
    let batch = batch(1, AHEAD_MS);
    let acks = RequiredAcks::Leader;
    log.lead_alone(0).append_as_leader(&batch, LeaderEpoch(0), acks, AHEAD_MS).unwrap();
    for (now_ms, segments) in [(AHEAD_MS, 1), (0, 1), (100, 1), (101, 2)] {
        retention::delete_old_segments(&log, now_ms).unwrap();
        assert_eq!(log.segment_count(), segments, "at {now_ms} ms");
    }
}

#[test]
fn export_starts_inside_a_segment_and_outlives_retention() {
    let disk = tiered(|_| {});
    let log = three_segments(&disk);
    let all = read(&log, 7);
    assert_eq!(tiering::size_from(&log, Offset(7)).unwrap(), all.len() as u64);
    assert_eq!(tiering::sealed_after(&log, Offset(10)), (2, read(&log, 10).len() as u64));
    let ends: Vec<i64> =
        tiering::local_segments(&log).unwrap().iter().map(|s| s.end_offset.0).collect();
    assert_eq!(ends, [10, 20, 30]);
    assert_eq!(export(&log, 7, 0).unwrap().end_offset, Offset(10));
    assert!(export(&log, 30, 0).is_none());
    let exported = tiering::export(&log, Offset(7), Offset(29), u64::MAX).unwrap().unwrap();
    assert_eq!((exported.end_offset, exported.last_epoch), (Offset(20), Some(LeaderEpoch(1))));
    assert_eq!(exported.epochs, [epoch(0, 7), epoch(1, 10)]);

    log.set_remote(Some(range(30, 30, -1)));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 3);
    log.tick(0);
    log.tick(i64::MAX / 2);
    assert!(disk.names().iter().all(|name| !name.ends_with(".deleted")));
    let size = all.len() / 5 * 3;
    assert_eq!(exported.read(0..u64::MAX).unwrap(), &all[..size]);
    assert_eq!(exported.read(3..size as u64 - 3).unwrap(), &all[3..size - 3]);
    assert!(tiering::export(&log, Offset(7), Offset::MAX, 0).is_err());
}

#[test]
fn export_waits_for_transactions_and_rebuilds_missing_files() {
    let mut disk = tiered(|_| {});
    let log = disk.create();
    append(&log, &batch(2, 0));
    log.roll().unwrap();
    assert!(export(&log, 0, u64::MAX).is_none(), "the segment is not durable");
    for sequence in [0, 2] {
        append(
            &log,
            &build(BatchBuilder::new().producer(7, 0, sequence).transactional(true), 2, 7),
        );
        log.roll().unwrap();
    }
    log.flush().unwrap();
    assert_eq!(tiering::uploadable_end(&log), Offset(2), "the transaction is open");
    let abort = EndTransaction {
        producer_id: ProducerId(7),
        producer_epoch: 0,
        marker: EndTransactionMarker { committed: false, coordinator_epoch: 1 },
        version: TransactionVersion(1),
        fence: None,
    };
    log.append_end_transaction(&abort, LeaderEpoch(0), RequiredAcks::Leader, 9).unwrap();
    let exported = export(&log, 2, 0).unwrap();
    let aborted: Vec<_> =
        exported.aborted.iter().map(|t| (t.first_offset.0, t.last_offset.0)).collect();
    assert_eq!((exported.end_offset, aborted), (Offset(4), vec![(2, 6)]));
    let snapshot = names::path(TestDisk::path(), Offset(4), ".snapshot");
    assert_eq!(
        exported.producer_snapshot,
        crate::fs::read_file(&disk.mem, &snapshot, 1000).unwrap()
    );

    log.close().unwrap();
    disk.clean = true;
    disk.recovery_point = log.recovery_point();
    for name in disk.names().iter().filter(|n| n.ends_with("index") || n.ends_with(".snapshot")) {
        disk.mem.remove_file(&TestDisk::path().join(name)).unwrap();
    }
    let rebuilt = export(&disk.open(), 2, 0).unwrap();
    assert_eq!(rebuilt.aborted, exported.aborted);
    assert_eq!(rebuilt.producer_snapshot, exported.producer_snapshot);
}

#[test]
fn reset_log_rejects_duplicates_and_knows_the_remote_epochs() {
    let exported = export(&three_segments(&tiered(|_| {})), 0, u64::MAX).unwrap();
    let disk = tiered(|_| {});
    let log = disk.create();
    let reset = |snapshot: &[u8]| {
        truncation::reset(
            LogJob(&log),
            Offset(30),
            &exported.epochs,
            Some(snapshot),
            LeaderEpoch(3),
        )
    };
    assert!(matches!(reset(&exported.producer_snapshot), Err(ChangeError::Unwritable(_))));
    log.become_follower(LeaderEpoch(3));
    assert!(matches!(reset(b"corrupt"), Err(ChangeError::Snapshot(_))));
    reset(&exported.producer_snapshot).unwrap();
    assert_eq!((log.high_watermark(), log.last_stable_offset()), (Offset(30), Offset(30)));
    disk.mem.crash();

    let log = disk.open().lead_alone(3);
    let retry =
        log.append_as_leader(&idempotent(7, 25, 5), LeaderEpoch(3), RequiredAcks::Leader, 0);
    assert_eq!((retry.unwrap().base_offset, log.log_end_offset()), (Offset(25), Offset(30)));
    let ends = [0, 1, 2].map(|e| log.end_offset_for_epoch(LeaderEpoch(e)).unwrap().end_offset.0);
    assert_eq!(ends, [10, 20, 30]);
}

/// Returns the leader of epoch 3, which has uploaded and deleted the records in `remote` and then lost its epochs.
fn leader_with_lost_epochs(disk: &TestDisk, remote: RemoteRange) -> Arc<Log> {
    let log = three_segments(disk);
    log.set_remote(Some(remote));
    retention::delete_old_segments(&log, 1000).unwrap();
    assert!(
        !tiering::lacks_remote_epochs(&log) && !tiering::is_epoch_end_unknown(&log, LeaderEpoch(0))
    );
    log.close().unwrap();
    disk.mem.remove_file(&TestDisk::path().join("leader-epoch-checkpoint")).unwrap();
    let log = disk.open();
    log.set_remote(Some(remote));
    log.lead_alone(3)
}

fn unknown_ends(log: &Log) -> Vec<i32> {
    (0..4).filter(|epoch| tiering::is_epoch_end_unknown(log, LeaderEpoch(*epoch))).collect()
}

#[test]
fn lost_remote_epochs_are_unknown_until_they_are_restored() {
    let disk = tiered(|config| config.retention_ms = 1);
    let log = leader_with_lost_epochs(&disk, range(0, 25, 2));
    let ends = |log: &Log| {
        [0, 1, 2].map(|e| log.end_offset_for_epoch(LeaderEpoch(e)).unwrap().end_offset.0)
    };
    assert_eq!((ends(&log), unknown_ends(&log)), ([20, 20, 30], vec![0, 1]));
    log.roll().unwrap();
    log.flush().unwrap();
    assert_eq!(export(&log, 25, 0).unwrap().epochs, [epoch(2, 25)], "uploads are not affected");

    let uploaded = [epoch(0, 0), epoch(1, 10), epoch(2, 20)];
    log.restore_remote_epochs(&uploaded, LeaderEpoch(2));
    assert!(tiering::lacks_remote_epochs(&log), "the download belongs to an earlier leader epoch");
    log.restore_remote_epochs(&uploaded, LeaderEpoch(3));
    assert_eq!((ends(&log), unknown_ends(&log)), ([10, 20, 30], vec![]));
    log.close().unwrap();
    assert_eq!(ends(&disk.open()), [10, 20, 30]);
}

#[test]
fn lost_remote_epochs_do_not_delay_in_sync_followers() {
    let disk = tiered(|config| config.retention_ms = 1);
    let log = leader_with_lost_epochs(&disk, range(0, 30, 2));
    assert_eq!((starts(&log), unknown_ends(&log)), ((0, 30), vec![0, 1]));
    log.restore_remote_epochs(&[], LeaderEpoch(3));
    assert!(unknown_ends(&log).is_empty(), "a manifest without epochs also ends the wait");
}

#[test]
fn power_failure_during_a_reset_never_leaves_a_wrong_log() {
    let other = tiered(|_| {}).create();
    append(&other, &idempotent(9, 0, 5));
    other.roll().unwrap();
    other.flush().unwrap();
    let snapshot = export(&other, 0, 0).unwrap().producer_snapshot;
    // The new start is inside a segment, at a segment boundary, at the log end and after it.
    for offset in [15, 20, 30, 50] {
        let disk = tiered(|_| {});
        let log = three_segments(&disk);
        let states = Arc::new(Mutex::new(Vec::new()));
        let mem = disk.mem.clone();
        let captured = Arc::clone(&states);
        disk.faulty.on_each_sync(move || {
            let seeded =
                PowerFailure::ALL.into_iter().flat_map(|kind| (0..6).map(move |seed| (kind, seed)));
            captured.lock().extend(seeded.map(|(kind, seed)| mem.after_power_failure(kind, seed)));
            captured.lock().push(mem.copy());
        });
        log.become_follower(LeaderEpoch(6));
        truncation::reset(
            LogJob(&log),
            Offset(offset),
            &[epoch(5, 0)],
            Some(&snapshot),
            LeaderEpoch(6),
        )
        .unwrap();
        let mut states = std::mem::take(&mut *states.lock());
        states.push(disk.mem.after_power_failure(PowerFailure::NothingUnsynced, 0));
        let mut is_complete = false;
        for mem in states {
            let faulty = FaultyFs::new(Arc::new(mem.clone()));
            let disk = TestDisk { mem, faulty, ..tiered(|_| {}) };
            let (log, _) = crate::recovery::open(disk.context(), &disk.open_log()).unwrap();
            let agreement = tiering::check_remote(&log, &range(0, offset, 5)).unwrap();
            // Any other result makes the replica repeat the reset.
            is_complete = !matches!(agreement, RemoteAgreement::Behind | RemoteAgreement::Diverged);
            if is_complete {
                assert_eq!((log.log_end_offset(), log.size()), (Offset(offset), 0));
                assert_eq!(log.latest_epoch(), Some(epoch(5, 0)));
                assert!(
                    log.producer(ProducerId(9)).is_some() && log.producer(ProducerId(7)).is_none()
                );
            }
        }
        assert!(is_complete, "a finished reset is durable");
    }
}
