//! Tests the pace at which journaled logs are flushed.

use super::*;

/// Appends `records` to each of the `busy` logs in turn, until they hold `mebibytes`. Returns the number of flushes
/// after each commit.
fn load(machine: &Machine, busy: &[Arc<Log>], records: usize, mebibytes: usize) -> Vec<usize> {
    let batch = batch(records);
    let commit = |log: &Arc<Log>| {
        let before = syncs(machine);
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
        let ack = when_durable(log, log.log_end_offset().0);
        run(log);
        assert!(ack.try_recv().unwrap().is_ok());
        syncs(machine) - before - 1
    };
    busy.iter().cycle().take((mebibytes << 20) / batch.size()).map(commit).collect()
}

fn machine_with_journal(mebibytes: u64) -> Machine {
    let mut machine = machine();
    machine.config.journal_bytes_max = Some(mebibytes << 20);
    machine
}

#[test]
fn one_log_is_flushed_for_each_mib_in_the_journal() {
    for count in [1, 12] {
        let machine = machine_with_journal(64);
        let (manager, _) = machine.start();
        let logs = journaled_logs(&manager, count);
        let flushes = load(&machine, &logs, 5000, 14);
        assert_eq!(flushes.iter().max(), Some(&1));
        assert!((12..=15).contains(&flushes.iter().sum::<usize>()), "{flushes:?}");
        assert!(logs.iter().all(|log| log.recovery_point() > Offset(1)));
    }
}

#[test]
fn logs_share_a_step_if_the_journal_is_too_small_for_them() {
    let machine = machine_with_journal(12);
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 40);
    let flushes = load(&machine, &logs, 3000, 24);
    assert!(flushes.iter().all(|count| *count <= 12), "{flushes:?}");
    assert!(flushes.iter().sum::<usize>() <= 5 * 40, "a lap has about 6 MiB: {flushes:?}");
}

#[test]
fn a_busy_log_does_not_wait_for_the_turns_of_quiet_logs() {
    let machine = machine_with_journal(64);
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 20);
    logs[1..].iter().for_each(|log| drop(append_acks_all(log, 1)));
    run(&logs[0]);
    load(&machine, &logs[..1], 5000, 4);
    assert!(logs[0].recovery_point() > Offset(1));
    assert_eq!(logs[19].recovery_point(), Offset(1));
}

#[test]
fn logs_that_fsync_their_own_files_do_not_starve_the_flushes() {
    let machine = machine_with_journal(64);
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 2);
    // The second batch is too large for a group commit.
    let busy = logs.clone();
    let batches = [batch(2500), batch(20_000)];
    let (sender, recovery_points) = mpsc::channel();
    machine.faulty.on_each_sync(move || {
        if busy[0].log_end_offset() < Offset(150_000) {
            sender.send(busy[0].recovery_point()).unwrap();
            for (log, batch) in busy.iter().zip(&batches) {
                crate::log::testing::on_another_thread(|| {
                    log.append_as_leader(batch, LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
                    log.request_sync();
                });
            }
        }
    });
    drop(append_acks_all(&logs[0], 1));
    run(&logs[0]);
    machine.faulty.on_each_sync(|| {});
    let flushed: Vec<_> = recovery_points.try_iter().map(|point| point > Offset(1)).collect();
    assert_eq!((flushed[5], flushed[59]), (false, true));
}

#[test]
fn quiet_logs_are_flushed_over_several_ticks() {
    let machine = machine_with_journal(64);
    let (manager, _) = machine.start();
    let logs = journaled_logs(&manager, 80);
    logs.iter().for_each(|log| drop(append_acks_all(log, 1)));
    run(&logs[0]);
    let flushed = [0_i64, 60_000, 61_000, 62_000].map(|now_ms| {
        manager.tick(now_ms);
        logs.iter().filter(|log| log.recovery_point() == Offset(2)).count()
    });
    assert_eq!(flushed, [0, 32, 64, 80]);
}

/// Returns `count` logs that each have their second record only in the journal.
fn dirty_logs(manager: &Arc<LogManager>, count: i32) -> Vec<Arc<Log>> {
    let logs = journaled_logs(manager, count);
    logs.iter().for_each(|log| drop(append_acks_all(log, 1)));
    run(&logs[0]);
    logs
}

#[test]
fn a_round_writes_all_records_before_its_first_fsync() {
    let machine = machine();
    let (manager, _) = machine.start();
    let logs = dirty_logs(&manager, 30);
    let before = machine.faulty.count(Op::WriteBack);
    machine.faulty.add(FaultRule::next(Op::SyncData, 1, Fault::Io));
    logs[0].context().sync_queue.flush_all_dirty();
    // Each log starts its writeback, and waits for it.
    assert_eq!(machine.faulty.count(Op::WriteBack) - before, 2 * logs.len());
}

/// The kernel reports the error only once, so the fsync would succeed and release the records in the journal.
#[test]
fn a_failed_writeback_in_a_round_keeps_the_records_in_the_journal() {
    for skip in [0, 3, 59] {
        let machine = machine();
        let (manager, _) = machine.start();
        let logs = dirty_logs(&manager, 30);
        machine.faulty.add(FaultRule { skip, ..FaultRule::next(Op::WriteBack, 1, Fault::Io) });
        logs[0].context().sync_queue.flush_all_dirty();
        assert!(logs[0].dir().is_offline());
        assert!(logs.iter().all(|log| log.recovery_point() == Offset(1)));
        machine.crash(manager);
        let (manager, _) = machine.start();
        assert!((0..30).all(|number| log_of(&manager, number).log_end_offset() == Offset(2)));
    }
}

#[test]
fn reclaiming_ends_although_the_durable_end_offsets_need_several_frames() {
    let machine = machine_with_journal(64);
    let (manager, _) = machine.start();
    let logs = dirty_logs(&manager, 1100);
    // This fault ends an endless loop.
    let rule = FaultRule { skip: logs.len() + 10, ..FaultRule::next(Op::SyncData, 1, Fault::Io) };
    machine.faulty.add(rule);
    logs[0].context().sync_queue.flush_all_dirty();
    assert!(!logs[0].dir().is_offline());
    assert!(logs.iter().all(|log| log.recovery_point() == Offset(2)));
}

#[test]
fn a_journal_beyond_a_reduced_capacity_is_replayed_and_reused() {
    let mut machine = machine_with_journal(8);
    for capacity in [1 << 20, 64 << 10] {
        let (manager, _) = machine.start();
        let logs: Vec<_> = (0..4).map(|number| log_of(&manager, number)).collect();
        load(&machine, &logs, 5000, 9);
        let end = logs[3].log_end_offset();
        machine.crash(manager);
        machine.config.journal_bytes_max = Some(capacity);
        let (manager, _) = machine.start();
        assert_eq!(log_of(&manager, 3).log_end_offset(), end);
        machine.crash(manager);
    }
}

#[test]
fn a_failed_log_releases_its_journal_space_and_keeps_its_records() {
    let machine = machine();
    let (manager, _) = machine.start();
    let log = journaled_logs(&manager, 1).remove(0);
    drop(append_acks_all(&log, 1));
    run(&log);
    let is_dirty =
        || log.context().sync_queue.journal().unwrap().is_dirty(log.journal().unwrap().1);
    assert!(is_dirty());
    log.stop(&crate::Violation::report(&"t-0", format_args!("on purpose")));
    log.context().sync_queue.flush_all_dirty();
    assert!(!is_dirty());
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.get(log.topic_partition()).unwrap().log_end_offset(), log.log_end_offset());
}
