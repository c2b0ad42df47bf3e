//! Tests that the work which a full disk has prevented resumes without a restart.

use super::*;
use crate::files::checkpoint::offsets::{self, OFFSET_CHECKPOINTS};
use crate::fs::{Fault, FaultRule, Op};
use crate::threads::StopSignal;
use crate::{AppendError, ChangeError, CleanerClock, CleanupPolicy, CommitLimit, truncation};

/// Makes every write to the files whose path contains `name` fail.
fn fill(machine: &Machine, name: &str) {
    let rule = FaultRule::next(Op::Write, usize::MAX, Fault::NoSpace);
    machine.faulty.add(FaultRule { path_contains: name.to_owned(), ..rule });
}

/// Deletes a log that is in the checkpoints and the journal, and creates one for the topic `id` while the files with
/// `name` cannot be written.
fn recreate_on_full_disk(machine: &Machine, name: &str, id: u8) -> (Arc<LogManager>, Arc<Log>) {
    let (manager, _) = machine.start();
    let old = create(&manager, 0);
    append_durably(&old, 9);
    append_durably(&old, 1);
    old.delete_records_before(Offset(4)).unwrap();
    old.set_committed(CommitLimit::UpTo(Offset(10)));
    assert!(manager.dirs[0].write_checkpoints());
    manager.delete(&partition(0), 0).unwrap();
    fill(machine, name);
    let config = LogConfig::default();
    let log = manager.get_or_create(&partition(0), topic_id(id), config, Placement::Any).unwrap();
    (manager, log)
}

fn is_rejected(log: &Arc<Log>) -> bool {
    let log = log.lead_alone(0);
    let appended = log.append_as_coordinator(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 0);
    matches!(appended, Err(AppendError::NoSpace { .. }))
}

/// A replica that is removed from a broker and added again keeps its topic ID.
#[test]
fn a_recreated_log_accepts_appends_once_its_name_is_purged() {
    for (name, id) in [("offset-checkpoint", 9), ("offset-checkpoint", 1), ("barnabas-journal", 1)]
    {
        let machine = Machine::new(&["/a"]);
        let (manager, log) = recreate_on_full_disk(&machine, name, id);
        manager.tick(0);
        assert!(is_rejected(&log), "{name}");

        // Free space alone is not enough, and the other logs do not wait.
        machine.faulty.heal();
        append(&create(&manager, 1), 1);
        assert!(is_rejected(&log) && !log.dir().is_full(), "{name}");
        assert!(!machine.names("/a").contains(&"orders-0".to_owned()));

        manager.tick(0);
        append_durably(&log, 2);
        machine.crash(manager);
        let log = machine.start().0.get(&partition(0)).unwrap();
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(2)));
    }
}

#[test]
fn a_recreated_log_without_a_role_inherits_no_offset() {
    let machine = Machine::new(&["/a"]);
    let (manager, _log) = recreate_on_full_disk(&machine, "offset-checkpoint", 1);
    machine.faulty.heal();
    manager.tick(0);
    for name in OFFSET_CHECKPOINTS {
        assert!(offsets::read(&machine.mem, Path::new("/a"), name).unwrap().is_empty(), "{name}");
    }
}

#[test]
fn a_recreated_follower_postpones_its_restart_until_its_name_is_purged() {
    let machine = Machine::new(&["/a"]);
    let (manager, log) = recreate_on_full_disk(&machine, "offset-checkpoint", 9);
    log.become_follower(LeaderEpoch(1));
    machine.faulty.heal();
    let restart =
        || log.run_job(|log| truncation::restart_copy(log, Offset(7), Offset(7), LeaderEpoch(1)));
    assert!(matches!(restart(), Some(Err(ChangeError::NoSpace { .. }))));
    manager.tick(0);
    restart().unwrap().unwrap();
    assert!(manager.all_online() && log.log_end_offset() == Offset(7));
}

