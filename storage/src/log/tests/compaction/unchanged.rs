//! Tests of segments that are fully retained, retained in a prefix, or fully discarded.

use super::*;
use crate::fs::{Fault, FaultRule, Op};

/// Builds a log with two batches per segment and one key per batch.
fn singles(disk: &TestDisk, keys: &[&str]) -> Arc<Log> {
    let log = disk.create();
    for pair in keys.chunks(2) {
        for key in pair {
            put(&log, BatchBuilder::new(), &[(key, Some("value"))]);
        }
        log.roll().unwrap();
    }
    put(&log, BatchBuilder::new(), &[("z", Some("value"))]);
    log.flush().unwrap();
    log
}

/// Returns, for each of `segments`, whether the log still has that same segment.
fn same(log: &Log, segments: &[Arc<Segment>]) -> Vec<bool> {
    let now = log.segment_list();
    segments.iter().zip(now.iter()).map(|(before, after)| Arc::ptr_eq(before, after)).collect()
}

/// Returns a disk whose segment size is too small to merge any two segments.
fn without_groups() -> TestDisk {
    let mut disk = disk();
    disk.config.segment_bytes = 200;
    disk
}

#[test]
fn fully_retained_segment_is_not_reread_or_rewritten() {
    let disk = without_groups();
    let log = singles(&disk, &["a", "b", "c", "d", "c", "e"]);
    let segments = log.segment_list();
    let before = committed(&log);
    disk.faulty.add(fails_when_read_again(&segments[0]));
    disk.faulty.add(fails_when_read_again(&segments[2]));
    let done = clean(&log, 10_000);
    disk.faulty.heal();
    assert_eq!(same(&log, &segments), [true, false, true, true]);
    assert_eq!((done.records_read, done.records_kept), (6, 5));
    assert_eq!(done.bytes_written, log.segment_list()[1].size(), "only one segment is written");
    let left: Vec<Record> = before.into_iter().filter(|record| record.0 != Offset(2)).collect();
    assert_eq!(committed(&log), left);

    // Further cleanings change nothing, whether or not the keys are mapped again.
    for first_dirty_offset in [0, 6] {
        log.set_first_dirty_offset(Offset(first_dirty_offset));
        let segments = log.segment_list();
        let files = disk.names();
        disk.faulty.add(failing(".cleaned"));
        assert_eq!(clean(&log, 10_000).bytes_written, 0);
        disk.faulty.heal();
        assert_eq!((same(&log, &segments), disk.names()), (vec![true; 4], files));
    }
}

/// Returns a rule that fails the next open of a path containing this text.
fn failing(path_contains: &str) -> FaultRule {
    let path_contains = path_contains.to_owned();
    FaultRule { path_contains, ..FaultRule::next(Op::Open, 1, Fault::Io) }
}

/// Returns a rule that allows only one read of this small segment, which fetches all its batches.
fn fails_when_read_again(segment: &Segment) -> FaultRule {
    let path_contains = segment.path(".log").display().to_string();
    FaultRule { path_contains, skip: 1, ..FaultRule::next(Op::Read, usize::MAX, Fault::Io) }
}

#[test]
fn a_segment_that_changes_is_read_again() {
    let disk = without_groups();
    let log = singles(&disk, &["a", "b", "c", "d", "c", "e"]);
    disk.faulty.add(fails_when_read_again(&log.segment_list()[1]));
    assert!(matches!(clean_with(&log, 10_000, &limits()), Err(CleanError::Segment(_))));
}

#[test]
fn copies_unchanged_prefix() {
    // The first batches are retained and the rest changes. The prefix is larger than the buffers.
    let mut disk = disk();
    disk.config.segment_bytes = 1 << 20;
    let log = disk.create();
    let large = "v".repeat(5000);
    for key in ["a", "b", "c", "d", "e"] {
        put(&log, BatchBuilder::new(), &[(key, Some(&large))]);
    }
    put(&log, BatchBuilder::new().producer(5, 0, 0), &[("c", Some("new")), ("f", None)]);
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("z", Some("value"))]);
    log.flush().unwrap();
    let before = read(&log, 0);
    let state = state(&committed(&log));
    let size = log.segment_list()[0].size();

    let done = clean(&log, 10_000);
    assert!(done.bytes_written < size - 5000 && done.bytes_written > 20_000, "{done:?}");
    let after = read(&log, 0);
    let kept = 2 * 5000;
    assert!(after[..kept] == before[..kept] && after.len() < before.len());
    assert_eq!(self::state(&committed(&log)), state);
    for offset in 0..7 {
        assert!(read(&log, offset).len() <= after.len(), "the index finds {offset}");
    }
    disk.recovery_point = log.recovery_point();
    assert!(read(&disk.open(), 0) == after);
}

