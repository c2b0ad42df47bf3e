//! Tests group commits that fsync the segments instead of the journal.

use super::*;

fn commit(logs: &[Arc<Log>], path: CommitPath) -> Vec<Result<i64, NotDurable>> {
    let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 1)).collect();
    logs[0].context().sync_queue.run_pending_by(path);
    acks.iter().map(|ack| ack.try_recv().unwrap()).collect()
}

#[test]
fn records_are_written_once_and_survive_a_power_failure() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    let before = (machine.faulty.count(Op::Write), syncs(&machine));
    assert_eq!(commit(&logs, CommitPath::Segments), [Ok(2), Ok(2), Ok(2)]);
    assert_eq!((machine.faulty.count(Op::Write), syncs(&machine)), (before.0 + 3, before.1 + 3));
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert!((0..3).all(|number| log_of(&manager, number).log_end_offset() == Offset(2)));
}

#[test]
fn one_dirty_log_per_commit_leaves_the_journal() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    commit(&logs, CommitPath::Journal);
    for recovery_points in [[3, 1, 1], [4, 4, 1]] {
        commit(&logs, CommitPath::Segments);
        assert!(logs.iter().map(|log| log.recovery_point().0).eq(recovery_points));
    }
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert!((0..3).all(|number| log_of(&manager, number).log_end_offset() == Offset(4)));
}

#[test]
fn a_failed_fsync_is_not_retried_and_acknowledges_nothing() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 3);
    let before = syncs(&machine);
    machine.faulty.add(FaultRule { skip: 1, ..FaultRule::next(Op::SyncData, 1, Fault::Io) });
    assert!(commit(&logs, CommitPath::Segments).iter().all(Result::is_err));
    assert_eq!(syncs(&machine), before + 2);
    assert!(logs.iter().all(|log| log.high_watermark() == Offset(1)));
}

/// The kernel reports the error only once, so the fsync would succeed.
#[test]
fn a_failed_writeback_counts_as_a_failed_fsync() {
    for skip in 0..6 {
        let machine = machine();
        let (manager, _) = machine.start();
        let logs = journaled_logs(&manager, 3);
        machine.faulty.add(FaultRule { skip, ..FaultRule::next(Op::WriteBack, 1, Fault::Io) });
        assert!(commit(&logs, CommitPath::Segments).iter().all(Result::is_err));
        assert!(logs[0].dir().is_offline());
    }
}

/// Small batches use the journal, and large ones the segments.
#[test]
fn threads_use_both_paths_and_lose_nothing() {
    for threads in [1, 16] {
        let mut machine = Machine::new(&["/a"]);
        machine.config.sync_threads_per_data_dir = threads;
        let (manager, _) = machine.start();
        let logs: Vec<_> = (0..3).map(|number| log_of(&manager, number)).collect();
        let journaled_bytes = || logs[0].context().sync_queue.commit_totals().journaled_bytes;
        for (records, is_journaled) in [(100, true), (8000, false), (100, true)] {
            let batch = batch(records);
            let append = |log: &Arc<Log>| {
                log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
                when_durable(log, log.log_end_offset().0)
            };
            let [_, grew] = [30, 10].map(|commits| {
                let before = journaled_bytes();
                for _ in 0..commits {
                    let acks: Vec<_> =
                        crate::with_group_commit(|| logs.iter().map(append).collect());
                    assert!(acks.iter().all(|ack| ack.recv().unwrap().is_ok()));
                }
                journaled_bytes() > before
            });
            assert_eq!(grew, is_journaled, "batches of {} bytes", batch.size());
        }
        machine.crash(manager);
        let (manager, _) = machine.start();
        assert!((0..3).all(|number| log_of(&manager, number).log_end_offset() == Offset(328_000)));
    }
}
