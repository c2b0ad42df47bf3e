//! In-place repair of a replicated log from another replica.

use super::*;
use crate::files::names::{self, LOG_SUFFIX, OFFSET_INDEX_SUFFIX};
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};
use crate::fs::{read_file, replace_file};
use crate::log::LogJob;
use crate::log_state::stored_offsets::{START_OFFSETS_FILES, StoredOffsets};
use crate::repair;

/// Returns a replicated log with two batches in each of two segments.
fn replica(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    log.set_view(ReplicationView { is_replicated: true, ..log.view() });
    for timestamp in 0..4 {
        if timestamp == 2 {
            log.roll().unwrap();
        }
        append(&log, &batch(2, timestamp));
    }
    log.flush().unwrap();
    log
}

fn file_of(disk: &TestDisk, base: i64) -> Vec<u8> {
    read_file(&disk.mem, &names::path(TestDisk::path(), Offset(base), LOG_SUFFIX), 1 << 20).unwrap()
}

/// Flips a bit in the file that the log has open.
fn flip(disk: &TestDisk, base: i64, bit: usize) {
    let mut bytes = file_of(disk, base);
    bytes[bit / 8] ^= 1 << (bit % 8);
    let path = names::path(TestDisk::path(), Offset(base), LOG_SUFFIX);
    crate::fs::write_whole(&*disk.mem.open(&path, OpenMode::ReadWrite).unwrap(), &bytes).unwrap();
}

fn read_checked(log: &Log, offset: Offset) -> Bytes {
    let slices = repair::read_checked(log, offset, usize::MAX, Offset::MAX, true);
    slices.map(|slices| slices.to_bytes().unwrap()).unwrap_or_default()
}

/// Inspects and patches `log` for as long as `source` helps.
fn repair(log: &Arc<Log>, source: &Log) {
    for _ in 0..5 {
        repair::inspect(log).unwrap();
        for offset in repair::damaged_offsets(log) {
            let records = repair::read_for_patch(source, offset, usize::MAX).to_bytes().unwrap();
            repair::patch(LogJob(log), offset, &records).unwrap();
        }
    }
}

#[test]
fn every_flipped_bit_is_withheld_and_repaired() {
    let intact = TestDisk::new();
    let source = replica(&intact);
    let all = read_checked(&source, Offset::ZERO);
    for base in [0, 4] {
        for bit in 0..file_of(&intact, base).len() * 8 {
            let disk = TestDisk::new();
            let log = replica(&disk);
            flip(&disk, base, bit);
            let served = read_checked(&log, Offset::ZERO);
            assert!(served.len() < all.len() && all.starts_with(&served), "bit {bit} of {base}");
            assert!(repair::is_under_repair(&log), "bit {bit} of {base}");
            repair(&log, &source);
            assert!(!repair::is_under_repair(&log), "bit {bit} of {base}");
            assert_eq!(read_checked(&log, Offset::ZERO), all, "bit {bit} of {base}");
        }
    }
}

#[test]
fn a_batch_before_the_log_start_offset_is_repaired() {
    let intact = TestDisk::new();
    let source = replica(&intact);
    let disk = TestDisk::new();
    let log = replica(&disk);
    for replica in [&source, &log] {
        replica.delete_records_before(Offset(2)).unwrap();
    }
    flip(&disk, 0, 8 * 70);
    repair::suspect(&log, Offset::ZERO, Offset(1));
    repair(&log, &source);
    assert!(!repair::is_under_repair(&log));
    assert_eq!(file_of(&disk, 0), file_of(&intact, 0));
}

#[test]
fn reads_stop_before_a_damage_and_resume_after_it() {
    let disk = TestDisk::new();
    let log = replica(&disk);
    flip(&disk, 4, 8 * 70);
    repair::suspect(&log, Offset(4), Offset(5));
    repair::inspect(&log).unwrap();
    assert_eq!((batches(&log, 0), batches(&log, 6)), (vec![0, 2], vec![6]));
    assert!(log.read(Offset(5), usize::MAX, Offset::MAX, true).is_err());
}