#[test]
fn a_lost_log_does_not_become_a_new_one_when_space_returns() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    assert!(manager.close(EPOCH));
    drop(manager);
    machine.mem.remove_dir_all(Path::new("/a/orders-0")).unwrap();
    fill(&machine, "offset-checkpoint");
    let (manager, _) = machine.start();
    assert!(manager.check_not_lost(&partition(0), topic_id(1), Placement::Any).is_err());
    assert!(manager.postpones_reopening(&partition(0)));
    machine.faulty.heal();
    manager.tick(0);
    assert!(!manager.postpones_reopening(&partition(0)));
    let config = LogConfig::default();
    let created = manager.get_or_create(&partition(0), topic_id(1), config, Placement::Any);
    assert!(matches!(created, Err(CreateLogError::Failed { .. })), "{created:?}");
}

/// Closes the log of a partition while no directory can be renamed, and creates one for another topic.
fn recreate_without_rename(machine: &Machine, is_stray: bool) -> (Arc<LogManager>, Arc<Log>) {
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    let rule = FaultRule::next(Op::Rename, usize::MAX, Fault::NoSpace);
    machine.faulty.add(FaultRule { path_contains: "orders-0".to_owned(), ..rule });
    if is_stray {
        assert_eq!(manager.mark_stray(&partition(0)).unwrap(), None);
    } else {
        assert!(manager.delete(&partition(0), 0).unwrap());
    }
    let config = LogConfig::default();
    let log = manager.get_or_create(&partition(0), topic_id(2), config, Placement::Any).unwrap();
    manager.tick(0);
    (manager, log)
}

/// Returns the number of files with records in the renamed directories of `/a`, by directory.
fn renamed_segments(machine: &Machine) -> Vec<usize> {
    let renamed = machine.names("/a").into_iter().filter(|name| name.starts_with("orders-0."));
    let files = renamed.map(|name| machine.names(&format!("/a/{name}")));
    files.map(|names| names.iter().filter(|name| name.ends_with(".log")).count()).collect()
}

#[test]
fn a_closed_log_is_renamed_once_there_is_space() {
    for is_stray in [false, true] {
        let machine = Machine::new(&["/a", "/b"]);
        let (manager, log) = recreate_without_rename(&machine, is_stray);
        machine.faulty.heal();
        assert!(log.dir().path() == Path::new("/a") && is_rejected(&log));
        manager.tick(0);
        manager.tick(0);
        assert_eq!(renamed_segments(&machine), Vec::from_iter(is_stray.then_some(1)));
        append_durably(&log, 2);
        machine.crash(manager);
        let (manager, _) = machine.start();
        assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(2)));
        assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(2));
    }
}

#[test]
fn a_rename_is_not_repeated_while_the_rest_of_its_purge_waits() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let dir = &manager.dirs[0];
    let old = create(&manager, 0);
    append_durably(&old, 9);
    append_durably(&old, 1);
    old.delete_records_before(Offset(4)).unwrap();
    old.set_committed(CommitLimit::UpTo(Offset(10)));
    assert!(dir.write_checkpoints());
    let rule = FaultRule::next(Op::Rename, usize::MAX, Fault::NoSpace);
    machine.faulty.add(FaultRule { path_contains: "orders-0".to_owned(), ..rule });
    assert!(manager.delete(&partition(0), 0).unwrap());
    assert!(dir.log_dir().postponed_rename(&partition(0)).is_some());

    machine.faulty.heal();
    fill(&machine, "offset-checkpoint");
    dir.purge_or_postpone(partition(0), topic_id(9));
    dir.retry_purges();
    assert!(dir.log_dir().unpurged().lock().contains_key(&partition(0)));
    assert!(dir.log_dir().postponed_rename(&partition(0)).is_none());
}

#[test]
fn deleting_a_new_log_keeps_the_stray_that_still_has_its_name() {
    let machine = Machine::new(&["/a"]);
    let (manager, _log) = recreate_without_rename(&machine, true);
    machine.faulty.heal();
    assert!(manager.delete(&partition(0), 0).unwrap());
    manager.tick(0);
    manager.tick(600_000);
    assert_eq!(renamed_segments(&machine), [1]);
    assert!(manager.close(EPOCH));
}

