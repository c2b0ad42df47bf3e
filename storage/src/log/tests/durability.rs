//! Tests of waiting for an fsync, of visibility before it, and of the state after a power failure.

use std::sync::mpsc;

use parking_lot::Mutex;

use super::*;
use crate::Durability;
use crate::commit::SyncThreads;
use crate::commit::scope::{GroupCommitScope, with_group_commit};
use crate::fs::{Fault, FaultRule, Op};
use crate::log_state::waiters::{Durable, NotDurable};

type WaitResult = Result<i64, NotDurable>;

fn wait_for(log: &Arc<Log>, end: i64) -> mpsc::Receiver<WaitResult> {
    let (sender, receiver) = mpsc::channel();
    log.when_committed(
        Offset(end),
        LeaderEpoch(0),
        Box::new(move |result| sender.send(result.map(|durable| durable.end().0)).unwrap()),
    );
    receiver
}

#[test]
fn readers_see_an_acks_all_batch_after_its_sync() {
    let log = TestDisk::new().create();
    append(&log, &batch(2, 0));
    assert_eq!(log.high_watermark(), Offset(2));
    append_all(&log, &batch(2, 0));
    append(&log, &batch(2, 0));
    append_all(&log, &batch(2, 0));
    assert_eq!(
        (log.high_watermark(), log.log_end_offset(), log.durable_end()),
        (Offset(2), Offset(8), Offset(0))
    );
    assert_eq!(batches(&log, 0), [0]);

    let notified = Arc::new(Mutex::new(Vec::new()));
    let recorder = Arc::clone(&notified);
    log.set_offset_listener(Arc::new(move |advanced| recorder.lock().push(advanced)));
    let first = wait_for(&log, 4);
    let second = wait_for(&log, 8);
    assert!(first.try_recv().is_err());
    log.context().sync_queue.run_pending();
    assert_eq!((first.try_recv(), second.try_recv()), (Ok(Ok(8)), Ok(Ok(8))));
    assert_eq!((log.high_watermark(), log.durable_end()), (Offset(8), Offset(8)));
    assert_eq!(*notified.lock(), [crate::AdvancedOffset::HighWatermark]);
    // A wait for durable records completes immediately.
    assert_eq!(wait_for(&log, 8).try_recv(), Ok(Ok(8)));
}

#[test]
fn offset_listener_runs_before_a_waiter_succeeds() {
    let log = TestDisk::new().create();
    let (sender, events) = mpsc::channel();
    let listener = sender.clone();
    log.set_offset_listener(Arc::new(move |_| listener.send("listener").unwrap()));
    append_all(&log, &batch(2, 0));
    // The first waiter is completed by the fsync, and the second one immediately.
    for _ in 0..2 {
        let waiter = sender.clone();
        let callback = Box::new(move |_| waiter.send("waiter").unwrap());
        log.when_committed(Offset(2), LeaderEpoch(0), callback);
        log.context().sync_queue.run_pending();
        assert_eq!(Vec::from_iter(events.try_iter()), ["listener", "waiter"]);
    }
}

#[test]
fn append_during_fsync_waits_for_next_one() {
    let log = TestDisk::new().create();
    append_all(&log, &batch(2, 0));
    let plan = Writer::lock(&log).begin_flush();
    append_all(&log, &batch(2, 0));
    assert_eq!(log.high_watermark(), Offset(0));
    log.files().sync(&log.segment_list(), &plan, &|_| {}).unwrap();
    log.end_sync(plan.end).call(log.topic_partition());
    assert_eq!(
        (log.durable_end(), log.high_watermark(), log.log_end_offset()),
        (Offset(2), Offset(2), Offset(4))
    );
    log.flush().unwrap();
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(4), Offset(4)));
}

/// Runs the queued fsyncs as the commit thread does, outside the caller's [`GroupCommitScope`].
fn commit_on_another_thread(log: &Log) {
    testing::on_another_thread(|| log.context().sync_queue.run_pending());
}

#[test]
fn group_commit_defers_fsync_until_all_appends_are_done() {
    let disks = [TestDisk::new(), TestDisk::new()];
    let logs = disks.each_ref().map(TestDisk::create);
    let sync = || logs.iter().for_each(|log| commit_on_another_thread(log));
    with_group_commit(|| {
        for log in &logs {
            append_all(log, &batch(2, 0));
            with_group_commit(|| {
                log.when_committed(
                    Offset(2),
                    LeaderEpoch(0),
                    Box::new(|durable| assert!(durable.is_ok())),
                )
            });
            sync();
        }
        assert_eq!(logs.each_ref().map(|log| log.durable_end()), [0, 0].map(Offset));
    });
    sync();
    assert_eq!(logs.each_ref().map(|log| log.durable_end()), [2, 2].map(Offset));
}

