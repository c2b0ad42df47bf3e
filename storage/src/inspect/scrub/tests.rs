//! Tests of checksumming and scrubbing, without the scrubber's timer.

use std::path::Path;

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};

use super::*;
use crate::append_rules::RequiredAcks;
use crate::data_dirs::{DataDirs, DataDirsConfig};
use crate::files::sealed_checksums::checksum_file;
use crate::fs::{Fs, MemFs, read_file, replace_file};
use crate::inspect::verify::{VerifyOptions, verify};
use crate::{CleanupPolicy, LogConfig, LogManagerConfig, Placement, repair, retention};

const PARTITION_DIR: &str = "/logs/orders-0";

fn start(fs: &MemFs) -> (Arc<LogManager>, Arc<Log>) {
    let dirs = DataDirsConfig {
        log_dirs: vec!["/logs".into()],
        metadata_dir: None,
        node_id: BrokerId(1),
        cluster_id: None,
    };
    let data_dirs = DataDirs::open(&dirs, fs).unwrap();
    // A node that has run before has metadata.
    fs.create_dir_all(Path::new("/logs/__cluster_metadata-1")).unwrap();
    for dir in ["/", "/logs"] {
        fs.sync_dir(Path::new(dir)).unwrap();
    }
    let shared_fs = Arc::new(fs.clone());
    let config = LogManagerConfig::default();
    let (manager, _) = LogManager::open(config, data_dirs, shared_fs, 0, &|_| {}).unwrap();
    let config = LogConfig { index_interval_bytes: 300, ..LogConfig::default() };
    let partition = TopicPartition::new("orders", 0);
    let log =
        manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any).unwrap().lead_alone(0);
    (manager, log)
}

fn scrub(manager: &Arc<LogManager>) -> ScrubWorker {
    let config = ScrubConfig { interval: None, bytes_per_second: u64::MAX };
    ScrubWorker { manager: Arc::downgrade(manager), stop: Arc::default(), config }
}

fn append(log: &Arc<Log>, batches: usize) {
    for _ in 0..batches {
        let mut batch = BatchBuilder::new();
        batch.append(7, None, Some(b"some value"), &[]).unwrap();
        let batch = ValidatedBatch::internal(&batch.build().unwrap()).unwrap();
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    }
}

/// Appends ten batches to each of `segments` new segments. The last one remains active.
fn append_segments(log: &Arc<Log>, segments: usize) {
    for _ in 0..segments {
        log.roll().unwrap();
        append(log, 10);
    }
    log.flush().unwrap();
}

fn checksummed_files(fs: &MemFs) -> Vec<String> {
    let checksums = SealedChecksums::read(fs, Path::new(PARTITION_DIR)).unwrap();
    checksums.iter().map(|(name, _)| name.to_owned()).collect()
}

fn names(bases: &[i64]) -> Vec<String> {
    let of = |base: &i64| ["index", "log", "timeindex"].map(|end| format!("{base:020}.{end}"));
    bases.iter().flat_map(of).collect()
}

fn flip(fs: &MemFs, name: &str, at: usize) {
    let file = Path::new(PARTITION_DIR).join(name);
    let mut bytes = read_file(fs, &file, 1 << 20).unwrap();
    bytes[at] ^= 4;
    replace_file(fs, &file, &bytes).unwrap();
}

fn verifies(fs: &MemFs) -> bool {
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    let report =
        verify(&fs, Path::new("/logs"), VerifyOptions { is_live: true }, &mut |_| {}).unwrap();
    assert_eq!(report.corruptions, []);
    true
}

#[test]
fn the_snapshot_after_a_checksummed_segment_survives_a_power_failure() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 3);
    assert!(scrub(&manager).checksum_pending());
    fs.crash();
    for offset in [10, 20] {
        assert!(crate::producers::has_snapshot(&fs, Path::new(PARTITION_DIR), Offset(offset)));
    }
}

#[test]
fn checksums_sealed_segments_but_not_active_one() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 3);
    assert!(checksummed_files(&fs).is_empty(), "checksumming is asynchronous");
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0, 10]));
    append_segments(&log, 1);
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0, 10, 20]));
    assert!(verifies(&fs));
}

