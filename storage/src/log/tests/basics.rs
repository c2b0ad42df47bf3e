//! Tests of append, read, roll, timestamp lookup, retention and truncation.

use super::*;
use crate::log_segments::ReadError;
use crate::timestamps::TimestampLookup;
use crate::{retention, timestamps};

#[test]
fn a_new_log_is_empty_and_has_no_files() {
    let disk = TestDisk::new();
    let log = disk.create();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), log.high_watermark()),
        (Offset(0), Offset(0), Offset(0))
    );
    assert!(log.read(Offset(0), 100, Offset::MAX, true).unwrap().is_empty());
    assert!(matches!(
        log.read(Offset(1), 100, Offset::MAX, true).unwrap_err(),
        ReadError::OffsetOutOfRange {
            offset: Offset(1),
            log_start_offset: Offset(0),
            log_end_offset: Offset(0)
        }
    ));
    assert_eq!(timestamps::offset_for_timestamp(&log, 0).unwrap(), None);
    assert_eq!(timestamps::max_timestamp_offset(&log).unwrap(), None);
    log.tick(0);
    log.close().unwrap();
    assert!(!disk.mem.exists(TestDisk::path()).unwrap());
}

#[test]
fn reads_appended_batches_with_offsets_and_epoch() {
    let disk = TestDisk::new();
    let log = disk.create();
    for number in 0..10 {
        let appended = log
            .lead_alone(5)
            .append_as_leader(&batch(3, number), LeaderEpoch(5), RequiredAcks::Leader, 0)
            .unwrap();
        assert_eq!(
            (appended.base_offset, appended.last_offset),
            (Offset(number * 3), Offset(number * 3 + 2))
        );
        assert_eq!((appended.log_append_time_ms, appended.duplicate), (-1, false));
    }
    for offset in 0..30 {
        let first = offset / 3 * 3;
        let expected: Vec<i64> = (first..30).step_by(3).collect();
        assert_eq!(batches(&log, offset), expected);
    }
    let all = split_batches(read(&log, 0)).map(Result::unwrap);
    assert!(all.into_iter().all(|batch| batch.header().partition_leader_epoch == 5));
    assert_eq!(log.end_offset_for_epoch(LeaderEpoch(5)).unwrap().end_offset, Offset(30));
    assert_eq!(log.epoch_for_offset(Offset(29)), Some(LeaderEpoch(5)));
}

#[test]
fn read_respects_size_limit_and_upper_bound() {
    let disk = TestDisk::new();
    let log = disk.create();
    let size = batch(2, 0).size();
    for _ in 0..10 {
        append(&log, &batch(2, 0));
    }
    let read = |offset, max, bound, one| log.read(offset, max, bound, one).unwrap().len();
    assert_eq!(read(Offset(0), usize::MAX, Offset::MAX, false), 10 * size);
    assert_eq!(read(Offset(4), 3 * size, Offset::MAX, false), 3 * size);
    // As in Kafka, the last batch may be partial, but never the first.
    assert_eq!(read(Offset(4), 3 * size - 1, Offset::MAX, false), 3 * size - 1);
    assert_eq!(read(Offset(4), size - 1, Offset::MAX, true), size);
    assert_eq!(read(Offset(4), size - 1, Offset::MAX, false), 0);
    assert_eq!(read(Offset(18), size - 1, Offset::MAX, true), size);
    assert_eq!(read(Offset(4), 0, Offset::MAX, true), size);
    // The upper bound is exclusive.
    assert_eq!(read(Offset(4), usize::MAX, Offset(8), false), 2 * size);
    assert_eq!(read(Offset(5), usize::MAX, Offset(6), false), size);
    assert_eq!(read(Offset(8), usize::MAX, Offset(8), true), 0);
    assert_eq!(read(Offset(18), usize::MAX, Offset(18), true), 0);
    assert_eq!(read(Offset(16), usize::MAX, Offset(18), true), size);
    assert_eq!(read(Offset(20), usize::MAX, Offset::MAX, true), 0);
}

