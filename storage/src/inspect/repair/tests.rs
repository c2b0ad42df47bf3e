//! Tests of planning and applying repairs on the in-memory file system.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Waker;

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};

use super::*;
use crate::append_rules::RequiredAcks;
use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::{DataDirs, DataDirsConfig};
use crate::fs::{Fault, FaultRule, FaultyFs, MemFs, Op, OpenMode, PowerFailure, read_file};
use crate::fs::{remove_if_exists, replace_file};
use crate::inspect::verify::{VerifyOptions, verify};
use crate::journal::{Journal, PartitionKey};
use crate::{Log, LogConfig, LogManager, LogManagerConfig, Placement, RecoveryReport, repair};

const PARTITION_DIR: &str = "/logs/orders-0";
const SECOND: &str = "/logs/orders-0/00000000000000000008.log";

fn start(fs: &Arc<dyn Fs>) -> (Arc<LogManager>, RecoveryReport) {
    let dirs = DataDirsConfig {
        log_dirs: vec!["/logs".into()],
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    };
    let data_dirs = DataDirs::open(&dirs, &**fs).unwrap();
    fs.create_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
    LogManager::open(LogManagerConfig::default(), data_dirs, Arc::clone(fs), 0, &|_| {}).unwrap()
}

fn log(manager: &Arc<LogManager>) -> Arc<Log> {
    let partition = TopicPartition::new("orders", 0);
    let config = LogConfig { index_interval_bytes: 100, ..LogConfig::default() };
    manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any).unwrap().lead_alone(0)
}

fn append(log: &Arc<Log>, records: usize) -> i64 {
    let mut batch = BatchBuilder::new();
    for at in 0..records {
        batch.append(at as i64, None, Some(b"some value"), &[]).unwrap();
    }
    let batch = ValidatedBatch::internal(&batch.build().unwrap()).unwrap();
    log.lead_alone(0)
        .append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::All, 0)
        .unwrap()
        .base_offset
        .0
}

/// Returns a cleanly shut down log with three segments of four batches of two records.
fn stopped() -> (MemFs, Arc<dyn Fs>) {
    let mem = MemFs::new();
    let fs: Arc<dyn Fs> = Arc::new(mem.clone());
    let (manager, _) = start(&fs);
    let log = log(&manager);
    for number in 0..12 {
        if number % 4 == 0 {
            log.roll().unwrap();
        }
        append(&log, 2);
    }
    assert!(manager.close(1));
    drop((log, manager));
    mem.sync_dir(Path::new("/")).unwrap();
    (mem, fs)
}

fn size_of_batch(mem: &MemFs) -> u64 {
    mem.metadata(Path::new(SECOND)).unwrap().len / 4
}

fn content(mem: &MemFs, path: &str) -> Vec<u8> {
    read_file(mem, Path::new(path), 1 << 20).unwrap()
}

fn overwrite(mem: &MemFs, path: &str, position: u64, bytes: &[u8]) {
    let file = mem.open(Path::new(path), OpenMode::ReadWrite).unwrap();
    file.write_at(&[IoSlice::new(bytes)], position).unwrap();
    file.sync_data().unwrap();
}

/// Returns all files below the log directory except the lock file.
fn all_files(mem: &MemFs) -> Vec<(PathBuf, Vec<u8>)> {
    let mut all = Vec::new();
    for dir in ["/logs", PARTITION_DIR] {
        for entry in mem.list(Path::new(dir)).unwrap() {
            if !entry.is_dir && entry.name != ".lock" {
                let path = Path::new(dir).join(entry.name);
                let bytes = read_file(mem, &path, u64::MAX).unwrap();
                all.push((path, bytes));
            }
        }
    }
    all
}

fn plan(fs: &Arc<dyn Fs>) -> Repair {
    Repair::plan(fs, Path::new("/logs")).unwrap()
}

fn apply(repair: &Repair) -> Vec<PathBuf> {
    let mut saved = Vec::new();
    repair.apply(&mut |_, files| saved.extend_from_slice(files)).unwrap();
    saved
}

/// Corrupts the second batch of the second segment.
fn corrupt(mem: &MemFs) -> u64 {
    let position = size_of_batch(mem);
    overwrite(mem, SECOND, position + 70, b"!");
    position
}