#[test]
fn truncation_invalidates_checksums() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 4);
    assert!(scrub(&manager).checksum_pending());
    assert!(log.force_truncate_to(15).unwrap());
    assert_eq!(checksummed_files(&fs), names(&[0]));
    // The segment is appended to, sealed and checksummed again.
    append(&log, 3);
    append_segments(&log, 1);
    assert!(verifies(&fs));
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0, 10]));
    assert!(verifies(&fs));
    log.force_truncate_fully(0).unwrap();
    assert!(checksummed_files(&fs).is_empty());
    append_segments(&log, 2);
    assert!(verifies(&fs));
}

#[test]
fn active_segment_has_no_checksums_after_restart() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 2);
    // The new segment stays empty, so the previous one becomes active again after a restart.
    log.roll().unwrap();
    log.flush().unwrap();
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0, 10]));
    assert!(manager.close(1));
    drop((log, manager));
    let (manager, log) = start(&fs);
    assert_eq!(checksummed_files(&fs), names(&[0]));
    append(&log, 1);
    append_segments(&log, 1);
    assert!(verifies(&fs));
    drop(manager);
}

#[test]
fn counts_corruption_once_and_does_not_repair() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 4);
    let scrub = scrub(&manager);
    assert!(scrub.checksum_pending());
    scrub.pass();
    assert_eq!(manager.corrupt_files(), 0);
    // Corrupt a base offset, which the batch CRC does not cover, and an index.
    flip(&fs, "00000000000000000010.log", 7);
    flip(&fs, "00000000000000000020.index", 3);
    for _ in 0..2 {
        scrub.pass();
        assert_eq!(manager.corrupt_files(), 2);
    }
    assert_eq!(checksummed_files(&fs), names(&[0, 10, 20]), "the checksums are unchanged");
    // Retention deletes the corrupt segments.
    log.delete_records_before(Offset(30)).unwrap();
    retention::delete_old_segments(&log, 0).unwrap();
    scrub.pass();
    assert_eq!(manager.corrupt_files(), 0);
}

/// Recovery rebuilds the indexes with the broker's interval, because the topic's config is not known yet.
#[test]
fn indexes_that_recovery_has_rebuilt_are_not_corrupt() {
    for is_damaged in [false, true] {
        let fs = MemFs::new();
        let (manager, log) = start(&fs);
        append_segments(&log, 4);
        assert!(scrub(&manager).checksum_pending());
        let fs = fs.copy();
        drop((log, manager));
        if is_damaged {
            // The scan cannot notice this leader epoch, and must not checksum it.
            flip(&fs, "00000000000000000010.log", 15);
        }
        let (manager, _log) = start(&fs);
        assert_eq!(checksummed_files(&fs), names(&[0, 10, 20]));
        scrub(&manager).pass();
        assert_eq!(manager.corrupt_files(), usize::from(is_damaged));
        if !is_damaged {
            assert!(verifies(&fs));
            flip(&fs, "00000000000000000020.timeindex", 7);
            scrub(&manager).pass();
            assert_eq!(manager.corrupt_files(), 1);
        }
    }
}

#[test]
fn adds_checksums_only_for_intact_segments() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 3);
    drop(manager.log_dirs().map(|dir| dir.sealed().take_pending()).collect::<Vec<_>>());
    flip(&fs, "00000000000000000010.log", 100);
    scrub(&manager).pass();
    assert_eq!(checksummed_files(&fs), names(&[0]));
    assert_eq!(manager.corrupt_files(), 1);
}

#[test]
fn stop_interrupts_pass() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 3);
    let mut scrub = scrub(&manager);
    assert!(scrub.checksum_pending());
    // At one byte per second, only the stop signal can end this pass.
    scrub.config.bytes_per_second = 1;
    flip(&fs, "00000000000000000000.log", 100);
    let stop = Arc::clone(&scrub.stop);
    let pass = std::thread::spawn(move || scrub.pass());
    stop.set();
    pass.join().unwrap();
    assert_eq!(manager.corrupt_files(), 0, "an interrupted scrub reports nothing");
    let config = ScrubConfig { interval: None, bytes_per_second: 1 };
    drop(Scrubber::start(&manager, config).unwrap());
}