#[test]
fn discarded_segment_keeps_only_producer_headers() {
    let disk = without_groups();
    let log = singles(&disk, &["a", "b", "a", "b"]);
    put(&log, BatchBuilder::new().producer(5, 0, 0), &[("c", Some("value"))]);
    put(&log, BatchBuilder::new(), &[("c", Some("value"))]);
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("y", Some("value"))]);
    log.flush().unwrap();
    let segments = log.segment_list();
    let before: Vec<Record> =
        committed(&log).into_iter().filter(|record| record.0 > Offset(1)).collect();

    disk.faulty.add(fails_when_read_again(&segments[0]));
    let done = clean(&log, 10_000);
    disk.faulty.heal();
    assert_eq!((done.records_read, done.records_kept), (7, 4));
    assert_eq!(same(&log, &segments), [false, true, false, true, true]);
    assert_eq!(log.segment_list()[0].size(), 0);
    let left: Vec<Record> = before.into_iter().filter(|record| record.0 != Offset(5)).collect();
    assert_eq!(committed(&log), left);
    // The producer's batch remains as a header.
    let batches: Vec<_> = split_batches(read(&log, 5)).map(Result::unwrap).collect();
    assert_eq!((batches[0].header().producer_id, batches[0].header().records_count), (5, 0));
}

#[test]
fn superseded_producer_keeps_last_five_batches_as_headers() {
    let mut disk = without_groups();
    let log = disk.create();
    for sequence in 0..6 {
        put(&log, BatchBuilder::new().producer(5, 0, sequence), &[("a", Some("value"))]);
    }
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("a", Some("value"))]);
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("z", Some("value"))]);
    log.flush().unwrap();

    assert_eq!(clean(&log, 10_000).records_kept, 1);
    let batches: Vec<_> = split_batches(read(&log, 0)).map(Result::unwrap).collect();
    let left: Vec<_> = batches
        .iter()
        .map(|batch| (batch.header().base_offset, batch.header().records_count))
        .collect();
    assert_eq!(left, [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 1), (7, 1)]);
    let log = disk.restart(log);
    put(&log, BatchBuilder::new().producer(5, 0, 6), &[("b", Some("value"))]);
}

#[test]
fn batches_of_all_sizes_are_cleaned() {
    let mut disk = disk();
    disk.config.segment_bytes = 4 << 20;
    let log = disk.create();
    let mut expected = BTreeMap::new();
    for (number, bytes) in [10, 5000, 150_000, 4000, 70_000, 1, 64_000, 300_000].iter().enumerate()
    {
        let value = number.to_string().repeat(*bytes);
        let key = format!("key-{}", number % 6);
        put(&log, BatchBuilder::new(), &[(&key, Some(&value))]);
        expected.insert(key, value);
    }
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("z", Some("value"))]);
    expected.insert("z".to_owned(), "value".to_owned());
    log.flush().unwrap();
    let size = log.segment_list()[0].size();
    let done = clean(&log, 10_000);
    assert_eq!((done.map_bytes_read, done.records_kept), (size, 6));
    assert!(state(&committed(&log)) == expected);
}

#[test]
fn retained_markers_and_aborted_transactions_stay_indexed() {
    let mut disk = without_groups();
    disk.config.segment_bytes = 290;
    let log = disk.create();
    let transactional =
        |id, sequence| BatchBuilder::new().transactional(true).producer(id, 0, sequence);
    put(&log, transactional(5, 0), &[("a", Some("1"))]);
    put(&log, transactional(6, 0), &[("a", Some("aborted"))]);
    log.roll().unwrap();
    put(&log, BatchBuilder::new(), &[("b", Some("1"))]);
    end_transaction(&log, 5, true);
    end_transaction(&log, 6, false);
    log.roll().unwrap();
    // A producer's last batch would be retained even if empty.
    put(&log, transactional(6, 1), &[("z", Some("value"))]);
    end_transaction(&log, 6, true);
    log.flush().unwrap();
    let before = committed(&log);
    let segments = log.segment_list();
    let aborted = log.aborted_transactions(Offset(0), Offset(10)).unwrap();
    assert_eq!(aborted.len(), 1);

    clean(&log, 10_000);
    assert_eq!(
        same(&log, &segments),
        [false, true, true],
        "the aborted record is dropped and its marker retained"
    );
    assert_eq!(
        (committed(&log), log.aborted_transactions(Offset(0), Offset(10)).unwrap()),
        (before.clone(), aborted)
    );
    let log = disk.restart(log);
    assert_eq!(committed(&log), before);
    // The transaction has no data left, so its marker gets a horizon and is then deleted.
    log.set_first_dirty_offset(Offset(0));
    let segments = log.segment_list();
    clean(&log, 10_000);
    assert_eq!(same(&log, &segments), [true, false, true]);
    log.set_first_dirty_offset(Offset(0));
    clean(&log, 20_000);
    assert_eq!(
        (committed(&log), log.aborted_transactions(Offset(0), Offset(10)).unwrap()),
        (before, Vec::new())
    );
}
