//! Tests of follower appends, role changes and the high watermark.

use std::sync::mpsc;

use parking_lot::Mutex;

use super::*;
use crate::append_rules::error::FollowerAppendError;
use crate::fs::Op;
use crate::log::LogJob;
use crate::log_state::waiters::NotDurable;
use crate::segment_change::ChangeError;
use crate::truncation;

/// Creates a follower in epoch 0.
fn follower(disk: &TestDisk) -> Arc<Log> {
    let log = disk.create();
    log.become_follower(LeaderEpoch(0));
    log
}

/// Returns the records of the leader's response to a fetch from `offset`.
fn fetched(leader: &Log, offset: i64) -> Bytes {
    leader.read(Offset(offset), usize::MAX, Offset::MAX, true).unwrap().to_bytes().unwrap()
}

fn wait_for(log: &Arc<Log>, end: i64, epoch: i32) -> mpsc::Receiver<Result<i64, NotDurable>> {
    let (sender, receiver) = mpsc::channel();
    let done = move |result: Result<crate::Durable, _>| {
        sender.send(result.map(|durable| durable.end().0)).unwrap();
    };
    log.when_committed(Offset(end), LeaderEpoch(epoch), Box::new(done));
    receiver
}

#[test]
fn appends_fetched_batches_unchanged_in_one_write() {
    let leader_disk = TestDisk::new();
    let disk = TestDisk::new();
    let leader = leader_disk.create();
    let log = follower(&disk);
    for number in 0..5 {
        append(&leader, &idempotent(9, number * 2, 2));
    }
    let records = fetched(&leader, 0);
    let writes = disk.faulty.count(Op::Write);
    let appended = log.append_as_follower(&records, LeaderEpoch(0), 0).unwrap();
    assert_eq!(
        (appended.log_end_offset, appended.records, appended.bytes),
        (Offset(10), 10, records.len())
    );
    // The first append also writes `partition.metadata`.
    assert!(disk.faulty.count(Op::Write) - writes <= 2);
    assert_eq!((log.high_watermark(), log.durable_end()), (Offset(0), Offset(0)));
    log.set_committed(CommitLimit::UpTo(Offset(8)));
    assert_eq!(batches(&log, 0), [0, 2, 4, 6]);
    log.set_committed(CommitLimit::UpTo(Offset(11)));
    let notified = Arc::new(Mutex::new(Vec::new()));
    let recorder = Arc::clone(&notified);
    log.set_offset_listener(Arc::new(move |advanced| recorder.lock().push(advanced)));
    assert_eq!(fetched(&log, 0), records);
    assert_eq!(log.active_producers().unwrap(), leader.active_producers().unwrap());

    // Duplicate batches are skipped, and so is a partial batch at the end of a response.
    append(&leader, &batch(1, 0));
    append(&leader, &batch(1, 0));
    let records = fetched(&leader, 8);
    let truncated = records.slice(..records.len() - 1);
    assert_eq!(
        log.append_as_follower(&truncated, LeaderEpoch(0), 0).unwrap().log_end_offset,
        Offset(11)
    );
    assert_eq!(
        (log.high_watermark(), &notified.lock()[..]),
        (Offset(11), &[crate::AdvancedOffset::HighWatermark][..])
    );
    assert_eq!(
        log.append_as_follower(&records, LeaderEpoch(0), 0).unwrap().log_end_offset,
        Offset(12)
    );
    assert_eq!(fetched(&log, 0), fetched(&leader, 0));
}

