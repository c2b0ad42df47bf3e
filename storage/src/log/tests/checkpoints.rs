//! Tests of checkpointing a running log and recovering from the checkpoint.

use std::io::IoSlice;

use super::*;
use crate::fs::{OpenMode, PowerFailure, read_file, write_all_at};
use crate::{checkpoint, timestamps};

const LOG: &str = "/logs/topic-0/00000000000000000000.log";
const SAVED: &str = "/logs/topic-0/barnabas-active";

fn overwrite(disk: &TestDisk, path: &str, position: u64, bytes: &[u8]) {
    let file = disk.mem.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    write_all_at(&*file, &mut [IoSlice::new(bytes)], position).unwrap();
}

/// Builds a checkpointed log, large enough to save its indexes, with two later batches and an unclean shutdown. Returns
/// the offset of the checkpoint.
fn checkpointed() -> (TestDisk, i64) {
    let mut disk = TestDisk::new();
    let log = disk.create();
    append(&log, &idempotent(1, 0, 2));
    append(&log, &idempotent(1, 2, 2));
    for number in 0..4 {
        append(&log, &batch(20_000, number));
    }
    checkpoint::checkpoint(&log).unwrap();
    let offset = log.log_end_offset();
    assert_eq!((log.recovery_point(), log.durable_end()), (offset, offset));
    disk.recovery_point = offset;
    append(&log, &batch(3, 1_000_000));
    append(&log, &idempotent(2, 0, 3));
    (disk, offset.0)
}

/// Checks lookups by offset and timestamp, the producer state and further appends.
fn check(log: &Arc<Log>, offset: i64) {
    assert_eq!(log.log_end_offset(), Offset(offset + 6));
    for from in [offset - 30_000, offset - 1, offset, offset + 2] {
        assert!(batches(log, from).last().is_some_and(|last| *last == offset + 3), "{from}");
    }
    let found = timestamps::offset_for_timestamp(log, 1_000_001).unwrap().unwrap();
    assert_eq!(found.offset, Offset(offset + 1));
    assert!(append(log, &idempotent(1, 2, 2)).duplicate);
    assert!(append(log, &idempotent(2, 0, 3)).duplicate);
    assert_eq!(append(log, &idempotent(2, 3, 1)).base_offset, Offset(offset + 6));
}

#[test]
fn recovery_scans_only_after_checkpoint() {
    let (disk, offset) = checkpointed();
    // Corrupt the checkpointed part, which a scan would detect.
    let third = 2 * idempotent(1, 0, 2).size() as u64;
    overwrite(&disk, LOG, third, &[0xff; 100]);
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!((recovery.segments_scanned, recovery.bytes_truncated), (1, 0));
    assert_eq!(log.log_end_offset(), Offset(offset + 6));
    assert_eq!(log.active_producers().unwrap().len(), 2);
    assert_eq!(batches(&log, offset), [offset, offset + 3]);
    // Without the saved indexes, the scan detects it.
    disk.mem.remove_file(Path::new(SAVED)).unwrap();
    assert!(matches!(disk.try_open(), Err(OpenLogError::DurableDataCorrupt { .. })));
}

#[test]
fn recovery_from_checkpoint_matches_full_scan() {
    let (disk, offset) = checkpointed();
    check(&disk.open(), offset);
    let (disk, offset) = checkpointed();
    disk.mem.remove_file(Path::new(SAVED)).unwrap();
    check(&disk.open(), offset);
}

#[test]
fn ignores_corrupt_saved_indexes() {
    let (disk, _) = checkpointed();
    let good = read_file(&disk.mem, Path::new(SAVED), 1 << 20).unwrap();
    for position in (0..good.len()).step_by(good.len() / 50) {
        let (disk, offset) = checkpointed();
        overwrite(&disk, SAVED, position as u64, &[good[position] ^ 0x10]);
        let log = disk.open();
        assert_eq!(
            (log.log_end_offset(), batches(&log, offset)),
            (Offset(offset + 6), vec![offset, offset + 3])
        );
    }
    for seed in 0..20 {
        let (disk, offset) = checkpointed();
        disk.mem.cut_power(PowerFailure::AnyOrder, seed);
        assert!(disk.open().log_end_offset() >= Offset(offset), "{seed}");
    }
    // A well-formed file from another log, whose positions do not match the batches.
    let (mut disk, offset) = checkpointed();
    disk.recovery_point = Offset(0);
    let other = TestDisk::new();
    let log = other.create();
    for number in 0..3 {
        append(&log, &batch(20_000, number));
    }
    checkpoint::checkpoint(&log).unwrap();
    let foreign = read_file(&other.mem, Path::new(SAVED), 1 << 20).unwrap();
    let file = disk.mem.open(Path::new(SAVED), OpenMode::ReadWrite).unwrap();
    file.set_len(foreign.len() as u64).unwrap();
    overwrite(&disk, SAVED, 0, &foreign);
    assert_eq!(disk.open().log_end_offset(), Offset(offset + 6));
}

