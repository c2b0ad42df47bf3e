//! Tests that a panic affects only the work in which it occurs.

use std::sync::atomic::AtomicBool;

use super::*;
use crate::threads::StopSignal;
use crate::{CleanerClock, CleanupPolicy};

/// Makes the next fsync panic.
fn panic_at_next_sync(machine: &Machine) {
    let is_done = AtomicBool::new(false);
    machine.faulty.on_each_sync(move || {
        assert!(is_done.swap(true, Ordering::Relaxed), "on purpose");
    });
}

#[test]
fn panic_in_journal_takes_directory_offline() {
    let mut machine = Machine::new(&["/a"]);
    machine.config.sync_threads_per_data_dir = 0;
    machine.config.journal_bytes_max = Some(64 << 10);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append(&log, 1);
    log.flush().unwrap();
    // The tick writes the new durable end offset to the journal.
    panic_at_next_sync(&machine);
    manager.tick(0);
    assert!(log.dir().offline_reason().unwrap().contains("panic"));
    assert!(log.failure().is_some());
}

#[test]
fn panic_in_tick_task_does_not_stop_other_tasks() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    manager.tick(0);
    manager.dirs[1].log_dir().take_offline("broken");
    let is_reached = Arc::new(AtomicBool::new(false));
    let reached = Arc::clone(&is_reached);
    machine.faulty.on_each_sync(move || {
        reached.store(true, Ordering::Relaxed);
        panic!("on purpose");
    });
    let report = manager.tick(60_000);
    assert!(is_reached.load(Ordering::Relaxed));
    assert_eq!(report.newly_offline, [("/b".into(), "broken".to_owned())]);
}

#[test]
fn panic_during_close_leaves_no_clean_shutdown_marker() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..3 {
        append(&create(&manager, number), 5);
    }
    panic_at_next_sync(&machine);
    assert!(!manager.close(EPOCH));
    assert!(!machine.names("/a").contains(&".kafka_cleanshutdown".to_owned()));
}

#[test]
fn panic_during_open_fails_only_that_log() {
    let mut machine = Machine::new(&["/a"]);
    machine.config.recovery_threads_per_data_dir = 2;
    let (manager, _) = machine.start();
    for number in 0..3 {
        append_durably(&create(&manager, number), 5);
    }
    machine.crash(manager);
    panic_at_next_sync(&machine);
    let (manager, report) = machine.start();
    let [(failed, failure)] = &report.failed[..] else { panic!("{:?}", report.failed) };
    assert!(failure.reason.contains("on purpose"), "{}", failure.reason);
    assert_eq!(manager.logs().len(), 2);
    assert!(manager.get(failed).is_none());
}

/// A clock that panics on the first call of `monotonic_ms`.
struct Clock(AtomicBool);

impl CleanerClock for Clock {
    fn wall_ms(&self) -> i64 {
        0
    }

    fn monotonic_ms(&self) -> i64 {
        assert!(self.0.swap(true, Ordering::Relaxed), "on purpose");
        0
    }
}

#[test]
fn panic_during_compaction_marks_only_that_log_uncleanable() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let config = LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        ..LogConfig::default()
    };
    for number in 0..2 {
        let config = config.clone();
        let log = manager.get_or_create(&partition(number), topic_id(1), config, Placement::Any);
        let log = log.unwrap().lead_alone(0);
        let mut builder = BatchBuilder::new();
        builder.append(0, Some(b"key"), Some(b"value"), &[]).unwrap();
        let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
        log.roll().unwrap();
        log.flush().unwrap();
    }
    let clock = Clock(AtomicBool::new(false));
    let stop = StopSignal::default();
    let clean = || manager.clean_dirtiest(0, &stop, &clock);
    // The first log panics, the second is compacted, and then none is left.
    assert_eq!([clean(), clean(), clean()], [false, true, false]);
    assert_eq!(manager.cleaner_status(0).uncleanable[0].1, 1);
}
