//! Tests of a leader that appends the batches of another cluster.

use super::*;
use crate::append_rules::error::FollowerAppendError;
use crate::mirroring;

const EPOCH: LeaderEpoch = LeaderEpoch(100);

fn copying(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create().lead_alone(50);
    log.set_view(ReplicationView { first_local_epoch: LeaderEpoch(i32::MAX), ..log.view() });
    log.lead_alone(EPOCH.0)
}

/// Returns a batch of two records for each base offset and epoch.
fn source(batches: &[(i64, i32)]) -> Bytes {
    let batch = batch(2, 0);
    let mut bytes = Vec::new();
    for (offset, epoch) in batches {
        bytes.extend_from_slice(&batch.head(*offset, *epoch));
        bytes.extend_from_slice(batch.payload());
    }
    bytes.into()
}

fn end_of(log: &Log, epoch: i32) -> Option<(i32, i64)> {
    log.end_offset_for_epoch(LeaderEpoch(epoch)).map(|end| (end.epoch.0, end.end_offset.0))
}

#[test]
fn accepts_either_copied_or_local_batches_in_one_epoch() {
    let log = copying(&TestDisk::new());
    let records = source(&[(0, 3), (5, 4)]);
    log.append_copied(&records, EPOCH, 0).unwrap();
    assert_eq!(log.high_watermark(), Offset::ZERO, "a sole replica waits for the fsync");
    log.flush().unwrap();
    assert_eq!(read(&log, 0), records);

    let local = LeaderEpoch(101);
    log.set_view(ReplicationView { first_local_epoch: local, ..log.view() });
    let write = |epoch| log.append_as_leader(&batch(1, 0), epoch, RequiredAcks::Leader, 0);
    assert!(matches!(write(EPOCH), Err(AppendError::NotLeader { .. })));
    log.lead_alone(local.0);
    for epoch in [EPOCH, local] {
        assert!(log.append_copied(&source(&[(7, 4)]), epoch, 0).is_err());
    }
    assert_eq!(write(local).unwrap().base_offset, Offset(7));
    assert_eq!((end_of(&log, 100), end_of(&log, 102)), (Some((4, 7)), None));
}

#[test]
fn later_epochs_end_at_the_log_end() {
    let log = copying(&TestDisk::new());
    assert_eq!(end_of(&log, 7), Some((7, 0)));
    log.append_copied(&source(&[(0, 3), (2, 5)]), EPOCH, 0).unwrap();
    assert_eq!([4, 6, 100].map(|epoch| end_of(&log, epoch)), [(3, 2), (5, 4), (5, 4)].map(Some));
}

#[test]
fn rejects_invalid_epochs_and_adds_missing_ones() {
    let log = copying(&TestDisk::new());
    let copy = |batches: &[(i64, i32)]| log.append_copied(&source(batches), EPOCH, 0);
    assert!(matches!(copy(&[(0, 3), (2, 100)]), Err(FollowerAppendError::EpochTooHigh { .. })));
    assert!(matches!(copy(&[(0, 3), (2, 2)]), Err(FollowerAppendError::EpochDecreased { .. })));
    copy(&[(0, -1), (2, 3), (4, -1), (6, 4)]).unwrap();
    log.flush().unwrap();
    assert_eq!(read(&log, 0), source(&[(0, 0), (2, 3), (4, 3), (6, 4)]));
}

#[test]
fn skipped_offsets_reach_followers_and_survive_a_power_failure() {
    for end in [1, 1_000, 5_000_000_000].map(Offset) {
        let disk = TestDisk::new();
        let log = copying(&disk);
        let follower = TestDisk::new().create();
        mirroring::skip_to(&log, end, None, EPOCH, 0).unwrap();
        log.flush().unwrap();
        follower.become_follower(EPOCH);
        let appended = follower.append_as_follower(&read(&log, 0), EPOCH, 0).unwrap();
        assert_eq!((appended.log_end_offset, appended.records), (end, 0));
        disk.mem.crash();
        assert_eq!(disk.open().log_end_offset(), end);
    }
}
