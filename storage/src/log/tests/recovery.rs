//! Tests of opening a log after a clean shutdown, a crash or corruption.

use std::io::IoSlice;

use super::*;
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums};
use crate::fs::{Fault, FaultRule, Op, OpenMode, write_all_at};
use crate::log_state::stored_offsets::START_OFFSETS_FILE;

const LOG: &str = "/logs/topic-0/00000000000000000000.log";

fn overwrite(disk: &TestDisk, path: &str, position: u64, bytes: &[u8]) {
    let file = disk.mem.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    write_all_at(&*file, &mut [IoSlice::new(bytes)], position).unwrap();
}

/// Builds five batches of two records as a killed process leaves them. Also returns the batch size.
fn killed() -> (TestDisk, u64) {
    let disk = TestDisk::new();
    let log = disk.create();
    for number in 0..5 {
        log.lead_alone(number as i32);
        log.append_as_leader(
            &batch(2, number),
            LeaderEpoch(number as i32),
            RequiredAcks::Leader,
            0,
        )
        .unwrap();
    }
    (disk, batch(2, 0).size() as u64)
}

#[test]
fn a_killed_process_loses_nothing() {
    let (disk, _) = killed();
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!(recovery, LogRecovery { segments_scanned: 1, ..LogRecovery::default() });
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8]);
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(10), Offset(10)));
    assert_eq!(log.end_offset_for_epoch(LeaderEpoch(2)).unwrap().end_offset, Offset(6));
    assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(4));
    // Recovery has fsynced the records, because consumers see them.
    disk.mem.crash();
    assert_eq!(batches(&disk.open(), 0), [0, 2, 4, 6, 8]);
}

#[test]
fn clean_shutdown_skips_recovery() {
    let (mut disk, size) = killed();
    let log = disk.open();
    let log = disk.restart(log);
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8]);
    assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(4));
    log.close().unwrap();

    // No checksum is verified, so only the consumer detects the corruption.
    overwrite(&disk, LOG, size + 70, b"!");
    disk.clean = true;
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!((recovery.segments_scanned, log.log_end_offset()), (0, Offset(10)));
}

/// A partition without records has no files, and becoming its leader must not create any.
#[test]
fn a_log_that_was_led_but_never_written_stops_cleanly() {
    let disk = TestDisk::new();
    let log = disk.create();
    log.become_leader(LeaderEpoch(3));
    log.flush().unwrap();
    log.close().unwrap();
    assert_eq!(log.context().dir.offline_reason(), None);
    assert!(disk.mem.list(TestDisk::path()).is_err(), "no directory was created");
}

#[test]
fn truncates_torn_write() {
    for torn in [b"".as_slice(), b"\0\0\0\0\0\0", &[0; 500], &[7; 100]] {
        let (disk, size) = killed();
        overwrite(&disk, LOG, 5 * size, torn);
        let (log, recovery) = disk.try_open().unwrap();
        assert_eq!(recovery.bytes_truncated, torn.len() as u64);
        assert_eq!((log.log_end_offset(), log.size()), (Offset(10), 5 * size));
        let next = log.lead_alone(5).append_as_leader(
            &batch(1, 0),
            LeaderEpoch(5),
            RequiredAcks::Leader,
            0,
        );
        assert_eq!(next.unwrap().base_offset, Offset(10));
        assert_eq!(batches(&disk.open(), 0), [0, 2, 4, 6, 8, 10]);
    }
    // Tear the last batch at every length.
    for len in 0..killed().1 {
        let (disk, size) = killed();
        let file = disk.mem.open(Path::new(LOG), OpenMode::ReadWrite).unwrap();
        file.set_len(4 * size + len).unwrap();
        let (log, recovery) = disk.try_open().unwrap();
        assert_eq!((log.log_end_offset(), recovery.bytes_truncated), (Offset(8), len));
    }
}

/// Returns the contents of `path`.
fn content(disk: &TestDisk, path: &str) -> Vec<u8> {
    crate::fs::read_file(&disk.mem, Path::new(path), 100_000).unwrap()
}

