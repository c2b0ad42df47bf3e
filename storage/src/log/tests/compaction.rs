//! Tests of compacting one log: retained records, concurrent readers and crash safety.

mod crashing_fs;
mod filtered;
mod flipped_offsets;
mod lost_checkpoints;
mod reading;
mod record_numbering;
mod unchanged;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use protocol_codec::records::Compression;
use protocol_codec::records::control::EndTransactionMarker;

use self::crashing_fs::CrashingFs;
use super::*;
use crate::append_rules::EndTransaction;
use crate::cleaner::choose::cleanable;
use crate::cleaner::log_summary;
use crate::cleaner::run::{CleanError, CleanedStats, CleanerLimits, CompactionRun};
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums};
use crate::producer_state::ProducerStateEntry;
use crate::{TransactionVersion, retention};

const RETENTION_MS: i64 = 500;

fn limits() -> CleanerLimits {
    CleanerLimits { map_bytes: 1 << 20, load_factor: 0.9, buffer_bytes: 4096 }
}

fn clean_with(
    log: &Arc<Log>,
    now_ms: i64,
    limits: &CleanerLimits,
) -> Result<CleanedStats, CleanError> {
    let range = cleanable(&log_summary::cleaner_summary(log, now_ms).unwrap(), now_ms);
    let cleaning = CompactionRun {
        log,
        range,
        limits,
        now: now_ms.into(),
        throttle: &|_| true,
        before_replacing: &|_| true,
    };
    let done = cleaning.run()?;
    log.set_first_dirty_offset(done.end_offset);
    Ok(done)
}

fn clean(log: &Arc<Log>, now_ms: i64) -> CleanedStats {
    clean_with(log, now_ms, &limits()).unwrap()
}

/// Returns a disk whose segments hold about four batches.
fn disk() -> TestDisk {
    TestDisk::with(|config| {
        config.segment_bytes = 400;
        config.index_interval_bytes = 100;
        config.delete_retention_ms = RETENTION_MS;
        config.cleanup_policy = crate::CleanupPolicy { delete: false, compact: true };
    })
}

