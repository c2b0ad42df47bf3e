//! Tests of the files that a follower's truncation leaves on disk.

use super::*;
use crate::fs::{PowerFailure, read_file};

/// Returns a committed log with the offsets 0 to 5 in segments at 0, 2 and 4.
fn log_of_three_segments(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    for offset in 0..6 {
        if offset == 2 || offset == 4 {
            log.roll().unwrap();
        }
        append(&log, &batch(1, offset));
    }
    log
}

#[test]
fn a_log_that_restarts_at_the_base_offset_of_an_old_segment_keeps_new_records() {
    for start in [0, 2, 4] {
        let mut disk = TestDisk::new();
        let log = log_of_three_segments(&disk);
        log.force_truncate_fully(start).unwrap();
        append(&log, &batch(1, 0));
        let log = disk.restart(log);
        assert_eq!(batches(&log, start), [start]);
    }
}

/// Returns the base offsets of the batches in all `*.log.cut-*` files.
fn kept_offsets(disk: &TestDisk) -> Vec<i64> {
    let names = disk.names().into_iter().filter(|name| name.contains(".log.cut-"));
    let files =
        names.map(|name| read_file(&disk.mem, &TestDisk::path().join(name), 1 << 20).unwrap());
    let batches = files.flat_map(|bytes| split_batches(bytes.into()));
    batches.map(|batch| batch.unwrap().header().base_offset).collect()
}

#[test]
fn a_truncation_below_the_high_watermark_keeps_the_removed_batches() {
    for offset in 0..6 {
        let disk = TestDisk::new();
        let log = log_of_three_segments(&disk);
        log.force_truncate_to(offset).unwrap();
        assert_eq!(log.dir().truncations_below_high_watermark(), 1);
        drop(log);
        disk.mem.cut_power(PowerFailure::NothingUnsynced, 0);
        assert_eq!(kept_offsets(&disk), (offset..6).collect::<Vec<_>>());
    }
}

#[test]
fn a_full_truncation_keeps_the_log_unless_the_leader_starts_after_it() {
    for (start, is_loss) in [(0, true), (5, true), (6, false), (9, false)] {
        let mut disk = TestDisk::new();
        let log = log_of_three_segments(&disk);
        log.force_truncate_fully(start).unwrap();
        assert_eq!(log.dir().truncations_below_high_watermark(), u64::from(is_loss));
        assert_eq!(disk.restart(log).log_end_offset(), Offset(start));
        assert_eq!(kept_offsets(&disk).len(), if is_loss { 6 } else { 0 });
    }
}

#[test]
fn a_truncation_of_uncommitted_records_keeps_nothing() {
    let disk = TestDisk::new();
    let log = disk.create();
    log.set_committed(CommitLimit::UpTo(Offset(0)));
    for offset in 0..4 {
        log.append_as_leader(&batch(1, offset), LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    }
    log.set_committed(CommitLimit::UpTo(Offset(2)));
    log.force_truncate_to(2).unwrap();
    assert_eq!((log.dir().truncations_below_high_watermark(), kept_offsets(&disk)), (0, vec![]));
}