#[test]
fn segments_roll_by_size_and_reads_go_across_them() {
    let size = batch(2, 0).size();
    let disk = TestDisk::with(|config| config.segment_bytes = (3 * size) as i32);
    let log = disk.create();
    for _ in 0..10 {
        append(&log, &batch(2, 0));
    }
    assert_eq!(log.segment_offsets(), [0, 6, 12, 18].map(Offset));
    assert_eq!(log.size(), 10 * size as u64);
    for offset in 0..20 {
        assert_eq!(batches(&log, offset).len(), 10 - offset as usize / 2);
    }
    let slices = log.read(Offset(4), 2 * size, Offset::MAX, false).unwrap();
    assert_eq!(slices.regions.len(), 2);
    assert_eq!(log.read(Offset(4), usize::MAX, Offset(14), true).unwrap().len(), 5 * size);
    assert_eq!(log.read(Offset(4), usize::MAX, Offset(6), true).unwrap().len(), size);

    log.context().sync_queue.run_pending();
    for offset in 0..20 {
        assert_eq!(batches(&log, offset).len(), 10 - offset as usize / 2);
    }
    let expected =
        ["000.index", "000.log", "000.timeindex", "006.index", "006.log", "006.snapshot"];
    let names = disk.names();
    for (name, end) in names.iter().zip(expected) {
        assert!(name.ends_with(end), "{names:?}");
    }
    assert!(names.contains(&"leader-epoch-checkpoint".to_owned()));
}

#[test]
fn segments_roll_by_the_time_of_their_records() {
    let disk = TestDisk::with(|config| config.segment_ms = 100);
    let log = disk.create();
    append(&log, &batch(1, 1000));
    append(&log, &batch(1, 1100));
    append(&log, &batch(1, 500));
    assert_eq!(log.segment_offsets(), [Offset(0)]);
    append(&log, &batch(1, 1101));
    assert_eq!(log.segment_offsets(), [0, 3].map(Offset));
    // Without timestamps, the wall clock is used.
    let log = TestDisk::with(|config| config.segment_ms = 100).create();
    for (now_ms, segments) in [(0, 1), (100, 1), (101, 2)] {
        log.append_as_leader(&batch(1, -1), LeaderEpoch(0), RequiredAcks::None, now_ms).unwrap();
        assert_eq!(log.segment_count(), segments);
    }
}

/// The active segment is never compacted.
#[test]
fn compacted_log_rolls_by_max_compaction_lag() {
    for (compact, segments) in [(false, vec![0]), (true, vec![0, 1])] {
        let log = TestDisk::with(|config| {
            config.max_compaction_lag_ms = 100;
            config.cleanup_policy.compact = compact;
        })
        .create();
        append(&log, &batch(1, 1000));
        append(&log, &batch(1, 1101));
        assert_eq!(log.segment_offsets(), segments.into_iter().map(Offset).collect::<Vec<_>>());
    }
}

#[test]
fn segments_roll_when_an_index_is_full() {
    let disk = TestDisk::with(|config| {
        config.index_interval_bytes = 0;
        config.segment_index_bytes = 24;
    });
    let log = disk.create();
    for at in 0..7 {
        append(&log, &batch(1, at));
    }
    // The first batch has no entry, and a 24-byte time index holds two entries.
    assert_eq!(log.segment_offsets(), [0, 3, 6].map(Offset));
}

#[test]
fn jitter_is_bounded_and_deterministic() {
    let log = TestDisk::with(|config| {
        config.segment_ms = 1000;
        config.segment_jitter_ms = Some(500);
    })
    .create();
    let config = log.config();
    let policy =
        crate::append_rules::roll::RollPolicy { partition: log.topic_partition(), config: &config };
    let jitter = policy.jitter_ms(Offset(0));
    assert!((0..500).contains(&jitter));
    assert_eq!(jitter, policy.jitter_ms(Offset(0)));
    assert!((1..20).any(|base| policy.jitter_ms(Offset(base)) != jitter));
}