#[test]
fn rejects_corrupt_and_out_of_order_batches() {
    let leader_disk = TestDisk::new();
    let disk = TestDisk::new();
    let leader = leader_disk.create();
    let log = follower(&disk);
    append(&leader, &batch(2, 0));
    let mut records = fetched(&leader, 0).to_vec();
    *records.last_mut().unwrap() ^= 1;
    let rejected = log.append_as_follower(&records.into(), LeaderEpoch(0), 0);
    assert!(matches!(rejected, Err(FollowerAppendError::Corrupt { offset: Offset(0), .. })));
    // Batches whose offsets do not increase.
    append(&leader, &batch(2, 0));
    log.append_as_follower(&fetched(&leader, 0), LeaderEpoch(0), 0).unwrap();
    truncation::truncate_to(LogJob(&log), Offset(2), LeaderEpoch(0)).unwrap();
    append(&leader, &batch(2, 0));
    let first = fetched(&leader, 0);
    let later = fetched(&leader, 4);
    let reordered = [&later[..], &first[..]].concat();
    let rejected = log.append_as_follower(&reordered.into(), LeaderEpoch(0), 0);
    assert!(matches!(
        rejected,
        Err(FollowerAppendError::OutOfOrder { offset: Offset(0), expected: Offset(6) })
    ));
    assert_eq!(log.log_end_offset(), Offset(2));
}

#[test]
fn rejects_batch_with_overflowing_offsets() {
    let leader_disk = TestDisk::new();
    let disk = TestDisk::new();
    let leader = leader_disk.create();
    let log = follower(&disk);
    append(&leader, &batch(3, 0));
    let mut records = fetched(&leader, 0).to_vec();
    // The CRC does not cover the base offset.
    records[..8].copy_from_slice(&(i64::MAX - 1).to_be_bytes());
    let rejected = log.append_as_follower(&records.into(), LeaderEpoch(0), 0);
    assert!(matches!(rejected, Err(FollowerAppendError::OffsetOverflow { .. })), "{rejected:?}");
    assert_eq!(log.log_end_offset(), Offset(0));
}

/// A compacted leader has gaps, even before its first record.
#[test]
fn offsets_may_leave_gaps() {
    const FAR: i64 = 5 << 30;
    let disk = TestDisk::new();
    let log = follower(&disk);
    let at = |offset| batch(2, 0).to_bytes(offset, 0);
    let bytes = |offsets: &[i64]| -> Bytes {
        offsets.iter().flat_map(|offset| at(*offset)).collect::<Vec<u8>>().into()
    };
    log.append_as_follower(&bytes(&[7, 20]), LeaderEpoch(0), 0).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(22)));
    log.append_as_follower(&bytes(&[FAR, FAR + 2]), LeaderEpoch(0), 0).unwrap();
    log.set_committed(CommitLimit::UpTo(Offset::MAX));
    assert_eq!((batches(&log, 0), log.segment_count()), (vec![7, 20, FAR, FAR + 2], 2));
    assert_eq!(batches(&log, 30), [FAR, FAR + 2]);

    let disk = TestDisk::new();
    let log = follower(&disk);
    log.append_as_follower(&bytes(&[FAR]), LeaderEpoch(0), 0).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(FAR), Offset(FAR + 2)));
    // The leader's log starts within a batch.
    log.truncate_fully_and_start_at(Offset(31), LeaderEpoch(0)).unwrap();
    log.append_as_follower(&bytes(&[30, 32]), LeaderEpoch(0), 0).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(30), Offset(34)));
}

#[test]
fn fences_operations_of_earlier_leader_epoch() {
    let leader_disk = TestDisk::new();
    let disk = TestDisk::new();
    let leader = leader_disk.create();
    let log = follower(&disk);
    append(&leader, &batch(2, 0));
    let records = fetched(&leader, 0);
    log.become_follower(LeaderEpoch(3));
    let rejected = log.append_as_follower(&records, LeaderEpoch(0), 0);
    let is_late = |error: &Unwritable| {
        matches!(error, Unwritable::NotFollower { epoch: Some(LeaderEpoch(0)), .. })
    };
    assert!(matches!(rejected, Err(FollowerAppendError::Unwritable(error)) if is_late(&error)));
    log.append_as_follower(&records, LeaderEpoch(3), 0).unwrap();
    for truncated in [
        truncation::truncate_to(LogJob(&log), Offset(0), LeaderEpoch(0)).map(drop),
        log.truncate_fully_and_start_at(Offset(9), LeaderEpoch(0)),
    ] {
        assert!(matches!(truncated, Err(ChangeError::Unwritable(error)) if is_late(&error)));
    }
    assert_eq!(log.log_end_offset(), Offset(2));
    // Batches of an epoch that this replica does not know yet are not appended either.
    let newer = batch(2, 0).to_bytes(2, 4);
    assert_eq!(
        log.append_as_follower(&newer, LeaderEpoch(3), 0).unwrap().log_end_offset,
        Offset(2)
    );
}