#[test]
fn intact_directory_needs_no_repair() {
    let (mem, fs) = stopped();
    let before = all_files(&mem);
    let repair = plan(&fs);
    assert!(repair.is_empty() && repair.unrepaired.is_empty());
    assert!(apply(&repair).is_empty());
    assert_eq!(all_files(&mem), before);
}

#[test]
fn truncates_corrupt_log_and_saves_removed_bytes() {
    let (mem, fs) = stopped();
    let third = "/logs/orders-0/00000000000000000016.log";
    let position = corrupt(&mem);
    let second = content(&mem, SECOND);
    let last = content(&mem, third);
    let before = all_files(&mem);

    let repair = plan(&fs);
    assert_eq!(all_files(&mem), before, "a plan changes nothing");
    let [partition] = repair.partitions.as_slice() else { panic!() };
    let Some(LogRepair::Truncate(truncation)) = &partition.log else { panic!() };
    assert_eq!(
        (truncation.offset, truncation.lost.clone(), truncation.position),
        (Offset(10), Offset(10)..Offset(24), position)
    );
    assert_eq!(
        (truncation.segment.as_path(), &*truncation.later),
        (Path::new(SECOND), &[PathBuf::from(third)][..])
    );
    assert_eq!(truncation.bytes, 7 * position);

    let saved = apply(&repair);
    drop(repair);
    let expected = [format!("{SECOND}.cut-{position}"), format!("{third}.cut-0")];
    assert_eq!(saved, expected.clone().map(PathBuf::from));
    mem.crash();
    assert_eq!(content(&mem, &expected[0]), second[position as usize..]);
    assert_eq!(content(&mem, &expected[1]), last);

    // The crash has emptied snapshots, which are not synced.
    assert!(plan(&fs).partitions.iter().all(|partition| partition.log.is_none()));
    let (manager, report) = start(&fs);
    assert!(report.failed.is_empty(), "{report:?}");
    let log = log(&manager);
    assert_eq!((log.log_start_offset().0, log.log_end_offset().0), (0, 10));
    assert_eq!(append(&log, 1), 10);
    log.flush().unwrap();
    assert!(manager.close(2));
    drop((log, manager));
    assert!(plan(&fs).is_empty());
}

#[test]
fn accepts_loss_in_short_or_empty_log() {
    // Truncate at a batch boundary: no batch is corrupt, but the log ends below its recovery point.
    let (mem, fs) = stopped();
    let last = Path::new("/logs/orders-0/00000000000000000016.log");
    let short = 2 * size_of_batch(&mem);
    let file = mem.open(last, OpenMode::ReadWrite).unwrap();
    file.set_len(short).unwrap();
    file.sync_data().unwrap();
    mem.remove_file(Path::new("/logs/.kafka_cleanshutdown")).unwrap();
    let (manager, report) = start(&fs);
    assert!(report.failed[0].1.reason.contains("the log ends at offset 20"), "{report:?}");
    drop(manager);
    let repair = plan(&fs);
    assert_eq!(
        repair.partitions[0].log,
        Some(LogRepair::AcceptLoss { end: Offset(20), lost: Offset(20)..Offset(24) })
    );
    apply(&repair);
    drop(repair);
    let (manager, _) = start(&fs);
    assert_eq!(log(&manager).log_end_offset(), Offset(20));
    drop(manager);

    let (mem, fs) = stopped();
    for name in mem.list(Path::new(PARTITION_DIR)).unwrap() {
        if name.name.starts_with("0000") {
            mem.remove_file(&Path::new(PARTITION_DIR).join(name.name)).unwrap();
        }
    }
    let (manager, report) = start(&fs);
    assert!(report.failed[0].1.reason.contains("holds no segments"), "{report:?}");
    drop(manager);
    let repair = plan(&fs);
    let loss = LogRepair::AcceptLoss { end: Offset(0), lost: Offset(0)..Offset(24) };
    assert_eq!(repair.partitions[0].log, Some(loss));
    apply(&repair);
    drop(repair);
    mem.crash();
    let (manager, _) = start(&fs);
    let log = log(&manager);
    assert_eq!((log.log_start_offset().0, append(&log, 1)), (0, 0));
}