#[test]
fn pipelined_requests_queue_their_fsync_when_the_scope_ends() {
    let log = TestDisk::new().create();
    log.context().sync_queue.run_pending();
    let scope = GroupCommitScope::enter();
    let results = [2, 4].map(|end| {
        with_group_commit(|| {
            append_all(&log, &batch(2, 0));
            wait_for(&log, end)
        })
    });
    assert!(!log.context().sync_queue.has_pending());
    drop(scope);
    log.context().sync_queue.run_pending();
    assert_eq!(results.map(|result| result.try_recv()), [Ok(Ok(4)), Ok(Ok(4))]);
}

#[test]
fn a_duplicate_waits_for_the_original() {
    let log = TestDisk::new().create();
    append_all(&log, &idempotent(3, 0, 2));
    let again = append_all(&log, &idempotent(3, 0, 2));
    assert!(again.duplicate);
    let result = wait_for(&log, again.last_offset.0 + 1);
    assert!(result.try_recv().is_err());
    log.context().sync_queue.run_pending();
    assert_eq!(result.try_recv(), Ok(Ok(2)));
}

#[test]
fn a_duplicate_queues_the_required_fsync_that_a_stuck_request_has_deferred() {
    let disk = TestDisk::with(|config| config.durability = Durability::Fsync);
    let log = disk.create();
    log.set_committed(CommitLimit::UpTo(Offset(0)));
    log.context().sync_queue.run_pending();
    let _stuck = GroupCommitScope::enter();
    append_all(&log, &idempotent(3, 0, 2));
    log.set_committed(CommitLimit::UpTo(Offset(2)));
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(append_all(&log, &idempotent(3, 0, 2)).duplicate));
    });
    commit_on_another_thread(&log);
    assert_eq!(log.high_watermark(), Offset(2));
}

#[test]
fn a_new_leader_queues_the_required_fsync_that_a_stuck_fetcher_has_deferred() {
    let leader = TestDisk::new().create();
    append(&leader, &batch(2, 0));
    let disk = TestDisk::with(|config| config.durability = Durability::Fsync);
    let log = disk.create();
    log.become_follower(LeaderEpoch(1));
    log.context().sync_queue.run_pending();
    let _stuck = GroupCommitScope::enter();
    log.append_as_follower(&read(&leader, 0), LeaderEpoch(1), 0).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| log.become_leader(LeaderEpoch(2)));
    });
    log.set_committed(CommitLimit::UpTo(Offset(2)));
    commit_on_another_thread(&log);
    assert_eq!(log.high_watermark(), Offset(2));
}

#[test]
fn an_ack_covers_every_earlier_byte_across_segments() {
    let size = batch(2, 0).size();
    let mut disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for _ in 0..6 {
        append(&log, &batch(2, 0));
    }
    append_all(&log, &batch(2, 0));
    let ack = wait_for(&log, 14);
    append(&log, &batch(2, 0));
    log.context().sync_queue.run_pending();
    assert_eq!(ack.try_recv(), Ok(Ok(16)));
    append(&log, &batch(2, 0));

    disk.mem.crash();
    disk.recovery_point = log.recovery_point();
    assert_eq!(disk.recovery_point, Offset(16));
    let log = disk.open();
    assert_eq!(batches(&log, 0), [0, 2, 4, 6, 8, 10, 12, 14]);
}

#[test]
fn first_ack_makes_directory_entries_durable() {
    let disk = TestDisk::new();
    let log = disk.create();
    append(&log, &batch(2, 0));
    disk.mem.crash();
    assert!(!disk.mem.exists(TestDisk::path()).unwrap());

    let log = disk.create();
    append_all(&log, &batch(2, 0));
    log.flush().unwrap();
    disk.mem.crash();
    assert_eq!(batches(&disk.open(), 0), [0]);
}

#[test]
fn flush_messages_syncs_inside_the_append() {
    let disk = TestDisk::with(|config| config.flush_messages = 3);
    let log = disk.create();
    append(&log, &batch(2, 0));
    assert_eq!(log.durable_end(), Offset(0));
    append(&log, &batch(1, 0));
    assert_eq!(log.durable_end(), Offset(3));
}