#[test]
fn a_leader_appends_in_its_own_epoch_only() {
    let log = TestDisk::new().create();
    log.lead_alone(4);
    for epoch in [3, 5] {
        let rejected = log.append_as_leader(&batch(1, 0), LeaderEpoch(epoch), RequiredAcks::All, 0);
        assert!(matches!(rejected, Err(AppendError::NotLeader { .. })));
    }
    log.become_follower(LeaderEpoch(5));
    let rejected = log.append_as_leader(&batch(1, 0), LeaderEpoch(4), RequiredAcks::All, 0);
    assert!(matches!(rejected, Err(AppendError::NotLeader { .. })));
    assert_eq!(
        (log.role(), log.log_end_offset()),
        (ReplicaRole::Follower { epoch: Some(LeaderEpoch(5)) }, Offset(0))
    );
}

/// Followers must be able to catch up completely before one becomes leader.
#[test]
fn resigned_leader_rejects_clients_but_still_commits() {
    let log = TestDisk::new().create();
    log.become_leader(LeaderEpoch(4));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(4), RequiredAcks::Leader, 0).unwrap();
    log.resign();
    let rejected = log.append_as_leader(&batch(1, 0), LeaderEpoch(4), RequiredAcks::Leader, 0);
    assert!(matches!(rejected, Err(AppendError::NotLeader { .. })));
    log.append_as_coordinator(&batch(1, 0), LeaderEpoch(4), RequiredAcks::All, 0).unwrap();
    let waits = wait_for(&log, 3, 4);
    log.set_committed(CommitLimit::UpTo(Offset(3)));
    assert_eq!((waits.try_recv(), log.high_watermark()), (Ok(Ok(3)), Offset(3)));
    log.become_leader(LeaderEpoch(5));
    log.append_as_leader(&batch(1, 0), LeaderEpoch(5), RequiredAcks::Leader, 0).unwrap();
}

#[test]
fn losing_leadership_fails_waiters() {
    let log = TestDisk::new().create();
    log.become_leader(LeaderEpoch(4));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(4), RequiredAcks::All, 0).unwrap();
    let waits = wait_for(&log, 2, 4);
    log.become_leader(LeaderEpoch(5));
    assert!(waits.try_recv().is_err(), "a new epoch of the same leader keeps the waiter");
    log.become_follower(LeaderEpoch(6));
    assert_eq!(waits.try_recv(), Ok(Err(NotDurable::NotLeader)));
    truncation::truncate_to(LogJob(&log), Offset(0), LeaderEpoch(6)).unwrap();
    log.become_leader(LeaderEpoch(7));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(7), RequiredAcks::All, 0).unwrap();
    log.set_committed(CommitLimit::UpTo(Offset(2)));
    // A delayed wait for an append of the earlier term.
    assert_eq!(wait_for(&log, 2, 4).try_recv(), Ok(Err(NotDurable::NotLeader)));
    assert_eq!(wait_for(&log, 2, 7).try_recv(), Ok(Ok(2)));
}