fn put(log: &Arc<Log>, builder: BatchBuilder, records: &[(&str, Option<&str>)]) -> AppendInfo {
    let mut builder = builder;
    for (key, value) in records {
        let timestamp = 1000 + log.log_end_offset().0;
        builder.append(timestamp, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    }
    append(log, &ValidatedBatch::internal(&builder.build().unwrap()).unwrap())
}

fn end_transaction(log: &Arc<Log>, producer_id: i64, committed: bool) {
    let end = EndTransaction {
        producer_id: ProducerId(producer_id),
        producer_epoch: 0,
        marker: EndTransactionMarker { committed, coordinator_epoch: 1 },
        version: TransactionVersion(1),
        fence: None,
    };
    log.append_end_transaction(&end, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
}

/// Appends repeated keys, tombstones, compressed batches, two producers, and committed and aborted transactions.
fn fill(log: &Arc<Log>) {
    for round in 0..8 {
        let value = format!("value of round {round}");
        let value = Some(value.as_str());
        let key = format!("k{}", round % 3);
        put(log, BatchBuilder::new(), &[(&key, value), ("every", value)]);
        let kind = Compression::ALL[round % 5];
        put(log, BatchBuilder::new().compression(kind, None), &[("every", value), ("z", value)]);
        put(log, BatchBuilder::new().producer(5, 0, round as i32), &[("idempotent", value)]);
        let sequence = 2 * round as i32;
        let transactional = || BatchBuilder::new().transactional(true);
        put(
            log,
            transactional().producer(6, 0, sequence),
            &[("in-transaction", value), ("k1", value)],
        );
        end_transaction(log, 6, round % 2 == 0);
        if round == 5 {
            put(log, BatchBuilder::new(), &[("k2", None), ("z", None)]);
        }
        if round == 6 {
            put(log, BatchBuilder::new(), &[("z", value)]);
        }
    }
    log.flush().unwrap();
}

type Record = (Offset, String, Option<String>);

/// Returns the records that a `read_committed` consumer sees from the log start offset.
fn committed(log: &Log) -> Vec<Record> {
    let read = log.read_committed(log.log_start_offset(), usize::MAX, true).unwrap();
    let mut found = Vec::new();
    for batch in split_batches(read.slices.to_bytes().unwrap()) {
        let batch = batch.unwrap();
        batch.view().verify_checksum().unwrap();
        let header = *batch.header();
        let is_aborted = read.aborted.iter().any(|txn| {
            txn.producer_id == ProducerId(header.producer_id)
                && header.attributes.is_transactional()
                && (txn.first_offset..txn.last_offset).contains(&Offset(header.base_offset))
        });
        if header.attributes.is_control() || is_aborted {
            continue;
        }
        for record in &batch.view().plain_records(1 << 20).unwrap() {
            let record = record.unwrap();
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let offset = Offset(header.offset_of(record.offset_delta));
            found.push((offset, text(record.key.unwrap()), record.value.map(text)));
        }
    }
    found
}

/// Returns the last value of each key.
fn state(records: &[Record]) -> BTreeMap<String, String> {
    let mut state = BTreeMap::new();
    for (_, key, value) in records {
        match value {
            Some(value) => state.insert(key.clone(), value.clone()),
            None => state.remove(key),
        };
    }
    state
}

#[test]
fn retains_last_record_per_key_across_restarts() {
    let mut disk = disk();
    let log = disk.create();
    fill(&log);
    let before = committed(&log);
    let segments = log.segment_count();
    let producers = sorted(log.active_producers().unwrap());
    let dirty_end = log.segment_offsets().last().copied().unwrap();

    let done = clean(&log, 10_000);
    assert_eq!((done.first_dirty_offset, done.end_offset), (Offset(0), dirty_end));
    let after = committed(&log);
    assert_eq!(state(&after), state(&before));
    assert!(after.iter().all(|record| before.contains(record)), "{after:?}");
    assert!(after.len() < before.len());
    // The cleaned range has at most one record per key.
    let mut keys: Vec<&String> =
        after.iter().filter(|(offset, ..)| *offset < dirty_end).map(|(_, key, _)| key).collect();
    let count = keys.len();
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len(), count);
    assert_eq!((log.first_dirty_offset(), log.log_start_offset()), (Some(dirty_end), Offset(0)));

    // The next cleaning merges the shrunken segments.
    assert_eq!(log.segment_count(), segments);
    log.set_first_dirty_offset(Offset(0));
    clean(&log, 10_000);
    assert!(log.segment_count() < segments && committed(&log) == after);

    // Simulate a kill that loses all producer snapshots.
    for name in disk.names().iter().filter(|name| name.ends_with(".snapshot")) {
        disk.mem.remove_file(&TestDisk::path().join(name)).unwrap();
    }
    disk.recovery_point = log.recovery_point();
    let log = disk.open();
    assert_eq!(committed(&log), after);
    assert_eq!(sorted(log.active_producers().unwrap()), producers);
    let log = disk.restart(log);
    assert_eq!(committed(&log), after);
    assert!(disk.names().iter().all(|name| !name.contains(".cleaned") && !name.contains(".swap")));
}

fn sorted(entries: Vec<ProducerStateEntry>) -> Vec<(ProducerId, i32, Option<Offset>)> {
    let summarize = |entry: &ProducerStateEntry| {
        (entry.producer_id(), entry.last_sequence(), entry.last_data_offset())
    };
    let mut sorted: Vec<_> = entries.iter().map(summarize).collect();
    sorted.sort_unstable();
    sorted
}

#[test]
fn deletes_tombstones_after_delete_retention() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    put(&log, BatchBuilder::new(), &[("z", None)]);
    let tombstones = |log: &Log| {
        let cleaned = log.segment_offsets().last().copied().unwrap();
        let found =
            committed(log).into_iter().filter(|(at, _, value)| *at < cleaned && value.is_none());
        found.map(|(_, key, _)| key).collect::<Vec<_>>()
    };
    for (now_ms, left) in [(10_000, 1), (10_499, 1), (10_500, 0)] {
        log.roll().unwrap();
        put(&log, BatchBuilder::new(), &[("other", Some("x"))]);
        log.flush().unwrap();
        clean(&log, now_ms);
        assert_eq!(tombstones(&log).iter().filter(|key| *key == "z").count(), left, "{now_ms}");
    }
}

