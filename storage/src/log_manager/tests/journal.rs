//! Tests of durable appends through the journal, with power failures.
//!
//! These tests start no threads. `run_pending` performs the queued fsyncs.

mod creation;
mod flushes;
mod segments;

use super::*;
use crate::commit::CommitPath;
use crate::fs::{Fault, FaultRule, Op, PowerFailure};
use crate::log_state::waiters::NotDurable;

type AckReceiver = mpsc::Receiver<Result<i64, NotDurable>>;

fn machine() -> Machine {
    let mut machine = Machine::new(&["/a"]);
    machine.config.sync_threads_per_data_dir = 0;
    machine.config.journal_bytes_max = Some(64 << 10);
    machine
}

/// Appends with `acks=all` without running the queued fsync.
fn append_acks_all(log: &Arc<Log>, records: usize) -> AckReceiver {
    let appended = log
        .lead_alone(0)
        .append_as_leader(&batch(records), LeaderEpoch(0), RequiredAcks::All, 0)
        .unwrap();
    when_durable(log, appended.last_offset.0 + 1)
}

fn when_durable(log: &Arc<Log>, end: i64) -> AckReceiver {
    let (sender, receiver) = mpsc::channel();
    let done = move |ack: Result<crate::Durable, _>| {
        // Some tests drop the receiver.
        let _ = sender.send(ack.map(|durable| durable.end().0));
    };
    log.when_committed(Offset(end), LeaderEpoch(0), Box::new(done));
    receiver
}

fn run(log: &Arc<Log>) {
    log.context().sync_queue.run_pending();
}

/// Creates logs whose directory entries are durable, so that later appends use the journal.
fn journaled_logs(manager: &Arc<LogManager>, count: i32) -> Vec<Arc<Log>> {
    let logs: Vec<_> = (0..count).map(|number| create(manager, number)).collect();
    let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 1)).collect();
    run(&logs[0]);
    assert!(acks.iter().all(|ack| ack.try_recv() == Ok(Ok(1))));
    logs
}

fn syncs(machine: &Machine) -> usize {
    machine.faulty.count(Op::SyncData)
}

fn log_of(manager: &Arc<LogManager>, number: i32) -> Arc<Log> {
    manager
        .get_or_create(&partition(number), topic_id(1), LogConfig::default(), Placement::Any)
        .unwrap()
        .lead_alone(0)
}

/// The other tests use a journal that has its full size from the start.
#[test]
fn growing_journal_stays_usable_after_a_checkpoint() {
    let mut machine = machine();
    machine.config.journal_bytes_max = LogManagerConfig::default().journal_bytes_max;
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    let mut syncs_per_commit = Vec::new();
    for round in 0..600 {
        if round == 100 {
            logs[0].context().sync_queue.flush_all_dirty();
        }
        let before = syncs(&machine);
        logs.iter().for_each(|log| drop(append_acks_all(log, 1)));
        run(&logs[0]);
        syncs_per_commit.push(syncs(&machine) - before);
    }
    syncs_per_commit.retain(|syncs| *syncs != 1);
    assert_eq!(syncs_per_commit, [2, 2], "each MiB of frames adds one flush");
}

#[test]
fn one_fsync_makes_twelve_logs_survive_power_failure() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 12);
    drop(append_acks_all(&logs[0], 1));
    run(&logs[0]);
    for _ in 0..3 {
        let before = syncs(&machine);
        let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 2)).collect();
        // The fsync also covers `acks=1` appends that precede it.
        append(&logs[3], 1);
        assert!(acks.iter().all(|ack| ack.try_recv().is_err()));
        run(&logs[0]);
        assert!(acks.iter().all(|ack| ack.try_recv().unwrap().is_ok()));
        assert_eq!(syncs(&machine) - before, 1);
    }
    assert_eq!((logs[3].durable_end(), logs[3].recovery_point()), (Offset(10), Offset(1)));
    assert_eq!(logs[3].high_watermark(), Offset(10));
    machine.crash(manager);

    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.failed.len()), (12, 0));
    assert_eq!(log_of(&manager, 0).log_end_offset(), Offset(8));
    assert_eq!(log_of(&manager, 3).log_end_offset(), Offset(10));
    // An `acks=1` append is not made durable.
    append(&log_of(&manager, 5), 4);
    machine.crash(manager);
    assert_eq!(log_of(&machine.start().0, 5).log_end_offset(), Offset(7));
}