#[test]
fn logs_that_start_together_roll_at_different_times_unless_the_jitter_is_set() {
    const HOUR: i64 = 3_600_000;
    // Returns how many of 64 segments roll for a batch that is `span_ms` later than their first one.
    let rolls = |jitter_ms, compaction_lag_ms, span_ms: i64| {
        let disk = TestDisk::with(|config| {
            config.segment_ms = 16 * HOUR;
            config.segment_jitter_ms = jitter_ms;
            config.cleanup_policy.compact = true;
            config.max_compaction_lag_ms = compaction_lag_ms;
        });
        let log = disk.create();
        let is_rolled = |_: &i32| {
            log.roll().unwrap();
            append(&log, &batch(1, 0));
            let before = log.segment_offsets().len();
            append(&log, &batch(1, span_ms));
            log.segment_offsets().len() > before
        };
        (0..64).filter(is_rolled).count()
    };
    assert_eq!([15 * HOUR, 16 * HOUR + 1].map(|span| rolls(None, i64::MAX, span)), [0, 64]);
    assert!((16..48).contains(&rolls(None, i64::MAX, 15 * HOUR + HOUR / 2)));
    assert_eq!(rolls(Some(0), i64::MAX, 16 * HOUR), 0);
    assert_eq!([rolls(None, HOUR, HOUR - HOUR / 16), rolls(None, 60_000, 60_000)], [0, 0]);
}

#[test]
fn too_large_batches_are_rejected() {
    let size = batch(1, 0).size();
    let log = TestDisk::with(|config| config.max_message_bytes = size as i32 - 1).create();
    let rejected =
        log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::None, 0).unwrap_err();
    assert!(matches!(rejected, AppendError::BatchTooLarge { .. }));
    let log = TestDisk::with(|config| config.segment_bytes = size as i32 - 1).create();
    let rejected =
        log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::None, 0).unwrap_err();
    assert!(matches!(rejected, AppendError::BatchLargerThanSegment { .. }));
    assert_eq!(log.log_end_offset(), Offset(0));
}

#[test]
fn deduplicates_retries_and_rejects_sequence_gaps() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    append(&log, &idempotent(9, 0, 2));
    let second = append(&log, &idempotent(9, 2, 3));
    let again = append(&log, &idempotent(9, 2, 3));
    assert!(again.duplicate);
    assert_eq!((again.base_offset, again.last_offset), (second.base_offset, second.last_offset));
    assert_eq!(log.log_end_offset(), Offset(5));
    let skipped = log.append_as_leader(&idempotent(9, 6, 1), LeaderEpoch(0), RequiredAcks::All, 0);
    assert!(matches!(skipped.unwrap_err(), AppendError::Producer(_)));

    // Duplicates are detected after a clean restart and after a crash.
    let log = disk.restart(log);
    assert!(append(&log, &idempotent(9, 2, 3)).duplicate);
    let log = disk.open();
    assert!(append(&log, &idempotent(9, 2, 3)).duplicate);
    assert_eq!(append(&log, &idempotent(9, 5, 1)).base_offset, Offset(5));
    assert_eq!(log.active_producers().unwrap().len(), 1);
}

#[test]
fn finds_exact_record_by_timestamp() {
    let size = batch(2, 0).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (4 * size) as i32);
    let log = disk.create();
    // Records 0 to 19 with timestamps 100, 101, 110, 111, ... and one batch out of order.
    for number in 0..10 {
        append(&log, &batch(2, 100 + number * 10));
    }
    append(&log, &batch(2, 50));
    let check = |log: &Log| {
        for (timestamp, offset, found) in [
            (0, 0, 100),
            (100, 0, 100),
            (101, 1, 101),
            (102, 2, 110),
            (185, 18, 190),
            (191, 19, 191),
        ] {
            let expected = TimestampLookup {
                timestamp: found,
                offset: Offset(offset),
                leader_epoch: Some(LeaderEpoch(0)),
            };
            assert_eq!(timestamps::offset_for_timestamp(log, timestamp).unwrap(), Some(expected));
        }
        assert_eq!(timestamps::offset_for_timestamp(log, 192).unwrap(), None);
        let max = TimestampLookup {
            timestamp: 191,
            offset: Offset(19),
            leader_epoch: Some(LeaderEpoch(0)),
        };
        assert_eq!(timestamps::max_timestamp_offset(log).unwrap(), Some(max));
    };
    check(&log);
    log.context().sync_queue.run_pending();
    check(&log);
    let log = disk.restart(log);
    check(&log);
    check(&disk.open());

    assert_eq!(log.delete_records_before(Offset(19)).unwrap(), Offset(19));
    assert_eq!(
        timestamps::offset_for_timestamp(&log, 0).unwrap().map(|found| found.offset),
        Some(Offset(19))
    );
}

