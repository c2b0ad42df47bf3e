//! Tests of syncing many logs of one log directory with a single file system sync.

use super::*;
use crate::fs::{Fault, FaultRule, Op};

/// Enough logs to sync the whole file system.
const MANY: i32 = SYNCFS_LOGS_MIN as i32 + 8;

fn many(machine: &Machine) -> Arc<LogManager> {
    let (manager, _) = machine.start();
    for number in 0..MANY {
        let log = create(&manager, number);
        log.lead_alone(number)
            .append_as_leader(&batch(2), LeaderEpoch(number), RequiredAcks::Leader, 0)
            .unwrap();
    }
    manager
}

fn syncs(machine: &Machine) -> [usize; 3] {
    [Op::SyncData, Op::SyncDir, Op::SyncAll].map(|op| machine.faulty.count(op))
}

#[test]
fn shutdown_syncs_many_logs_once_and_loses_nothing() {
    let machine = Machine::new(&["/a"]);
    let manager = many(&machine);
    let before = syncs(&machine);
    let waiting = create(&manager, 0);
    let (done, durable) = mpsc::channel();
    waiting.when_committed(
        Offset(2),
        LeaderEpoch(0),
        Box::new(move |result| done.send(result.is_ok()).unwrap()),
    );
    assert!(manager.close(EPOCH));
    assert!(durable.recv().unwrap());
    let after = syncs(&machine);
    assert_eq!(after[2] - before[2], 1);
    assert!(after[0] - before[0] < 10 && after[1] - before[1] < 10, "{before:?} {after:?}");
    machine.crash(manager);

    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.recovered_dirs.len()), (MANY as usize, 0));
    for number in 0..MANY {
        let log = manager.get(&partition(number)).unwrap();
        assert_eq!((log.log_end_offset(), log.recovery_point()), (Offset(2), Offset(2)));
        assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(number));
    }
}

#[test]
fn many_logs_are_recovered_with_one_sync() {
    let machine = Machine::new(&["/a"]);
    drop(many(&machine));
    let before = syncs(&machine);
    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.recovered_dirs.len()), (MANY as usize, 1));
    let after = syncs(&machine);
    assert_eq!(after[2] - before[2], 1);
    assert!(after[0] - before[0] < 10 && after[1] - before[1] < 10, "{before:?} {after:?}");
    // The recovered records are readable, so they and the topic ID must be durable.
    machine.crash(manager);
    let (manager, _) = machine.start();
    for number in 0..MANY {
        assert_eq!(manager.get(&partition(number)).unwrap().log_end_offset(), Offset(2));
        assert_eq!(manager.topic_id(&partition(number)), Some(topic_id(1)));
    }
}

#[test]
fn recovery_creates_no_files_for_small_logs_that_were_never_flushed() {
    let machine = Machine::new(&["/a"]);
    drop(many(&machine));
    let listings = || (0..MANY).map(|number| machine.names(&format!("/a/orders-{number}")));
    let before: Vec<_> = listings().collect();
    let start = |recovery_point: i64| {
        let (manager, _) = machine.start();
        for number in 0..MANY {
            let log = manager.get(&partition(number)).unwrap();
            assert_eq!(log.log_end_offset(), Offset(2));
            assert_eq!(log.latest_epoch().unwrap().epoch, LeaderEpoch(number));
            assert_eq!(log.recovery_point(), Offset(recovery_point));
        }
        manager
    };
    machine.crash(start(0));
    let manager = start(0);
    assert_eq!(listings().collect::<Vec<_>>(), before);
    assert!(manager.close(EPOCH));
    machine.crash(manager);
    assert!(listings().all(|names| names.contains(&"leader-epoch-checkpoint".to_owned())));
    drop(start(2));
}

/// Creating and removing files is slow, so shutdown overwrites existing files.
#[test]
fn shutdown_after_recovery_creates_and_removes_no_files() {
    let machine = Machine::new(&["/a"]);
    assert!(many(&machine).close(EPOCH));
    drop(many(&machine));
    let (manager, _) = machine.start();
    for number in 0..MANY {
        // Each partition gets a new leader epoch after an unclean shutdown.
        create(&manager, number).become_leader(LeaderEpoch(MANY + number));
    }
    let listings = || (0..MANY).map(|number| machine.names(&format!("/a/orders-{number}")));
    let before: Vec<_> = listings().collect();
    let counted = || [Op::Rename, Op::Remove].map(|op| machine.faulty.count(op));
    let counts = counted();
    assert!(manager.close(EPOCH));
    let after = counted();
    assert_eq!(listings().collect::<Vec<_>>(), before);
    assert!(after.iter().zip(counts).all(|(after, before)| after - before < 10), "{after:?}");
    machine.crash(manager);

    let (manager, report) = machine.start();
    assert_eq!((report.logs, report.recovered_dirs.len()), (MANY as usize, 0));
    for number in 0..MANY {
        let log = manager.get(&partition(number)).unwrap();
        // An epoch without records is not persisted, so it starts again.
        assert_eq!(
            (log.log_end_offset(), log.latest_epoch().unwrap().epoch),
            (Offset(4), LeaderEpoch(number))
        );
        log.become_leader(LeaderEpoch(MANY + number));
        assert_eq!(log.latest_epoch().unwrap().start_offset, Offset(4));
    }
}

#[test]
fn failed_filesystem_sync_takes_directory_offline() {
    fail_filesystem_syncs(Fault::Io);
    fail_filesystem_syncs(Fault::NoSpace);
}

fn fail_filesystem_syncs(fault: Fault) {
    let machine = Machine::new(&["/a", "/b"]);
    machine.mem.create_dir_all(Path::new("/b")).unwrap();
    let (manager, _) = machine.start();
    for number in 0..2 * MANY {
        append(&create(&manager, number), 1);
    }
    let fail = || {
        machine.faulty.add(FaultRule {
            path_contains: "/a".to_owned(),
            ..FaultRule::next(Op::SyncAll, 1, fault)
        });
    };
    fail();
    let log = manager.logs().into_iter().find(|log| log.path().starts_with("/a")).unwrap();
    let (done, durable) = mpsc::channel();
    let flushing = Arc::clone(&log);
    assert!(!manager.close(EPOCH));
    flushing.when_committed(
        Offset(1),
        LeaderEpoch(0),
        Box::new(move |result| done.send(result.is_ok()).unwrap()),
    );
    assert!(!durable.recv().unwrap());
    assert!(!machine.names("/a").contains(&".kafka_cleanshutdown".to_owned()));
    assert!(machine.names("/b").contains(&".kafka_cleanshutdown".to_owned()));
    drop((manager, log, flushing));

    fail();
    let (_, report) = machine.start();
    assert_eq!((report.logs, report.offline.len()), (MANY as usize, 1));
    assert_eq!(report.offline[0].0, Path::new("/a"));
}