#[test]
fn deletes_corrupt_derived_files() {
    let (mem, fs) = stopped();
    for name in ["00000000000000000000.index", "00000000000000000008.timeindex"] {
        overwrite(&mem, &format!("{PARTITION_DIR}/{name}"), 0, &[0xff; 8]);
    }
    for name in ["00000000000000000016.snapshot", "leader-epoch-checkpoint", "partition.metadata"] {
        overwrite(&mem, &format!("{PARTITION_DIR}/{name}"), 0, b"?????");
    }
    let repair = plan(&fs);
    let names: Vec<_> =
        repair.partitions[0].files.iter().map(|file| file.path.file_name().unwrap()).collect();
    assert_eq!(names.len(), 5, "{names:?}");
    assert_eq!(repair.partitions[0].log, None);
    apply(&repair);
    drop(repair);
    let (manager, report) = start(&fs);
    assert!(report.failed.is_empty());
    let log = log(&manager);
    assert_eq!((log.log_end_offset().0, log.latest_epoch().unwrap().epoch.0), (24, 0));
    assert!(manager.close(2));
    drop((log, manager));
    let after = plan(&fs).partitions;
    assert!(after.is_empty(), "{after:?}");
}

#[test]
fn does_not_truncate_without_space_for_removed_bytes() {
    let (mem, _) = stopped();
    corrupt(&mem);
    let before = content(&mem, SECOND);
    let faulty = FaultyFs::new(Arc::new(mem.clone()));
    let fs: Arc<dyn Fs> = Arc::new(faulty.clone());
    faulty.add(FaultRule {
        path_contains: ".cut-".to_owned(),
        ..FaultRule::next(Op::Write, 1, Fault::NoSpace)
    });
    let error = plan(&fs).apply(&mut |_, _| panic!("no partition should be repaired")).unwrap_err();
    assert!(matches!(error, RepairError::NoSpace(_)), "{error}");
    assert_eq!(content(&mem, SECOND), before);
    faulty.heal();
    assert_eq!(apply(&plan(&fs)).len(), 2);
}

#[test]
fn interrupted_repair_can_be_resumed() {
    let mut faults = 0;
    for op in [Op::Open, Op::Write, Op::SyncData, Op::SyncDir, Op::SetLen, Op::Rename, Op::Remove] {
        for skip in 0.. {
            let (mem, _) = stopped();
            let position = corrupt(&mem) as usize;
            let second = content(&mem, SECOND);
            let faulty = FaultyFs::new(Arc::new(mem.clone()));
            let fs: Arc<dyn Fs> = Arc::new(faulty.clone());
            let repair = plan(&fs);
            faulty.add(FaultRule { skip, ..FaultRule::next(op, 1, Fault::Io) });
            let failed = repair.apply(&mut |_, _| {}).is_err();
            drop(repair);
            faulty.heal();
            mem.cut_power(PowerFailure::AnyOrder, skip as u64);
            apply(&plan(&fs));
            let (manager, report) = start(&fs);
            assert!(report.failed.is_empty(), "{op:?} {skip}: {report:?}");
            assert_eq!(log(&manager).log_end_offset(), Offset(10), "{op:?} {skip}");
            let saved = all_files(&mem).into_iter().any(|(path, bytes)| {
                path.to_string_lossy().contains(".cut-") && bytes == second[position..]
            });
            assert!(saved, "{op:?} {skip}");
            if !failed {
                break;
            }
            faults += 1;
        }
    }
    assert!(faults > 15, "{faults}");
}

#[test]
fn rejects_path_that_is_not_a_log_directory() {
    let (_, fs) = stopped();
    let error = Repair::plan(&fs, Path::new(PARTITION_DIR)).unwrap_err();
    assert!(error.to_string().contains("is not a log directory"), "{error}");
}