#[test]
fn a_leader_commits_only_after_its_required_fsync() {
    let configs: [fn(&mut LogConfig); 2] =
        [|config| config.durability = Durability::Fsync, |config| config.flush_messages = 1];
    for config in configs {
        let disk = TestDisk::with(config);
        let log = disk.create();
        log.set_committed(CommitLimit::UpTo(Offset(0)));
        append_all(&log, &batch(2, 0));
        let waits = wait_for(&log, 2);
        log.set_committed(CommitLimit::UpTo(Offset(2)));
        assert!(waits.try_recv().is_err());
        assert_eq!((log.durable_end(), log.high_watermark()), (Offset(0), Offset(0)));
        log.context().sync_queue.run_pending();
        assert!(waits.try_recv().unwrap().is_ok());
        assert_eq!((log.durable_end(), log.high_watermark()), (Offset(2), Offset(2)));
    }
}

#[test]
fn a_slow_leader_commits_before_its_fsync_only_up_to_the_limit() {
    let disk = TestDisk::with(|config| config.durability = Durability::Fsync);
    let log = disk.create().lead_alone(0);
    log.set_committed(CommitLimit::UpTo(Offset(0)));
    log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    let waits = wait_for(&log, 2);
    log.set_committed(CommitLimit::UnsyncedUpTo(Offset(9)));
    assert!(waits.try_recv().unwrap().is_ok());
    log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(0), Offset(2)));
    log.set_committed(CommitLimit::DurableUpTo(Offset(4)));
    assert_eq!(log.high_watermark(), Offset(2));
    log.context().sync_queue.run_pending();
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(4), Offset(4)));
}

#[test]
fn a_leader_with_a_slow_follower_fsyncs_the_records_of_any_acks() {
    let disk = TestDisk::with(|config| config.durability = Durability::Fsync);
    let log = disk.create().lead_alone(0);
    log.set_committed(CommitLimit::UpTo(Offset(0)));
    // The first append precedes the new kind of limit, and the second one follows it.
    for end in [Offset(2), Offset(4)] {
        log.append_as_leader(&batch(2, 0), LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
        log.set_committed(CommitLimit::DurableUpTo(end));
        assert_eq!(log.high_watermark(), end - 2);
        log.context().sync_queue.run_pending();
        assert_eq!(log.high_watermark(), end);
    }
}

#[test]
fn a_follower_acknowledges_only_after_its_required_fsync() {
    let source = TestDisk::new();
    let leader = source.create();
    let fetched = [2, 2, 2].map(|records| {
        let start = leader.log_end_offset();
        append(&leader, &batch(records, 0));
        leader.read_all(start, Offset::MAX)
    });
    let cases = [
        (Durability::FsyncIfAlone, i64::MAX, [2, 4, 6]),
        (Durability::FsyncIfAlone, 3, [2, 2, 2]),
        (Durability::Fsync, i64::MAX, [0, 0, 0]),
    ];
    for (durability, flush_messages, expected) in cases {
        let disk = TestDisk::with(|config| {
            config.durability = durability;
            config.flush_messages = flush_messages;
        });
        let log = disk.create();
        log.become_follower(LeaderEpoch(1));
        let acknowledged = fetched.each_ref().map(|records| {
            log.append_as_follower(records, LeaderEpoch(1), 0).unwrap();
            log.acknowledgeable_end().0
        });
        assert_eq!((acknowledged, log.durable_end()), (expected, Offset(0)));
        log.context().sync_queue.run_pending();
        assert_eq!(log.acknowledgeable_end(), Offset(6));
        assert_eq!(log.durable_end() == Offset(6), expected[2] < 6);
    }
}

#[test]
fn flush_ms_syncs_at_the_tick() {
    let disk = TestDisk::with(|config| config.flush_ms = 50);
    let log = disk.create();
    log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::Leader, 1000).unwrap();
    log.tick(1049);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset(0));
    log.tick(1050);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset(1));
}

#[test]
fn records_that_nobody_waits_for_are_fsynced_within_a_second() {
    for (durability, flush_ms, durable_end) in [
        (Durability::Fsync, i64::MAX, 1),
        (Durability::Fsync, 5_000, 0),
        (Durability::Kafka, i64::MAX, 0),
    ] {
        let disk = TestDisk::new();
        let log = disk.create();
        log.update_config(LogConfig { durability, flush_ms, ..LogConfig::default() });
        log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::Leader, 1000).unwrap();
        log.context().sync_queue.run_pending();
        assert_eq!((log.high_watermark(), log.durable_end()), (Offset(1), Offset(0)));
        log.context().sync_queue.timer().fire(1999);
        log.context().sync_queue.run_pending();
        assert_eq!(log.durable_end(), Offset(durable_end), "{durability:?}, {flush_ms}");
    }
}

