//! Tests of `verify` on the in-memory file system, with intact files and each kind of corruption.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};

use super::*;
use crate::append_rules::RequiredAcks;
use crate::data_dirs::{DataDirs, DataDirsConfig};
use crate::files::sealed_checksums::{SealedChecksums, checksum_segment};
use crate::fs::{MemFs, OpenMode, read_file, replace_file};
use crate::segment::verify::indexes::IndexState;
use crate::{LogConfig, LogManager, LogManagerConfig, Placement, retention};

const DIR: &str = "/logs";
const PARTITION_DIR: &str = "/logs/orders-0";

/// Builds a directory with one partition of three segments, three leader epochs and sealed checksums. `clean` selects a
/// clean shutdown or none.
fn directory(clean: bool) -> MemFs {
    let fs = MemFs::new();
    fs.create_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
    let dirs = DataDirsConfig {
        log_dirs: vec![DIR.into()],
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    };
    fs.remove_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
    let data_dirs = DataDirs::open(&dirs, &fs).unwrap();
    let shared_fs = Arc::new(fs.clone());
    let config = LogManagerConfig::default();
    let (manager, _) = LogManager::open(config, data_dirs, shared_fs, 0, &|_| {}).unwrap();
    let config = LogConfig { index_interval_bytes: 300, ..LogConfig::default() };
    let partition = TopicPartition::new("orders", 0);
    let log =
        manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any).unwrap().lead_alone(0);
    for epoch in 0..3 {
        log.lead_alone(epoch).roll().unwrap();
        for number in 0..12 {
            let sequence = epoch * 24 + number * 2;
            let mut batch = BatchBuilder::new().producer(7, 0, sequence);
            for at in 0..2 {
                let time = i64::from(sequence * 10 + at);
                batch
                    .append(time, Some(b"some key"), Some(b"some value of a record"), &[])
                    .unwrap();
            }
            let batch = ValidatedBatch::internal(&batch.build().unwrap()).unwrap();
            log.append_as_leader(&batch, LeaderEpoch(epoch), RequiredAcks::All, 0).unwrap();
        }
        log.flush().unwrap();
    }
    if clean {
        assert!(manager.close(1));
    }
    let mut checksums = SealedChecksums::default();
    for base in [0, 24] {
        for (name, checksum) in
            checksum_segment(&fs, Path::new(PARTITION_DIR), Offset(base)).unwrap()
        {
            checksums.set(name, checksum);
        }
    }
    checksums.write(&fs, Path::new(PARTITION_DIR)).unwrap();
    fs
}

fn run_verify(fs: &MemFs, dir: &str) -> VerifyReport {
    run_verify_with(fs, dir, VerifyOptions::default())
}

fn run_verify_with(fs: &MemFs, dir: &str, options: VerifyOptions) -> VerifyReport {
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    verify(&fs, Path::new(dir), options, &mut |_| {}).unwrap()
}

/// Returns the message of the only corruption found.
fn only_corruption(fs: &MemFs) -> String {
    let report = run_verify(fs, DIR);
    assert_eq!(report.corruptions.len(), 1, "{:#?}", report.corruptions);
    report.corruptions[0].to_string()
}

fn file(name: &str) -> PathBuf {
    Path::new(PARTITION_DIR).join(name)
}

fn read(fs: &MemFs, path: &Path) -> Vec<u8> {
    read_file(fs, path, 1 << 20).unwrap()
}

fn shorten(fs: &MemFs, path: &Path, by: u64) {
    let file = fs.open(path, OpenMode::ReadWrite).unwrap();
    file.set_len(file.len().unwrap() - by).unwrap();
}

#[test]
fn intact_directory_passes_in_every_state() {
    for (clean, is_live) in [(true, false), (false, false), (false, true)] {
        let fs = directory(clean);
        for dir in [DIR, PARTITION_DIR] {
            let report = run_verify_with(&fs, dir, VerifyOptions { is_live });
            assert_eq!(report.corruptions, [], "{dir} {clean} {is_live}");
            let counts = (report.partitions, report.segments, report.batches, report.records);
            assert_eq!(counts, (1, 3, 36, 72));
            assert_eq!(report.checksums_compared, 6);
        }
    }
}

