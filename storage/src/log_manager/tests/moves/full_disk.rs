//! Tests that a move which runs out of space resumes by itself.

use super::*;
use crate::fs::PowerFailure;

/// Returns the files of the copy in `/b`.
fn copied_files(machine: &Machine) -> Vec<String> {
    let future = machine.names("/b").into_iter().find(|name| name.ends_with("-future"));
    machine.names(&format!("/b/{}", future.unwrap()))
}

#[test]
fn a_move_frees_its_copy_and_resumes_after_a_lack_of_space() {
    // The check of the free space notices the first fault. It does not look at the source.
    for (op, path, reports_space) in [(Op::Write, "/b", false), (Op::Rename, "/a/orders-0", true)] {
        let (machine, manager, log) = started_with_records();
        let mut expected = records(&log);
        let mut task = start_move(&manager, A, B);
        assert_eq!(manager.step_move(&mut task, 100), MoveStep::Copied(100));
        let rule = FaultRule::next(op, usize::MAX, Fault::NoSpace);
        machine.faulty.add(FaultRule { path_contains: path.to_owned(), ..rule });
        assert_eq!(attempt(&manager, &mut task), MoveStep::Postponed { reports_space });
        assert_eq!(copied_files(&machine), ["partition.metadata"]);
        drop(task);

        machine.faulty.heal();
        put_durably(&manager, &log, 15..16);
        expected.insert(15, 15);
        finish(&manager, &mut manager.next_move((A, B), 0).unwrap());
        assert_eq!((log.dir().path(), manager.move_status().failures), (Path::new("/b"), 0));
        machine.crash(manager);
        assert_eq!(records(&open_log(&machine.start().0, B).unwrap()), expected, "{op:?}");
    }
}

#[test]
fn a_failed_fsync_of_a_directory_is_not_repeated() {
    let (machine, manager, log) = started_with_records();
    let mut task = start_move(&manager, A, B);
    // A rule for the copy alone leaves the free space unchanged.
    let rule = FaultRule::next(Op::SyncDir, 1, Fault::NoSpace);
    machine.faulty.add(FaultRule { path_contains: "/orders-0.".to_owned(), ..rule });
    assert_eq!(attempt(&manager, &mut task), MoveStep::Ended);
    assert!(!manager.dirs[B].is_online());
    assert_eq!((log.dir().path(), manager.move_status().failures), (Path::new("/a"), 1));
}

#[test]
fn a_move_that_awaits_space_delays_no_other_and_can_be_cancelled() {
    let (machine, manager, _log) = started_with_records();
    let in_a = Placement::In(manager.dirs[A].directory_id.unwrap());
    let other = manager.get_or_create(&partition(1), topic_id(1), log_config(), in_a).unwrap();
    let mut task = start_move(&manager, A, B);
    manager.move_log(&partition(1), Path::new("/b")).unwrap();
    manager.dirs[B].log_dir().set_full(true);
    assert_ne!(attempt(&manager, &mut task), MoveStep::Ended);
    manager.dirs[B].log_dir().set_full(false);
    finish(&manager, &mut manager.next_move((A, B), 0).unwrap());
    assert_eq!(other.dir().path(), Path::new("/b"));

    // The copy is deleted although its first rename finds no space.
    machine.faulty.add(FaultRule::next(Op::Rename, 2, Fault::NoSpace));
    manager.move_log(&partition(0), Path::new("/a")).unwrap();
    assert!(manager.next_move((A, B), 0).is_none());
    manager.tick(0);
    assert_eq!(copies(&machine), ["/a"]);
}

#[test]
fn a_postponed_move_is_skipped_until_it_is_due() {
    let (_machine, manager, _log) = started_with_records();
    let mut task = start_move(&manager, A, B);
    manager.dirs[B].log_dir().set_full(true);
    assert_ne!(attempt(&manager, &mut task), MoveStep::Ended);
    manager.dirs[B].log_dir().set_full(false);
    task.defer_until(1_000);
    assert!(manager.next_move((A, B), 999).is_none());
    assert!(manager.next_move((A, B), 1_000).is_some());
}

