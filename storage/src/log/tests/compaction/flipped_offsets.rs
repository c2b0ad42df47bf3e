//! The cleaner neither acts on a flipped base offset, nor gives it a new checksum.

use super::*;
use crate::files::names::{self, LOG_SUFFIX};
use crate::fs::{read_file, write_whole};
use crate::log::tests::repair::record_checksums;

/// Appends one segment, with one batch for each key.
fn segment(log: &Arc<Log>, keys: &str) {
    for key in keys.split(' ') {
        put(log, BatchBuilder::new(), &[(key, Some("value"))]);
    }
    log.roll().unwrap();
    log.flush().unwrap();
}

/// Flips bits of the last base offset in the first segment, and checks that the cleaner leaves that file alone.
fn assert_flip_stops_cleaning(disk: &TestDisk, log: &Arc<Log>, bits: u8) {
    let path = names::path(TestDisk::path(), Offset::ZERO, LOG_SUFFIX);
    let mut bytes = read_file(&disk.mem, &path, u64::MAX).unwrap();
    let last = split_batches(bytes.clone().into()).last().unwrap().unwrap();
    let position = bytes.len() - last.header().size() + 7;
    bytes[position] ^= bits;
    write_whole(&*disk.mem.open(&path, OpenMode::ReadWrite).unwrap(), &bytes).unwrap();
    let error = clean_with(log, 10_000, &limits()).unwrap_err();
    assert!(matches!(error, CleanError::Segment(SegmentError::Corrupt { .. })), "{error}");
    assert!(read_file(&disk.mem, &path, u64::MAX).unwrap() == bytes);
    assert!(log.segment_list()[0].is_suspect());
}

#[test]
fn a_batch_that_has_moved_into_the_next_segment_removes_no_record() {
    for is_clean in [false, true] {
        let disk = disk();
        let log = disk.create();
        segment(&log, "a b c d");
        if is_clean {
            clean(&log, 10_000);
        }
        segment(&log, "e f g h");
        segment(&log, "a d");
        // Offset 3 becomes 7, which is the only record of its key.
        assert_flip_stops_cleaning(&disk, &log, 4);
    }
}

#[test]
fn only_an_intact_segment_with_gaps_is_rewritten() {
    for is_intact in [true, false] {
        let disk = disk();
        let log = disk.create();
        segment(&log, "a b c c");
        clean(&log, 10_000);
        record_checksums(&disk, &[0]);
        segment(&log, "a");
        if is_intact {
            clean(&log, 10_000);
            assert_eq!(batches(&log, 0), [1, 3, 4]);
        } else {
            // Offset 3 becomes 2, which compaction has removed.
            assert_flip_stops_cleaning(&disk, &log, 1);
        }
    }
}