#[test]
fn progress_ends_at_the_total() {
    let fs: Arc<dyn Fs> = Arc::new(directory(true));
    let mut last = (0, 0);
    verify(&fs, Path::new(DIR), VerifyOptions::default(), &mut |progress| {
        assert!(progress.bytes_done >= last.0);
        last = (progress.bytes_done, progress.bytes_total);
    })
    .unwrap();
    assert!(last.0 > 0 && last.0 == last.1, "{last:?}");
}

/// Flips one bit of every byte of every file. Only the topic ID in `partition.metadata` is exempt, because checking it
/// needs another partition or the metadata.
#[test]
fn a_flipped_bit_in_any_file_is_found() {
    let fs = directory(true);
    let mut names: Vec<String> =
        fs.list(Path::new(PARTITION_DIR)).unwrap().into_iter().map(|entry| entry.name).collect();
    // This copy is never fsynced, so an invalid one is no sign of damage. Startup ignores it.
    names.retain(|name| name != crate::files::checkpoint::epochs::EPOCHS_COPY_FILE);
    assert_eq!(names.len(), 9 + 3 + 4, "{names:?}");
    let mut missed = Vec::new();
    for name in &names {
        let good = read(&fs, &file(name));
        for at in 0..good.len() {
            let mut bytes = good.clone();
            bytes[at] ^= 1 << (at % 8);
            replace_file(&fs, &file(name), &bytes).unwrap();
            if run_verify(&fs, DIR).is_ok() {
                missed.push((name.clone(), at));
            }
        }
        replace_file(&fs, &file(name), &good).unwrap();
    }
    missed.retain(|(name, at)| !(name == "partition.metadata" && *at >= 20));
    assert_eq!(missed, []);
}

#[test]
fn finds_truncated_and_missing_files() {
    let names = ["00000000000000000000.log", "00000000000000000024.timeindex"];
    for name in names {
        let fs = directory(true);
        shorten(&fs, &file(name), 1);
        assert!(!run_verify(&fs, DIR).is_ok(), "{name}");
        fs.remove_file(&file(name)).unwrap();
        assert!(!run_verify(&fs, DIR).is_ok(), "{name}");
    }
    let fs = directory(true);
    fs.remove_file(&file("00000000000000000024.log")).unwrap();
    let message = corruption_in(&run_verify(&fs, DIR), "00000000000000000024.log");
    assert!(message.contains("it is missing"), "{message}");
    // The checkpoint reveals a missing last segment.
    let fs = directory(true);
    for name in ["00000000000000000048.log", "00000000000000000048.index"] {
        fs.remove_file(&file(name)).unwrap();
    }
    assert!(!run_verify(&fs, DIR).is_ok());
}

fn corruption_in(report: &VerifyReport, name: &str) -> String {
    let found = report.corruptions.iter().find(|corruption| corruption.file.ends_with(name));
    found.unwrap_or_else(|| panic!("{:#?}", report.corruptions)).to_string()
}

#[test]
fn remedy_for_torn_tail_depends_on_shutdown() {
    let last = file("00000000000000000048.log");
    // After a crash, recovery truncates the unsynced tail.
    let fs = directory(false);
    let len = read(&fs, &last).len();
    let bytes = [read(&fs, &last), vec![0, 1, 2]].concat();
    replace_file(&fs, &last, &bytes).unwrap();
    let message = only_corruption(&fs);
    assert!(
        message.contains(&format!("at position {len}")) && message.contains("next start"),
        "{message}"
    );
    // A running broker is writing it.
    assert!(run_verify_with(&fs, DIR, VerifyOptions { is_live: true }).is_ok());
    // After a clean shutdown no write may be incomplete.
    let fs = directory(true);
    replace_file(&fs, &last, &bytes).unwrap();
    let message = only_corruption(&fs);
    assert!(message.contains("storage repair"), "{message}");
}

