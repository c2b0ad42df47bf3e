//! Tests of moves between log directories. They run the steps of a move and all fsyncs on the test's thread.

mod full_disk;
mod histories;
mod recreated;

use std::collections::BTreeMap;

use parking_lot::Mutex;
use protocol_codec::ProducerId;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::split_batches;

use super::*;
use crate::fs::{Fault, FaultRule, Op};
use crate::log::LogJob;
use crate::log_manager::moves::{MoveStep, MoveTask};
use crate::{
    CleanerClock, CleanupPolicy, EndTransaction, TransactionVersion, retention, truncation,
};

/// The first directory holds the metadata and no log, so that each of the others can be offline.
const DIRS: [&str; 4] = ["/m", "/a", "/b", "/c"];
const A: usize = 1;
const B: usize = 2;
const C: usize = 3;

/// The serial number of each batch, by offset. A batch has one record, whose timestamp is the serial number.
type Records = BTreeMap<i64, i64>;

struct StoppedClock;

impl CleanerClock for StoppedClock {
    fn wall_ms(&self) -> i64 {
        0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

fn new_machine() -> Machine {
    let mut machine = Machine::new(&DIRS);
    machine.config.sync_threads_per_data_dir = 0;
    machine
}

/// Returns another machine whose disks contain `mem`.
fn machine_with(mem: MemFs) -> Machine {
    let config = LogManagerConfig { sync_threads_per_data_dir: 0, ..LogManagerConfig::default() };
    Machine { faulty: FaultyFs::new(Arc::new(mem.clone())), mem, dirs: DIRS.to_vec(), config }
}

fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 100,
        retention_ms: -1,
        retention_bytes: 2_500,
        file_delete_delay_ms: 0,
        cleanup_policy: CleanupPolicy { delete: true, compact: true },
        ..LogConfig::default()
    }
}

/// Opens the log as a broker does whose metadata assigns it to the directory `assigned`.
fn open_log(manager: &Arc<LogManager>, assigned: usize) -> Result<Arc<Log>, CreateLogError> {
    // An offline directory has no ID.
    let placement = Placement::In(manager.dirs[assigned].directory_id.unwrap_or(Uuid::ONE));
    manager.check_not_lost(&partition(0), topic_id(1), placement)?;
    let log = manager.get_or_create(&partition(0), topic_id(1), log_config(), placement)?;
    Ok(log.lead_alone(log.latest_epoch().map_or(0, |latest| latest.epoch.0)))
}

fn epoch_of(log: &Log) -> LeaderEpoch {
    match log.role() {
        crate::log_state::commit_state::ReplicaRole::Leader { epoch, .. } => epoch,
        role => panic!("the log is not the leader: {role:?}"),
    }
}

fn put(log: &Arc<Log>, builder: BatchBuilder, key: i64, serial: i64) -> crate::AppendInfo {
    let mut builder = builder;
    builder.append(serial, Some(&key.to_be_bytes()), Some(&[7; 40]), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, epoch_of(log), RequiredAcks::All, 0).unwrap()
}

fn run_fsyncs(manager: &LogManager) {
    while let Some(dir) = manager.dirs.iter().find(|dir| dir.context.sync_queue.has_pending()) {
        dir.context.sync_queue.run_pending();
    }
}

/// Makes the log durable as an `acks=all` request does, which uses the journal if possible.
fn commit(manager: &LogManager, log: &Arc<Log>) {
    log.request_sync();
    run_fsyncs(manager);
    assert_eq!(log.durable_end(), log.log_end_offset());
}

fn put_durably(manager: &LogManager, log: &Arc<Log>, serials: std::ops::Range<i64>) {
    for serial in serials {
        put(log, BatchBuilder::new(), serial, serial);
        commit(manager, log);
    }
}

fn records(log: &Log) -> Records {
    let slices = log.read(log.log_start_offset(), usize::MAX, Offset::MAX, true).unwrap();
    let batches = split_batches(slices.to_bytes().unwrap()).map(|batch| {
        let batch = batch.unwrap();
        batch.view().verify_checksum().unwrap();
        *batch.header()
    });
    let batches = batches.filter(|header| header.records_count > 0);
    batches.map(|header| (header.base_offset, header.max_timestamp)).collect()
}

