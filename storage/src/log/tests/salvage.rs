//! Tests of opening a damaged log by truncating it, so that other replicas can restore the rest.

use std::path::PathBuf;

use super::*;
use crate::files::damaged::{JOURNAL_LOST_FILE, is_damaged};
use crate::files::names::{self, LOG_SUFFIX};
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums};
use crate::fs::{Fault, FaultRule, Op, read_file, replace_file};
use crate::recovery::salvage::replace_lost_segments;

/// Positions in a batch.
const BASE_OFFSET: usize = 7;
const MAGIC: usize = 16;
const RECORD: usize = 70;

/// Returns a disk with the durable offsets 0 to 7 in segments at 0, 2, 4 and 6.
fn four_segments() -> TestDisk {
    let disk = TestDisk::with(|config| config.segment_bytes = 2 * batch(1, 0).size() as i32);
    let log = disk.create();
    for _ in 0..8 {
        append(&log, &batch(1, 0));
    }
    log.close().unwrap();
    TestDisk { recovery_point: Offset(8), durable_end: Offset(8), ..disk }
}

fn segment(base: i64) -> PathBuf {
    names::path(TestDisk::path(), Offset(base), LOG_SUFFIX)
}

/// Flips a bit at `position` in the batch at `offset`.
fn flip(disk: &TestDisk, offset: i64, position: usize) {
    let path = segment(offset - offset % 2);
    let mut bytes = read_file(&disk.mem, &path, u64::MAX).unwrap();
    bytes[offset as usize % 2 * batch(1, 0).size() + position] ^= 0x10;
    replace_file(&disk.mem, &path, &bytes).unwrap();
}

/// Opens the log, and returns its end offset and the number of batches that are set aside.
fn salvage(disk: &TestDisk) -> Result<(i64, i64), OpenLogError> {
    let log = crate::recovery::salvage::open_truncated(
        &Arc::new(disk.context()),
        &disk.open_log(),
        false,
    )?;
    let set_aside = disk.names().into_iter().filter(|name| is_damaged(name));
    let sizes = set_aside.map(|name| disk.mem.metadata(&TestDisk::path().join(name)).unwrap().len);
    Ok((log.log_end_offset().0, sizes.sum::<u64>().div_ceil(batch(1, 0).size() as u64) as i64))
}

#[test]
fn truncates_only_as_far_as_the_log_needs_to_open() {
    let cases: [(&[(i64, usize)], i64); 6] = [
        (&[(7, RECORD)], 7),
        (&[(7, BASE_OFFSET)], 7),
        (&[(6, BASE_OFFSET)], 6),
        // The damaged record in an earlier segment can be repaired in place.
        (&[(5, RECORD), (7, MAGIC)], 7),
        (&[(3, RECORD), (5, MAGIC)], 5),
        (&[(3, MAGIC), (5, MAGIC)], 3),
    ];
    for (flips, end) in cases {
        let disk = four_segments();
        for (offset, position) in flips {
            flip(&disk, *offset, *position);
        }
        assert_eq!(salvage(&disk).unwrap(), (end, 8 - end), "{flips:?}");
    }
}

/// Without producer snapshots, recovery also reads the segments before the recovery point.
#[test]
fn truncates_at_a_bad_block_before_the_recovery_point() {
    let disk = four_segments();
    for name in disk.names().iter().filter(|name| name.ends_with(".snapshot")) {
        disk.mem.remove_file(&TestDisk::path().join(name)).unwrap();
    }
    disk.mem.break_block(&segment(2), 0);
    assert_eq!(salvage(&disk).unwrap().0, 2);
}

#[test]
fn either_checkpoint_reveals_a_damaged_offset_of_the_last_batch() {
    // The last batch ends at 24 instead of 8. The last two cases are a follower that has copied such a gap.
    for (recovery_point, high_watermark, is_damage) in
        [(8, 0, true), (0, 8, true), (7, 24, false), (0, 7, false)]
    {
        let disk = four_segments();
        flip(&disk, 7, BASE_OFFSET);
        let open = OpenLogParams {
            recovery_point: Offset(recovery_point),
            high_watermark: Offset(high_watermark),
            first_dirty_offset: Some(Offset(2)),
            clean_shutdown: true,
            ..disk.open_log()
        };
        match crate::recovery::open(disk.context(), &open) {
            Ok(_) => assert!(!is_damage, "{open:?}"),
            Err(error) => {
                assert!(is_damage && error.to_string().contains("does not continue"), "{error}")
            }
        }
    }
}

#[test]
fn only_the_recovery_point_reveals_a_damaged_offset_after_a_crash() {
    // The last batch ends at 24 instead of 8. In the last case, compaction has passed an outdated recovery point.
    for (recovery_point, first_dirty_offset, is_damage) in
        [(8, 2, true), (7, 2, false), (0, 2, false), (8, 24, false)]
    {
        let disk = four_segments();
        flip(&disk, 7, BASE_OFFSET);
        let open = OpenLogParams {
            recovery_point: Offset(recovery_point),
            high_watermark: Offset(8),
            first_dirty_offset: Some(Offset(first_dirty_offset)),
            clean_shutdown: false,
            ..disk.open_log()
        };
        let error = crate::recovery::open(disk.context(), &open).err();
        let is_gap = error.map(|error| error.to_string().contains("does not continue"));
        assert_eq!(is_gap, is_damage.then_some(true), "{open:?}");
    }
}