#[test]
fn accepts_a_sealed_segment_that_has_lost_whole_batches() {
    use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};

    let (mem, fs) = stopped();
    let dir = Path::new(PARTITION_DIR);
    let mut checksums = SealedChecksums::default();
    for (name, checksum) in checksum_segment(&mem, dir, Offset(8)).unwrap() {
        checksums.set(name, checksum);
    }
    checksums.write(&mem, dir).unwrap();
    mem.open(Path::new(SECOND), OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
    let repair = plan(&fs);
    assert_eq!(repair.unrepaired, []);
    apply(&repair);
    drop(repair);
    let (manager, report) = start(&fs);
    assert!(report.failed.is_empty(), "{report:?}");
    let log = log(&manager);
    repair::inspect(&log).unwrap();
    assert_eq!((repair::damaged_offsets(&log), log.log_end_offset()), (vec![], Offset(24)));
}

#[test]
fn damage_to_deleted_records_costs_no_other_record() {
    for op in [Op::Open, Op::Write, Op::SyncData, Op::SyncDir, Op::Rename, Op::Remove] {
        // The damaged batch is followed by a deleted batch, by a live one, or by the next segment.
        for (batch, log_start) in [(1, 15), (1, 12), (3, 16)] {
            for skip in 0.. {
                let (mem, _) = stopped();
                let faulty = FaultyFs::new(Arc::new(mem.clone()));
                let fs: Arc<dyn Fs> = Arc::new(faulty.clone());
                let (manager, _) = start(&fs);
                log(&manager).delete_records_before(Offset(log_start)).unwrap();
                assert!(manager.close(2));
                drop(manager);
                overwrite(&mem, SECOND, batch * size_of_batch(&mem) + 70, b"!");

                let repair = plan(&fs);
                faulty.add(FaultRule { skip, ..FaultRule::next(op, 1, Fault::Io) });
                let failed = repair.apply(&mut |_, _| {}).is_err();
                drop(repair);
                faulty.heal();
                mem.cut_power(PowerFailure::AnyOrder, skip as u64);
                apply(&plan(&fs));

                let case = format!("{op:?} {skip} {log_start}");
                let (manager, report) = start(&fs);
                assert!(report.failed.is_empty(), "{case}: {report:?}");
                let log = log(&manager);
                assert_eq!(
                    (log.log_start_offset().0, log.log_end_offset().0),
                    (log_start, 24),
                    "{case}"
                );
                let read = log.read(Offset(log_start), usize::MAX, Offset::MAX, true).unwrap();
                assert_eq!(
                    read.len() as i64 / size_of_last_batch(&mem),
                    12 - log_start / 2,
                    "{case}"
                );
                assert!(manager.close(3));
                drop((log, manager));
                if !failed {
                    let again = plan(&fs);
                    assert!(again.partitions.iter().all(|it| it.log.is_none()), "{case}");
                    assert_eq!(again.unrepaired, [], "{case}");
                    break;
                }
            }
        }
    }
}

fn size_of_last_batch(mem: &MemFs) -> i64 {
    content(mem, "/logs/orders-0/00000000000000000016.log").len() as i64 / 4
}

#[test]
fn a_stale_batch_after_the_damage_does_not_pass_for_the_start_of_the_log() {
    let (mem, fs) = stopped();
    let (manager, _) = start(&fs);
    log(&manager).delete_records_before(Offset(10)).unwrap();
    assert!(manager.close(2));
    drop(manager);
    let size = size_of_batch(&mem);
    let stale = content(&mem, SECOND)[size as usize..2 * size as usize].to_vec();
    overwrite(&mem, SECOND, 2 * size + 70, b"!");
    overwrite(&mem, SECOND, 3 * size, &stale);
    assert!(matches!(plan(&fs).partitions[0].log, Some(LogRepair::Truncate(_))));
}

