//! Tests of which segments retention deletes.

use parking_lot::Mutex;

use super::*;
use crate::fs::PowerFailure;
use crate::log::LogJob;
use crate::log::testing::FreeLocks;
use crate::{retention, truncation};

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
    let selected = retention::deletable(&log, 10_000.into()).unwrap();
    append(&log, &batch(1, 9_999));
    assert!(!apply(&log, SegmentChange::Delete(&selected)).unwrap());
    assert_eq!(batches(&log, 0), [0, 2]);
    // A new check keeps it too, because its newest record is recent.
    assert_eq!(retention::delete_old_segments(&log, 10_000).unwrap(), 0);
    assert_eq!(retention::delete_old_segments(&log, 11_000).unwrap(), 1);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(3), Offset(3)));
}

#[test]
fn append_and_roll_after_selection_keep_the_segment() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &batch(2, 0));
    let selected = retention::deletable(&log, 10_000.into()).unwrap();
    append(&log, &batch(1, 9_999));
    log.roll().unwrap();
    assert!(!apply(&log, SegmentChange::Delete(&selected)).unwrap());
    assert_eq!(batches(&log, 0), [0, 2]);
}

#[test]
fn future_timestamp_retains_segment_and_later_ones() {
    let disk = disk(1_000, -1);
    let log = log_of(&disk, &[0, 1_000_000, 10]);
    assert_eq!(retention::delete_old_segments(&log, 10_000).unwrap(), 1);
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 0);
    assert_eq!(log.log_start_offset(), Offset(1));
    // Extreme clock values do not overflow.
    assert_eq!(retention::delete_old_segments(&log, i64::MIN).unwrap(), 0);
    assert_eq!(retention::delete_old_segments(&log, i64::MAX).unwrap(), 2);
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
        retention::delete_old_segments(&log, i64::MAX).unwrap()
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
    assert_eq!(retention::delete_old_segments(&log, i64::MAX).unwrap(), 0);
    log.delete_records_before(Offset(2)).unwrap();
    assert_eq!(retention::delete_old_segments(&log, i64::MAX).unwrap(), 2);
}

#[test]
fn deletes_expired_active_segment() {
    let disk = disk(1_000, -1);
    let log = disk.create();
    append(&log, &batch(1, 0));
    log.flush().unwrap();
    assert_eq!(retention::delete_old_segments(&log, 1_000).unwrap(), 0);
    assert_eq!(retention::delete_old_segments(&log, 1_001).unwrap(), 1);
    assert_eq!(log.segment_offsets(), [Offset(1)]);
    // Its empty successor is kept.
    assert_eq!(retention::delete_old_segments(&log, i64::MAX).unwrap(), 0);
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
        let log = watched.0.upgrade().unwrap();
        let seen = &watched.1;
        let free = log.free_locks();
        seen.lock().push(free);
        if free >= FreeLocks::AllButSync {
            testing::on_another_thread(|| append(&log, &batch(1, 1_000_000)));
        }
    });
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 2);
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

/// Returns a leader with 40 committed records of producer 7 and two uncommitted ones of producer 8, all expired.
fn with_uncommitted_tail(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    (0..4).for_each(|number| _ = append(&log, &idempotent(7, number * 10, 10)));
    log.flush().unwrap();
    log.set_committed(CommitLimit::UpTo(Offset(40)));
    for sequence in 0..2 {
        let tail = idempotent(8, sequence, 1);
        log.append_as_leader(&tail, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    }
    log.flush().unwrap();
    log
}

#[test]
fn only_a_full_disk_deletes_the_expired_part_of_a_segment_with_uncommitted_records() {
    let disk = disk(1_000, -1);
    let log = with_uncommitted_tail(&disk);
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 0);
    log.dir().set_full(true);
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 0, "the records have not expired");
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 1);
    assert_eq!((log.durable_start_offset(), log.high_watermark()), (Offset(40), Offset(40)));
    let offsets = |log: &Log| -> Vec<i64> {
        let bytes = log.read(Offset(40), 10_000, Offset::MAX, true).unwrap().to_bytes().unwrap();
        split_batches(bytes).map(|batch| batch.unwrap().header().base_offset).collect()
    };
    assert_eq!(offsets(&log), [40, 41]);
    assert!(!disk.names().iter().any(|name| name.starts_with(&format!("{:020}", 0))));
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 0);

    // A new leader lacks the last record.
    log.dir().set_full(false);
    log.become_follower(LeaderEpoch(1));
    truncation::truncate_to(LogJob(&log), Offset(41), LeaderEpoch(1)).unwrap();
    let sequence = |id| log.producer(ProducerId(id)).unwrap().last_sequence();
    assert_eq!((offsets(&log), sequence(7), sequence(8)), (vec![40], 39, 0));
}

#[test]
fn a_crash_during_the_deletion_of_a_part_of_a_segment_keeps_the_rest() {
    let disk = disk(1_000, -1);
    let log = with_uncommitted_tail(&disk);
    let states = Arc::new(Mutex::new(Vec::new()));
    let captured = Arc::clone(&states);
    let mem = disk.mem.clone();
    disk.faulty.on_each_sync(move || {
        let seeded =
            PowerFailure::ALL.into_iter().flat_map(|kind| (0..6).map(move |seed| (kind, seed)));
        captured.lock().extend(seeded.map(|(kind, seed)| mem.after_power_failure(kind, seed)));
        captured.lock().push(mem.copy());
    });
    log.dir().set_full(true);
    assert_eq!(retention::delete_old_segments(&log, 500_000).unwrap(), 1);
    let mut starts = std::collections::BTreeSet::new();
    for mem in std::mem::take(&mut *states.lock()) {
        let faulty = FaultyFs::new(Arc::new(mem.clone()));
        let log = TestDisk { mem, faulty, ..TestDisk::new() }.open();
        let start = log.log_start_offset().0;
        let expected: Vec<_> =
            [0, 10, 20, 30, 40, 41].into_iter().filter(|it| *it >= start).collect();
        assert_eq!(batches(&log, start), expected);
        assert_eq!(log.producer(ProducerId(7)).unwrap().last_sequence(), 39);
        starts.insert(start);
    }
    assert_eq!(starts, [0, 40].into());
}

#[test]
fn a_segment_whose_records_arrived_expired_rolls_by_the_clock() {
    const NOW_MS: i64 = 1_800_000_000_000;
    for (timestamp, is_rolled) in [(NOW_MS / 1_000, true), (NOW_MS, false)] {
        let disk = TestDisk::with(|config| config.segment_ms = 100);
        let log = disk.create().lead_alone(0);
        let epoch = LeaderEpoch(0);
        log.append_as_leader(&batch(1, timestamp), epoch, RequiredAcks::Leader, NOW_MS).unwrap();
        let segments_at = |now_ms: i64| {
            retention::prepare_retention(&log, now_ms.into()).unwrap();
            log.segment_count()
        };
        assert_eq!(segments_at(NOW_MS + 100), 1);
        assert_eq!(segments_at(NOW_MS + 101), 1 + usize::from(is_rolled));
    }
}