#[test]
fn a_shutdown_is_unclean_while_a_closed_log_has_its_name() {
    let machine = Machine::new(&["/a"]);
    let (manager, _log) = recreate_without_rename(&machine, true);
    machine.faulty.heal();
    assert!(!manager.close(EPOCH));
}

/// Returns a machine after a power failure. Only its journal has the last of three records.
fn crash_with_journaled_record() -> Machine {
    let mut machine = Machine::new(&["/a"]);
    machine.config.sync_threads_per_data_dir = 0;
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    for _ in 0..3 {
        log.append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::All, 0).unwrap();
        log.request_sync();
        manager.dirs[0].context.sync_queue.run_pending();
    }
    assert_eq!(log.durable_end(), Offset(3));
    machine.crash(manager);
    machine
}

#[test]
fn a_recovery_that_has_lacked_space_can_be_repeated() {
    for name in [".log", "barnabas-journal"] {
        let machine = crash_with_journaled_record();
        let open = |dirs| {
            let fs = Arc::new(machine.faulty.clone());
            LogManager::open(machine.config.clone(), dirs, fs, 0, &|_| {})
        };
        let mut dirs = machine.data_dirs();
        fill(&machine, name);
        for _ in 0..2 {
            let Err(OpenError::NoSpace { data_dirs, .. }) = open(dirs) else { panic!("{name}") };
            dirs = *data_dirs;
        }
        machine.faulty.heal();
        let (manager, report) = open(dirs).unwrap();
        assert!(report.offline.is_empty() && !manager.dirs[0].log_dir().is_full());
        assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(3));
    }
}

#[test]
fn a_recovery_is_not_repeated_after_a_failed_fsync_or_an_io_error() {
    for (op, fault) in [(Op::SyncData, Fault::NoSpace), (Op::Write, Fault::Io)] {
        let machine = crash_with_journaled_record();
        let rule = FaultRule::next(op, 1, fault);
        machine.faulty.add(FaultRule { path_contains: ".log".to_owned(), ..rule });
        assert!(matches!(machine.try_start(), Err(OpenError::AllOffline { .. })), "{op:?}");
    }
}

struct StoppedClock(i64);

impl CleanerClock for StoppedClock {
    fn wall_ms(&self) -> i64 {
        self.0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

fn start_with_dirty_log(machine: &Machine) -> Arc<LogManager> {
    let (manager, _) = machine.start();
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    let config = LogConfig { cleanup_policy, ..LogConfig::default() };
    let log = manager.get_or_create(&partition(0), topic_id(1), config, Placement::Any);
    let log = log.unwrap().lead_alone(0);
    let mut builder = BatchBuilder::new();
    (0..2).for_each(|_| builder.append(0, Some(b"key"), Some(b"value"), &[]).unwrap());
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    log.roll().unwrap();
    log.flush().unwrap();
    manager
}

/// The free space does not show a user's quota, and so does not change when that is raised.
#[test]
fn compaction_resumes_within_seconds_after_a_write_has_found_no_space() {
    let machine = Machine::new(&["/a"]);
    let manager = start_with_dirty_log(&machine);
    let clean = |now_ms| manager.clean_dirtiest(0, &StopSignal::default(), &StoppedClock(now_ms));
    // A rule for a single file leaves the free space unchanged.
    let rule = FaultRule::next(Op::Write, 1, Fault::NoSpace);
    let path_contains = "/00000000000000000000.log.cleaned".to_owned();
    machine.faulty.add(FaultRule { path_contains, ..rule });
    assert!(!clean(0) && !clean(500));
    assert!(clean(2_000));
}

#[test]
fn compaction_resumes_before_its_backoff_ends_only_if_space_is_freed() {
    let machine = Machine::new(&["/a"]);
    let manager = start_with_dirty_log(&machine);
    let clean = || manager.clean_dirtiest(0, &StopSignal::default(), &StoppedClock(0));

    fill(&machine, ".cleaned");
    assert!(!clean());
    let reads = machine.faulty.count(Op::Read);
    assert!(!clean());
    assert_eq!(machine.faulty.count(Op::Read), reads);
    machine.faulty.heal();
    assert!(clean());
}
