//! Tests of compacting the log of a schedule topic.

use protocol_codec::records::Header;

use super::*;
use crate::ScheduleConfig;
use crate::schedule::{DELAY_MS, PROGRESS_KEY, Position, Progress, offset_key};

const APPEND_MS: i64 = 1_000;
const FIXED_DELAY_MS: i64 = 5;
const SEGMENT_MS: i64 = 60_000;
const NOW_MS: i64 = 10_000;

/// A key, and the delay unless the record is a tombstone.
type Scheduled<'a> = (Option<&'a [u8]>, Option<i64>);

const A: Option<&[u8]> = Some(b"a");
const B: Option<&[u8]> = Some(b"b");

fn schedule_log() -> Arc<Log> {
    let mut disk = disk();
    let delay_ms = Some(FIXED_DELAY_MS);
    disk.config.schedule = Some(ScheduleConfig { target: "t".into(), delay_ms, max_delay_ms: 0 });
    (disk.config.segment_bytes, disk.config.segment_ms) = (1 << 20, SEGMENT_MS);
    disk.create()
}

fn schedule(log: &Arc<Log>, records: &[Scheduled<'_>]) {
    let mut builder = BatchBuilder::new().log_append_time(APPEND_MS);
    for (key, delay_ms) in records {
        let text = delay_ms.unwrap_or(0).to_string();
        let header = Header { key: DELAY_MS.as_bytes(), value: Some(text.as_bytes()) };
        builder.append(0, *key, delay_ms.map(|_| &b"value"[..]), &[header]).unwrap();
    }
    append(log, &ValidatedBatch::internal(&builder.build().unwrap()).unwrap());
}

fn put_progress(log: &Arc<Log>, value: &[u8]) {
    let mut builder = BatchBuilder::new();
    builder.append(APPEND_MS, Some(PROGRESS_KEY), Some(value), &[]).unwrap();
    append(log, &ValidatedBatch::internal(&builder.build().unwrap()).unwrap());
}

/// Appends a progress record that finishes the records below `end` whose delay is less than `delay_ms`.
fn finish(log: &Arc<Log>, end: i64, delay_ms: i64) {
    let mut progress = Progress::default();
    let before = Position { due_ms: APPEND_MS + delay_ms, offset: Offset::ZERO };
    progress.finished.add(Offset(end), before);
    put_progress(log, &progress.encode());
}

fn seal(log: &Arc<Log>) {
    log.roll().unwrap();
    log.flush().unwrap();
}

fn offsets(log: &Log) -> Vec<i64> {
    let mut offsets = Vec::new();
    let mut next = 0;
    while next < log.log_end_offset().0 {
        for batch in split_batches(read(log, next)).map(Result::unwrap) {
            for record in batch.view().records().unwrap() {
                offsets.push(batch.header().offset_of(record.unwrap().offset_delta));
            }
            next = batch.header().next_offset();
        }
    }
    offsets
}

/// Cleans the whole log, and returns the offsets of the remaining records.
fn cleaned(log: &Arc<Log>, now_ms: i64) -> Vec<i64> {
    seal(log);
    assert_eq!(clean(log, now_ms).keyless_records, 0);
    offsets(log)
}

#[test]
fn retains_a_keyless_record_until_a_tombstone_cancels_it() {
    let log = schedule_log();
    schedule(&log, &[(None, Some(1)), (None, Some(1)), (None, Some(1))]);
    schedule(&log, &[(Some(&offset_key(Offset(0))), None)]);
    assert_eq!(cleaned(&log, NOW_MS), [1, 2, 3]);
    schedule(&log, &[(Some(&offset_key(Offset(2))), None)]);
    assert_eq!(cleaned(&log, NOW_MS), [1, 3, 4]);
}

#[test]
fn discards_exactly_the_finished_records() {
    let log = schedule_log();
    schedule(&log, &[(None, Some(10)), (A, Some(10)), (None, Some(20)), (B, Some(20))]);
    // The map alone would prove that this segment is fully retained.
    seal(&log);
    schedule(&log, &[(Some(b"cancelled"), None), (None, Some(1))]);
    finish(&log, 5, 20);
    assert_eq!(cleaned(&log, NOW_MS), [2, 3, 4, 5, 6]);
    // The fixed delay would put the progress record itself into this range.
    finish(&log, i64::MAX, 21);
    assert_eq!(cleaned(&log, NOW_MS), [4, 7]);
}

#[test]
fn retains_finished_records_with_keys_while_a_replica_is_out_of_sync() {
    let log = schedule_log();
    schedule(&log, &[(None, Some(10)), (A, Some(10))]);
    finish(&log, 2, 20);
    log.set_replicas_in_sync(false);
    assert_eq!(cleaned(&log, NOW_MS), [1, 2]);
    log.set_replicas_in_sync(true);
    finish(&log, 2, 20);
    assert_eq!(cleaned(&log, NOW_MS), [3]);
}

#[test]
fn retains_a_finished_replacement_until_the_delete_horizon() {
    // The record at offset 1 is finished in the cleaning that discards its predecessor, or in a later one.
    for first_delay_ms in [20, 0] {
        let log = schedule_log();
        schedule(&log, &[(A, Some(900))]);
        schedule(&log, &[(A, Some(10))]);
        finish(&log, 2, first_delay_ms);
        assert_eq!(cleaned(&log, NOW_MS), [1, 2]);
        finish(&log, 2, 20);
        assert_eq!(cleaned(&log, NOW_MS + RETENTION_MS - 1), [1, 3]);
        finish(&log, 2, 20);
        assert_eq!(cleaned(&log, NOW_MS + RETENTION_MS), [4]);
    }
}

#[test]
fn ignores_a_progress_record_beyond_the_offset_map() {
    let log = schedule_log();
    schedule(&log, &[(None, Some(10)); 20]);
    finish(&log, 20, 20);
    seal(&log);
    let limits = CleanerLimits { map_bytes: 24 * 10, ..limits() };
    assert!(clean_with(&log, NOW_MS, &limits).unwrap().end_offset < Offset(20));
    assert_eq!(offsets(&log).len(), 21);
    assert_eq!(cleaned(&log, NOW_MS), [20]);
}

#[test]
fn an_undecodable_progress_record_fails_the_cleaning() {
    let log = schedule_log();
    schedule(&log, &[(A, Some(10)), (A, Some(10))]);
    put_progress(&log, &[0, 9]);
    seal(&log);
    let error = clean_with(&log, NOW_MS, &limits()).unwrap_err();
    assert!(matches!(error, CleanError::Segment(_)), "{error}");
    assert!(error.to_string().contains("format version 9"), "{error}");
    assert_eq!(offsets(&log), [0, 1, 2]);
}

#[test]
fn an_idle_log_shrinks_to_its_pending_records() {
    let log = schedule_log();
    schedule(&log, &[(A, Some(365 * 86_400_000))]);
    schedule(&log, &[(None, Some(10)); 1_000]);
    finish(&log, 1_001, 20);
    for (idle_ms, segments) in [(SEGMENT_MS, 1), (SEGMENT_MS + 1, 2), (9 * SEGMENT_MS, 2)] {
        log.delete_old_segments(APPEND_MS + idle_ms).unwrap();
        assert_eq!(log.segment_count(), segments);
    }
    log.flush().unwrap();
    assert!(cleanable(&log.cleaner_summary(NOW_MS).unwrap(), NOW_MS).is_due(0.3));
    clean(&log, NOW_MS);
    assert_eq!(offsets(&log), [0, 1_001]);
}