/// Makes the renames of all paths fail that contain `path`.
fn fail_renames(faulty: &FaultyFs, path: &str, fault: Fault) {
    let rule = FaultRule::next(Op::Rename, usize::MAX, fault);
    faulty.add(FaultRule { path_contains: path.to_owned(), ..rule });
}

/// Runs a move from `/a` to `/b` whose last rename fails. `on_sync` runs before each fsync after the commit has started.
fn fail_last_rename(
    machine: &Machine,
    manager: &Arc<LogManager>,
    fault: Fault,
    on_sync: impl Fn() + Send + Sync + 'static,
) -> MoveStep {
    let mut task = start_move(manager, A, B);
    let mem = machine.mem.clone();
    let faulty = machine.faulty.clone();
    let has_started = AtomicBool::new(false);
    // An earlier rule would make the destination report no free space.
    machine.faulty.on_each_sync(move || {
        if !mem.exists(Path::new("/a/orders-0")).unwrap()
            && !has_started.swap(true, Ordering::Relaxed)
        {
            fail_renames(&faulty, "/b/orders-0", fault);
        }
        if has_started.load(Ordering::Relaxed) {
            on_sync();
        }
    });
    let step = attempt(manager, &mut task);
    machine.faulty.on_each_sync(|| {});
    step
}

#[test]
fn a_move_whose_last_rename_lacks_space_returns_to_its_source_and_resumes() {
    let (machine, manager, log) = started_with_records();
    let mut expected = records(&log);
    let images: Arc<Mutex<Vec<MemFs>>> = Arc::default();
    let mem = machine.mem.clone();
    let taken = Arc::clone(&images);
    let step = fail_last_rename(&machine, &manager, Fault::NoSpace, move || {
        let mut taken = taken.lock();
        taken.push(mem.copy());
        taken.extend(PowerFailure::ALL.iter().map(|kind| mem.after_power_failure(*kind, 1)));
    });
    assert_eq!(step, MoveStep::Postponed { reports_space: false });
    assert_eq!(copies(&machine), ["/a", "/b-future"]);
    assert_eq!(copied_files(&machine), ["partition.metadata"]);
    assert!(manager.all_online() && records(&log) == expected);
    for image in std::mem::take(&mut *images.lock()) {
        assert_eq!(records(&open_log(&machine_with(image).start().0, A).unwrap()), expected);
    }

    put_durably(&manager, &log, 15..16);
    expected.insert(15, 15);
    let crashed = machine_with(machine.mem.after_power_failure(PowerFailure::NothingUnsynced, 0));
    assert_eq!(records(&open_log(&crashed.start().0, A).unwrap()), expected);

    machine.faulty.heal();
    manager.dirs[B].check_disk_space();
    finish(&manager, &mut manager.next_move((A, B), 0).unwrap());
    assert_eq!((log.dir().path(), manager.move_status().failures), (Path::new("/b"), 0));
    machine.crash(manager);
    assert_eq!(records(&open_log(&machine.start().0, B).unwrap()), expected);
}

#[test]
fn an_io_error_in_the_last_rename_or_its_reversal_takes_that_directory_offline() {
    for (last, reversal, offline) in [
        (Fault::Io, Fault::Io, B),
        (Fault::NoSpace, Fault::Io, A),
        (Fault::NoSpace, Fault::NoSpace, B),
    ] {
        let (machine, manager, log) = started_with_records();
        let expected = records(&log);
        fail_renames(&machine.faulty, "/a/orders-0.", reversal);
        assert_eq!(fail_last_rename(&machine, &manager, last, || {}), MoveStep::Ended);
        let is_online = [A, B].map(|index| manager.dirs[index].is_online());
        assert_eq!(is_online, [A, B].map(|index| index != offline), "{last:?} {reversal:?}");
        machine.faulty.heal();
        machine.crash(manager);
        assert_eq!(records(&open_log(&machine.start().0, A).unwrap()), expected);
    }
}

