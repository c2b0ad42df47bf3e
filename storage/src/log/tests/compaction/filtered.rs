//! Tests of compacting a log with a compaction filter.

use super::*;
use crate::cleaner::log_summary;
use crate::{Compaction, CompactionFilter, IsObsolete, retention};

const APPEND_MS: i64 = 1_000;
const SEGMENT_MS: i64 = 60_000;
const NOW_MS: i64 = 10_000;
const STATE_KEY: &[u8] = b"state";

/// A key, and the rank unless the record is a tombstone.
type Ranked<'a> = (Option<&'a [u8]>, Option<i64>);

const A: Option<&[u8]> = Some(b"a");
const B: Option<&[u8]> = Some(b"b");

/// The value of a record is its rank. A state record has an offset and a rank, below which records are obsolete.
#[derive(Debug)]
struct RankFilter;

fn number(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

fn offset_key(offset: Offset) -> [u8; 8] {
    offset.0.to_be_bytes()
}

impl CompactionFilter for RankFilter {
    fn implicit_key(&self, offset: Offset, key: &mut Vec<u8>) {
        key.extend(offset_key(offset));
    }

    fn state_key(&self) -> &[u8] {
        STATE_KEY
    }

    fn read_state(&self, value: &[u8]) -> Result<IsObsolete, String> {
        let (end, rank) = value.split_at_checked(8).ok_or("the state is truncated")?;
        let end = number(end).unwrap();
        let rank = number(rank).unwrap();
        Ok(Box::new(move |header, record| {
            header.offset_of(record.offset_delta) < end
                && record.value.and_then(number).unwrap_or(0) < rank
        }))
    }
}

fn filtered_log() -> Arc<Log> {
    let mut disk = disk();
    disk.config.compaction = Compaction::Filtered(Arc::new(RankFilter));
    disk.config.rolls_when_idle = true;
    disk.config.segment_bytes = 1 << 20;
    disk.config.segment_ms = SEGMENT_MS;
    disk.create()
}

fn put_ranked(log: &Arc<Log>, records: &[Ranked<'_>]) {
    let mut builder = BatchBuilder::new().log_append_time(APPEND_MS);
    for (key, rank) in records {
        let value = rank.map(|rank| rank.to_be_bytes().to_vec());
        builder.append(0, *key, value.as_deref(), &[]).unwrap();
    }
    append(log, &ValidatedBatch::internal(&builder.build().unwrap()).unwrap());
}

fn put_state(log: &Arc<Log>, value: &[u8]) {
    let mut builder = BatchBuilder::new();
    builder.append(APPEND_MS, Some(STATE_KEY), Some(value), &[]).unwrap();
    append(log, &ValidatedBatch::internal(&builder.build().unwrap()).unwrap());
}

fn mark_obsolete(log: &Arc<Log>, end: i64, rank: i64) {
    put_state(log, &[end, rank].map(i64::to_be_bytes).concat());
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
    let log = filtered_log();
    put_ranked(&log, &[(None, Some(1)), (None, Some(1)), (None, Some(1))]);
    put_ranked(&log, &[(Some(&offset_key(Offset(0))), None)]);
    assert_eq!(cleaned(&log, NOW_MS), [1, 2, 3]);
    put_ranked(&log, &[(Some(&offset_key(Offset(2))), None)]);
    assert_eq!(cleaned(&log, NOW_MS), [1, 3, 4]);
}

#[test]
fn discards_exactly_the_obsolete_records() {
    let log = filtered_log();
    put_ranked(&log, &[(None, Some(10)), (A, Some(10)), (None, Some(20)), (B, Some(20))]);
    // The map alone would prove that this segment is fully retained.
    seal(&log);
    put_ranked(&log, &[(Some(b"cancelled"), None), (None, Some(1))]);
    mark_obsolete(&log, 5, 20);
    assert_eq!(cleaned(&log, NOW_MS), [2, 3, 4, 5, 6]);
    // The filter would put the state record itself into this range.
    mark_obsolete(&log, i64::MAX, 21);
    assert_eq!(cleaned(&log, NOW_MS), [4, 7]);
}

#[test]
fn retains_obsolete_records_with_keys_while_a_replica_is_out_of_sync() {
    let log = filtered_log();
    put_ranked(&log, &[(None, Some(10)), (A, Some(10))]);
    mark_obsolete(&log, 2, 20);
    log.set_view(ReplicationView { are_replicas_in_sync: false, ..log.view() });
    assert_eq!(cleaned(&log, NOW_MS), [1, 2]);
    log.set_view(ReplicationView { are_replicas_in_sync: true, ..log.view() });
    mark_obsolete(&log, 2, 20);
    assert_eq!(cleaned(&log, NOW_MS), [3]);
}

#[test]
fn retains_an_obsolete_replacement_until_the_delete_horizon() {
    // The record at offset 1 is obsolete in the cleaning that discards its predecessor, or in a later one.
    for first_rank in [20, 0] {
        let log = filtered_log();
        put_ranked(&log, &[(A, Some(900))]);
        put_ranked(&log, &[(A, Some(10))]);
        mark_obsolete(&log, 2, first_rank);
        assert_eq!(cleaned(&log, NOW_MS), [1, 2]);
        mark_obsolete(&log, 2, 20);
        assert_eq!(cleaned(&log, NOW_MS + RETENTION_MS - 1), [1, 3]);
        mark_obsolete(&log, 2, 20);
        assert_eq!(cleaned(&log, NOW_MS + RETENTION_MS), [4]);
    }
}

#[test]
fn ignores_a_state_record_beyond_the_offset_map() {
    let log = filtered_log();
    put_ranked(&log, &[(None, Some(10)); 20]);
    mark_obsolete(&log, 20, 20);
    seal(&log);
    let limits = CleanerLimits { map_bytes: 24 * 10, ..limits() };
    assert!(clean_with(&log, NOW_MS, &limits).unwrap().end_offset < Offset(20));
    assert_eq!(offsets(&log).len(), 21);
    assert_eq!(cleaned(&log, NOW_MS), [20]);
}

#[test]
fn an_undecodable_state_record_fails_the_cleaning() {
    let log = filtered_log();
    put_ranked(&log, &[(A, Some(10)), (A, Some(10))]);
    put_state(&log, &[0, 9]);
    seal(&log);
    let error = clean_with(&log, NOW_MS, &limits()).unwrap_err();
    assert!(matches!(error, CleanError::Segment(_)), "{error}");
    assert!(error.to_string().contains("the state is truncated"), "{error}");
    assert_eq!(offsets(&log), [0, 1, 2]);
}

#[test]
fn an_idle_log_shrinks_to_its_current_records() {
    let log = filtered_log();
    put_ranked(&log, &[(A, Some(900))]);
    put_ranked(&log, &[(None, Some(10)); 1_000]);
    mark_obsolete(&log, 1_001, 20);
    for (idle_ms, segments) in [(SEGMENT_MS, 1), (SEGMENT_MS + 1, 2), (9 * SEGMENT_MS, 2)] {
        retention::delete_old_segments(&log, APPEND_MS + idle_ms).unwrap();
        assert_eq!(log.segment_count(), segments);
    }
    log.flush().unwrap();
    assert!(cleanable(&log_summary::cleaner_summary(&log, NOW_MS).unwrap(), NOW_MS).is_due(0.3));
    clean(&log, NOW_MS);
    assert_eq!(offsets(&log), [0, 1_001]);
}

#[test]
fn a_log_is_not_compacted_without_its_filter() {
    let log = filtered_log();
    put_ranked(&log, &[(None, Some(10)), (A, Some(10)), (A, Some(10))]);
    seal(&log);
    let config = LogConfig::clone(&log.config());
    log.update_config(LogConfig { compaction: Compaction::NeedsFilter, ..config });
    assert!(matches!(clean_with(&log, NOW_MS, &limits()), Err(CleanError::NoFilter)));
    assert_eq!(offsets(&log), [0, 1, 2]);
}