#[test]
fn blames_the_corrupt_file() {
    let fs = directory(true);
    replace_file(&fs, &file("leader-epoch-checkpoint"), b"0\n3\n0 0\n1 24\n2 47\n").unwrap();
    let message = only_corruption(&fs);
    assert!(message.starts_with("/logs/orders-0/leader-epoch-checkpoint: it differs"), "{message}");
    fs.remove_file(&file("barnabas-leader-epochs")).unwrap();
    let message = only_corruption(&fs);
    assert!(message.starts_with("/logs/orders-0/leader-epoch-checkpoint: the batch"), "{message}");

    // Corrupt the leader epoch of a sealed batch. The checksum shows that the log is at fault.
    let fs = directory(true);
    let log = file("00000000000000000000.log");
    let mut bytes = read(&fs, &log);
    bytes[15] ^= 1;
    replace_file(&fs, &log, &bytes).unwrap();
    let message = corruption_in(&run_verify(&fs, DIR), "00000000000000000000.log");
    assert!(message.contains("at position 0: the batch has leader epoch 1"), "{message}");
}

#[test]
fn offsets_may_be_missing_only_where_the_log_was_compacted() {
    let fs = directory(true);
    let log = file("00000000000000000048.log");
    let mut bytes = read(&fs, &log);
    // The last batch gets offset 78 instead of 70.
    let position = bytes.len() - bytes.len() / 12;
    assert_eq!(bytes[position + 7], 70);
    bytes[position + 7] = 78;
    replace_file(&fs, &log, &bytes).unwrap();
    for index in ["00000000000000000048.index", "00000000000000000048.timeindex"] {
        fs.remove_file(&file(index)).unwrap();
    }
    let message = only_corruption(&fs);
    assert!(message.contains("the batch has offset 78, expected 70"), "{message}");
    // Unlike a damaged offset, compaction leaves the recovery point at the end of a batch.
    fs.remove_file(Path::new("/logs/barnabas-recovery-point-offset-checkpoint")).unwrap();
    let recovery_points = Path::new("/logs/recovery-point-offset-checkpoint");
    replace_file(&fs, recovery_points, b"0\n1\norders 0 80\n").unwrap();
    assert_eq!(only_corruption(&fs).split(" (").next(), message.split(" (").next());
    // After a crash the checkpoint may be older than the last compaction.
    let marker = Path::new("/logs/.kafka_cleanshutdown");
    fs.remove_file(marker).unwrap();
    let report = run_verify(&fs, DIR);
    assert!(report.is_ok() && report.notes[1].contains("offset 78"), "{:?}", report.notes);
    replace_file(&fs, marker, b"").unwrap();
    let cleaned = Path::new("/logs/cleaner-offset-checkpoint");
    replace_file(&fs, cleaned, b"0\n1\norders 0 72\n").unwrap();
    assert!(run_verify(&fs, DIR).is_ok());
}

#[test]
fn an_interrupted_compaction_is_a_note() {
    let fs = directory(true);
    for ending in ["log", "index", "timeindex"] {
        let name = format!("00000000000000000024.{ending}");
        fs.rename(&file(&name), &file(&format!("{name}.swap"))).unwrap();
    }
    fs.remove_file(&file("barnabas-sealed")).unwrap();
    let report = run_verify(&fs, DIR);
    assert_eq!(report.corruptions, []);
    assert!(report.notes[0].contains("a compaction was interrupted"), "{:?}", report.notes);
}

#[test]
fn a_plausible_change_of_meta_properties_is_found() {
    let fs = directory(true);
    let path = Path::new(DIR).join("meta.properties");
    let text = String::from_utf8(read(&fs, &path)).unwrap();
    replace_file(&fs, &path, text.replace("node.id=1", "node.id=3").as_bytes()).unwrap();
    assert!(only_corruption(&fs).contains("differs from barnabas-meta-copy"));
}