/// Returns a node that has started between the two renames of a move, without the space for the second one.
fn start_with_committed_move() -> (Machine, Arc<LogManager>, Records) {
    let (machine, manager, log) = started_with_records();
    let expected = records(&log);
    assert_eq!(fail_last_rename(&machine, &manager, Fault::Io, || {}), MoveStep::Ended);
    machine.crash(manager);
    machine.faulty.heal();
    fail_renames(&machine.faulty, "/b/orders-0", Fault::NoSpace);
    let (manager, _) = machine.start();
    assert_eq!(copies(&machine), ["/a-moved", "/b-future"]);
    assert!(manager.all_online() && manager.postpones_reopening(&partition(0)));
    assert!(manager.may_be_intact(&partition(0)));
    assert!([A, B].into_iter().all(|assigned| open_log(&manager, assigned).is_err()));
    (machine, manager, expected)
}

#[test]
fn a_move_that_startup_had_no_space_to_complete_is_reopened_without_a_loss() {
    for allowed_loss in [AllowedLoss::Nothing, AllowedLoss::UncopiedEnd, AllowedLoss::Tail] {
        let (machine, manager, mut expected) = start_with_committed_move();
        let reopen = || {
            manager.reopen_damaged(Reopening {
                partition: partition(0),
                topic_id: topic_id(1),
                config: Arc::new(log_config()),
                allowed_loss,
                is_last_copy: true,
                is_patched: false,
                now_ms: 0,
            })
        };
        // The free space does not show a quota.
        manager.dirs[B].log_dir().set_full(false);
        assert!(!reopen() && manager.postpones_reopening(&partition(0)));

        // The rename succeeds, but the recovery finds no space.
        machine.faulty.heal();
        manager.tick(0);
        let rule = FaultRule::next(Op::Open, usize::MAX, Fault::NoSpace);
        machine.faulty.add(FaultRule { path_contains: "/b/orders-0/".to_owned(), ..rule });
        assert!(!reopen() && manager.postpones_reopening(&partition(0)));
        assert_eq!(copies(&machine), ["/a-moved", "/b"]);

        machine.faulty.heal();
        manager.tick(0);
        assert!(reopen(), "{allowed_loss:?}");
        let log = open_log(&manager, A).unwrap();
        assert_eq!((log.dir().path(), records(&log)), (Path::new("/b"), expected.clone()));
        put_durably(&manager, &log, 15..16);
        expected.insert(15, 15);
        machine.crash(manager);
        assert_eq!(records(&open_log(&machine.start().0, B).unwrap()), expected);
    }
}

#[test]
fn deleting_a_log_that_awaits_its_last_rename_removes_both_copies() {
    let (machine, manager, _) = start_with_committed_move();
    machine.faulty.heal();
    assert!(manager.delete(&partition(0), 0).unwrap());
    manager.tick(0);
    manager.tick(600_000);
    assert_eq!(copies(&machine), Vec::<String>::new());
}

#[test]
fn a_move_that_startup_had_no_space_to_resume_completes_or_can_be_cancelled() {
    for is_cancelled in [false, true] {
        let (machine, manager, log) = started_with_records();
        let expected = records(&log);
        manager.step_move(&mut start_move(&manager, A, B), 100);
        machine.crash(manager);
        fail_renames(&machine.faulty, "/b/orders-0", Fault::NoSpace);
        let (manager, _) = machine.start();
        let log = open_log(&manager, A).unwrap();
        let step = attempt(&manager, &mut manager.next_move((A, B), 0).unwrap());
        assert_eq!(step, MoveStep::Postponed { reports_space: false });

        machine.faulty.heal();
        manager.dirs[B].check_disk_space();
        if is_cancelled {
            manager.move_log(&partition(0), Path::new("/a")).unwrap();
            manager.tick(0);
            assert_eq!(copies(&machine), ["/a"]);
        } else {
            finish(&manager, &mut manager.next_move((A, B), 0).unwrap());
            assert_eq!(copies(&machine), ["/a-moved", "/b"]);
        }
        assert_eq!(records(&log), expected);
    }
}
