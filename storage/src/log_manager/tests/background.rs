//! Tests that background work needs few fsyncs and does not block commits.

use std::thread;
use std::time::Duration;

use super::*;
use crate::fs::Op;
use crate::log_manager::writeback::Writeback;
use crate::{checkpoint, retention};

fn without_sync_threads() -> Machine {
    let mut machine = Machine::new(&["/a"]);
    machine.config.sync_threads_per_data_dir = 0;
    machine
}

fn fsyncs(machine: &Machine) -> usize {
    machine.faulty.count(Op::SyncData) + machine.faulty.count(Op::SyncDir)
}

fn commit(log: &Arc<Log>, records: usize) {
    log.append_as_leader(&batch(records), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    log.request_sync();
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), log.log_end_offset());
}

/// Commits on another thread during each fsync of `work` that finds the log durable. Returns the number of those
/// fsyncs.
fn commit_during(machine: &Machine, log: &Arc<Log>, work: impl FnOnce()) -> usize {
    let worker = thread::current().id();
    let log = Arc::clone(log);
    let (count, counted) = mpsc::channel();
    machine.faulty.on_each_sync(move || {
        if thread::current().id() == worker && log.durable_end() == log.log_end_offset() {
            let log = Arc::clone(&log);
            let (done, is_done) = mpsc::channel();
            thread::spawn(move || {
                commit(&log, 1);
                done.send(()).unwrap();
            });
            is_done.recv_timeout(Duration::from_secs(60)).expect("the commit is not blocked");
            count.send(()).unwrap();
        }
    });
    work();
    machine.faulty.on_each_sync(|| {});
    counted.try_iter().count()
}

#[test]
fn commits_continue_while_epochs_and_indexes_are_written() {
    for journal_bytes_max in [None, Some(1 << 20)] {
        let mut machine = without_sync_threads();
        machine.config.journal_bytes_max = journal_bytes_max;
        let (manager, _) = machine.start();
        let log = create(&manager, 0);
        assert_eq!(commit_during(&machine, &log, || commit(&log, 1)), 2);
        let base_offset = log.roll().unwrap();
        assert_eq!(commit_during(&machine, &log, || commit(&log, 1)), 3);
        assert!(log.recovery_point() > base_offset);
        machine.crash(manager);
        assert_eq!(machine.start().0.get(&partition(0)).unwrap().log_end_offset(), Offset(7));
    }
}

#[test]
fn commits_continue_during_retention() {
    let machine = without_sync_threads();
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    commit(&log, 1);
    log.roll().unwrap();
    commit(&log, 1);
    log.delete_records_before(Offset(1)).unwrap();
    let delete = || assert_eq!(retention::delete_old_segments(&log, 0).unwrap(), 1);
    assert_eq!(commit_during(&machine, &log, delete), 1);
    let before = fsyncs(&machine);
    commit(&log, 1);
    assert_eq!(fsyncs(&machine) - before, 1);
    machine.crash(manager);
    let log = machine.start().0.get(&partition(0)).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(1), Offset(4)));
}

#[test]
fn new_partitions_share_the_fsync_of_the_log_directory() {
    let machine = without_sync_threads();
    let (manager, _) = machine.start();
    for numbers in [0..10, 10..20] {
        let logs: Vec<_> = numbers.map(|number| create(&manager, number)).collect();
        logs.iter().for_each(|log| append(log, 1));
        let before = fsyncs(&machine);
        logs.iter().for_each(|log| assert!(log.flush().is_ok()));
        assert_eq!(fsyncs(&machine) - before, 10 * 5 + 1);
    }
    machine.crash(manager);
    assert_eq!(machine.start().1.logs, 20);
}

fn append_kib(log: &Arc<Log>, kib: usize) {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(&vec![0; kib << 10]), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
}

#[test]
fn a_checkpoint_waits_for_a_flush_instead_of_fsyncing() {
    let machine = without_sync_threads();
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    let is_saved = || machine.names("/a/orders-0").contains(&"barnabas-active".to_owned());
    (0..2).for_each(|_| append_kib(&log, 512));
    assert_eq!((checkpoint::advance_checkpoint(&log, 1 << 20), is_saved()), (Some(0), false));
    log.flush().unwrap();
    append(&log, 1);
    let before = fsyncs(&machine);
    assert_eq!((checkpoint::advance_checkpoint(&log, 1 << 20), is_saved()), (None, true));
    assert_eq!(
        (fsyncs(&machine), checkpoint::bytes_since_checkpoint(&log)),
        (before, batch(1).size() as u64)
    );

    // A truncation discards the draft, although the log passes its offset again.
    (0..2).for_each(|_| append_kib(&log, 512));
    assert_eq!(checkpoint::advance_checkpoint(&log, 1 << 20), Some(0));
    log.force_truncate_to(1).unwrap();
    append(&log, 10);
    log.flush().unwrap();
    assert_eq!((checkpoint::advance_checkpoint(&log, 1 << 20), is_saved()), (None, false));
}

#[test]
fn equally_busy_logs_are_flushed_a_few_at_a_time() {
    let machine = without_sync_threads();
    let (manager, _) = machine.start();
    let logs: Vec<_> = (0..32).map(|number| create(&manager, number)).collect();
    logs.iter().for_each(|log| commit(log, 1));
    let mut writeback = Writeback::new(&manager.dirs[0]);
    // Each log has a share of 4 MiB, and is due after two shares.
    let mut pass = || {
        let before = fsyncs(&machine);
        logs.iter().for_each(|log| append_kib(log, 512));
        writeback.run(&manager.dirs[0], 0);
        fsyncs(&machine) - before
    };
    assert!((0..15).all(|_| pass() == 0));
    // The file with the recovery points needs two fsyncs.
    assert_eq!([pass(), pass()], [3 + 2, 3]);
    assert_eq!(
        logs.iter().filter(|log| checkpoint::bytes_since_checkpoint(log) < 1 << 20).count(),
        6
    );
}