#[test]
fn reads_and_duplicates_wait_for_journal() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = &journaled_logs(&manager, 1)[0];
    let mut builder = BatchBuilder::new().producer(7, 0, 0);
    builder.append(0, None, Some(b"once"), &[]).unwrap();
    let once = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    let append = || log.append_as_leader(&once, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    let first = append();
    let again = append();
    assert!(again.duplicate && again.last_offset == first.last_offset);
    let ack = when_durable(log, again.last_offset.0 + 1);
    assert_eq!((log.high_watermark(), log.log_end_offset()), (Offset(1), Offset(2)));
    assert!(ack.try_recv().is_err());
    run(log);
    assert_eq!((ack.try_recv(), log.high_watermark()), (Ok(Ok(2)), Offset(2)));
}

#[test]
fn large_append_or_roll_bypasses_journal() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 2);
    let large = append_acks_all(&logs[0], 12_000);
    assert!(logs[0].size() > 128 << 10);
    let small = append_acks_all(&logs[1], 1);
    run(&logs[0]);
    assert!(large.try_recv().unwrap().is_ok() && small.try_recv().unwrap().is_ok());
    assert_eq!((logs[0].recovery_point(), logs[1].recovery_point()), (Offset(12_001), Offset(1)));

    let before_roll = append_acks_all(&logs[1], 1);
    logs[1].roll().unwrap();
    let after_roll = append_acks_all(&logs[1], 1);
    run(&logs[0]);
    assert!(before_roll.try_recv().unwrap().is_ok() && after_roll.try_recv().unwrap().is_ok());
    assert_eq!(logs[1].recovery_point(), Offset(4));
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(log_of(&manager, 0).log_end_offset(), Offset(12_001));
    assert_eq!(log_of(&manager, 1).log_end_offset(), Offset(4));
}

#[test]
fn small_journal_is_reused() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    for round in 0..200 {
        let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 20 + round % 7)).collect();
        run(&logs[0]);
        assert!(acks.iter().all(|ack| ack.try_recv().unwrap().is_ok()), "{round}");
    }
    assert!(logs[0].recovery_point() > Offset(0), "dirty ranges must be flushed along the way");
    let len = machine.mem.metadata(Path::new("/a/barnabas-journal")).unwrap().len;
    assert!(len <= (64 << 10) + 4096, "{len}");
    let ends: Vec<i64> = logs.iter().map(|log| log.log_end_offset().0).collect();
    machine.crash(manager);
    let (manager, _) = machine.start();
    for (number, end) in (0..).zip(ends) {
        assert_eq!(log_of(&manager, number).log_end_offset(), Offset(end));
    }
}

#[test]
fn does_not_replay_truncated_or_deleted_logs() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 5)).collect();
    run(&logs[0]);
    drop(acks);
    logs[0].force_truncate_to(1).unwrap();
    logs[1].force_truncate_fully(40).unwrap();
    manager.delete(&partition(2), 0).unwrap();
    let recreated = manager
        .get_or_create(&partition(2), topic_id(2), LogConfig::default(), Placement::Any)
        .unwrap()
        .lead_alone(0);
    drop((
        append_acks_all(&logs[0], 1),
        append_acks_all(&logs[1], 1),
        append_acks_all(&recreated, 1),
    ));
    run(&logs[0]);
    drop((
        append_acks_all(&logs[0], 1),
        append_acks_all(&logs[1], 1),
        append_acks_all(&recreated, 1),
    ));
    run(&logs[0]);
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert_eq!(report.failed.len(), 0, "{:?}", report.failed);
    assert_eq!(log_of(&manager, 0).log_end_offset(), Offset(3));
    let log = log_of(&manager, 1);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(40), Offset(42)));
    assert_eq!(manager.get(&partition(2)).unwrap().log_end_offset(), Offset(2));
    assert_eq!(manager.topic_id(&partition(2)), Some(topic_id(2)));
}

#[test]
fn does_not_truncate_corruption_below_durable_end() {
    for (from_end, is_rejected) in [(200, true), (10, false)] {
        let machine = machine();
        let (manager, _) = machine.start();
        let log = journaled_logs(&manager, 1).remove(0);
        for _ in 0..4 {
            drop(append_acks_all(&log, 1));
            run(&log);
        }
        // After the flush, only the journal's durable end offset shows that the records were durable.
        log.context().sync_queue.flush_all_dirty();
        append(&log, 1);
        let file = machine
            .mem
            .open(&log.path().join("00000000000000000000.log"), crate::fs::OpenMode::ReadWrite)
            .unwrap();
        let len = file.len().unwrap();
        crate::fs::write_all_at(&*file, &mut [std::io::IoSlice::new(b"X")], len - from_end)
            .unwrap();
        file.sync_data().unwrap();
        machine.crash(manager);
        let (manager, report) = machine.start();
        assert_eq!(report.failed.len(), usize::from(is_rejected), "{:?}", report.failed);
        if !is_rejected {
            assert_eq!(log_of(&manager, 0).log_end_offset(), Offset(5));
        }
    }
}