#[test]
fn a_batch_of_another_leader_epoch_is_not_used() {
    let disk = TestDisk::new();
    let log = replica(&disk);
    let mut diverged = read_checked(&log, Offset::ZERO).to_vec();
    diverged[15] = 1;
    flip(&disk, 0, 8 * 70);
    let damaged = file_of(&disk, 0);
    repair::suspect(&log, Offset::ZERO, Offset(1));
    repair::inspect(&log).unwrap();
    assert!(!repair::patch(LogJob(&log), Offset::ZERO, &diverged.into()).unwrap());
    assert_eq!(file_of(&disk, 0), damaged);
}

#[test]
fn a_wrong_leader_epoch_checkpoint_is_rebuilt_instead_of_the_batches() {
    let mut disk = TestDisk::new();
    let intact = TestDisk::new();
    let log = replica(&disk);
    let source = replica(&intact);
    log.become_leader(LeaderEpoch(3));
    log.append_as_leader(&batch(1, 9), LeaderEpoch(3), RequiredAcks::Leader, 0).unwrap();
    log.close().unwrap();
    let path = TestDisk::path().join("leader-epoch-checkpoint");
    for (text, is_found_at_startup) in [("0\n1\n0 0\n", true), ("0\n2\n0 0\n3 6\n", false)] {
        crate::files::checkpoint::epochs::write(&disk.mem, &path, text.as_bytes(), replace_file)
            .unwrap();
        disk.recovery_point = log.recovery_point();
        disk.clean = true;
        let log = crate::recovery::open(disk.context(), &disk.open_log()).unwrap().0;
        log.set_view(ReplicationView { is_replicated: true, ..log.view() });
        repair::scrub_unsealed(&log, &|_| true).unwrap();
        assert_eq!(repair::is_under_repair(&log), !is_found_at_startup);
        repair(&log, &source);
        let epochs = [7, 8].map(|offset| log.epoch_for_offset(Offset(offset)).unwrap().0);
        assert_eq!((epochs, repair::is_under_repair(&log)), ([0, 3], false));
        log.close().unwrap();
    }
}

#[test]
fn no_flipped_bit_in_the_checkpoint_changes_a_leader_epoch() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    for epoch in [0, 2, 6] {
        log.lead_alone(epoch)
            .append_as_leader(&batch(4, 0), LeaderEpoch(epoch), RequiredAcks::Leader, 0)
            .unwrap();
    }
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let expected = Writer::lock(&log).epochs.clone();
    let path = TestDisk::path().join("leader-epoch-checkpoint");
    let intact = read_file(&disk.mem, &path, u64::MAX).unwrap();
    for bit in 0..intact.len() * 8 {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        replace_file(&disk.mem, &path, &bytes).unwrap();
        let log = crate::recovery::open(disk.context(), &disk.open_log()).unwrap().0;
        assert_eq!(Writer::lock(&log).epochs, expected, "bit {bit}");
        log.close().unwrap();
    }
}

/// A gap looks like a damaged base offset, but Kafka's compaction leaves it without any other trace.
#[test]
fn a_gap_alone_is_no_damage() {
    let disk = TestDisk::new();
    let intact = TestDisk::new();
    let all = read_checked(&replica(&intact), Offset::ZERO);
    let without_second = [&all[..all.len() / 4], &all[all.len() / 2..]].concat();
    disk.mem.create_dir_all(TestDisk::path()).unwrap();
    let path = names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX);
    replace_file(&disk.mem, &path, &without_second).unwrap();
    let log = disk.open();
    log.set_view(ReplicationView { is_replicated: true, ..log.view() });
    assert_eq!(read_checked(&log, Offset::ZERO).len(), all.len() / 4);
    repair::inspect(&log).unwrap();
    assert_eq!(repair::damaged_offsets(&log), []);
    assert_eq!(read_checked(&log, Offset::ZERO), without_second);
}