#[test]
fn keeps_the_segments_before_a_lost_one() {
    for (lost, later_batches) in [(2, 4), (4, 2)] {
        let disk = four_segments();
        disk.mem.remove_file(&segment(lost)).unwrap();
        assert_eq!(salvage(&disk).unwrap(), (lost, later_batches));
    }
}

/// Files that are set aside expire, whereas an earlier truncation may have saved the only copy of its records.
#[test]
fn sets_aside_neither_intact_batches_nor_earlier_saved_tails() {
    let disk = four_segments();
    for name in [JOURNAL_LOST_FILE, "00000000000000000006.log.cut-0"] {
        replace_file(&disk.mem, &TestDisk::path().join(name), b"x").unwrap();
    }
    assert_eq!(salvage(&disk).unwrap(), (8, 0));
}

#[test]
fn ignores_a_start_offset_only_beyond_the_recovery_point() {
    for (checkpointed, start) in [(3, 3), (8, 8), (9, 0)] {
        let disk = TestDisk { log_start_offset: Offset(checkpointed), ..four_segments() };
        let log = crate::recovery::salvage::open_truncated(
            &Arc::new(disk.context()),
            &disk.open_log(),
            false,
        )
        .unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(start), Offset(8)));
    }
}

/// DeleteRecords can precede the first checkpoint of the recovery point.
#[test]
fn the_last_copy_keeps_a_start_offset_beyond_the_recovery_point() {
    let log_start_offset = Offset(3);
    let recovery_point = Offset::ZERO;
    let disk = TestDisk { log_start_offset, recovery_point, ..four_segments() };
    let log =
        crate::recovery::salvage::open_truncated(&Arc::new(disk.context()), &disk.open_log(), true)
            .unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(3), Offset(8)));
}

#[test]
fn only_the_last_copy_of_a_live_backup_opens_without_a_middle_segment() {
    for is_last_copy in [false, true] {
        let disk = four_segments();
        disk.mem.remove_file(&segment(2)).unwrap();
        let opened = crate::recovery::salvage::open_copied(
            &Arc::new(disk.context()),
            &disk.open_log(),
            is_last_copy,
        );
        assert_eq!(opened.ok().map(|log| log.log_end_offset()), is_last_copy.then_some(Offset(8)));
    }
}

#[test]
fn a_log_without_segments_starts_like_a_new_replica() {
    let disk = TestDisk { log_start_offset: Offset(6), ..four_segments() };
    for base in [0, 2, 4, 6] {
        disk.mem.remove_file(&segment(base)).unwrap();
    }
    assert_eq!(salvage(&disk).unwrap(), (0, 0));
}

#[test]
fn an_io_error_is_no_reason_to_truncate_further() {
    let disk = four_segments();
    flip(&disk, 5, RECORD);
    let rule = FaultRule::next(Op::Open, 1, Fault::Io);
    disk.faulty.add(FaultRule { path_contains: "leader-epoch".to_owned(), ..rule });
    assert!(matches!(salvage(&disk), Err(OpenLogError::Io { .. })));
    assert_eq!(salvage(&disk).unwrap(), (8, 0));
}

#[test]
fn replaces_a_missing_segment_only_if_neither_retention_nor_compaction_explains_it() {
    let bytes = 2 * batch(1, 0).size() as u64;
    // Compaction changes the size of the first segment, and an earlier replacement is empty.
    for (missing, first_bytes, is_replaced) in [
        (2, bytes, true),
        (2, 0, true),
        (2, bytes + 1, false),
        (0, bytes, false),
        (6, bytes, false),
    ] {
        let disk = four_segments();
        let mut checksums = SealedChecksums::default();
        for base in [0, 2, 4, 6] {
            checksums.set(format!("{base:020}.log"), FileChecksum { bytes, crc: 0 });
        }
        checksums.write(&disk.mem, TestDisk::path()).unwrap();
        replace_file(&disk.mem, &segment(0), &vec![0; first_bytes as usize]).unwrap();
        disk.mem.remove_file(&segment(missing)).unwrap();
        let replaced = replace_lost_segments(&disk.mem, TestDisk::path()).unwrap();
        disk.mem.crash();
        let size = disk.mem.metadata(&segment(missing)).ok().map(|file| file.len);
        assert_eq!(
            (replaced, size),
            (is_replaced, is_replaced.then_some(0)),
            "{missing} {first_bytes}"
        );
    }
}

#[test]
fn a_gap_after_a_clean_shutdown_is_damage_only_if_the_recovery_point_is_inside_the_last_segment() {
    for (recovery_point, is_damage) in [(6, false), (7, true), (23, true), (24, false)] {
        let disk =
            TestDisk { recovery_point: Offset(recovery_point), clean: true, ..four_segments() };
        // The last batch moves from offset 7 to 23.
        flip(&disk, 7, BASE_OFFSET);
        let error = disk.try_open().err();
        assert_eq!(
            error.map(|error| error.is_damage()),
            is_damage.then_some(true),
            "{recovery_point}"
        );
    }
}
