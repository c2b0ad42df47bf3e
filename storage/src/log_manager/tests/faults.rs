//! Tests of transient faults: a full disk during directory creation, and running out of file descriptors.

use super::*;
use crate::fs::{Fault, FaultRule, Op, OpenMode};
use crate::log_state::lifecycle::Unwritable;

const METADATA: &str = "/a/orders-0/partition.metadata";

/// Appends records and returns whether they became durable, possibly through the journal.
fn try_durably(log: &Arc<Log>, records: usize) -> bool {
    let appended = log
        .lead_alone(0)
        .append_as_leader(&batch(records), LeaderEpoch(0), RequiredAcks::All, 0)
        .unwrap();
    let (done, durable) = mpsc::channel();
    let done = move |result: Result<_, _>| done.send(result.is_ok()).unwrap();
    log.when_committed(appended.last_offset + 1, LeaderEpoch(0), Box::new(done));
    durable.recv().unwrap()
}

fn fail(machine: &Machine, op: Op, path: &str, skip: usize, times: usize, fault: Fault) {
    let path_contains = path.to_owned();
    machine.faulty.add(FaultRule { op, path_contains, skip, times, fault });
}

/// Asserts that all acknowledged records and the topic ID survive a power failure.
fn assert_survives_power_failure(machine: &Machine, manager: Arc<LogManager>, end: i64) {
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert_eq!((report.failed.len(), report.offline.len()), (0, 0));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(end));
    assert_eq!(create(&manager, 0).log_end_offset(), Offset(end));
}

#[test]
fn next_append_completes_partly_created_directory() {
    for op in [Op::Open, Op::Write] {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        let log = create(&manager, 0);
        fail(&machine, op, METADATA, 0, 1, Fault::NoSpace);
        assert!(log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).is_err());
        assert!(manager.dirs[0].log_dir().is_full() && manager.dirs[0].is_online());
        for _ in 0..3 {
            assert!(try_durably(&log, 2), "{op:?}");
        }
        assert_survives_power_failure(&machine, manager, 6);
        assert_eq!(machine.start().0.topic_id(&partition(0)), Some(topic_id(1)));
    }
}

#[test]
fn partly_created_directory_does_not_block_recreated_topic() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    fail(&machine, Op::Write, METADATA, 0, 1, Fault::NoSpace);
    let log = create(&manager, 0);
    assert!(log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).is_err());
    drop((log, manager));
    // The topic was deleted and recreated in the meantime.
    let (manager, report) = machine.start();
    assert_eq!(report.failed.len(), 0);
    let config = LogConfig::default();
    let log = manager
        .get_or_create(&partition(0), topic_id(2), config, Placement::Any)
        .unwrap()
        .lead_alone(0);
    assert!(try_durably(&log, 2) && try_durably(&log, 2));
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(2)));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(4));
}

/// The journal cannot be replayed into a directory without a topic ID.
#[test]
fn keeps_acknowledged_records_when_topic_id_write_fails() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 1);
    assert!(manager.close(EPOCH));
    drop(manager);
    machine.mem.open(Path::new(METADATA), OpenMode::ReadWrite).unwrap().set_len(3).unwrap();
    let (manager, _) = machine.start();
    fail(&machine, Op::Write, METADATA, 0, 1, Fault::NoSpace);
    let log = create(&manager, 0);
    for _ in 0..3 {
        assert!(try_durably(&log, 2));
    }
    assert_survives_power_failure(&machine, manager, 7);
}

#[test]
fn fsync_frees_a_descriptor_and_retries() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    // Skip the first open, which writes the file.
    fail(&machine, Op::Open, METADATA, 1, 2, Fault::NoDescriptor);
    fail(&machine, Op::SyncDir, "/a/orders-0", 0, 2, Fault::NoDescriptor);
    let log = create(&manager, 0);
    assert!(try_durably(&log, 2) && try_durably(&log, 2));
    assert!(manager.dirs[0].is_online() && log.failure().is_none());
    assert_survives_power_failure(&machine, manager, 4);
}

#[test]
fn fsync_without_descriptor_fails_only_the_log() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let other = create(&manager, 1);
    assert!(try_durably(&other, 1));
    fail(&machine, Op::SyncDir, "/a/orders-0", 0, usize::MAX, Fault::NoDescriptor);
    let log = create(&manager, 0);
    assert!(!try_durably(&log, 2));
    assert!(matches!(log.failure(), Some(Unwritable::LogFailed { .. })), "{:?}", log.failure());
    assert_eq!((log.durable_end(), log.high_watermark()), (Offset(0), Offset(0)));
    assert!(manager.dirs[0].is_online() && try_durably(&other, 1));
    // The directory is not marked clean, so the next startup recovers it.
    assert!(!manager.close(EPOCH));
    machine.faulty.heal();
    drop((log, other, manager));
    let (manager, report) = machine.start();
    assert_eq!((report.recovered_dirs.len(), report.failed.len()), (1, 0));
    assert!(try_durably(&create(&manager, 0), 1));
}