struct Clock;

impl crate::CleanerClock for Clock {
    fn wall_ms(&self) -> i64 {
        1_000_000
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

#[test]
fn compaction_keeps_checksums_valid() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    let compact = CleanupPolicy { delete: false, compact: true };
    log.update_config(LogConfig { cleanup_policy: compact, ..LogConfig::default() });
    for segment in 0..4 {
        log.roll().unwrap();
        for key in [&b"same"[..], format!("key {segment}").as_bytes()] {
            let mut batch = BatchBuilder::new();
            batch.append(7, Some(key), Some(b"some value"), &[]).unwrap();
            let batch = ValidatedBatch::internal(&batch.build().unwrap()).unwrap();
            log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
        }
    }
    log.flush().unwrap();
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0, 2, 4]));

    let cleaned = manager.clean_now(log.topic_partition(), &Clock);
    assert!(cleaned.is_some_and(|stats| stats.end_offset == Offset(6)));
    // The old entries were removed before the files. The new segment is checksummed on the next tick.
    assert!(checksummed_files(&fs).is_empty());
    assert!(verifies(&fs));
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0]));
    assert!(verifies(&fs));
    scrub(&manager).pass();
    assert_eq!(manager.corrupt_files(), 0);
    assert!(manager.close(1));
    let fs: Arc<dyn Fs> = Arc::new(fs);
    let report = verify(&fs, Path::new("/logs"), VerifyOptions::default(), &mut |_| {}).unwrap();
    assert_eq!(report.corruptions, []);
}

#[test]
fn a_scrub_reads_as_fast_as_configured() {
    let at = |bytes_per_second| ScrubConfig { interval: None, bytes_per_second };
    assert_eq!(at(8 << 20).delay_after(4 << 20), Duration::from_millis(500));
    assert_eq!(at(1000).delay_after(4000), Duration::from_secs(4));
    assert_eq!(
        at(0).delay_after(2),
        Duration::from_secs(2),
        "the minimum rate is one byte per second"
    );
}

#[test]
fn a_new_segment_is_checksummed_without_reading_its_records() {
    let fs = MemFs::new();
    let (manager, leader) = start(&fs);
    for bytes in [1, 500, 975, 16_000, 3, 70_000, 900_000] {
        let mut batch = BatchBuilder::new();
        batch.append(7, None, Some(&vec![9; bytes]), &[]).unwrap();
        let batch = ValidatedBatch::internal(&batch.build().unwrap()).unwrap();
        leader.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    }
    let records = leader.read(Offset(0), usize::MAX, Offset(7), true).unwrap().to_bytes().unwrap();
    let partition = TopicPartition::new("orders", 1);
    let config = LogConfig::default();
    let follower = manager.get_or_create(&partition, Uuid::ONE, config, Placement::Any).unwrap();
    follower.become_follower(LeaderEpoch(1));
    follower.append_as_follower(&records, LeaderEpoch(1), 0).unwrap();
    for log in [leader, follower] {
        log.roll().unwrap();
        log.flush().unwrap();
        let name = "00000000000000000000.log";
        let expected = checksum_file(&fs, &log.path().join(name)).unwrap();
        replace_file(&fs, &log.path().join(name), b"other bytes").unwrap();
        assert!(scrub(&manager).checksum_pending());
        assert_eq!(SealedChecksums::read(&fs, log.path()).unwrap().get(name), Some(expected));
    }
}

#[test]
fn checksums_from_before_a_truncation_are_discarded() {
    let fs = MemFs::new();
    let (manager, log) = start(&fs);
    append_segments(&log, 2);
    let (segment, _) = repair::sealed_segments(&log).remove(0);
    let truncations = segment.truncations();
    let outdated = checksum_segment(&fs, log.path(), Offset(0));
    log.force_truncate_to(5).unwrap();
    append_segments(&log, 1);
    assert!(repair::is_sealed(&log, &segment));
    store_checksums(&log, &[(segment, truncations, outdated)]);
    assert!(checksummed_files(&fs).is_empty());
    assert!(scrub(&manager).checksum_pending());
    assert_eq!(checksummed_files(&fs), names(&[0]));
}
