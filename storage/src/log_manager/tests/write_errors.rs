//! Tests of a restart after a failed writeback, whose bytes are still in the page cache.

use std::collections::BTreeMap;

use super::*;
use crate::files::checkpoint::epochs::EPOCHS_COPY_FILE;
use crate::fs::{Fault, FaultRule, Op, read_file};

/// Kills the process, and fails the writeback of everything that it has not fsynced.
fn kill_with_write_error(machine: &Machine, manager: Arc<LogManager>) {
    drop(manager);
    machine.mem.fail_writeback(&mut |_| true);
    machine.mem.discard_write_errors();
}

/// Returns the contents of the files in `dir`, except for the copy of the leader epochs, which may be lost.
fn files(machine: &Machine, dir: &str) -> BTreeMap<String, Vec<u8>> {
    let read = |name: &str| read_file(&machine.mem, &Path::new(dir).join(name), u64::MAX).unwrap();
    let names = machine.names(dir).into_iter().filter(|name| name != EPOCHS_COPY_FILE);
    names.map(|name| (name.clone(), read(&name))).collect()
}

#[test]
fn recovered_files_are_on_the_disk() {
    // Many logs share one fsync of the file system.
    for logs in [1, 40] {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        for number in 0..logs {
            // This writes the leader epochs and the indexes.
            let log = create(&manager, number);
            append(&log, 3);
            log.begin_close().unwrap();
        }
        kill_with_write_error(&machine, manager);

        let (manager, _) = machine.start();
        let recovered = files(&machine, "/a/orders-0");
        assert!(recovered.contains_key("leader-epoch-checkpoint"));
        machine.crash(manager);
        assert_eq!(files(&machine, "/a/orders-0"), recovered);
    }
}

/// A full copy-on-write file system also rejects overwrites.
#[test]
fn a_full_disk_recovers_only_the_records_that_it_has() {
    for has_write_error in [false, true] {
        let machine = Machine::new(&["/a"]);
        let (manager, _) = machine.start();
        let log = create(&manager, 0);
        append_durably(&log, 1);
        append(&log, 3);
        drop(log);
        if has_write_error {
            kill_with_write_error(&machine, manager);
        } else {
            drop(manager);
        }
        let rule = FaultRule::next(Op::Write, usize::MAX, Fault::NoSpace);
        machine.faulty.add(FaultRule { path_contains: ".log".to_owned(), ..rule });
        assert_eq!(machine.try_start().is_err(), has_write_error);

        let (manager, _) = machine.start();
        let expected = Offset(if has_write_error { 1 } else { 4 });
        assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), expected);
        machine.crash(manager);
        assert_eq!(machine.start().0.get(&partition(0)).unwrap().log_end_offset(), expected);
    }
}

#[test]
fn recovery_does_not_write_durable_records_again() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    manager.checkpoint_recovery_points();
    drop(manager);

    let (manager, _) = machine.start();
    drop(manager);
    let writes = machine.faulty.count(Op::Write);
    let (_manager, report) = machine.start();
    assert_eq!(report.recovered_dirs.len(), 1);
    assert_eq!(machine.faulty.count(Op::Write), writes);
}

#[test]
fn the_first_flush_restores_a_topic_id_whose_write_error_was_forgotten() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append(&log, 3);
    // The kernel evicts the inode of a closed file together with its error.
    machine.mem.fail_writeback(&mut |path| path.ends_with("partition.metadata"));
    machine.mem.discard_write_errors();
    machine.mem.evict_clean_pages();
    append_durably(&log, 1);
    machine.crash(manager);
    let (manager, _) = machine.start();
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(4));
}