#[test]
fn corrupt_durable_data_fails_without_modifying_files() {
    for position in [0, 8, 16, 17, 23, 62, 80] {
        let (mut disk, size) = killed();
        overwrite(&disk, LOG, 2 * size + position, &[0xee]);
        let before = content(&disk, LOG);
        let names = disk.names();
        disk.durable_end = Offset(5);
        let error = disk.try_open().unwrap_err();
        assert!(matches!(error, OpenLogError::DurableDataCorrupt { durable_end: Offset(5), .. }));
        let text = error.to_string();
        assert!(text.contains(&format!("{LOG} is corrupt at position {}", 2 * size)), "{text}");
        assert!(text.contains("`barnabas storage repair /logs --dry-run`"), "{text}");
        assert_eq!((content(&disk, LOG), disk.names()), (before, names));
    }
}

#[test]
fn truncates_and_saves_hole_above_durable_end() {
    for position in [0, 8, 16, 17, 23, 62, 80] {
        let (mut disk, size) = killed();
        overwrite(&disk, LOG, 2 * size + position, &[0xee]);
        let before = content(&disk, LOG);
        disk.durable_end = Offset(4);
        let (log, recovery) = disk.try_open().unwrap();
        assert_eq!((log.log_end_offset(), log.size()), (Offset(4), 2 * size));
        assert_eq!((recovery.bytes_truncated, recovery.bytes_saved), (3 * size, 3 * size));
        assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(1));
        let kept = format!("{LOG}.cut-{}", 2 * size);
        // The saved bytes are durable, and restarts do not delete them.
        disk.mem.crash();
        let log = disk.open();
        log.close().unwrap();
        disk.open();
        assert_eq!(content(&disk, &kept), before[2 * size as usize..]);
    }
    // The leader epoch is the only field that no check covers.
    let (disk, size) = killed();
    overwrite(&disk, LOG, 2 * size + 12, &[0xee]);
    assert_eq!(disk.open().log_end_offset(), Offset(10));
}

#[test]
fn does_not_overwrite_earlier_saved_tail() {
    let (disk, size) = killed();
    let torn = |bytes: &[u8]| {
        overwrite(&disk, LOG, 5 * size, bytes);
        assert_eq!(disk.open().log_end_offset(), Offset(10));
    };
    torn(b"first");
    torn(b"second");
    // Simulate a crash between saving and truncating.
    torn(b"second");
    torn(&[b"third".as_slice(), &[0; 300]].concat());
    torn(&[0; 300]);
    let kept = |number: &str| content(&disk, &format!("{LOG}.cut-{}{number}", 5 * size));
    assert_eq!((kept(""), kept("-2")), (b"first".to_vec(), b"second".to_vec()));
    assert!(kept("-3").starts_with(b"third\0") && kept("-3").len() < 100);
    let count = || disk.names().iter().filter(|name| name.contains(".cut-")).count();
    assert_eq!(count(), 3, "a tail of zeros is not saved");
}

#[test]
fn truncates_torn_write_without_space_to_save_it() {
    let (disk, size) = killed();
    overwrite(&disk, LOG, 5 * size, b"torn");
    disk.faulty.add(FaultRule {
        path_contains: ".cut-".to_owned(),
        ..FaultRule::next(Op::Write, 1, Fault::NoSpace)
    });
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!(
        (log.log_end_offset(), recovery.bytes_truncated, recovery.bytes_saved),
        (Offset(10), 4, 0)
    );
    assert!(!disk.names().iter().any(|name| name.contains(".cut-")));
}

#[test]
fn rejects_corrupt_tail_below_durable_end() {
    let (mut disk, size) = killed();
    overwrite(&disk, LOG, 4 * size + 17, b"!!");
    disk.recovery_point = Offset(9);
    let error = disk.try_open().unwrap_err();
    assert!(
        matches!(error, OpenLogError::DurableDataCorrupt { durable_end: Offset(9), .. }),
        "{error}"
    );
    disk.recovery_point = Offset(8);
    disk.durable_end = Offset(9);
    let error = disk.try_open().unwrap_err();
    assert!(
        matches!(error, OpenLogError::DurableDataCorrupt { durable_end: Offset(9), .. }),
        "{error}"
    );
    disk.durable_end = Offset(8);
    assert_eq!(disk.open().log_end_offset(), Offset(8));
}