#[test]
fn reader_keeps_old_files_during_swap() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let bytes = read(&log, 0);
    // A segment list from before the cleaning, whose files this reader has never opened.
    let segments_before = log.segment_list();
    let slices = log.read(Offset(0), usize::MAX, log.high_watermark(), true).unwrap();
    clean(&log, 10_000);
    assert!(read(&log, 0) != bytes);
    assert!(slices.to_bytes().unwrap() == bytes);
    // A replaced segment must not reopen its file name, which now has other contents. The reader retries instead.
    let replaced = segments_before
        .iter()
        .filter(|segment| segment.base_offset() < log.first_dirty_offset().unwrap());
    for segment in replaced {
        let error = segment.file(&disk.faulty).unwrap_err();
        assert!(error.to_string().contains("the segment was deleted"), "{error}");
    }
    assert!(disk.names().iter().any(|name| name.ends_with(".log.deleted")));
    log.tick(10_000 + log.config().file_delete_delay_ms);
    assert!(!disk.names().iter().any(|name| name.ends_with(".deleted")));
}

#[test]
fn full_offset_map_cleans_in_several_rounds() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let before = state(&committed(&log));
    let end = log.segment_offsets().last().copied().unwrap();
    // Four keys.
    let limits = CleanerLimits { map_bytes: 8 * 24, load_factor: 0.5, ..limits() };
    let mut rounds = Vec::new();
    while rounds.last() != Some(&end) {
        rounds.push(clean_with(&log, 10_000, &limits).unwrap().end_offset);
        assert_eq!(state(&committed(&log)), before);
        assert!(rounds.is_sorted() && rounds.len() < 40, "{rounds:?}");
    }
    assert!(rounds.len() > 1);
}

#[test]
fn transaction_after_mapped_range_stays_aborted() {
    let disk = disk();
    let log = disk.create();
    put(&log, BatchBuilder::new(), &["a", "b", "c", "d"].map(|key| (key, Some("value"))));
    put(&log, BatchBuilder::new().transactional(true).producer(6, 0, 0), &[("e", Some("value"))]);
    end_transaction(&log, 6, false);
    log.roll().unwrap();
    log.flush().unwrap();
    let before = committed(&log);
    // The map is full after three keys, but the whole segment is rewritten.
    let limits = CleanerLimits { map_bytes: 8 * 24, load_factor: 0.4, ..limits() };
    assert_eq!(clean_with(&log, 10_000, &limits).unwrap().end_offset, Offset(3));
    assert_eq!(committed(&log), before);
}

#[test]
fn skips_unstable_recent_and_unflushed_records() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let end = |log: &Log| {
        cleanable(&log_summary::cleaner_summary(log, 2000).unwrap(), 2000).first_uncleanable_offset
    };
    let active = log.segment_offsets().last().copied().unwrap();
    assert_eq!(end(&log), active);
    // An open transaction, followed by more segments.
    let first =
        put(&log, BatchBuilder::new().transactional(true).producer(7, 0, 0), &[("t", None)]);
    for _ in 0..9 {
        put(&log, BatchBuilder::new(), &[("x", Some("a value that takes some room"))]);
    }
    assert!(end(&log) <= first.base_offset, "not flushed yet");
    log.flush().unwrap();
    assert!(end(&log) <= first.base_offset, "the transaction is still open");
    end_transaction(&log, 7, true);
    log.flush().unwrap();
    assert!(end(&log) > first.base_offset);
    let mut config = LogConfig::clone(&log.config());
    config.min_compaction_lag_ms = 1000;
    log.update_config(config);
    // Records have timestamps from 1000 on.
    assert_eq!(end(&log), Offset(0));
}