#[test]
fn producer_state_is_never_replayed_across_lost_batches() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    for sequence in 0..3 {
        log.roll().unwrap();
        append(&log, &idempotent(1, sequence, 1));
    }
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let mut checksums = SealedChecksums::default();
    for (name, checksum) in checksum_segment(&disk.mem, TestDisk::path(), Offset(1)).unwrap() {
        checksums.set(name, checksum);
    }
    checksums.write(&disk.mem, TestDisk::path()).unwrap();
    replace_file(&disk.mem, &names::path(TestDisk::path(), Offset(1), LOG_SUFFIX), b"").unwrap();
    assert_eq!(repair::damaged_offsets(&disk.open()), [Offset(1)]);

    disk.mem.remove_file(&names::path(TestDisk::path(), Offset(2), ".snapshot")).unwrap();
    assert!(disk.try_open().unwrap_err().is_damage());
    let open = OpenLogParams { clean_shutdown: false, ..disk.open_log() };
    let log =
        crate::recovery::salvage::open_truncated(&Arc::new(disk.context()), &open, false).unwrap();
    assert_eq!(log.log_end_offset(), Offset(1));
    assert!(disk.names().contains(&format!("{:020}.log.cut-0.damaged", 2)), "{:?}", disk.names());
}

#[test]
fn the_removal_offset_survives_damage_to_either_of_its_files() {
    let disk = TestDisk::new();
    replica(&disk).files().raise_removal_offset(Offset(6)).unwrap();
    let outdated = StoredOffsets { removal: Offset(2), ..StoredOffsets::NONE }.encode();
    for path in START_OFFSETS_FILES.map(|name| TestDisk::path().join(name)) {
        for damaged in [None, Some(&outdated[..]), Some(&outdated[..9])] {
            match damaged {
                Some(bytes) => replace_file(&disk.mem, &path, bytes).unwrap(),
                None => disk.mem.remove_file(&path).unwrap(),
            }
            assert_eq!(disk.open().removal_offset(), Offset(6), "{path:?}: {damaged:?}");
        }
    }
}

#[test]
fn a_flipped_bit_in_an_offset_index_skips_no_record() {
    let disk = TestDisk::new();
    let log = disk.create();
    for timestamp in 0..20 {
        append(&log, &batch(1, timestamp));
    }
    log.roll().unwrap();
    log.flush().unwrap();
    let path = names::path(TestDisk::path(), Offset::ZERO, OFFSET_INDEX_SUFFIX);
    let intact = read_file(&disk.mem, &path, 1 << 20).unwrap();
    let file = disk.mem.open(&path, OpenMode::ReadWrite).unwrap();
    assert!(intact.len() >= 24);
    for bit in 0..intact.len() * 8 {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        crate::fs::write_whole(&*file, &bytes).unwrap();
        for offset in 0..20 {
            // A position inside a batch is an error.
            if let Ok(slices) = log.read(Offset(offset), 1, Offset::MAX, true) {
                let first = split_batches(slices.to_bytes().unwrap()).next();
                let first = first.map(|batch| batch.unwrap().header().base_offset);
                assert_eq!(first, Some(offset), "bit {bit}");
            }
        }
    }
}

#[test]
fn producer_state_is_never_read_from_a_damaged_batch() {
    let mut disk = TestDisk::new();
    let intact = TestDisk::new();
    let [log, source] = [&disk, &intact].map(|disk| {
        let log = disk.create();
        log.set_view(ReplicationView { is_replicated: true, ..log.view() });
        for sequence in 0..3 {
            append(&log, &idempotent(1, sequence, 1));
        }
        log.flush().unwrap();
        log
    });
    let sequence_bit = 8 * 56;
    flip(&disk, 0, sequence_bit);
    disk.recovery_point = log.recovery_point();
    assert!(disk.try_open().unwrap_err().is_damage());

    log.force_truncate_to(1).unwrap_err();
    repair(&log, &source);
    log.force_truncate_to(1).unwrap();
    assert_eq!(append(&log, &idempotent(1, 0, 1)).base_offset, Offset::ZERO, "a retry");
}

#[test]
fn the_indexes_reveal_the_lost_batches_of_a_segment_without_a_checksum() {
    let disk = TestDisk::new();
    let intact = TestDisk::new();
    let source = replica(&intact);
    replica(&disk).close().unwrap();
    let bytes = file_of(&disk, 0);
    let path = names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX);
    replace_file(&disk.mem, &path, &bytes[..bytes.len() / 2]).unwrap();
    let log = TestDisk { recovery_point: Offset(8), clean: true, ..disk }.open();
    log.set_view(ReplicationView { is_replicated: true, ..log.view() });
    assert_eq!(read_checked(&log, Offset::ZERO).len(), bytes.len() / 2);
    repair(&log, &source);
    assert_eq!(read_checked(&log, Offset::ZERO), read_checked(&source, Offset::ZERO));
}