#[test]
fn a_log_shorter_than_its_recovery_point_is_rejected() {
    let (mut disk, size) = killed();
    disk.recovery_point = Offset(10);
    let file = disk.mem.open(Path::new(LOG), OpenMode::ReadWrite).unwrap();
    file.set_len(3 * size).unwrap();
    for clean in [false, true] {
        disk.clean = clean;
        let error = disk.try_open().unwrap_err();
        assert!(matches!(error, OpenLogError::DurableDataCorrupt { .. }), "{error}");
    }
    disk.mem.remove_file(Path::new(LOG)).unwrap();
    for clean in [false, true] {
        disk.clean = clean;
        let error = disk.try_open().unwrap_err();
        assert!(
            matches!(error, OpenLogError::NoSegments { durable_end: Offset(10), .. }),
            "{error}"
        );
        assert!(error.to_string().starts_with("/logs/topic-0 holds no segments"), "{error}");
    }
}

#[test]
fn only_segments_beyond_the_recovery_point_are_scanned() {
    let size = batch(2, 0).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for _ in 0..6 {
        append(&log, &batch(2, 0));
    }
    log.flush().unwrap();
    append(&log, &batch(2, 0));
    disk.recovery_point = log.recovery_point();
    assert_eq!(disk.recovery_point, Offset(12));
    let (log, recovery) = disk.try_open().unwrap();
    // The segment that ends at the recovery point was still active then, so its indexes must be rebuilt.
    assert_eq!(recovery.segments_scanned, 2);
    assert_eq!((log.segment_count(), log.log_end_offset()), (4, Offset(14)));
    // Corruption in a sealed segment is found only if that segment is scanned.
    overwrite(&disk, LOG, size as u64 + 70, b"!");
    assert!(disk.try_open().is_ok());
    disk.recovery_point = Offset(2);
    disk.durable_end = Offset(12);
    assert!(matches!(disk.try_open().unwrap_err(), OpenLogError::DurableDataCorrupt { .. }));
}