#[test]
fn clean_shutdown_empties_journal_and_disabled_journal_is_replayed() {
    let mut machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 2);
    drop((append_acks_all(&logs[0], 1), append_acks_all(&logs[1], 1)));
    run(&logs[0]);
    assert!(manager.close(EPOCH));
    drop((logs, manager));
    let (manager, report) = machine.start();
    assert!(report.recovered_dirs.is_empty());
    let logs: Vec<_> = (0..2).map(|number| log_of(&manager, number)).collect();
    // The first durable append after startup fsyncs the directory entries.
    for end in [3, 4] {
        let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 1)).collect();
        run(&logs[0]);
        assert!(acks.iter().all(|ack| ack.try_recv() == Ok(Ok(end))));
    }
    machine.crash(manager);
    machine.config.journal_bytes_max = None;
    let (manager, _) = machine.start();
    let log = log_of(&manager, 1);
    assert_eq!(log.log_end_offset(), Offset(4));
    let before = syncs(&machine);
    drop(append_acks_all(&log, 1));
    run(&log);
    assert!(
        syncs(&machine) > before && log.recovery_point() == Offset(5),
        "the segment file must be fsynced"
    );
    machine.crash(manager);
    assert_eq!(log_of(&machine.start().0, 1).log_end_offset(), Offset(5));
}

#[test]
fn failed_journal_fsync_takes_only_its_directory_offline() {
    let mut machine = Machine::new(&["/a", "/b"]);
    machine.config.sync_threads_per_data_dir = 0;
    let (manager, _) = machine.start();
    let logs = [create(&manager, 0), create(&manager, 1)];
    let (a, b) = if logs[0].path().starts_with("/a") { (0, 1) } else { (1, 0) };
    for log in &logs {
        drop(append_acks_all(log, 1));
        run(log);
    }
    let rule = FaultRule::next(Op::SyncData, 1, Fault::Io);
    machine.faulty.add(FaultRule { path_contains: "/a/barnabas-journal".to_owned(), ..rule });
    let lost = append_acks_all(&logs[a], 1);
    run(&logs[a]);
    assert!(matches!(lost.try_recv().unwrap(), Err(NotDurable::Unwritable(_))));
    assert_eq!((logs[a].durable_end(), logs[a].high_watermark()), (Offset(1), Offset(1)));
    assert!(logs[a].dir().offline_reason().unwrap().contains("barnabas-journal"));
    let before = syncs(&machine);
    assert!(logs[a].append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).is_err());
    run(&logs[a]);
    logs[a].context().sync_queue.flush_all_dirty();
    assert_eq!(syncs(&machine), before, "a failed fsync must not be retried");
    let good = append_acks_all(&logs[b], 1);
    run(&logs[b]);
    assert_eq!(good.try_recv(), Ok(Ok(2)));
    assert_eq!(manager.tick(0).newly_offline.len(), 1);
}

#[test]
fn fsyncs_segments_when_journal_has_no_space() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = journaled_logs(&manager, 1).remove(0);
    let rule = FaultRule::next(Op::Write, usize::MAX, Fault::NoSpace);
    machine.faulty.add(FaultRule { path_contains: "barnabas-journal".to_owned(), ..rule });
    let ack = append_acks_all(&log, 1);
    run(&log);
    assert_eq!((ack.try_recv(), log.recovery_point()), (Ok(Ok(2)), Offset(2)));
    assert!(!log.dir().is_offline() && !log.dir().is_full());
    machine.faulty.heal();
    let ack = append_acks_all(&log, 1);
    run(&log);
    assert_eq!((ack.try_recv(), log.recovery_point()), (Ok(Ok(3)), Offset(2)));
}

#[test]
fn corrupt_journal_takes_directory_offline() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = journaled_logs(&manager, 1).remove(0);
    drop(append_acks_all(&log, 1));
    run(&log);
    let file =
        machine.mem.open(Path::new("/a/barnabas-journal"), crate::fs::OpenMode::ReadWrite).unwrap();
    crate::fs::write_all_at(&*file, &mut [std::io::IoSlice::new(b"X")], 25).unwrap();
    file.sync_data().unwrap();
    machine.crash(manager);
    let error = machine.try_start().unwrap_err().to_string();
    assert!(error.contains("/a/barnabas-journal is corrupt at position 0"), "{error}");
}

