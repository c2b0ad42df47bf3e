//! Tests of the files that a follower's truncation leaves on disk.

use std::sync::mpsc;

use super::*;
use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::files::sealed_checksums::{FileChecksum, SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::fs::{Fault, FaultRule, Op, PowerFailure, read_file};
use crate::leader_epoch_cache::EpochEntry;
use crate::log::LogJob;
use crate::segment::health::Damage;
use crate::truncation;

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

#[test]
fn a_truncation_sets_aside_only_damaged_segments() {
    let disk = TestDisk::new();
    let log = log_of_three_segments(&disk);
    let second = Arc::clone(&log.segments.load()[1]);
    second.set_damage(Some(Damage::unlocated(second.size(), Offset(2)..Offset(4))));
    log.force_truncate_fully(9).unwrap();
    let kept: Vec<_> = disk.names().into_iter().filter(|name| name.contains(".log")).collect();
    assert_eq!(kept, ["00000000000000000002.log.damaged", "00000000000000000009.log"]);
}

/// Diverged records after the new start would look valid without the records before them.
#[test]
fn a_reset_durably_removes_the_segments_from_the_new_start_first() {
    for (start, earlier) in [(2, vec![0]), (3, vec![0, 2]), (4, vec![0, 2])] {
        let disk = TestDisk::new();
        let log = log_of_three_segments(&disk);
        let mem = disk.mem.clone();
        let (sender, synced) = mpsc::channel();
        disk.faulty.on_each_sync(move || {
            let files = mem.list(TestDisk::path()).unwrap();
            let bases = files.iter().filter_map(|file| base_offset(&file.name, LOG_SUFFIX));
            sender.send(bases.map(|base| base.0).collect::<Vec<_>>()).unwrap();
        });
        log.become_follower(LeaderEpoch(1));
        truncation::reset(LogJob(&log), Offset(start), &[], None, LeaderEpoch(1)).unwrap();
        let mut states: Vec<_> = synced.try_iter().collect();
        states.dedup();
        assert_eq!(states, [vec![0, 2, 4], earlier, vec![], vec![start]]);
    }
}

#[test]
fn a_truncation_first_lowers_the_recovery_point_to_the_base_offset_of_its_segment() {
    let log = log_of_three_segments(&TestDisk::new());
    log.flush().unwrap();
    for (offset, base) in [(5, 4), (4, 4), (3, 2), (2, 2), (1, 0)] {
        let limit = Maintenance::prepare_truncation(&log, Offset(offset));
        assert_eq!((limit, log.recovery_point()), (Offset(base), Offset(base)), "{offset}");
    }
}

#[test]
fn a_restarted_log_knows_only_the_inherited_epochs_before_its_start() {
    let log = log_of_three_segments(&TestDisk::new());
    log.become_follower(LeaderEpoch(3));
    let epochs = [(1, 8), (2, 9), (3, 10)].map(|(epoch, start)| EpochEntry {
        epoch: LeaderEpoch(epoch),
        start_offset: Offset(start),
    });
    truncation::reset(LogJob(&log), Offset(9), &epochs, None, LeaderEpoch(3)).unwrap();
    assert_eq!(log.latest_epoch(), Some(epochs[0]));
    log.truncate_fully_and_start_at(Offset(20), LeaderEpoch(3)).unwrap();
    assert_eq!(log.latest_epoch(), None);
}

#[test]
fn a_truncation_updates_the_checksums_on_a_full_disk_but_not_on_a_failed_one() {
    for (fault, is_truncated) in [(Fault::NoSpace, true), (Fault::Io, false)] {
        let disk = TestDisk::new();
        let log = log_of_three_segments(&disk);
        let mut checksums = SealedChecksums::default();
        checksums.set(format!("{:020}.log", 2), FileChecksum { bytes: 1, crc: 0 });
        checksums.write(&disk.mem, TestDisk::path()).unwrap();
        let rule = FaultRule::next(Op::Write, 1, fault);
        disk.faulty.add(FaultRule { path_contains: SEALED_CHECKSUMS_FILE.to_owned(), ..rule });
        assert_eq!(log.force_truncate_to(3).is_ok(), is_truncated);
        assert_eq!(log.log_end_offset() < Offset(6), is_truncated);
        assert_eq!(log.force_truncate_to(3).is_ok(), is_truncated);
        let checksums = SealedChecksums::read(&disk.mem, TestDisk::path()).unwrap();
        assert_eq!(checksums.is_empty(), is_truncated);
    }
}