#[test]
fn truncation_removes_and_saves_later_segments() {
    let size = batch(2, 0).size();
    let four_segments = || {
        let disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
        let log = disk.create();
        for _ in 0..7 {
            append(&log, &batch(2, 0));
        }
        disk
    };
    let later =
        |disk: &TestDisk, base: i64| content(disk, &format!("/logs/topic-0/{base:020}.log"));
    let kept =
        |disk: &TestDisk, base: i64| content(disk, &format!("/logs/topic-0/{base:020}.log.cut-0"));

    let disk = four_segments();
    overwrite(&disk, LOG, size as u64 + 62, b"!");
    let before = [4, 8, 12].map(|base| later(&disk, base));
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!((log.log_end_offset(), log.segment_count()), (Offset(2), 1));
    assert_eq!(
        (recovery.bytes_truncated, recovery.bytes_saved),
        (6 * size as u64, 6 * size as u64)
    );
    assert_eq!([4, 8, 12].map(|base| kept(&disk, base)), before);

    // A power failure lost all of an unsynced segment, but the next one was written back.
    let disk = four_segments();
    let path = Path::new("/logs/topic-0/00000000000000000004.log");
    disk.mem.open(path, OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
    let before = later(&disk, 8);
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!((log.log_end_offset(), log.segment_count()), (Offset(4), 2));
    assert_eq!(recovery.bytes_truncated, 3 * size as u64);
    assert_eq!(kept(&disk, 8), before);
    assert_eq!(append(&log, &batch(1, 0)).base_offset, Offset(4));
    assert_eq!(batches(&disk.open(), 0), [0, 2, 4]);

    // An empty segment's base offset does not extend the log over lost records.
    let disk = four_segments();
    for base in [4, 8, 12] {
        let path = format!("/logs/topic-0/{base:020}.log");
        disk.mem.open(Path::new(&path), OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
    }
    let log = disk.open();
    assert_eq!(
        (log.log_end_offset(), log.segment_offsets()),
        (Offset(4), vec![Offset(0), Offset(4)])
    );
    assert!(!disk.names().iter().any(|name| name.contains(".cut-")));

    // Below the durable end offset, the same gap is an error.
    let mut disk = four_segments();
    disk.mem.open(path, OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
    disk.durable_end = Offset(6);
    let error = disk.try_open().unwrap_err();
    assert!(error.to_string().contains("it ends at offset 4, but the next segment is"), "{error}");
}

#[test]
fn leftovers_are_removed_and_an_unfinished_compaction_is_rejected() {
    let (disk, _) = killed();
    for name in [
        "00000000000000000000.log.deleted",
        "00000000000000000000.log.cleaned",
        "00000000000000000077.index",
        "leader-epoch-checkpoint.tmp",
        "partition.metadata",
    ] {
        crate::fs::replace_file(&disk.mem, &TestDisk::path().join(name), b"x").unwrap();
    }
    assert_eq!(disk.open().log_end_offset(), Offset(10));
    assert_eq!(
        disk.names(),
        [
            "00000000000000000000.log",
            "barnabas-leader-epochs",
            "leader-epoch-checkpoint",
            "partition.metadata"
        ]
    );
    crate::fs::replace_file(&disk.mem, &TestDisk::path().join("0.log.swap"), b"x").unwrap();
    assert!(matches!(disk.try_open().unwrap_err(), OpenLogError::UnfinishedCompaction { .. }));
}

#[test]
fn rebuilds_corrupt_snapshots_epochs_and_indexes() {
    let size = idempotent(1, 0, 2).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for number in 0..7 {
        append(&log, &idempotent(1, number * 2, 2));
    }
    let log = disk.restart(log);
    log.close().unwrap();
    for name in disk.names() {
        if !name.ends_with(".log") {
            let bytes = b"?".repeat(if name.ends_with("index") { 7 } else { 20 });
            crate::fs::replace_file(&disk.mem, &TestDisk::path().join(name), &bytes).unwrap();
        }
    }
    for clean in [false, true] {
        disk.clean = clean;
        let log = disk.open();
        assert_eq!(batches(&log, 0).len(), 7);
        assert!(append(&log, &idempotent(1, 12, 2)).duplicate);
        log.close().unwrap();
    }
}

#[test]
fn rejects_start_offset_beyond_end_after_clean_shutdown() {
    let (mut disk, _) = killed();
    let log = disk.open();
    let log = disk.restart(log);
    log.close().unwrap();
    disk.log_start_offset = Offset(50);
    disk.clean = true;
    let error = disk.try_open().unwrap_err();
    assert!(error.to_string().contains("starts at offset 50, but it ends at offset 10"), "{error}");
    disk.log_start_offset = Offset(0);
    assert_eq!(batches(&disk.open(), 0).len(), 5);
}

#[test]
fn recovery_scan_keeps_known_leader_epochs() {
    let (disk, _) = killed();
    let log = disk.open();
    log.become_leader(LeaderEpoch(9));
    log.flush().unwrap();
    let log = disk.open();
    assert_eq!(
        (log.epoch_for_offset(Offset(1)), log.epoch_for_offset(Offset(9))),
        (Some(LeaderEpoch(0)), Some(LeaderEpoch(4)))
    );
}

#[test]
fn rebuilds_lost_leader_epochs_after_clean_shutdown() {
    let (mut disk, _) = killed();
    let log = disk.open();
    let log = disk.restart(log);
    log.close().unwrap();
    disk.clean = true;
    overwrite(&disk, "/logs/topic-0/leader-epoch-checkpoint", 0, b"?");
    assert_eq!(disk.open().epoch_for_offset(Offset(3)), Some(LeaderEpoch(1)));
    disk.mem.remove_file(&TestDisk::path().join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(disk.open().epoch_for_offset(Offset(3)), Some(LeaderEpoch(1)));
}

#[test]
fn log_that_ends_before_its_start_offset_restarts_there() {
    let (mut disk, _) = killed();
    disk.log_start_offset = Offset(50);
    let log = disk.open();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(50), Offset(50)));
    assert_eq!(append(&log, &batch(1, 0)).base_offset, Offset(50));
}

/// The next recovery starts after the batches that these epochs came from.
#[test]
fn leader_epochs_found_by_a_recovery_survive_the_next_crash() {
    let (mut disk, _) = killed();
    let log = disk.open();
    disk.recovery_point = log.recovery_point();
    assert_eq!(disk.recovery_point, Offset(10));
    disk.mem.crash();
    assert_eq!(disk.open().end_offset_for_epoch(LeaderEpoch(2)).unwrap().end_offset, Offset(6));

    // If there is no space to write them, the recovery point stays behind.
    let (disk, _) = killed();
    disk.faulty.add(FaultRule {
        path_contains: "leader-epoch".to_owned(),
        ..FaultRule::next(Op::Write, 1, Fault::NoSpace)
    });
    assert_eq!(disk.open().recovery_point(), Offset(0));
}

#[test]
fn a_sealed_segment_becomes_active_on_a_full_disk() {
    // The other checksums are kept only if the file can be overwritten in place.
    for (failures, kept) in [(1, 1), (usize::MAX, 0)] {
        let disk = TestDisk::new();
        let log = disk.create();
        append(&log, &batch(10, 0));
        log.roll().unwrap();
        append(&log, &batch(2, 0));
        let mut checksums = SealedChecksums::default();
        for base in [0, 10] {
            checksums.set(format!("{base:020}.log"), FileChecksum { bytes: 1, crc: 0 });
        }
        checksums.write(&disk.mem, TestDisk::path()).unwrap();
        disk.faulty.add(FaultRule::next(Op::Write, failures, Fault::NoSpace));
        assert_eq!(disk.open().log_end_offset(), Offset(12));
        disk.mem.crash();
        let checksums = SealedChecksums::read(&disk.mem, TestDisk::path()).unwrap();
        let logs = checksums.iter().filter(|(name, _)| name.ends_with(".log"));
        assert_eq!(logs.count(), kept);
    }
}

#[test]
fn the_renames_of_a_recovery_use_the_reserve() {
    let reserve = Path::new("/logs/barnabas-reserve");
    // The first file belongs to an interrupted swap, and the second one is a segment after a gap.
    for name in ["00000000000000000000.log.swap", "00000000000000000020.log"] {
        let (disk, _) = killed();
        let records = crate::fs::read_file(&disk.mem, Path::new(LOG), u64::MAX).unwrap();
        crate::fs::replace_file(&disk.mem, &TestDisk::path().join(name), &records).unwrap();
        disk.mem.open(reserve, OpenMode::Create).unwrap();
        disk.faulty.add(FaultRule::next(Op::Rename, 1, Fault::NoSpace));
        assert_eq!(disk.open().log_end_offset(), Offset(10), "{name}");
        assert!(!disk.mem.exists(reserve).unwrap(), "{name}");
    }
}

#[test]
fn a_newer_format_fails_the_open_before_any_file_is_removed() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(4, 0));
    log.close().unwrap();
    let lines = "barnabas-start-offsets 2\n";
    let newer = format!("{lines}crc {:08x}\n", crc32c::crc32c(lines.as_bytes()));
    let temporary = TestDisk::path().join("unknown.tmp");
    crate::fs::replace_file(
        &disk.mem,
        &TestDisk::path().join(START_OFFSETS_FILE),
        newer.as_bytes(),
    )
    .unwrap();
    crate::fs::replace_file(&disk.mem, &temporary, b"1").unwrap();

    let error = disk.try_open().unwrap_err();
    assert!(matches!(error, OpenLogError::NewerFormat { version: 2, .. }), "{error}");
    assert!(disk.mem.exists(&temporary).unwrap());
}

