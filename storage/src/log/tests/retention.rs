//! Tests of which segments retention deletes.

use parking_lot::Mutex;

use super::*;
use crate::log::locks::FreeLocks;

/// Builds a log with one batch per segment.
fn log_of(disk: &TestDisk, timestamps: &[i64]) -> Arc<Log> {
    let log = disk.create();
    for timestamp in timestamps {
        append(&log, &batch(1, *timestamp));
        log.roll().unwrap();
    }
    log
}

fn disk(retention_ms: i64, retention_bytes: i64) -> TestDisk {
    TestDisk::with(|config| {
        config.retention_ms = retention_ms;
        config.retention_bytes = retention_bytes;
    })
}

#[test]
fn append_after_selection_keeps_active_segment() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &batch(2, 0));
    let selected = log.deletable(&log.config(), 10_000.into()).unwrap();
    append(&log, &batch(1, 9_999));
    assert_eq!(log.delete(&selected, 10_000, 0).unwrap(), 0);
    assert_eq!(batches(&log, 0), [0, 2]);
    // A new check keeps it too, because its newest record is recent.
    assert_eq!(log.delete_old_segments(10_000).unwrap(), 0);
    assert_eq!(log.delete_old_segments(11_000).unwrap(), 1);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(3), Offset(3)));
}

#[test]
fn append_and_roll_after_selection_keep_the_segment() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &batch(2, 0));
    let selected = log.deletable(&log.config(), 10_000.into()).unwrap();
    append(&log, &batch(1, 9_999));
    log.roll().unwrap();
    assert_eq!(log.delete(&selected, 10_000, 0).unwrap(), 0);
    assert_eq!(batches(&log, 0), [0, 2]);
}

#[test]
fn future_timestamp_retains_segment_and_later_ones() {
    let disk = disk(1_000, -1);
    let log = log_of(&disk, &[0, 1_000_000, 10]);
    assert_eq!(log.delete_old_segments(10_000).unwrap(), 1);
    assert_eq!(log.delete_old_segments(500_000).unwrap(), 0);
    assert_eq!(log.log_start_offset(), Offset(1));
    // Extreme clock values do not overflow.
    assert_eq!(log.delete_old_segments(i64::MIN).unwrap(), 0);
    assert_eq!(log.delete_old_segments(i64::MAX).unwrap(), 2);
    assert_eq!(log.log_start_offset(), Offset(3));
}

#[test]
fn keeps_at_least_retention_bytes() {
    let disk = disk(-1, -1);
    let log = log_of(&disk, &[0, 1, 2]);
    let segment_bytes = log.size() / 3;
    let with = |bytes: u64| {
        let retention_bytes = i64::try_from(bytes).unwrap();
        log.update_config(LogConfig { retention_bytes, ..LogConfig::clone(&log.config()) });
        log.delete_old_segments(i64::MAX).unwrap()
    };
    assert_eq!(with(3 * segment_bytes), 0);
    // As in Kafka, a segment is deleted only if `retention.bytes` remains.
    assert_eq!(with(2 * segment_bytes + 1), 0);
    assert_eq!(with(2 * segment_bytes), 1);
    assert_eq!(with(0), 2);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(3), Offset(3)));
}

#[test]
fn only_delete_policy_deletes_by_age_and_size() {
    let disk = TestDisk::with(|config| {
        config.retention_ms = 0;
        config.retention_bytes = 0;
        config.cleanup_policy.delete = false;
    });
    let log = log_of(&disk, &[0, 1, 2]);
    assert_eq!(log.delete_old_segments(i64::MAX).unwrap(), 0);
    log.delete_records_before(Offset(2)).unwrap();
    assert_eq!(log.delete_old_segments(i64::MAX).unwrap(), 2);
}

#[test]
fn deletes_expired_active_segment() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &batch(1, 0));
    log.flush().unwrap();
    assert_eq!(log.delete_old_segments(1_000).unwrap(), 0);
    assert_eq!(log.delete_old_segments(1_001).unwrap(), 1);
    assert_eq!(log.segment_offsets(), [Offset(1)]);
    // Its empty successor is kept.
    assert_eq!(log.delete_old_segments(i64::MAX).unwrap(), 0);
    log.tick(i64::MAX);
    assert!(!disk.names().iter().any(|name| name.ends_with(".deleted")));
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(1), Offset(1)));
}

/// Retention deletes all segments and persists their producer state. The test appends during each fsync.
#[test]
fn appends_continue_during_retention_fsyncs() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &idempotent(7, 0, 2));
    log.roll().unwrap();
    append(&log, &idempotent(7, 2, 2));
    log.flush().unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let watched = (Arc::downgrade(&log), Arc::clone(&seen));
    disk.faulty.on_each_sync(move || {
        let (log, seen) = (watched.0.upgrade().unwrap(), &watched.1);
        let free = log.free_locks();
        seen.lock().push(free);
        if free >= FreeLocks::AllButSync {
            append(&log, &batch(1, 1_000_000));
        }
    });
    assert_eq!(log.delete_old_segments(500_000).unwrap(), 2);
    disk.faulty.on_each_sync(|| {});
    let seen = seen.lock().clone();
    assert!(seen.len() >= 3 && seen.iter().all(|free| *free >= FreeLocks::AllButSync), "{seen:?}");
    let end = 4 + seen.len() as i64;
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(4), Offset(end)));
    assert_eq!(batches(&log, 4), (4..end).collect::<Vec<_>>());

    // After a power failure the producer is still known, although its segments are deleted. The unacknowledged appends
    // may be lost.
    drop(log);
    disk.mem.sync_dir(TestDisk::path()).unwrap();
    disk.mem.crash();
    let log = disk.open();
    assert_eq!((log.log_start_offset(), log.active_producers().unwrap().len()), (Offset(4), 1));
    assert_eq!(log.active_producers().unwrap()[0].last_sequence(), 3);
}

#[test]
fn the_retention_of_a_prefix_ignores_segment_boundaries() {
    use crate::log::prefix_retention::PrefixRetention::{Expired, Retained, Undecided};
    for (timestamps, now_ms, expected) in [
        ([100, 5_000], Some(1_001), Some(Expired)),
        ([100, 5_000], Some(1_000), None),
        ([100, 5_000], None, Some(Undecided)),
        ([-1, -1], Some(9_000), Some(Undecided)),
    ] {
        let disk = TestDisk::with(|config| config.retention_ms = 1_000);
        let log = disk.create();
        for timestamp in timestamps {
            append(&log, &batch(1, timestamp));
        }
        let expected = expected.unwrap_or(Retained { bytes: log.size() / 2 });
        assert_eq!(log.retention_before(Offset(1), now_ms).unwrap(), expected, "{now_ms:?}");
    }
}
