//! Tests of replicas that are deleted and then added to the broker again, with the same topic ID.

use super::*;
use crate::fs::PowerFailure;

fn recreate(manager: &Arc<LogManager>, dir: usize) -> Arc<Log> {
    let placement = Placement::In(manager.dirs[dir].directory_id.unwrap());
    let log = manager.get_or_create(&partition(0), topic_id(1), log_config(), placement);
    log.unwrap().lead_alone(0)
}

/// Returns a machine with a log whose first segment is in live frames of the journal.
fn started_with_journaled_log() -> (Machine, Arc<LogManager>) {
    let machine = new_machine();
    let (manager, _) = machine.start();
    put_durably(&manager, &recreate(&manager, A), 0..4);
    (machine, manager)
}

/// Writes to a new log in `dir`, and checks its records after power failures before and after its first fsync.
fn check_new_log(machine: &Machine, manager: &Arc<LogManager>, dir: usize) {
    let log = recreate(manager, dir);
    put(&log, BatchBuilder::new(), 50, 50);
    let failed = |kind| machine.mem.after_power_failure(kind, 1);
    // Appends continue in the page cache, so `kill -9` keeps the record.
    let killed = machine.mem.copy();
    put(&log, BatchBuilder::new(), 51, 51);
    commit(manager, &log);
    let images = PowerFailure::ALL.map(|kind| (failed(kind), 2));
    for (image, count) in images.into_iter().chain([(killed, 1)]) {
        let (manager, _) = machine_with(image).start();
        let expected: Records = (0..count).map(|offset| (offset, 50 + offset)).collect();
        assert_eq!(records(&open_log(&manager, dir).unwrap()), expected);
    }
}

#[test]
fn journal_of_a_deleted_replica_is_not_replayed() {
    let (machine, manager) = started_with_journaled_log();
    manager.delete(&partition(0), 0).unwrap();
    check_new_log(&machine, &manager, A);
}

#[test]
fn journal_of_a_replica_that_was_deleted_before_a_crash_is_ignored() {
    let (machine, manager) = started_with_journaled_log();
    manager.delete(&partition(0), 0).unwrap();
    let machine = machine_with(machine.mem.copy());
    check_new_log(&machine, &machine.start().0, A);
}

#[test]
fn journal_of_a_replica_that_moved_before_its_deletion_is_not_replayed() {
    let (machine, manager) = started_with_journaled_log();
    move_now(&manager, A, B);
    manager.delete(&partition(0), 0).unwrap();
    check_new_log(&machine, &manager, A);
}

#[test]
fn deleted_replica_does_not_reappear_next_to_its_successor_in_another_directory() {
    let (machine, manager) = started_with_journaled_log();
    manager.delete(&partition(0), 0).unwrap();
    check_new_log(&machine, &manager, B);
}

#[test]
fn moved_directory_that_a_crash_leaves_without_a_log_is_deleted_with_its_partition() {
    let (machine, manager) = started_with_journaled_log();
    move_now(&manager, A, B);
    manager.delete(&partition(0), 0).unwrap();
    let machine = machine_with(machine.mem.copy());
    let (manager, _) = machine.start();
    manager.tick(0);
    assert_eq!(copies(&machine), ["/a-moved"]);

    // The broker deletes the strays whose topic ID the metadata records as deleted or assigns to other brokers.
    let strays = manager.strays(|_, id| id != Some(topic_id(1)));
    assert_eq!(strays.len(), 1);
    manager.delete(&strays[0].partition, 0).unwrap();
    manager.tick(1);
    assert_eq!(copies(&machine), Vec::<String>::new());
    assert_eq!(open_log(&manager, A).unwrap().log_end_offset(), Offset(0));
}