#[test]
fn checkpoints_beyond_the_log_are_found() {
    for name in [
        "recovery-point-offset-checkpoint",
        "log-start-offset-checkpoint",
        "replication-offset-checkpoint",
        "cleaner-offset-checkpoint",
    ] {
        let fs = directory(true);
        let path = Path::new(DIR).join(name);
        let copy = crate::files::checkpoint::offsets::copy_path(Path::new(DIR), name);
        crate::fs::remove_if_exists(&fs, &copy).unwrap();
        replace_file(&fs, &path, b"0\n1\norders 0 73\n").unwrap();
        let message = only_corruption(&fs);
        let expected =
            format!("/logs/{name}: it has offset 73 for orders-0, which ends at offset 72");
        assert!(message.starts_with(&expected), "{message}");
        replace_file(&fs, &path, b"0\n1\norders 0 x\n").unwrap();
        assert!(only_corruption(&fs).contains("malformed line 3"));
        replace_file(&fs, &path, b"0\n1\norders 0 72\n").unwrap();
        assert!(run_verify(&fs, DIR).is_ok());
    }
}

#[test]
fn finds_conflicting_topic_ids() {
    let fs = directory(true);
    for partition in ["orders-1", "orders-2"] {
        let folder = Path::new(DIR).join(partition);
        fs.create_dir_all(&folder).unwrap();
        crate::files::partition_metadata::write(&fs, &folder, Uuid::ONE).unwrap();
    }
    assert!(run_verify(&fs, DIR).is_ok());
    let other = Uuid::from_bytes([9; 16]);
    crate::files::partition_metadata::write(&fs, Path::new("/logs/orders-1"), other).unwrap();
    let message = only_corruption(&fs);
    assert!(message.starts_with("/logs/orders-1/partition.metadata: topic id"), "{message}");
}

#[test]
fn accepts_preallocated_active_index() {
    let fs = directory(false);
    for name in ["00000000000000000048.index", "00000000000000000048.timeindex"] {
        replace_file(&fs, &file(name), &[0; 4096]).unwrap();
        assert!(run_verify(&fs, DIR).is_ok(), "{name}");
        let mut bytes = [0; 4096];
        bytes[2000] = 1;
        replace_file(&fs, &file(name), &bytes).unwrap();
        assert!(!run_verify(&fs, DIR).is_ok(), "{name}");
        fs.remove_file(&file(name)).unwrap();
    }
}

/// Builds a log in which one producer aborts while another's transaction is open, and the matching index entry.
fn transactions() -> (MemFs, Vec<u8>) {
    let fs = MemFs::new();
    fs.create_dir_all(Path::new(PARTITION_DIR)).unwrap();
    let data = |producer| {
        let mut batch = BatchBuilder::new().producer(producer, 0, 0).transactional(true);
        batch.append(0, None, Some(b"v"), &[]).unwrap();
        batch.build().unwrap()
    };
    let marker = |producer, committed| {
        let marker = EndTransactionMarker { committed, coordinator_epoch: 0 };
        marker.to_batch(0, producer, 0).unwrap()
    };
    let batches = [data(1), data(2), data(1), marker(1, false), marker(2, true), marker(3, false)];
    let mut log = Vec::new();
    for (offset, batch) in batches.iter().enumerate() {
        let start = log.len();
        log.extend_from_slice(batch);
        log[start..start + 8].copy_from_slice(&(offset as u64).to_be_bytes());
    }
    replace_file(&fs, &file("00000000000000000000.log"), &log).unwrap();
    replace_file(&fs, Path::new("/logs/.kafka_cleanshutdown"), b"").unwrap();
    let mut entry = vec![0, 0];
    // Producer ID, first offset, last offset, and last stable offset (the open transaction's start).
    for field in [1_i64, 0, 3, 1] {
        entry.extend_from_slice(&field.to_be_bytes());
    }
    (fs, entry)
}