#[test]
fn truncation_deletes_saved_indexes() {
    let (disk, offset) = checkpointed();
    let log = disk.open();
    assert!(disk.names().contains(&"barnabas-active".to_owned()));
    log.force_truncate_to(offset - 1).unwrap();
    assert!(!disk.names().contains(&"barnabas-active".to_owned()));
    // A truncation also deletes the file after a later checkpoint.
    checkpoint::checkpoint(&log).unwrap();
    log.force_truncate_fully(7).unwrap();
    assert!(!disk.names().contains(&"barnabas-active".to_owned()));
}

#[test]
fn old_snapshots_of_checkpoints_are_removed() {
    let disk = TestDisk::new();
    let log = disk.create();
    for number in 0..3 {
        for _ in 0..3 {
            append(&log, &batch(20_000, number));
        }
        checkpoint::checkpoint(&log).unwrap();
        let snapshots = disk.names().into_iter().filter(|name| name.ends_with(".snapshot"));
        assert_eq!(
            snapshots.collect::<Vec<_>>(),
            [format!("{:020}.snapshot", log.log_end_offset())]
        );
    }
    // A small append does not save the indexes again.
    append(&log, &batch(3, 0));
    let before = read_file(&disk.mem, Path::new(SAVED), 1 << 20).unwrap();
    checkpoint::checkpoint(&log).unwrap();
    assert_eq!(log.recovery_point(), log.log_end_offset());
    assert_eq!(read_file(&disk.mem, Path::new(SAVED), 1 << 20).unwrap(), before);
}

#[test]
fn epoch_is_persisted_with_its_first_record() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    let written = |disk: &TestDisk| {
        let path = TestDisk::path().join("leader-epoch-checkpoint");
        String::from_utf8(read_file(&disk.mem, &path, 1000).unwrap()).unwrap()
    };
    log.lead_alone(3)
        .append_as_leader(&batch(2, 1), LeaderEpoch(3), RequiredAcks::Leader, 0)
        .unwrap();
    log.flush().unwrap();
    log.become_leader(LeaderEpoch(7));
    log.flush().unwrap();
    assert_eq!(written(&disk), "0\n1\n3 0\n");
    assert_eq!(log.latest_epoch().map(|latest| latest.start_offset), Some(Offset(2)));
    log.lead_alone(7)
        .append_as_leader(&batch(1, 2), LeaderEpoch(7), RequiredAcks::Leader, 0)
        .unwrap();
    log.become_leader(LeaderEpoch(8));
    log.flush().unwrap();
    assert_eq!(written(&disk), "0\n2\n3 0\n7 2\n");
    let log = disk.restart(log);
    assert_eq!(
        log.latest_epoch().map(|latest| (latest.epoch, latest.start_offset)),
        Some((LeaderEpoch(7), Offset(2)))
    );
}

/// The epoch then starts at the log end offset, as if it had no records yet.
#[test]
fn emptied_epoch_is_persisted_with_its_next_record() {
    let mut disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(1, 1));
    log.roll().unwrap();
    log.delete_records_before(Offset(1)).unwrap();
    log.flush().unwrap();
    let epoch = log.latest_epoch().unwrap().epoch;
    append(&log, &batch(1, 2));
    let log = disk.restart(log);
    assert_eq!(log.epoch_for_offset(Offset(1)), Some(epoch));
}

#[test]
fn a_small_log_without_producers_is_closed_without_a_snapshot() {
    let snapshots = |disk: &TestDisk| {
        disk.names().into_iter().filter(|name| name.ends_with(".snapshot")).collect::<Vec<_>>()
    };
    let mut disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(3, 1));
    let log = disk.restart(log);
    assert_eq!(snapshots(&disk), Vec::<String>::new());
    append(&log, &idempotent(1, 0, 2));
    let log = disk.restart(log);
    assert_eq!(snapshots(&disk), ["00000000000000000005.snapshot"]);
    assert!(append(&log, &idempotent(1, 0, 2)).duplicate);
    // A large log gets a snapshot, because replaying it would slow down startup.
    let mut disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(20_000, 1));
    drop(disk.restart(log));
    assert_eq!(snapshots(&disk), ["00000000000000020000.snapshot"]);
}

/// The batches are large enough for the checkpoint to save the indexes.
fn checkpoint_three_large_batches(log: &Arc<Log>) {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(&vec![1; 600_000]), &[]).unwrap();
    let large = build(builder, 0, 0);
    for _ in 0..3 {
        append(log, &large);
    }
    checkpoint::checkpoint(log).unwrap();
}

#[test]
fn saved_indexes_advance_a_recovery_point_in_an_earlier_segment() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(1, 0));
    log.roll().unwrap();
    checkpoint_three_large_batches(&log);
    let (log, recovery) = disk.try_open().unwrap();
    assert_eq!(recovery, LogRecovery { segments_scanned: 1, ..LogRecovery::default() });
    assert_eq!(log.log_end_offset(), Offset(4));
}

#[test]
fn lost_leader_epochs_are_rebuilt_from_the_batches_before_the_saved_indexes() {
    let disk = TestDisk::new();
    let log = disk.create();
    checkpoint_three_large_batches(&log);
    append(&log, &batch(1, 0));
    disk.mem.remove_file(&TestDisk::path().join("leader-epoch-checkpoint")).unwrap();
    assert_eq!(disk.open().latest_epoch().unwrap().start_offset, Offset(0));
}