pub(super) fn record_checksums(disk: &TestDisk, bases: &[i64]) {
    let mut checksums = SealedChecksums::default();
    for base in bases {
        let computed = checksum_segment(&disk.mem, TestDisk::path(), Offset(*base)).unwrap();
        computed.into_iter().for_each(|(name, checksum)| checksums.set(name, checksum));
    }
    checksums.write(&disk.mem, TestDisk::path()).unwrap();
}

#[test]
fn a_bad_block_is_repaired_even_if_the_log_is_compacted() {
    let intact = TestDisk::new();
    let source = replica(&intact);
    for is_compacted in [false, true] {
        let disk = TestDisk::new();
        let log = replica(&disk);
        if is_compacted {
            log.mark_compacted();
        }
        record_checksums(&disk, &[0]);
        disk.mem.break_block(&names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX), 0);
        assert!(read_checked(&log, Offset::ZERO).is_empty() && repair::is_under_repair(&log));
        repair(&log, &source);
        assert!(!repair::is_under_repair(&log), "compacted: {is_compacted}");
        assert_eq!(file_of(&disk, 0), file_of(&intact, 0));
    }
}

#[test]
fn a_scrub_ends_damage_that_has_disappeared() {
    let disk = TestDisk::new();
    let log = replica(&disk);
    for expected in [&[Offset(4)][..], &[]] {
        flip(&disk, 4, 8 * 70);
        repair::scrub_unsealed(&log, &|_| true).unwrap();
        repair::inspect(&log).unwrap();
        assert_eq!(repair::damaged_offsets(&log), expected);
    }
}

#[test]
fn a_truncation_at_a_lost_segment_keeps_its_compacted_predecessor() {
    let mut disk = TestDisk::new();
    let log = replica(&disk);
    log.roll().unwrap();
    append(&log, &batch(2, 4));
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let path = |base| names::path(TestDisk::path(), Offset(base), LOG_SUFFIX);
    let first = file_of(&disk, 0);
    let compacted = &first[first.len() / 2..];
    replace_file(&disk.mem, &path(0), compacted).unwrap();
    record_checksums(&disk, &[0, 4]);
    disk.mem.remove_file(&path(4)).unwrap();
    let open = OpenLogParams { clean_shutdown: false, ..disk.open_log() };
    let log =
        crate::recovery::salvage::open_truncated(&Arc::new(disk.context()), &open, false).unwrap();
    assert_eq!((log.log_end_offset(), &file_of(&disk, 0)[..]), (Offset(4), compacted));
}

#[test]
fn a_damaged_header_does_not_stop_the_retention_of_a_sole_replica() {
    let mut disk = TestDisk::with(|config| config.retention_ms = 1000);
    let log = replica(&disk);
    // This is the magic byte of the second batch, which is read to find the largest timestamp.
    flip(&disk, 0, (batch(2, 0).size() + 16) * 8);
    let log = disk.restart(log);
    log.set_committed(CommitLimit::SoleReplica);
    assert_eq!(crate::retention::delete_old_segments(&log, i64::MAX / 2).unwrap(), 2);
}

#[test]
fn a_deleted_segment_of_a_sole_replica_is_not_reported_as_repaired() {
    let disk = TestDisk::new();
    let log = replica(&disk);
    log.set_view(ReplicationView::default());
    record_checksums(&disk, &[0]);
    assert!(!read_checked(&log, Offset::ZERO).is_empty(), "the log keeps the file open");
    disk.mem.remove_file(&names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX)).unwrap();
    repair::suspect(&log, Offset::ZERO, Offset(1));
    assert_eq!(repair::inspect(&log).unwrap(), repair::Repaired::default());
    assert_eq!(repair::damaged_offsets(&log), [Offset::ZERO]);
}