#[test]
fn skips_segment_with_unwritten_indexes() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let base = log.segment_offsets().last().copied().unwrap();
    // The flush preceded the roll, so the recovery point is at the end of the rolled segment.
    log.roll().unwrap();
    assert_eq!(log.recovery_point(), log.log_end_offset());
    let end = |log: &Log| {
        cleanable(&log_summary::cleaner_summary(log, 2000).unwrap(), 2000).first_uncleanable_offset
    };
    assert_eq!(end(&log), base);
    log.flush().unwrap();
    assert_eq!(end(&log), log.log_end_offset());
    clean(&log, 2000);
    // A later flush must not overwrite the new indexes with the old ones.
    let after = committed(&log);
    put(&log, BatchBuilder::new(), &[("x", None)]);
    log.flush().unwrap();
    assert_eq!(committed(&log)[..after.len()], after);
}

#[test]
fn truncation_and_retention_abort_cleaning_safely() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let before = committed(&log);
    let low = log.segment_offsets()[3];
    let high = log.segment_offsets()[5];
    let now_ms = 10_000;
    let range = cleanable(&log_summary::cleaner_summary(&log, now_ms).unwrap(), now_ms);
    let run = |pace: &dyn Fn(u64) -> bool| {
        let log = &log;
        let limits = &limits();
        CompactionRun {
            log,
            range,
            limits,
            now: now_ms.into(),
            throttle: pace,
            before_replacing: &|_| true,
        }
        .run()
    };
    assert!(matches!(run(&|_| false), Err(CleanError::Aborted)));
    assert_eq!(committed(&log), before);
    let truncated = run(&|_| {
        log.force_truncate_to(high.0).unwrap();
        true
    });
    assert!(matches!(truncated, Err(CleanError::Aborted)));
    assert_eq!(log.log_end_offset(), high);
    let left = committed(&log);
    let shortened = run(&|_| {
        if log.log_start_offset() < low {
            log.delete_records_before(low).unwrap();
            retention::delete_old_segments(&log, now_ms).unwrap();
        }
        true
    });
    assert!(matches!(shortened, Err(CleanError::Aborted)), "{shortened:?}");
    assert!(!disk.names().iter().any(|name| name.ends_with(".cleaned")));
    assert_eq!(state(&committed(&log)), state(&left[left.len() - committed(&log).len()..]));
    log.set_first_dirty_offset(high);
    log.force_truncate_to(low.0 + 1).unwrap();
    assert!(log.first_dirty_offset().unwrap() <= low + 1);
}

#[test]
fn a_record_stays_if_its_successor_is_truncated_during_cleaning() {
    let disk = disk();
    let log = disk.create();
    // The segments are too large to be merged.
    let value = "v".repeat(250);
    for _ in 0..2 {
        put(&log, BatchBuilder::new(), &[("key", Some(&value))]);
        log.roll().unwrap();
    }
    log.flush().unwrap();
    let cleaning = CompactionRun {
        log: &log,
        range: cleanable(&log_summary::cleaner_summary(&log, 10_000).unwrap(), 10_000),
        limits: &limits(),
        now: 10_000.into(),
        throttle: &|_| true,
        before_replacing: &|_| log.force_truncate_to(1).is_ok(),
    };
    assert!(matches!(cleaning.run(), Err(CleanError::Aborted)));
    assert_eq!(batches(&log, 0), [0]);
}

#[test]
fn corruption_aborts_cleaning() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let name = TestDisk::path().join(format!("{:020}.log", log.segment_offsets()[2]));
    let file = disk.mem.open(&name, OpenMode::ReadWrite).unwrap();
    crate::fs::write_all_at(&*file, &mut [std::io::IoSlice::new(b"!")], 90).unwrap();
    let error = clean_with(&log, 10_000, &limits()).unwrap_err();
    assert!(matches!(error, CleanError::Segment(SegmentError::Corrupt { .. })), "{error}");
    assert!(error.to_string().contains(&*name.to_string_lossy()), "{error}");
    assert!(!disk.names().iter().any(|name| name.ends_with(".cleaned")));
}

#[test]
fn full_disk_aborts_cleaning_before_swap() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let before = read(&log, 0);
    let rule = crate::fs::FaultRule {
        path_contains: ".cleaned".to_owned(),
        ..crate::fs::FaultRule::next(crate::fs::Op::SyncData, 1, crate::fs::Fault::NoSpace)
    };
    disk.faulty.add(rule.clone());
    assert!(matches!(clean_with(&log, 0, &limits()), Err(CleanError::NoSpace { .. })));
    disk.faulty.heal();
    disk.faulty.add(crate::fs::FaultRule { fault: crate::fs::Fault::Io, ..rule });
    assert!(matches!(clean_with(&log, 0, &limits()), Err(CleanError::Io(_))));
    assert!(read(&log, 0) == before);
    assert!(!disk.names().iter().any(|name| name.contains(".cleaned")));
    clean(&log, 0);
    assert!(read(&log, 0) != before);
}

