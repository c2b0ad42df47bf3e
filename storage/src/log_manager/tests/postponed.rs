//! Tests of a log directory that has no space for its recovery, beside one that serves.

use super::*;
use crate::AppendError;
use crate::fs::{Fault, FaultRule, Op, OpenMode};

fn fail(machine: &Machine, op: Op, path: &str, fault: Fault) {
    let rule = FaultRule::next(op, usize::MAX, fault);
    machine.faulty.add(FaultRule { path_contains: path.to_owned(), ..rule });
}

fn log_in_b(manager: &Arc<LogManager>, number: i32, id: u8) -> Result<Arc<Log>, CreateLogError> {
    let placement = Placement::In(manager.dirs[1].directory_id.unwrap());
    manager.get_or_create(&partition(number), topic_id(id), LogConfig::default(), placement)
}

fn commit(log: &Arc<Log>) {
    let log = log.lead_alone(0);
    log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
    log.request_sync();
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), log.log_end_offset());
}

/// Returns a machine after a power failure. Only the journal of `/b` has the topic ID and the three records of a new log.
fn crashed() -> Machine {
    let mut machine = Machine::new(&["/a", "/b"]);
    machine.config.sync_threads_per_data_dir = 0;
    let (manager, _) = machine.start();
    manager.allow_format_upgrade();
    manager.dirs.iter().for_each(ManagedDir::upgrade_format);
    let log = log_in_b(&manager, 0, 1).unwrap();
    (0..3).for_each(|_| commit(&log));
    machine.crash(manager);
    machine
}

fn start_waiting(machine: &Machine, full_path: &str) -> Arc<LogManager> {
    fail(machine, Op::Write, full_path, Fault::NoSpace);
    let (manager, report) = machine.start();
    assert!(report.offline.is_empty() && manager.all_online(), "{report:?}");
    assert_eq!(report.failed[0].1.topic_id, Some(topic_id(1)));
    manager.tick(0);
    assert!(manager.postpones_reopening(&partition(0)) && !reopen(&manager, AllowedLoss::Tail));
    assert!(manager.may_be_intact(&partition(0)));
    manager
}

fn reopen(manager: &Arc<LogManager>, allowed_loss: AllowedLoss) -> bool {
    manager.reopen_damaged(Reopening {
        partition: partition(0),
        topic_id: topic_id(1),
        config: Arc::new(LogConfig::default()),
        allowed_loss,
        is_last_copy: true,
        is_patched: false,
        now_ms: 0,
    })
}

fn end_after_restart(machine: &Machine) -> Offset {
    machine.start().0.get(&partition(0)).unwrap().log_end_offset()
}

#[test]
fn a_replay_resumes_once_there_is_space() {
    for (path, allowed_loss) in [
        ("/b/orders-0/partition.metadata", AllowedLoss::Nothing),
        ("/b/orders-0/00000000000000000000.log", AllowedLoss::Tail),
        ("/b/barnabas-journal", AllowedLoss::UncopiedEnd),
    ] {
        let machine = crashed();
        let manager = start_waiting(&machine, path);
        let other = create(&manager, 1);
        commit(&other);
        assert_eq!(other.dir().path(), Path::new("/a"));

        machine.faulty.heal();
        manager.tick(0);
        assert!(manager.may_be_intact(&partition(0)), "the log is not recovered yet");
        assert!(reopen(&manager, allowed_loss), "{path}");
        let log = log_in_b(&manager, 0, 1).unwrap();
        assert_eq!(log.log_end_offset(), Offset(3));
        commit(&log);
        machine.crash(manager);
        assert_eq!(end_after_restart(&machine), Offset(4));
    }
}

#[test]
fn a_power_failure_or_a_shutdown_loses_nothing_while_a_replay_waits() {
    for (has_replayed, is_closed) in [(false, false), (false, true), (true, false), (true, true)] {
        let machine = crashed();
        let manager = start_waiting(&machine, "/b/orders-0/");
        machine.faulty.heal();
        if has_replayed {
            manager.tick(0);
        }
        assert!(!is_closed || !manager.close(EPOCH));
        machine.crash(manager);
        assert_eq!(end_after_restart(&machine), Offset(3));
    }
}

#[test]
fn a_late_replay_does_not_write_to_a_recreated_log() {
    for id in [1, 2] {
        let machine = crashed();
        let manager = start_waiting(&machine, "/b/orders-0/");
        machine.faulty.heal();
        assert!(manager.delete(&partition(0), 0).unwrap());
        let logs = [0, 1].map(|number| log_in_b(&manager, number, id).unwrap().lead_alone(0));
        for log in &logs {
            let appended =
                log.append_as_coordinator(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 0);
            assert!(matches!(appended, Err(AppendError::NoSpace { .. })));
        }
        manager.tick(0);
        logs.iter().for_each(commit);
        machine.crash(manager);
        assert_eq!(end_after_restart(&machine), Offset(1));
    }
}

#[test]
fn an_io_error_or_a_failed_fsync_in_a_replay_takes_the_directory_offline() {
    for (op, fault) in [(Op::SyncData, Fault::NoSpace), (Op::Write, Fault::Io)] {
        for has_waited in [false, true] {
            let machine = crashed();
            let waiting = has_waited.then(|| start_waiting(&machine, "/b/orders-0/"));
            machine.faulty.heal();
            fail(&machine, op, "/b/orders-0/00000000000000000000.log", fault);
            let manager = waiting.unwrap_or_else(|| machine.start().0);
            manager.tick(0);
            assert!(manager.dirs[0].is_online() && !manager.dirs[1].is_online(), "{op:?}");
        }
    }
}

#[test]
fn the_recovery_of_a_log_resumes_once_there_is_space() {
    let mut machine = Machine::new(&["/a", "/b"]);
    machine.config.sync_threads_per_data_dir = 0;
    machine.config.journal_bytes_max = None;
    let (manager, _) = machine.start();
    commit(&log_in_b(&manager, 0, 1).unwrap());
    machine.crash(manager);
    fail(&machine, Op::Open, "/b/orders-0/00000000000000000000.log", Fault::NoSpace);
    let manager = start_waiting(&machine, "/b/orders-0/");
    // The free space does not show a quota.
    manager.dirs[1].log_dir().set_full(false);
    assert!(!reopen(&manager, AllowedLoss::Tail) && manager.postpones_reopening(&partition(0)));

    machine.faulty.heal();
    manager.tick(0);
    assert!(reopen(&manager, AllowedLoss::Nothing));
    assert_eq!(log_in_b(&manager, 0, 1).unwrap().log_end_offset(), Offset(1));
}

#[test]
fn a_new_log_without_a_topic_id_is_damaged_if_the_journal_is_lost() {
    let mut machine = crashed();
    machine.config.has_peers = true;
    let blank = machine.mem.open(Path::new("/b/orders-0/partition.metadata"), OpenMode::Create);
    blank.unwrap().set_len(0).unwrap();
    let damage = std::io::IoSlice::new(b"damage");
    let journal = machine.mem.open(Path::new("/b/barnabas-journal"), OpenMode::ReadWrite).unwrap();
    crate::fs::write_all_at(&*journal, &mut [damage], 25).unwrap();
    journal.sync_data().unwrap();
    for _ in 0..2 {
        let (manager, _) = machine.start();
        assert!(manager.is_damaged(&partition(0)) && !manager.may_be_intact(&partition(0)));
        assert!(matches!(log_in_b(&manager, 0, 1), Err(CreateLogError::Failed { .. })));
        machine.crash(manager);
    }
}