#[test]
fn removes_a_last_batch_with_a_damaged_offset_from_a_compacted_log() {
    for failed_starts in 0..3 {
        let (mem, fs) = stopped();
        let cleaned = Path::new("/logs/cleaner-offset-checkpoint");
        remove_if_exists(&mem, Path::new("/logs/barnabas-cleaner-offset-checkpoint")).unwrap();
        replace_file(&mem, cleaned, b"0\n1\norders 0 16\n").unwrap();
        // The last batch gets offset 278 instead of 22.
        let position = 3 * size_of_batch(&mem);
        overwrite(&mem, "/logs/orders-0/00000000000000000016.log", position + 6, &[1]);
        // Only the first startup follows a clean shutdown.
        for _ in 0..failed_starts {
            let (manager, report) = start(&fs);
            assert_eq!(report.failed.len(), 1, "{failed_starts}");
            assert!(!manager.close(2));
        }

        let repair = plan(&fs);
        let [partition] = &repair.partitions[..] else { panic!("{repair:?}") };
        let Some(LogRepair::Truncate(truncation)) = &partition.log else { panic!("{partition:?}") };
        assert_eq!((truncation.offset, truncation.position), (Offset(22), position));
        assert_eq!(partition.files, [], "the indexes are intact");
        apply(&repair);
        drop(repair);
        assert_eq!(append(&log(&start(&fs).0), 1), 22);
    }
}

#[test]
fn keeps_the_durable_end_offsets_of_the_journal_unless_it_shortens_a_log() {
    let segment = "/logs/orders-0/00000000000000000016.log";
    for is_start_damaged in [false, true] {
        let (mem, fs) = stopped();
        let (manager, _) = start(&fs);
        let log = log(&manager);
        log.delete_records_before(Offset(12)).unwrap();
        assert!(manager.close(2));
        drop((log, manager));
        mem.remove_file(Path::new("/logs/.kafka_cleanshutdown")).unwrap();
        mem.remove_file(Path::new("/logs/recovery-point-offset-checkpoint")).unwrap();
        journal_durable_end(&fs, Offset(24));
        if is_start_damaged {
            corrupt(&mem);
        }
        let size = size_of_batch(&mem);
        let repair = plan(&fs);
        assert_eq!(repair.is_empty(), !is_start_damaged);
        apply(&repair);
        drop(repair);

        overwrite(&mem, segment, size + 70, b"!");
        let (_, report) = start(&fs);
        let [(_, failed)] = &report.failed[..] else { panic!("{is_start_damaged}: {report:?}") };
        assert!(failed.reason.contains("before offset 24 were durable"), "{failed:?}");
    }
}

/// Leaves an open journal with the durable end offset of the log, as a crash does.
fn journal_durable_end(fs: &Arc<dyn Fs>, end: Offset) {
    let dir = Arc::new(LogDir::new("/logs"));
    let journal = Journal::start(fs, &dir, false, Some(1 << 20)).unwrap().journal.unwrap();
    let key = PartitionKey { topic_id: Uuid::ONE, partition: 0 };
    journal.note_durable_end(key, &Arc::from("orders"), end);
    journal.write_durable_ends().unwrap();
}

#[test]
fn the_broker_writes_the_indexes_of_the_segment_after_a_removed_start() {
    let (mem, fs) = stopped();
    let (manager, _) = start(&fs);
    log(&manager).delete_records_before(Offset(12)).unwrap();
    assert!(manager.close(2));
    drop(manager);
    corrupt(&mem);
    apply(&plan(&fs));
    let (manager, _) = start(&fs);
    assert_eq!(manager.take_suspects(Waker::noop()), [TopicPartition::new("orders", 0)]);
    assert_eq!(repair::inspect(&log(&manager)).unwrap().indexes, 1);
    assert!(manager.close(3));
    drop(manager);

    let again = plan(&fs);
    assert!(again.is_empty() && again.unrepaired.is_empty(), "{again:?}");
    drop(again);
    assert_eq!(start(&fs).0.take_suspects(Waker::noop()), []);
}

#[test]
fn a_truncation_below_the_log_start_offset_leaves_nothing_to_repair() {
    let (mem, fs) = stopped();
    let (manager, _) = start(&fs);
    log(&manager).delete_records_before(Offset(11)).unwrap();
    assert!(manager.close(2));
    drop(manager);
    corrupt(&mem);
    apply(&plan(&fs));

    let report = verify(&fs, Path::new("/logs"), VerifyOptions::default(), &mut |_| {}).unwrap();
    assert_eq!(report.corruptions, []);
    assert!(report.notes.iter().any(|note| note.contains("start offset 11")), "{report:?}");
    assert_eq!(append(&log(&start(&fs).0), 1), 11);
}