#[test]
fn replication_replaces_fsync_unless_sole_replica() {
    let disk = TestDisk::new();
    let log = disk.create();
    log.become_follower(LeaderEpoch(0));
    log.become_leader(LeaderEpoch(1));
    let append =
        || log.append_as_leader(&batch(2, 0), LeaderEpoch(1), RequiredAcks::All, 0).unwrap();
    append();
    append();
    let first = wait_for(&log, 2, 1);
    let second = wait_for(&log, 4, 1);
    log.set_committed(CommitLimit::UpTo(Offset(2)));
    assert_eq!((first.try_recv(), log.high_watermark()), (Ok(Ok(2)), Offset(2)));
    log.set_committed(CommitLimit::UpTo(Offset(1)));
    assert_eq!(log.high_watermark(), Offset(2), "the high watermark never decreases");
    log.context().sync_queue.run_pending();
    assert_eq!(
        (second.try_recv().is_err(), log.durable_end()),
        (true, Offset(0)),
        "no fsync was requested"
    );

    // The ISR has shrunk to this replica, so records must be fsynced before they are acknowledged.
    log.set_committed(CommitLimit::SoleReplica);
    assert_eq!((second.try_recv().is_err(), log.high_watermark()), (true, Offset(2)));
    let again = wait_for(&log, 2, 1);
    assert!(
        again.try_recv().is_err(),
        "committed earlier, but not durable on the only replica left"
    );
    log.context().sync_queue.run_pending();
    assert_eq!((second.try_recv(), again.try_recv()), (Ok(Ok(4)), Ok(Ok(4))));
    assert_eq!(log.high_watermark(), Offset(4));
    append();
    let third = wait_for(&log, 6, 1);
    assert_eq!(log.high_watermark(), Offset(4));
    log.set_committed(CommitLimit::UpTo(Offset(6)));
    assert_eq!((third.try_recv(), log.high_watermark()), (Ok(Ok(6)), Offset(6)));
}

/// With `durability=kafka`, the append does not reveal that a waiter will follow.
#[test]
fn isr_shrink_requests_fsync_for_waiters() {
    let log = TestDisk::new().create();
    log.become_leader(LeaderEpoch(1));
    log.set_committed(CommitLimit::UpTo(Offset(0)));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(1), RequiredAcks::Leader, 0).unwrap();
    let waits = wait_for(&log, 2, 1);
    log.set_committed(CommitLimit::SoleReplica);
    assert!(waits.try_recv().is_err(), "not fsynced yet");
    log.context().sync_queue.run_pending();
    assert_eq!(waits.try_recv(), Ok(Ok(2)));
}

#[test]
fn stale_commit_limit_does_not_cover_later_appends() {
    let log = TestDisk::new().create();
    log.become_follower(LeaderEpoch(1));
    log.become_leader(LeaderEpoch(2));
    let append =
        || log.append_as_leader(&batch(2, 0), LeaderEpoch(2), RequiredAcks::All, 0).unwrap();
    append();
    log.set_committed(CommitLimit::UpTo(Offset(100)));
    append();
    assert_eq!((log.high_watermark(), log.log_end_offset()), (Offset(2), Offset(4)));
}

#[test]
fn sole_replica_fsyncs_and_waits_for_joining_replica() {
    let log = TestDisk::new().create();
    log.become_leader(LeaderEpoch(1));
    log.set_committed(CommitLimit::SoleReplicaUpTo(Offset(2)));
    let append =
        || log.append_as_leader(&batch(2, 0), LeaderEpoch(1), RequiredAcks::All, 0).unwrap();
    append();
    append();
    let first = wait_for(&log, 2, 1);
    let second = wait_for(&log, 4, 1);
    assert_eq!(
        (first.try_recv().is_err(), log.high_watermark()),
        (true, Offset(0)),
        "not synced yet"
    );
    log.context().sync_queue.run_pending();
    assert_eq!((first.try_recv(), log.high_watermark()), (Ok(Ok(2)), Offset(2)));
    assert!(second.try_recv().is_err(), "the joining replica does not have it");
    log.set_committed(CommitLimit::SoleReplica);
    assert_eq!((second.try_recv(), log.high_watermark()), (Ok(Ok(4)), Offset(4)));
}

