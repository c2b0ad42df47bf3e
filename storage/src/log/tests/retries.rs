//! A retry of any of a producer's last five batches is recognised as a duplicate, on every path that
//! reloads producer state from a snapshot.

use super::*;
use crate::{checkpoint, retention};

const PRODUCER: i64 = 1;

/// Returns a log with the sequences 0 to 4 at the offsets 0 to 4.
fn log_with_five_batches(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    for sequence in 0..5 {
        append(&log, &idempotent(PRODUCER, sequence, 1));
    }
    log
}

#[track_caller]
fn assert_retries_are_duplicates(log: &Arc<Log>) {
    for sequence in 0..5 {
        let retry = append(log, &idempotent(PRODUCER, sequence, 1));
        assert_eq!((retry.duplicate, retry.base_offset), (true, Offset(i64::from(sequence))));
    }
}

#[test]
fn after_a_restart_years_later_than_the_timestamps() {
    let disk = TestDisk::new();
    log_with_five_batches(&disk).close().unwrap();
    let open = OpenLogParams { now_ms: 1_000 * 86_400_000, ..disk.open_log() };
    assert_retries_are_duplicates(
        &crate::recovery::open(disk.context(), &open).unwrap().0.lead_alone(0),
    );
}

#[test]
fn after_clean_restarts() {
    let mut disk = TestDisk::new();
    let log = log_with_five_batches(&disk);
    let log = disk.restart(log);
    append(&log, &batch(1, 0));
    assert_retries_are_duplicates(&disk.restart(log));
}

#[test]
fn after_an_unclean_restart_from_a_checkpoint() {
    let mut disk = TestDisk::new();
    let log = log_with_five_batches(&disk);
    // A checkpoint writes a snapshot only after 1 MiB of new data.
    for number in 0..4 {
        append(&log, &batch(20_000, number));
    }
    checkpoint::checkpoint(&log).unwrap();
    assert!(disk.names().iter().any(|name| name.ends_with(".snapshot")));
    disk.recovery_point = log.recovery_point();
    drop(log);
    assert_retries_are_duplicates(&disk.open());
}

#[test]
fn after_truncation() {
    let disk = TestDisk::new();
    let log = log_with_five_batches(&disk);
    log.roll().unwrap();
    append(&log, &idempotent(PRODUCER, 5, 1));
    log.force_truncate_to(5).unwrap();
    assert_retries_are_duplicates(&log);
}

#[test]
fn after_their_segment_is_deleted_and_the_broker_is_killed() {
    let mut disk = TestDisk::new();
    let log = log_with_five_batches(&disk);
    log.roll().unwrap();
    append(&log, &batch(1, 0));
    log.flush().unwrap();
    log.delete_records_before(Offset(5)).unwrap();
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    disk.log_start_offset = Offset(5);
    drop(log);
    assert_retries_are_duplicates(&disk.open());
}
