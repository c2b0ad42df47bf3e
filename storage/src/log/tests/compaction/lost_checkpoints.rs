//! Tests of recovering a log with gaps when it has neither a recovery point nor a first dirty offset.

use bytes::Bytes;

use super::*;
use crate::files::names::{self, LOG_SUFFIX};
use crate::fs::replace_file;
use crate::log_state::stored_offsets::START_OFFSETS_FILES;

/// Appends one segment for each key. The segments are too large to merge.
fn append_segments(log: &Arc<Log>, keys: &[&str]) {
    let value = "value".repeat(50);
    for key in keys {
        put(log, BatchBuilder::new(), &[(key, Some(&value))]);
    }
    log.flush().unwrap();
}

/// Returns a log of five segments, of which compaction has emptied the third.
fn log_with_gap(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    append_segments(&log, &["a", "b", "c", "c", "d"]);
    clean(&log, 10_000);
    assert_eq!(batches(&log, 0), [0, 1, 3, 4]);
    log
}

fn segment_path(base: i64) -> std::path::PathBuf {
    names::path(TestDisk::path(), Offset(base), LOG_SUFFIX)
}

/// Empties a segment, as a power failure before its fsync would.
fn lose_records(disk: &TestDisk, base: i64) {
    disk.mem.open(&segment_path(base), OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
}

#[test]
fn gap_from_compaction_is_kept() {
    let disk = disk();
    log_with_gap(&disk);
    for lost in START_OFFSETS_FILES {
        disk.mem.crash();
        disk.mem.remove_file(&TestDisk::path().join(lost)).unwrap();
        assert_eq!(batches(&disk.open(), 0), [0, 1, 3, 4]);
    }
}

#[test]
fn first_dirty_offset_replaces_missing_or_corrupt_files() {
    for is_corrupt in [false, true] {
        let disk = disk();
        let first_dirty_offset = log_with_gap(&disk).first_dirty_offset();
        for path in START_OFFSETS_FILES.map(|name| TestDisk::path().join(name)) {
            disk.mem.remove_file(&path).unwrap();
            if is_corrupt {
                replace_file(&disk.mem, &path, b"corrupt").unwrap();
            }
        }
        // A topic's cleanup policy is not known yet when its logs are opened.
        let config = Arc::new(LogConfig::default());
        let open = OpenLogParams { config, first_dirty_offset, ..disk.open_log() };
        assert_eq!(crate::recovery::open(disk.context(), &open).unwrap().1.bytes_truncated, 0);
        disk.mem.crash();
        assert_eq!(batches(&disk.open(), 0), [0, 1, 3, 4]);
    }
}

#[test]
fn gap_above_the_compacted_offset_is_truncated() {
    let disk = disk();
    append_segments(&log_with_gap(&disk), &["e"]);
    lose_records(&disk, 4);
    assert_eq!(batches(&disk.open(), 0), [0, 1, 3]);
}

#[test]
fn gap_in_the_records_that_follow_a_truncation_is_truncated() {
    type Truncate = fn(&TestDisk, Arc<Log>) -> Arc<Log>;
    let truncations: [Truncate; 3] = [
        |_, log| log.force_truncate_to(1).map(|_| log).unwrap(),
        |_, log| log.force_truncate_fully(1).map(|()| log).unwrap(),
        |disk, _| {
            replace_file(&disk.mem, &segment_path(1), b"torn").unwrap();
            disk.open()
        },
    ];
    for truncate in truncations {
        let disk = disk();
        append_segments(&truncate(&disk, log_with_gap(&disk)), &["e", "f"]);
        lose_records(&disk, 1);
        assert_eq!(disk.open().log_end_offset(), Offset(1));
    }
}

fn batch_at(offset: i64) -> Bytes {
    let mut batch = BatchBuilder::new().base_offset(offset);
    batch.append(1000, Some(b"key"), None, &[]).unwrap();
    batch.build().unwrap()
}

/// The crash follows the fsync of the records, before any segment is sealed.
#[test]
fn copied_gap_that_no_segment_can_span_is_kept() {
    let offsets = [0, 1 << 32, 1 << 33];
    for batches_per_fetch in [1, 3] {
        let disk = disk();
        let log = disk.create();
        log.become_follower(LeaderEpoch(0));
        for fetched in offsets.map(batch_at).chunks(batches_per_fetch) {
            log.append_as_follower(&fetched.concat().into(), LeaderEpoch(0), 0).unwrap();
        }
        log.flush_records().unwrap();
        disk.mem.crash();
        assert_eq!(batches(&disk.open(), 0), offsets);
    }
}

#[test]
fn records_before_a_copied_gap_are_durable() {
    let disk = disk();
    let log = disk.create();
    log.become_follower(LeaderEpoch(0));
    for offset in [0, 1 << 32] {
        log.append_as_follower(&batch_at(offset), LeaderEpoch(0), 0).unwrap();
    }
    disk.mem.crash();
    assert_eq!(batches(&disk.open(), 0), [0]);
}
