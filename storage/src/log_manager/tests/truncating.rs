//! Tests of truncating many follower logs after a leader change, and of the restart that follows.

use super::*;
use crate::fs::Op;
use crate::log::LogJob;
use crate::truncation;

const MANY: i32 = 40;

/// Creates follower logs with four durable records each and checkpointed recovery points.
fn followers(machine: &Machine) -> (Arc<LogManager>, Vec<Truncation>) {
    let (manager, _) = machine.start();
    for number in 0..MANY {
        let log = create(&manager, number);
        (0..2).for_each(|_| append(&log, 2));
        log.flush().unwrap();
    }
    manager.checkpoint_recovery_points();
    let follow = |number| {
        let log = manager.get(&partition(number)).unwrap();
        log.become_follower(LeaderEpoch(1));
        Truncation { log, offset: Offset(2), leader_epoch: LeaderEpoch(1) }
    };
    let truncations = (0..MANY).map(follow).collect();
    (manager, truncations)
}

#[test]
fn logs_truncated_below_recovery_point_reopen() {
    let machine = Machine::new(&["/a"]);
    let (manager, truncations) = followers(&machine);
    let done = manager.truncate_many(truncations, || false);
    assert_eq!(done.len(), MANY as usize);
    for (log, truncated) in done {
        assert!(truncated.unwrap());
        assert_eq!((log.log_end_offset(), log.recovery_point() <= Offset(2)), (Offset(2), true));
    }
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert!(report.failed.is_empty(), "{:?}", report.failed);
    for number in 0..MANY {
        let log = manager.get(&partition(number)).unwrap();
        assert_eq!(log.log_end_offset(), Offset(2));
        append(&log, 1);
    }
}

#[test]
fn batch_truncation_writes_checkpoint_and_journal_once() {
    let count_syncs = |all_at_once: bool| {
        let machine = Machine::new(&["/a"]);
        let (manager, truncations) = followers(&machine);
        let before = machine.faulty.count(Op::SyncData);
        if all_at_once {
            manager
                .truncate_many(truncations, || false)
                .into_iter()
                .for_each(|(_, truncated)| assert!(truncated.unwrap()));
        } else {
            for Truncation { log, offset, leader_epoch } in truncations {
                assert!(truncation::truncate_to(LogJob(&log), offset, leader_epoch).unwrap());
            }
        }
        machine.faulty.count(Op::SyncData) - before
    };
    // Each separate truncation fsyncs the recovery point checkpoint and the journal.
    assert_eq!(count_syncs(false) - count_syncs(true), 2 * (MANY as usize - 1));
}