fn start_move(manager: &Arc<LogManager>, from: usize, to: usize) -> MoveTask {
    manager.move_log(&partition(0), Path::new(DIRS[to])).unwrap();
    manager.next_move((from, to), 0).unwrap()
}

fn finish(manager: &LogManager, task: &mut MoveTask) {
    assert!((0..1000).any(|_| manager.step_move(task, u64::MAX) == MoveStep::Ended));
}

/// Runs a move until it ends or waits for space, and returns its last step.
fn attempt(manager: &LogManager, task: &mut MoveTask) -> MoveStep {
    let mut steps = (0..1000).map(|_| manager.step_move(task, u64::MAX));
    steps.find(|step| matches!(step, MoveStep::Ended | MoveStep::Postponed { .. })).unwrap()
}

fn move_now(manager: &Arc<LogManager>, from: usize, to: usize) {
    finish(manager, &mut start_move(manager, from, to));
    assert_eq!(manager.get(&partition(0)).unwrap().dir().path(), Path::new(DIRS[to]));
}

/// Returns the directories of the partition, without the IDs in their names.
fn copies(machine: &Machine) -> Vec<String> {
    let of_dir = |dir: &'static str| {
        let names = machine.names(dir).into_iter().filter(|name| name.starts_with("orders-0"));
        names.map(move |name| format!("{dir}{}", name.get("orders-0.".len() + 32..).unwrap_or("")))
    };
    DIRS.into_iter().flat_map(of_dir).collect()
}

fn started_with_records() -> (Machine, Arc<LogManager>, Arc<Log>) {
    let machine = new_machine();
    let (manager, _) = machine.start();
    let log = open_log(&manager, A).unwrap();
    put_durably(&manager, &log, 0..15);
    (machine, manager, log)
}