#[test]
fn transaction_index_must_match_aborts() {
    let (fs, good) = transactions();
    let index = file("00000000000000000000.txnindex");
    replace_file(&fs, &index, &good).unwrap();
    assert_eq!(run_verify(&fs, DIR).corruptions, []);
    for at in 0..good.len() {
        let mut bytes = good.clone();
        bytes[at] ^= 1 << (at % 8);
        replace_file(&fs, &index, &bytes).unwrap();
        assert!(!run_verify(&fs, DIR).is_ok(), "byte {at}");
    }
    replace_file(&fs, &index, &[good.clone(), good].concat()).unwrap();
    assert!(!run_verify(&fs, DIR).is_ok(), "one entry too many");
    fs.remove_file(&index).unwrap();
    let message = only_corruption(&fs);
    assert!(message.contains("aborted at offset 3 has no entry"), "{message}");
}

#[test]
fn an_invalid_batch_does_not_discredit_the_next_transaction_index() {
    let (fs, _) = transactions();
    let first = file("00000000000000000000.log");
    let mut log = read(&fs, &first);
    // In the next segment, producer 1 aborts another transaction at offset 9, while that of producer 2 is open.
    let mut next = log.clone();
    let mut positions = vec![0];
    for offset in 6..12 {
        let start = positions[positions.len() - 1];
        next[start + 7] = offset;
        positions.push(start + 12 + usize::from(next[start + 11]));
    }
    let entry = [&[0, 0][..], &[1_i64, 6, 9, 7].map(i64::to_be_bytes).concat()].concat();
    replace_file(&fs, &file("00000000000000000006.log"), &next).unwrap();
    replace_file(&fs, &file("00000000000000000006.txnindex"), &entry).unwrap();
    // The damage hides the markers of the first two transactions.
    log[positions[3] - 1] ^= 1;
    replace_file(&fs, &first, &log).unwrap();
    assert!(only_corruption(&fs).starts_with("/logs/orders-0/00000000000000000000.log"));
}

#[test]
fn ignores_files_deleted_by_running_broker() {
    let fs = directory(false);
    // The segment is rolled but not flushed, so recovery would rebuild its index.
    fs.remove_file(&file("barnabas-sealed")).unwrap();
    fs.remove_file(&file("00000000000000000000.index")).unwrap();
    assert!(run_verify(&fs, DIR).is_ok());
    let checkpoint = Path::new("/logs/recovery-point-offset-checkpoint");
    replace_file(&fs, checkpoint, b"0\n1\norders 0 26\n").unwrap();
    assert!(!run_verify(&fs, DIR).is_ok());
    // Simulate a deletion of the segment during the verification.
    for suffix in ["log", "timeindex"] {
        fs.remove_file(&file(&format!("00000000000000000000.{suffix}"))).unwrap();
    }
    assert!(run_verify_with(&fs, DIR, VerifyOptions { is_live: true }).is_ok());
}

#[test]
fn rejects_directories_that_are_not_log_directories() {
    let fs = directory(true);
    let metadata = Path::new("/logs/__cluster_metadata-1");
    fs.create_dir_all(metadata).unwrap();
    let snapshot = metadata.join("00000000000000000001-0000000001.checkpoint");
    replace_file(&fs, &snapshot, b"BNMETA").unwrap();
    let fs: Arc<dyn Fs> = Arc::new(fs);
    let error =
        verify(&fs, metadata, VerifyOptions::default(), &mut |_| {}).unwrap_err().to_string();
    assert!(error.contains("Barnabas's metadata directory"), "{error}");
    assert_eq!(crate::inspect::info::describe(&fs, Path::new(DIR)).unwrap().partitions.len(), 1);
    for folder in [Path::new(PARTITION_DIR), metadata] {
        let error = crate::inspect::info::describe(&fs, folder).unwrap_err().to_string();
        assert!(error.contains("not a log directory"), "{error}");
    }
}