#[test]
fn retention_by_time_size_and_start() {
    let size = batch(2, 0).size() as i64;
    let disk = TestDisk::with(|config| {
        config.segment_bytes = (2 * size) as i32;
        config.retention_ms = 1000;
        config.file_delete_delay_ms = 60;
    });
    let log = disk.create();
    for number in 0..10 {
        append(&log, &batch(2, number * 100));
    }
    assert_eq!(log.segment_offsets(), [0, 4, 8, 12, 16].map(Offset));
    // By time: the second segment's largest timestamp is 301.
    assert_eq!(retention::delete_old_segments(&log, 1301).unwrap(), 1);
    assert_eq!(retention::delete_old_segments(&log, 1302).unwrap(), 1);
    assert_eq!(
        (log.log_start_offset(), log.segment_offsets()),
        (Offset(8), vec![Offset(8), Offset(12), Offset(16)])
    );
    assert!(log.read(Offset(7), 100, Offset::MAX, true).is_err());
    let deleted = |disk: &TestDisk| disk.names().iter().filter(|n| n.ends_with(".deleted")).count();
    assert!(deleted(&disk) > 0);
    log.tick(1301 + 60);
    log.tick(1302 + 60);
    assert_eq!(deleted(&disk), 0);
    assert_eq!(batches(&log, 8).len(), 6);

    // By size: delete only while at least `retention.bytes` remains.
    log.update_config(LogConfig {
        retention_bytes: 3 * size,
        retention_ms: -1,
        ..disk.config.clone()
    });
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    assert_eq!(log.segment_offsets(), [12, 16].map(Offset));

    // By start offset.
    log.update_config(LogConfig { retention_ms: -1, ..disk.config.clone() });
    assert_eq!(log.delete_records_before(Offset(15)).unwrap(), Offset(15));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 0);
    assert_eq!(log.delete_records_before(Offset(17)).unwrap(), Offset(17));
    assert_eq!(log.delete_records_before(Offset(3)).unwrap(), Offset(17));
    assert!(log.delete_records_before(Offset(21)).is_err());
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    assert_eq!((log.log_start_offset(), log.segment_offsets()), (Offset(17), vec![Offset(16)]));
}

#[test]
fn retention_waits_for_running_fsync() {
    let size = batch(2, 0).size() as i32;
    let disk = TestDisk::with(|config| {
        config.segment_bytes = 2 * size;
        config.retention_ms = 1000;
    });
    let log = disk.create();
    for number in 0..6 {
        append(&log, &batch(2, number * 100));
    }
    let syncing = flush::exclude_syncs(&log);
    let plan = Writer::lock(&log).begin_flush();
    let (done, is_done) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| done.send(retention::delete_old_segments(&log, 1400).unwrap()).unwrap());
        let early = is_done.recv_timeout(std::time::Duration::from_millis(200));
        log.files().sync(&log.segment_list(), &plan, &|_| {}).unwrap();
        log.end_sync(plan.end).call(log.topic_partition());
        drop(syncing);
        assert!(early.is_err(), "segments were deleted during their fsync");
        assert_eq!(is_done.recv().unwrap(), 2);
    });
    let unsealed = segments_in(&log.segment_list(), Writer::lock(&log).durability.unsealed()).len();
    assert_eq!(unsealed, 0, "no index is written for a deleted segment");
}