#[test]
fn move_keeps_producers_transactions_waiters_and_open_regions() {
    let (machine, manager, log) = started_with_records();
    let in_transaction = |id| BatchBuilder::new().producer(id, 0, 0).transactional(true);
    let abort = |id| {
        let marker = EndTransactionMarker { committed: false, coordinator_epoch: 1 };
        let producer_id = ProducerId(id);
        let version = TransactionVersion(1);
        let end = EndTransaction { producer_id, producer_epoch: 0, marker, version, fence: None };
        log.append_end_transaction(&end, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    };
    // One aborted transaction is in a sealed segment, and the other one in the active segment.
    for id in [1, 2] {
        log.roll().unwrap();
        put(&log, in_transaction(id), 0, 100 + id);
        abort(id);
    }
    let open = put(&log, in_transaction(3), 0, 103);
    let (sender, acknowledged) = mpsc::channel();
    let callback = Box::new(move |result: Result<_, _>| sender.send(result.is_ok()).unwrap());
    log.when_committed(open.last_offset + 1, LeaderEpoch(0), callback);
    let region = log.read(Offset(0), usize::MAX, Offset::MAX, true).unwrap();
    let bytes = region.to_bytes().unwrap();
    let before = records(&log);

    move_now(&manager, A, B);
    run_fsyncs(&manager);
    assert_eq!(acknowledged.try_recv(), Ok(true));
    assert_eq!(copies(&machine), ["/a-moved", "/b"]);
    // The source stays until the metadata names the destination.
    manager.confirm_directory(&partition(0), manager.dirs[A].directory_id.unwrap());
    manager.tick(1);
    assert_eq!(copies(&machine), ["/a-moved", "/b"]);
    manager.confirm_directory(&partition(0), manager.dirs[B].directory_id.unwrap());
    manager.tick(2);
    assert_eq!(copies(&machine), ["/b"]);
    assert!(!manager.dirs[A].checkpoints_contain(&partition(0)));
    assert_eq!(region.to_bytes().unwrap(), bytes);

    let check = |log: &Arc<Log>| {
        assert_eq!((records(log), log.last_stable_offset()), (before.clone(), open.base_offset));
        let aborted = log.aborted_transactions(Offset(0), Offset::MAX).unwrap();
        assert_eq!(aborted.iter().map(|txn| txn.producer_id.0).collect::<Vec<_>>(), [1, 2]);
        assert!(put(log, in_transaction(3), 0, 103).duplicate);
    };
    check(&log);
    machine.crash(manager);
    check(&open_log(&machine.start().0, B).unwrap());
}

#[test]
fn move_keeps_the_removal_offset() {
    let (machine, manager, log) = started_with_records();
    let removal_offset = log.log_end_offset();
    log.become_follower(LeaderEpoch(1));
    truncation::inherit_removal_offset(LogJob(&log), removal_offset, LeaderEpoch(1)).unwrap();
    move_now(&manager, A, B);
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(open_log(&manager, B).unwrap().removal_offset(), removal_offset);
}

#[test]
fn move_that_completes_after_a_clean_shutdown_keeps_aborted_transactions() {
    let (machine, manager, log) = started_with_records();
    put(&log, BatchBuilder::new().producer(1, 0, 0).transactional(true), 0, 100);
    let marker = EndTransactionMarker { committed: false, coordinator_epoch: 1 };
    let producer_id = ProducerId(1);
    let version = TransactionVersion(1);
    let end = EndTransaction { producer_id, producer_epoch: 0, marker, version, fence: None };
    log.append_end_transaction(&end, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    commit(&manager, &log);
    // The source fails between the two renames.
    let mem = machine.mem.clone();
    let source = Arc::clone(log.dir());
    machine.faulty.on_each_sync(move || {
        if !mem.exists(Path::new("/a/orders-0")).unwrap() {
            source.take_offline("the fsync failed");
        }
    });
    finish(&manager, &mut start_move(&manager, A, B));
    assert_eq!(copies(&machine), ["/a-moved", "/b-future"]);
    manager.close(EPOCH);
    drop((manager, log));

    // This run writes the indexes of the active segment without reading its transactions.
    assert!(machine.start().0.close(EPOCH));
    assert_eq!(copies(&machine), ["/a-moved", "/b"]);
    let (manager, _) = machine.start();
    let aborted = open_log(&manager, B).unwrap().aborted_transactions(Offset(0), Offset::MAX);
    assert_eq!(aborted.unwrap().len(), 1);
}

#[test]
fn deleting_the_indexes_of_the_active_segment_keeps_aborted_transactions() {
    let (machine, manager, log) = started_with_records();
    put(&log, BatchBuilder::new().producer(1, 0, 0).transactional(true), 0, 100);
    let marker = EndTransactionMarker { committed: false, coordinator_epoch: 1 };
    let producer_id = ProducerId(1);
    let version = TransactionVersion(1);
    let end = EndTransaction { producer_id, producer_epoch: 0, marker, version, fence: None };
    log.append_end_transaction(&end, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    commit(&manager, &log);
    assert!(manager.close(EPOCH));
    drop((manager, log));
    for name in machine.names("/a/orders-0").iter().filter(|name| name.ends_with("index")) {
        machine.mem.remove_file(&Path::new("/a/orders-0").join(name)).unwrap();
    }

    // This run writes the indexes of the active segment without serving a `read_committed` fetch.
    assert!(machine.start().0.close(EPOCH));
    let (manager, _) = machine.start();
    let aborted = open_log(&manager, A).unwrap().aborted_transactions(Offset(0), Offset::MAX);
    assert_eq!(aborted.unwrap().len(), 1);
}

#[test]
fn moves_start_in_request_order_and_reserve_their_remaining_bytes() {
    let (_machine, manager, log) = started_with_records();
    let in_a = Placement::In(manager.dirs[A].directory_id.unwrap());
    let mut sizes = vec![log.size()];
    for number in 1..4 {
        let log = manager.get_or_create(&partition(number), topic_id(1), log_config(), in_a);
        let log = log.unwrap().lead_alone(0);
        put_durably(&manager, &log, 0..i64::from(number));
        sizes.push(log.size());
    }
    let request = |number, dir: &str| manager.move_log(&partition(number), Path::new(dir));
    let needed = || {
        manager.dirs[B].log_dir().set_full(true);
        let Err(MoveLogError::NoSpace { needed, .. }) = request(3, "/b") else { panic!() };
        manager.dirs[B].log_dir().set_full(false);
        needed
    };
    let idle = needed();
    [0, 2, 1].into_iter().for_each(|number| request(number, "/b").unwrap());
    assert_eq!(needed() - idle, sizes[0] + sizes[1] + sizes[2]);
    let mut task = manager.next_move((A, B), 0).unwrap();
    assert_eq!(manager.step_move(&mut task, 100), MoveStep::Copied(100));
    request(2, "/a").unwrap();
    assert_eq!(needed() - idle, sizes[0] - 100 + sizes[1]);
    finish(&manager, &mut task);
    assert_eq!((log.dir().path(), needed() - idle), (Path::new("/b"), sizes[1]));
    finish(&manager, &mut manager.next_move((A, B), 0).unwrap());
    assert!(manager.next_move((A, B), 0).is_none());
}

#[test]
fn old_journal_entries_are_not_replayed_after_a_move_back() {
    let (machine, manager, log) = started_with_records();
    // Another dirty partition keeps the frames in the journal of the first directory live.
    let in_a = Placement::In(manager.dirs[A].directory_id.unwrap());
    let other = manager.get_or_create(&partition(1), topic_id(1), LogConfig::default(), in_a);
    put_durably(&manager, &other.unwrap().lead_alone(0), 0..3);
    put_durably(&manager, &log, 15..17);
    move_now(&manager, A, B);
    log.force_truncate_to(14).unwrap();
    put_durably(&manager, &log, 50..52);
    move_now(&manager, B, A);
    let expected = records(&log);
    machine.crash(manager);
    assert_eq!(records(&open_log(&machine.start().0, A).unwrap()), expected);
}

#[test]
fn compaction_that_overlaps_the_switch_is_only_aborted() {
    /// Completes the move when the cleaner consults its throttle for the given time.
    struct MovingClock(Arc<LogManager>, Mutex<(usize, Option<MoveTask>)>);

    impl CleanerClock for MovingClock {
        fn wall_ms(&self) -> i64 {
            0
        }

        fn monotonic_ms(&self) -> i64 {
            let (calls_left, task) = &mut *self.1.lock();
            *calls_left = calls_left.saturating_sub(1);
            if let Some(mut task) = task.take_if(|_| *calls_left == 0) {
                finish(&self.0, &mut task);
            }
            0
        }
    }

    for calls in 1.. {
        let (_machine, manager, log) = started_with_records();
        (20..35).for_each(|serial| _ = put(&log, BatchBuilder::new(), serial % 3, serial));
        log.flush().unwrap();
        let task = Some(start_move(&manager, A, B));
        let clock = MovingClock(Arc::clone(&manager), Mutex::new((calls, task)));
        manager.clean_now(&partition(0), &clock);
        if clock.1.lock().1.is_some() {
            assert!(calls > 3, "the cleaner read only {calls} times");
            return;
        }
        assert!(manager.all_online() && log.dir().path() == Path::new("/b"), "{calls}");
        assert!(manager.cleaner_status(0).uncleanable.iter().all(|(_, logs, _)| *logs == 0));
        manager.clean_now(&partition(0), &StoppedClock);
        assert!(records(&log).len() < 30, "{calls}");
    }
}

#[test]
fn retention_continues_in_the_log_and_in_its_copy() {
    let (machine, manager, log) = started_with_records();
    put_durably(&manager, &log, 15..60);
    let mut task = start_move(&manager, A, B);
    (0..3)
        .for_each(|_| assert!(matches!(manager.step_move(&mut task, 700), MoveStep::Copied(1..))));
    let future = &manager.describe_dirs()[B].logs[0];
    assert_eq!(future.future_lag, Some(60 - future.log_end_offset.0));
    assert!(future.size > 0 && future.log_end_offset > Offset(0), "{future:?}");
    assert!(retention::delete_old_segments(&log, 0).unwrap() > 3);
    manager.step_move(&mut task, 1);
    assert_eq!(manager.move_status().remaining_bytes, log.size() - 1);
    finish(&manager, &mut task);
    let segments = machine.names("/b/orders-0").into_iter().filter(|name| name.ends_with(".log"));
    assert_eq!(segments.count(), log.segment_count());
}

#[test]
fn cancelled_redirected_and_deleted_moves_leave_no_copy() {
    let (machine, manager, _log) = started_with_records();
    let mut to_b = start_move(&manager, A, B);
    manager.step_move(&mut to_b, 100);
    let mut to_c = start_move(&manager, A, C);
    assert_eq!(manager.step_move(&mut to_b, 100), MoveStep::Ended);
    manager.step_move(&mut to_c, 100);
    manager.tick(0);
    assert_eq!(copies(&machine), ["/a", "/c-future"]);
    manager.move_log(&partition(0), Path::new("/a")).unwrap();
    assert_eq!(manager.step_move(&mut to_c, 100), MoveStep::Ended);
    manager.tick(0);
    assert_eq!(copies(&machine), ["/a"]);

    // A restart resumes a move, even one that was only queued.
    manager.move_log(&partition(0), Path::new("/b")).unwrap();
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, _) = machine.start();
    open_log(&manager, A).unwrap();
    let mut resumed = manager.next_move((A, B), 0).unwrap();
    manager.step_move(&mut resumed, 100);
    manager.delete(&partition(0), 0).unwrap();
    assert_eq!(manager.step_move(&mut resumed, 100), MoveStep::Ended);
    manager.tick(0);
    assert_eq!((copies(&machine), manager.move_status().failures), (Vec::new(), 0));
}

#[test]
fn requests_check_the_destination_and_apply_to_later_replicas() {
    let (_machine, manager, _log) = started_with_records();
    let request = |number, dir: &str| manager.move_log(&partition(number), Path::new(dir));
    assert!(matches!(request(0, "/x"), Err(MoveLogError::UnknownDir(_))));
    assert!(matches!(request(1, "/a"), Err(MoveLogError::NotHosted)));
    assert_eq!(create(&manager, 1).dir().path(), Path::new("/a"));
    manager.set_cordoned_dirs(&["/a".into(), "/m".into()]);
    assert!(matches!(request(0, "/m"), Err(MoveLogError::Cordoned(_))));
    assert_eq!(create(&manager, 2).dir().path(), Path::new("/b"));
    manager.dirs[B].log_dir().set_full(true);
    assert!(matches!(request(0, "/b"), Err(MoveLogError::NoSpace { .. })));

    // A hung destination blocks the move, and one that fills up postpones it.
    let mut task = start_move(&manager, A, C);
    let step = manager.dirs[C].log_dir().io().while_hung(|| manager.step_move(&mut task, 100));
    assert_eq!(step, MoveStep::Blocked);
    assert_eq!(manager.step_move(&mut task, 100), MoveStep::Copied(100));
    manager.dirs[C].log_dir().set_full(true);
    assert_eq!(manager.step_move(&mut task, 100), MoveStep::Postponed { reports_space: false });
    let status = manager.move_status();
    assert_eq!((status.moves, status.failures), (1, 0));
}

#[test]
fn disk_error_at_any_operation_of_a_move_loses_no_record() {
    let faults = [Op::Write, Op::SyncData, Op::SyncDir, Op::Rename].map(|op| (op, Fault::Io));
    for (op, fault) in faults.into_iter().chain([(Op::Write, Fault::NoSpace)]) {
        for skip in 0.. {
            let (machine, manager, log) = started_with_records();
            let expected = records(&log);
            let mut task = start_move(&manager, A, B);
            let before = machine.faulty.count(op);
            machine.faulty.add(FaultRule { skip, ..FaultRule::next(op, 1, fault) });
            // With `NoSpace`, the check of the free space can postpone the move before the write fails.
            let is_postponed = attempt(&manager, &mut task) != MoveStep::Ended;
            assert!(fault == Fault::NoSpace || !is_postponed, "{op:?} {skip}");
            if machine.faulty.count(op) - before <= skip && !is_postponed {
                assert!(skip > 0, "a move performs {op:?}");
                assert_eq!(log.dir().path(), Path::new("/b"), "{op:?} {fault:?} {skip}");
                break;
            }
            assert!(fault == Fault::Io || manager.all_online(), "{op:?} {skip}");
            machine.faulty.heal();
            manager.tick(0);
            // The first case keeps a rename whose fsync has failed, and the second one loses it.
            let killed = machine_with(machine.mem.copy());
            machine.crash(manager);
            for machine in [killed, machine] {
                let log = open_log(&machine.start().0, A).unwrap();
                assert_eq!(records(&log), expected, "{op:?} {fault:?} {skip}");
            }
        }
    }
}

#[test]
fn only_the_tick_of_its_new_directory_visits_a_moved_log() {
    let (manager, _) = new_machine().start();
    let log = open_log(&manager, A).unwrap();
    put_durably(&manager, &log, 0..3);
    finish(&manager, &mut start_move(&manager, A, B));
    assert_eq!([A, B].map(|index| manager.dirs[index].take_changed_logs().len()), [0, 1]);
}