#[test]
fn epochs_of_remote_records_are_not_a_missing_segment() {
    let fs = directory(true);
    let start = || {
        let log_dirs = vec![DIR.into()];
        let dirs =
            DataDirsConfig { log_dirs, metadata_dir: None, node_id: BrokerId(1), cluster_id: None };
        fs.create_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
        let dirs = DataDirs::open(&dirs, &fs).unwrap();
        fs.remove_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
        LogManager::open(LogManagerConfig::default(), dirs, Arc::new(fs.clone()), 0, &|_| {})
            .unwrap()
            .0
    };
    let manager = start();
    manager.set_bucket_verified(true);
    let config =
        LogConfig { remote_storage_enable: true, local_retention_bytes: 1, ..LogConfig::default() };
    let partition = TopicPartition::new("orders", 0);
    let log = manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any).unwrap();
    log.lead_alone(2).set_remote(Some(crate::RemoteRange {
        start_offset: Offset(0),
        end_offset: Offset(24),
        last_epoch: Some(LeaderEpoch(0)),
        min_local_offset: Offset(0),
        commit_epoch: Some(LeaderEpoch(0)),
        markers_end: None,
    }));
    assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    assert!(manager.close(1));
    drop((log, manager));
    // The second process never learns that the log is tiered.
    let manager = start();
    let starts = read(&fs, &Path::new(DIR).join("log-start-offset-checkpoint"));
    assert!(starts.starts_with(b"0\n0\n"), "the entry of the shutdown must not outlive it");
    assert!(manager.close(2));
    drop(manager);
    assert!(read(&fs, &file("leader-epoch-checkpoint")).starts_with(b"0\n3\n0 0\n1 24\n2 48\n"));
    let report = run_verify(&fs, DIR);
    assert!(report.is_ok(), "{:#?}", report.corruptions);
    fs.remove_file(&file("00000000000000000024.log")).unwrap();
    let report = run_verify(&fs, DIR);
    assert!(report.corruptions.iter().any(|found| found.to_string().contains("it is missing")));
}

#[test]
fn a_lost_first_segment_is_found_in_every_state() {
    for (clean, is_live) in [(true, false), (false, false), (false, true)] {
        let fs = directory(clean);
        let first = file("00000000000000000000.log");
        fs.remove_file(&first).unwrap();
        let report = run_verify_with(&fs, DIR, VerifyOptions { is_live });
        let files: Vec<_> = report.corruptions.iter().map(|it| &it.file).collect();
        assert_eq!(files, [&first], "{clean} {is_live}");
    }
}

#[test]
fn a_rolled_segment_needs_no_indexes_before_the_recovery_point_has_passed_it() {
    let checkpoints = |recovery_point| PartitionCheckpoints {
        recovery_point: Some(Offset(recovery_point)),
        journal_end: Some(Offset(30)),
        ..PartitionCheckpoints::default()
    };
    let states = [24, 25].map(|point| checkpoints(point).index_state(Some(Offset(24))));
    assert!(matches!(states, [IndexState::Open, IndexState::Sealed]));
}

#[test]
fn a_follower_may_have_gaps_that_it_has_not_compacted_itself() {
    let fs = directory(true);
    let last = file("00000000000000000048.log");
    let bytes = read(&fs, &last);
    let size = bytes.len() / 12;
    replace_file(&fs, &last, &[&bytes[..size], &bytes[2 * size..]].concat()).unwrap();
    let has_gap = || run_verify(&fs, DIR).corruptions.iter().any(|it| it.file == last);
    assert!(has_gap());
    let checkpoint = Path::new(DIR).join("cleaner-offset-checkpoint");
    replace_file(&fs, &checkpoint, b"0\n1\norders 0 0\n").unwrap();
    assert!(!has_gap());
}