/// Cleans twice, so that tombstones are deleted, and crashes at operation `at`. Returns whether it crashed, the disk,
/// the original records and the log end offset.
fn crash_at(at: usize) -> (bool, TestDisk, Vec<Record>, Offset) {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let before = committed(&log);
    log.close().unwrap();
    let recovery_point = log.recovery_point();
    let dying =
        CrashingFs { inner: disk.mem.clone(), left: Arc::new(AtomicUsize::new(usize::MAX)) };
    let open = OpenLogParams { recovery_point, clean_shutdown: true, ..disk.open_log() };
    let context = LogContext { fs: Arc::new(dying.clone()), ..disk.context() };
    let log = crate::recovery::open(context, &open).unwrap().0.lead_alone(0);
    dying.left.store(at, Ordering::Relaxed);
    let done = clean_with(&log, 10_000, &limits()).and_then(|_| {
        log.set_first_dirty_offset(Offset(0));
        clean_with(&log, 20_000, &limits())
    });
    (done.is_err(), TestDisk { recovery_point, ..disk }, before, recovery_point)
}

#[test]
fn crash_at_any_operation_preserves_last_values() {
    let mut at = 0;
    loop {
        let (died, disk, before, end) = crash_at(at);
        for power_failure in [false, true] {
            if power_failure {
                disk.mem.crash();
            }
            let label = format!("at operation {at}, power failure: {power_failure}");
            // Startup may crash too, and the next one must resume the cleanup.
            for start in 0..3 {
                let dying =
                    CrashingFs { inner: disk.mem.clone(), left: Arc::new(AtomicUsize::new(start)) };
                let context = LogContext { fs: Arc::new(dying), ..disk.context() };
                drop(crate::recovery::open(context, &disk.open_log()));
            }
            let log = disk.open();
            let after = committed(&log);
            assert_eq!(state(&after), state(&before), "{label}");
            assert!(after.iter().all(|record| before.contains(record)), "{label}");
            assert_eq!(log.log_end_offset(), end, "{label}");
            for name in disk.names() {
                let is_leftover =
                    [".cleaned", ".swap", ".deleted"].iter().any(|s| name.ends_with(s));
                assert!(!is_leftover, "{name} {label}");
            }
            if power_failure {
                clean(&log, 10_000);
                assert_eq!(state(&committed(&log)), state(&before), "{label}");
            }
        }
        if !died {
            break;
        }
        at += 1;
    }
    assert!(at > 100, "the cleaning has {at} operations");
}

#[test]
fn cleaning_deleted_log_keeps_checksums_of_recreated_log() {
    let disk = disk();
    let log = disk.create();
    fill(&log);
    let checksum = FileChecksum { bytes: 1, crc: 2 };
    let file = "00000000000000000000.log";
    let recreate = |_| {
        log.mark_deleted();
        disk.mem.rename(TestDisk::path(), Path::new("/logs/gone-delete")).unwrap();
        disk.mem.create_dir_all(TestDisk::path()).unwrap();
        let mut checksums = SealedChecksums::default();
        checksums.set(file.to_owned(), checksum);
        checksums.write(&disk.mem, TestDisk::path()).unwrap();
        true
    };
    let range = cleanable(&log_summary::cleaner_summary(&log, 10_000).unwrap(), 10_000);
    let cleaning = CompactionRun {
        log: &log,
        range,
        limits: &limits(),
        now: 10_000.into(),
        throttle: &|_| true,
        before_replacing: &recreate,
    };
    assert!(matches!(cleaning.run(), Err(CleanError::Aborted)));
    assert_eq!(
        SealedChecksums::read(&disk.mem, TestDisk::path()).unwrap().get(file),
        Some(checksum)
    );
}
