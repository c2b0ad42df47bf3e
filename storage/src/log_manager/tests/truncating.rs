//! Tests of truncating many follower logs after a leader change, and of the restart that follows.

use super::*;
use crate::fs::Op;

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
        log.become_follower(1);
        Truncation { log, offset: 2, leader_epoch: 1 }
    };
    let cuts = (0..MANY).map(follow).collect();
    (manager, cuts)
}

#[test]
fn logs_that_were_cut_open_though_they_were_durable_beyond_their_end() {
    let machine = Machine::new(&["/a"]);
    let (manager, cuts) = followers(&machine);
    let done = manager.truncate_many(cuts);
    assert_eq!(done.len(), MANY as usize);
    for (log, did) in done {
        assert!(did.unwrap());
        assert_eq!((log.log_end_offset(), log.recovery_point() <= 2), (2, true));
    }
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert!(report.failed.is_empty(), "{:?}", report.failed);
    for number in 0..MANY {
        let log = manager.get(&partition(number)).unwrap();
        assert_eq!(log.log_end_offset(), 2);
        append(&log, 1);
    }
}

#[test]
fn what_a_start_must_know_is_said_once_for_all_of_them() {
    let syncs_of = |all_at_once: bool| {
        let machine = Machine::new(&["/a"]);
        let (manager, cuts) = followers(&machine);
        let before = machine.faulty.count(Op::SyncData);
        if all_at_once {
            manager.truncate_many(cuts).into_iter().for_each(|(_, did)| assert!(did.unwrap()));
        } else {
            for Truncation { log, offset, leader_epoch } in cuts {
                assert!(log.truncate_to(offset, leader_epoch).unwrap());
            }
        }
        machine.faulty.count(Op::SyncData) - before
    };
    // Each separate truncation fsyncs the recovery point checkpoint and the journal.
    assert_eq!(syncs_of(false) - syncs_of(true), 2 * (MANY as usize - 1));
}