#[test]
fn an_interrupted_swap_replaces_exactly_the_segments_that_it_covers() {
    let disk = TestDisk::with(|config| config.segment_bytes = batch(2, 0).size() as i32);
    let log = disk.create();
    for _ in 0..4 {
        append(&log, &batch(2, 0));
    }
    let merged = log.read_all(Offset(2), Offset(6));
    log.close().unwrap();
    let swap = TestDisk::path().join("00000000000000000002.log.swap");
    crate::fs::replace_file(&disk.mem, &swap, &merged).unwrap();
    let log = disk.open();
    assert_eq!(log.segment_offsets(), [0, 2, 6].map(Offset));
    assert_eq!(batches(&log, 0), [0, 2, 4, 6]);
}

/// Writes one record in each of the leader `epochs`, and closes the log.
fn write_epochs(disk: &TestDisk, epochs: &[i32]) {
    let log = disk.create();
    for &epoch in epochs {
        log.lead_alone(epoch)
            .append_as_leader(&batch(1, 0), LeaderEpoch(epoch), RequiredAcks::Leader, 0)
            .unwrap();
    }
    log.close().unwrap();
}

/// Opens the log and returns the leader epoch of each offset.
fn loaded_epochs(disk: &TestDisk) -> Vec<i32> {
    let log = crate::recovery::open(disk.context(), &disk.open_log()).unwrap().0;
    let epoch_of = |offset| LeaderEpoch::to_wire(log.epoch_for_offset(Offset(offset)));
    (0..log.log_end_offset().0).map(epoch_of).collect()
}