#[test]
fn offsets_continue_after_retention_deletes_everything() {
    let mut disk = TestDisk::with(|config| config.retention_ms = 10);
    let log = disk.create();
    append(&log, &batch(5, 0));
    log.flush().unwrap();
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 1);
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), log.size()),
        (Offset(5), Offset(5), 0)
    );
    assert_eq!(retention::delete_old_segments(&log, 1000).unwrap(), 0);
    // Both offsets survive although nothing else was fsynced or checkpointed.
    disk.mem.crash();
    let log = disk.open();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(5), Offset(5)));
    assert_eq!(append(&log, &batch(1, 0)).base_offset, Offset(5));
    let log = disk.restart(log);
    assert_eq!((log.log_start_offset(), batches(&log, 5)), (Offset(5), vec![5]));
}

#[test]
fn truncation_updates_batches_producers_and_epochs() {
    let size = batch(2, 0).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for number in 0..10_i32 {
        let batch = idempotent(1, number * 2, 2);
        log.lead_alone(number / 3)
            .append_as_leader(&batch, LeaderEpoch(number / 3), RequiredAcks::Leader, 0)
            .unwrap();
    }
    log.context().sync_queue.run_pending();
    assert!(!log.force_truncate_to(20).unwrap());
    assert!(log.force_truncate_to(11).unwrap());
    // Offset 11 is in the batch 10..12, which is removed entirely.
    assert_eq!(
        (log.log_end_offset(), log.high_watermark(), log.durable_end()),
        (Offset(10), Offset(10), Offset(10))
    );
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8]);
    assert_eq!(log.end_offset_for_epoch(LeaderEpoch(2)), log.end_offset_for_epoch(LeaderEpoch(1)));
    assert_eq!(log.active_producers().unwrap()[0].last_sequence(), 9);
    let next = log.append_as_leader(&idempotent(1, 10, 2), LeaderEpoch(3), RequiredAcks::Leader, 0);
    assert_eq!(next.unwrap().base_offset, Offset(10));
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8, 10]);
    assert_eq!(batches(&disk.open(), 0), [0, 2, 4, 6, 8, 10]);
    let log = disk.restart(log);
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8, 10]);

    log.force_truncate_fully(100).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(100), Offset(100)));
    assert_eq!(append(&log, &batch(1, 0)).base_offset, Offset(100));
    disk.recovery_point = Offset(0);
    let log = disk.open();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(100), Offset(101)));
    assert!(log.force_truncate_to(50).unwrap());
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(50), Offset(50)));
}

#[test]
fn explicit_roll_and_closed_log() {
    let log = TestDisk::new().create();
    assert_eq!(log.roll().unwrap(), Offset(0));
    append(&log, &batch(1, 0));
    assert_eq!(log.roll().unwrap(), Offset(1));
    assert_eq!(log.roll().unwrap(), Offset(1));
    assert_eq!(log.segment_count(), 2);
    log.close().unwrap();
    log.close().unwrap();
    assert!(log.roll().is_err());
    assert_eq!(batches(&log, 0), [0]);
    assert!(matches!(
        log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::None, 0).unwrap_err(),
        AppendError::Unwritable(Unwritable::Closed(_))
    ));
}

#[test]
fn log_append_time_is_read_under_the_lock_and_follows_a_corrected_clock() {
    let disk = TestDisk::with(|config| {
        config.message_timestamp_type = storage_types::TimestampType::LogAppendTime;
    });
    let log = disk.create();
    let append_at = |sequence, at_ms: i64| {
        let clock = || {
            assert!(log.state.try_lock().is_none(), "the log is locked");
            at_ms
        };
        let time = crate::AppendTime { now_ms: 0, clock: Some(&clock) };
        let batch = idempotent(7, sequence, 1);
        let checks = crate::Verification::Off;
        let appended =
            log.append_verified(&batch, checks, LeaderEpoch(0), RequiredAcks::Leader, time);
        appended.unwrap().log_append_time_ms
    };
    assert_eq!([append_at(0, 9_000), append_at(1, 5_000)], [9_000, 5_000]);
    assert_eq!(append_at(0, 6_000), 9_000, "a duplicate gets the time of the original");
}