/// Other replicas do not know an epoch without records.
#[test]
fn truncation_drops_epoch_without_records() {
    let log = TestDisk::new().create();
    append(&log, &batch(2, 0));
    log.become_leader(LeaderEpoch(4));
    assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(4));
    log.become_follower(LeaderEpoch(5));
    assert!(!truncation::truncate_to(LogJob(&log), Offset(2), LeaderEpoch(5)).unwrap());
    assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(0));
}

#[test]
fn a_hung_log_fails_waiters_at_once_and_applies_changes_in_order() {
    let log = TestDisk::new().create();
    log.become_leader(LeaderEpoch(4));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(4), RequiredAcks::All, 0).unwrap();
    let waits = wait_for(&log, 2, 4);
    log.dir().io().while_hung(|| {
        let appended = log.append_as_leader(&batch(1, 0), LeaderEpoch(4), RequiredAcks::All, 0);
        assert!(matches!(appended, Err(AppendError::Unwritable(Unwritable::DirHung { .. }))));
        assert!(log.active_producers().is_some());

        let _blocked_append = Writer::lock(&log);
        testing::on_another_thread(|| {
            assert!(log.active_producers().is_none());
            log.become_follower(LeaderEpoch(5));
        });
        assert_eq!(waits.try_recv(), Ok(Err(NotDurable::NotLeader)));
        // The truncation succeeds only between the two role changes.
        assert!(
            log.run_job(|log| truncation::truncate_to(log, Offset(0), LeaderEpoch(5))).is_none()
        );
        testing::on_another_thread(|| log.become_leader(LeaderEpoch(6)));
        assert_eq!(log.log_end_offset(), Offset(2));
    });
    let appended = log.append_as_leader(&batch(1, 0), LeaderEpoch(6), RequiredAcks::All, 0);
    assert_eq!(appended.unwrap().last_offset, Offset(0));
}

#[test]
fn old_batches_roll_only_a_segment_that_is_large_or_old() {
    const NOW_MS: i64 = 500_000;
    let leader = TestDisk::new().create();
    for second in 0..20 {
        append(&leader, &batch(1, second * 1000));
    }
    let copy = |segment_bytes: usize| {
        let log = follower(&TestDisk::with(|config| {
            config.segment_ms = 100;
            config.segment_bytes = segment_bytes as i32;
        }));
        log.append_as_follower(&fetched(&leader, 0), LeaderEpoch(0), NOW_MS).unwrap();
        log
    };
    assert_eq!(copy(16 * 8 * batch(1, 0).size()).segment_offsets(), [0, 8, 16].map(Offset));

    let log = copy(1 << 20);
    for (timestamp, now_ms, segments) in
        [(30_000, NOW_MS + 100, 1), (31_000, NOW_MS + 101, 2), (NOW_MS + 90, NOW_MS + 102, 3)]
    {
        append(&leader, &batch(1, timestamp));
        log.append_as_follower(&fetched(&leader, 0), LeaderEpoch(0), now_ms).unwrap();
        assert_eq!(log.segment_count(), segments, "after timestamp {timestamp}");
    }
}

#[test]
fn old_batches_that_expire_do_not_share_a_segment_with_much_newer_ones() {
    let leader = TestDisk::new().create();
    for second in 0..20 {
        append(&leader, &batch(1, second * 1000));
    }
    for (delete, retention_ms, segments) in [(true, 16 * 4000, 4), (true, -1, 1), (false, 0, 1)] {
        let log = follower(&TestDisk::with(|config| {
            config.segment_ms = 100;
            config.segment_bytes = 1 << 20;
            config.cleanup_policy.delete = delete;
            config.retention_ms = retention_ms;
        }));
        log.append_as_follower(&fetched(&leader, 0), LeaderEpoch(0), 50_000).unwrap();
        assert_eq!(log.segment_count(), segments, "retention.ms={retention_ms}");
    }
}