#[test]
fn a_scanned_batch_overrules_the_epoch_checkpoint_if_it_fits_between_its_neighbors() {
    for (in_batch, loaded) in [(1, 4), (3, 3), (5, 5), (7, 4), (6, 6), (2, 2)] {
        let disk = TestDisk::new();
        write_epochs(&disk, &[2, 4, 6]);
        overwrite(&disk, LOG, batch(1, 0).size() as u64 + 12, &i32::to_be_bytes(in_batch));
        assert_eq!(loaded_epochs(&disk), [2, loaded, 6], "{in_batch}");
    }
}

#[test]
fn the_last_batch_overrules_the_epoch_checkpoint_unless_its_epoch_is_impossible() {
    let high_bit = 1 << 24;
    let possible = [2, 7, 5 + high_bit].map(|epoch| (epoch, [epoch; 2]));
    // One flipped bit is the likelier explanation only if the copy confirms the checkpoint.
    let flipped = [5, 4 + high_bit / 2].map(|epoch| (epoch, [4, epoch]));
    let cases = [(1, [4; 2]), (4 + high_bit, [4; 2])].into_iter().chain(possible).chain(flipped);
    for (in_batch, loaded, has_copy) in
        cases.flat_map(|(it, [with, without])| [(it, with, true), (it, without, false)])
    {
        let mut disk = TestDisk::with(|config| config.segment_bytes = batch(1, 0).size() as i32);
        write_epochs(&disk, &[2, 4]);
        disk.recovery_point = Offset(2);
        disk.clean = true;
        if !has_copy {
            disk.mem.remove_file(Path::new("/logs/topic-0/barnabas-leader-epochs")).unwrap();
        }
        overwrite(&disk, "/logs/topic-0/00000000000000000001.log", 12, &i32::to_be_bytes(in_batch));
        assert_eq!(loaded_epochs(&disk), [2, loaded], "{in_batch}");
    }
}

#[test]
fn only_a_full_disk_postpones_writing_the_recovered_leader_epochs() {
    for (fault, expected) in [(Fault::NoSpace, Some(Offset(0))), (Fault::Io, None)] {
        let (disk, _) = killed();
        let rule = FaultRule::next(Op::Write, 1, fault);
        disk.faulty.add(FaultRule { path_contains: "leader-epoch".to_owned(), ..rule });
        assert_eq!(disk.try_open().ok().map(|(log, _)| log.recovery_point()), expected);
    }
}

#[test]
fn the_rebuilt_index_of_a_sealed_segment_is_durable() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(1, 0));
    log.roll().unwrap();
    append(&log, &batch(1, 0));
    log.close().unwrap();
    let index = LOG.replace(".log", ".timeindex");
    let expected = content(&disk, &index);
    disk.mem.remove_file(Path::new(&index)).unwrap();
    disk.open();
    disk.mem.crash();
    assert_eq!(content(&disk, &index), expected);
}
