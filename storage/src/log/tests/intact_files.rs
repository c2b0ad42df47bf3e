//! Tests that startup does not mistake intact files for damaged ones, and still finds the damage that resembles them.

use protocol_codec::records::header::NO_PARTITION_LEADER_EPOCH;

use super::*;
use crate::files::checkpoint::epochs::EPOCHS_COPY_FILE;
use crate::fs::{read_file, replace_file};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;

/// Returns a closed follower that has copied batches with these base offsets and leader epochs.
fn follower_with(copied: &[(i64, i32)]) -> TestDisk {
    let mut disk = TestDisk::new();
    let log = disk.create();
    log.become_follower(LeaderEpoch(9));
    for &(offset, epoch) in copied {
        let mut builder = BatchBuilder::new().base_offset(offset).leader_epoch(epoch);
        builder.append(7, Some(b"key"), Some(b"value"), &[]).unwrap();
        log.append_as_follower(&builder.build().unwrap(), LeaderEpoch(9), 0).unwrap();
    }
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    disk
}

#[test]
fn leader_epochs_may_start_after_the_log_start_offset() {
    let compacted = [(40, 2), (45, 3)];
    let from_old_kafka = [(0, NO_PARTITION_LEADER_EPOCH), (1, 2), (2, 3)];
    for copied in [&compacted[..], &from_old_kafka] {
        let disk = follower_with(copied);
        // An imported log has no copy.
        disk.mem.remove_file(&TestDisk::path().join(EPOCHS_COPY_FILE)).unwrap();
        let (log, recovery) = disk.try_open().unwrap();
        assert_eq!((log.log_start_offset(), recovery.segments_scanned), (Offset(0), 0));
    }
}

#[test]
fn leader_epochs_that_start_after_the_first_batch_are_rebuilt() {
    for damaged in ["0\n2\n2 41\n3 45\n", "0\n1\n3 45\n"] {
        let disk = follower_with(&[(40, 2), (45, 3)]);
        let file = |name| TestDisk::path().join(name);
        disk.mem.remove_file(&file(EPOCHS_COPY_FILE)).unwrap();
        replace_file(&disk.mem, &file(LEADER_EPOCH_CHECKPOINT), damaged.as_bytes()).unwrap();
        let (log, _) = crate::recovery::open(disk.context(), &disk.open_log()).unwrap();
        assert_eq!(log.epoch_for_offset(Offset(40)), Some(LeaderEpoch(2)));
    }
}

#[test]
fn records_whose_deletion_a_crash_has_undone_get_their_leader_epochs_back() {
    let disk = TestDisk::new();
    let log = disk.create();
    for _ in 0..3 {
        append(&log, &batch(2, 0));
    }
    log.delete_records_before(Offset(4)).unwrap();
    log.flush().unwrap();
    assert_eq!(disk.open().epoch_for_offset(Offset(0)), Some(LeaderEpoch(0)));
}

#[test]
fn the_index_checksums_of_an_earlier_shutdown_do_not_discard_the_indexes() {
    type Change = fn(&Arc<Log>);
    let changes: [Change; 2] = [
        |log| assert!(log.force_truncate_to(2).unwrap()),
        // The new segment stays empty, so the previous one becomes active again.
        |log| {
            append(log, &batch(2, 500));
            log.roll().unwrap();
        },
    ];
    for change in changes {
        let mut disk = TestDisk::new();
        let log = disk.create();
        for _ in 0..10 {
            append(&log, &batch(2, 0));
        }
        let log = disk.restart(log);
        change(&log);
        let _log = disk.restart(log);
        let times = TestDisk::path().join("00000000000000000000.timeindex");
        assert!(read_file(&disk.mem, &times, 1000).is_ok_and(|bytes| !bytes.is_empty()));
    }
}