#[test]
fn repair_replays_journal_first() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = journaled_logs(&manager, 1).remove(0);
    drop(append_acks_all(&log, 5));
    run(&log);
    drop(log);
    machine.crash(manager);
    let fs: Arc<dyn Fs> = Arc::new(machine.faulty.clone());
    let repair = crate::inspect::repair::Repair::plan(&fs, Path::new("/a")).unwrap();
    repair.apply(&mut |_, _| {}).unwrap();
    drop(repair);
    assert_eq!(log_of(&machine.start().0, 0).log_end_offset(), Offset(6));
}

#[test]
fn flush_ms_timer_covers_acks_1() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = journaled_logs(&manager, 1).remove(0);
    log.update_config(LogConfig { flush_ms: 50, ..LogConfig::default() });
    log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 1000).unwrap();
    let fire = |now_ms| {
        log.context().sync_queue.timer().fire(now_ms);
        run(&log);
        log.durable_end()
    };
    assert_eq!((fire(1049), fire(1050)), (Offset(1), Offset(2)));
    // Records that were fsynced in the meantime do not trigger another fsync.
    log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 2000).unwrap();
    log.flush().unwrap();
    log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 2040).unwrap();
    assert_eq!((fire(2050), fire(2089), fire(2090)), (Offset(3), Offset(3), Offset(4)));
}

#[test]
fn power_failure_at_any_write_or_fsync_loses_no_ack() {
    let mut interrupted = 0;
    for (op, skip) in [Op::Write, Op::SyncData, Op::SyncDir]
        .into_iter()
        .flat_map(|op| (0..40).map(move |skip| (op, skip)))
    {
        for kind in PowerFailure::ALL {
            let machine = machine();
            let (manager, _) = machine.start();
            machine.faulty.add(FaultRule { skip, ..FaultRule::next(op, usize::MAX, Fault::Io) });
            let logs: Vec<_> = (0..3).map(|number| create(&manager, number)).collect();
            let mut acked = [0; 3];
            for round in 0..12 {
                let try_append = |log: &Arc<Log>| {
                    let appended =
                        log.append_as_leader(&batch(30), LeaderEpoch(0), RequiredAcks::All, 0);
                    appended.ok().map(|appended| when_durable(log, appended.last_offset.0 + 1))
                };
                let acks: Vec<_> = logs.iter().map(try_append).collect();
                let path = if round % 5 == 3 { CommitPath::Segments } else { CommitPath::Journal };
                logs[0].context().sync_queue.run_pending_by(path);
                for (acked, ack) in acked.iter_mut().zip(acks) {
                    if let Some(Ok(Ok(end))) = ack.map(|ack| ack.try_recv()) {
                        *acked = end;
                    }
                }
                if round % 5 == 4 {
                    let _ = logs[round % 3].roll();
                }
            }
            interrupted += usize::from(logs[0].dir().is_offline());
            machine.faulty.heal();
            machine.mem.cut_power(kind, skip as u64);
            drop(manager);
            let (manager, report) = machine.start();
            assert!(report.failed.is_empty(), "{op:?} {skip} {kind:?}: {:?}", report.failed);
            for (number, acked) in (0..).zip(acked) {
                let end = manager.get(&partition(number)).map_or(0, |log| log.log_end_offset().0);
                assert!(
                    end >= acked,
                    "{op:?} {skip} {kind:?}: {number} ends at {end}, not {acked}"
                );
            }
        }
    }
    assert!(interrupted > 100, "only {interrupted} histories were interrupted");
}

#[test]
fn replay_retries_a_write_with_the_reserve_and_keeps_the_journal_if_that_fails() {
    for (name, failures) in [(".log", 1), ("barnabas-journal", 1), (".log", 2)] {
        let machine = machine();
        let (manager, _) = machine.start();
        let log = journaled_logs(&manager, 1).remove(0);
        drop(append_acks_all(&log, 2));
        run(&log);
        machine.crash(manager);
        let rule = FaultRule::next(Op::Write, failures, Fault::NoSpace);
        machine.faulty.add(FaultRule { path_contains: name.to_owned(), ..rule });
        if failures > 1 {
            let error = machine.try_start().map(drop).unwrap_err().to_string();
            assert!(error.contains("Do not delete the journal"), "{error}");
        }
        assert_eq!(log_of(&machine.start().0, 0).log_end_offset(), Offset(3), "{name}");
    }
}
