//! Tests that a move which runs out of space resumes by itself.

use super::*;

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
