//! What a follower's truncation leaves on disk.

use super::*;

/// Returns a committed log with the offsets 0 to 5 in segments at 0, 2 and 4.
fn log_of_three_segments(disk: &Disk) -> Arc<Log> {
    let log = disk.create();
    for offset in 0..6 {
        if offset == 2 || offset == 4 {
            log.roll().unwrap();
        }
        append(&log, &batch(1, offset));
    }
    log
}

#[test]
fn a_log_that_restarts_at_the_base_offset_of_an_old_segment_keeps_new_records() {
    for start in [0, 2, 4] {
        let mut disk = Disk::new();
        let log = log_of_three_segments(&disk);
        log.empty_to(start).unwrap();
        append(&log, &batch(1, 0));
        let log = disk.restart(log);
        assert_eq!(batches(&log, start), [start]);
    }
}