#[test]
fn failed_fsync_is_permanent_and_fails_waiters() {
    let disk = TestDisk::new();
    let log = disk.create();
    append_all(&log, &batch(2, 0));
    disk.faulty.add(FaultRule::next(Op::SyncData, 1, Fault::Io));
    let waits = wait_for(&log, 2);
    log.context().sync_queue.run_pending();
    let result = waits.try_recv().unwrap();
    assert!(matches!(result, Err(NotDurable::Unwritable(Unwritable::DirOffline { .. }))));
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(0), Offset(0)));
    assert!(log.dir().offline_reason().unwrap().contains("00000000000000000000.log"));

    // The fsync is never retried, although it would succeed now.
    let syncs = disk.faulty.count(Op::SyncData);
    assert!(wait_for(&log, 2).try_recv().unwrap().is_err());
    assert!(log.flush().is_err());
    assert!(log.close().is_err());
    assert_eq!(disk.faulty.count(Op::SyncData), syncs);
    let rejected = log.append_as_leader(&batch(1, 0), LeaderEpoch(0), RequiredAcks::None, 0);
    assert!(matches!(rejected, Err(AppendError::Unwritable(_))));
}

#[test]
fn failed_directory_fsync_is_permanent() {
    let disk = TestDisk::new();
    let log = disk.create();
    append_all(&log, &batch(2, 0));
    disk.faulty.add(FaultRule::next(Op::SyncDir, 1, Fault::Io));
    assert!(log.flush().is_err());
    assert!(log.dir().is_offline());
    assert_eq!(log.high_watermark(), Offset(0));
}

#[test]
fn deletion_fails_waiters() {
    let log = TestDisk::new().create();
    append_all(&log, &batch(2, 0));
    let waits = wait_for(&log, 2);
    assert!(waits.try_recv().is_err());
    log.mark_deleted();
    assert!(waits.try_recv().unwrap().is_err());
}

#[test]
fn full_disk_during_index_write_delays_only_recovery_point() {
    let size = batch(2, 0).size();
    let disk = TestDisk::with(|config| config.segment_bytes = (2 * size) as i32);
    let log = disk.create();
    for _ in 0..3 {
        append_all(&log, &batch(2, 0));
    }
    let rule = FaultRule::next(Op::Write, 1, Fault::NoSpace);
    disk.faulty.add(FaultRule { path_contains: ".timeindex".to_owned(), ..rule });
    log.flush().unwrap();
    assert_eq!((log.durable_end(), log.recovery_point()), (Offset(6), Offset(0)));
    log.flush().unwrap();
    assert_eq!(log.recovery_point(), Offset(6));
}

/// Appends 200 batches on four threads, and returns the number of fsyncs that acknowledged them. With `is_disk_slow`, the
/// first fsync lasts until all batches are appended.
fn append_concurrently(is_disk_slow: bool) -> usize {
    const APPENDS: i64 = 200;
    let disk = TestDisk::new();
    let log = disk.create();
    // The first flush also fsyncs the metadata of the partition.
    append_all(&log, &batch(1, 0));
    log.flush().unwrap();
    log.context().sync_queue.run_pending();
    let before = disk.faulty.count(Op::SyncData);

    let gate = Arc::new(Mutex::new(()));
    let waiting = Arc::clone(&gate);
    disk.faulty.on_each_sync(move || drop(waiting.lock()));
    let threads = SyncThreads::start(&log.context().sync_queue, 2, 2).unwrap();
    let closed = is_disk_slow.then(|| gate.lock());
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..APPENDS / 4 {
                    let appended = append_all(&log, &batch(1, 0));
                    let end = appended.last_offset + 1;
                    let sender = sender.clone();
                    let done = move |result: Result<Durable, _>| {
                        sender.send(result.unwrap().end() >= end).unwrap();
                    };
                    log.when_committed(end, LeaderEpoch(0), Box::new(done));
                }
            });
        }
    });
    drop(closed);
    for _ in 0..APPENDS {
        assert!(receiver.recv().unwrap());
    }
    drop(threads);
    assert_eq!([log.durable_end(), log.high_watermark()], [Offset(1 + APPENDS); 2]);
    disk.faulty.count(Op::SyncData) - before
}

#[test]
fn concurrent_appends_are_acknowledged_only_after_their_sync() {
    assert_ne!(append_concurrently(false), 0);
}

#[test]
fn threads_share_one_sync_between_many_appends() {
    let syncs = append_concurrently(true);
    assert!((1..=2).contains(&syncs), "{syncs} fsyncs");
}
