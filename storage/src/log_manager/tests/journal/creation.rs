//! Tests of first appends that are durable only in the journal, whose replay creates the files of their logs.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::*;
use crate::inspect::verify::{VerifyOptions, verify};
use crate::journal::pending::ReplayView;
use crate::log_manager::moves::MoveStep;
use crate::retention;

const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// The topic ID and the acknowledged end offset of each partition.
type Acknowledged = BTreeMap<i32, (Uuid, Offset)>;

/// The journal is large enough that no log is flushed for its sake.
fn roomy_machine(dirs: &[&'static str]) -> Machine {
    let mut machine = Machine::new(dirs);
    machine.config.sync_threads_per_data_dir = 0;
    machine
}

fn start_with_latest_format(machine: &Machine) -> Arc<LogManager> {
    let (manager, _) = machine.start();
    manager.allow_format_upgrade();
    manager.dirs.iter().for_each(ManagedDir::upgrade_format);
    manager
}

fn commit(logs: &[Arc<Log>]) {
    let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 1)).collect();
    run(&logs[0]);
    assert!(acks.iter().all(|ack| ack.try_recv().unwrap().is_ok()));
}

fn acknowledged_by(logs: &[Arc<Log>]) -> Acknowledged {
    let entry = |log: &Arc<Log>| {
        (log.topic_partition().partition, (log.topic_id().unwrap(), log.durable_end()))
    };
    logs.iter().map(entry).collect()
}

/// Starts a node on `mem` and checks its records. The second startup shows that the first has made them durable.
fn check_restart(mem: MemFs, acknowledged: &Acknowledged) {
    let machine = Machine { faulty: FaultyFs::new(Arc::new(mem.clone())), mem, ..machine() };
    for _ in 0..2 {
        let (manager, report) = machine.start();
        assert!(report.failed.is_empty() && report.offline.is_empty(), "{report:?}");
        for (number, (topic_id, end)) in acknowledged {
            let log = manager.get(&partition(*number)).unwrap();
            assert_eq!(log.topic_id(), Some(*topic_id));
            assert!(log.log_end_offset() >= *end, "{number} should end at {end} or later");
        }
        machine.crash(manager);
    }
}

/// Runs `work`, and checks each kind of power failure before each of its fsyncs and after the last one.
fn cut_power_at_each_fsync(machine: &Machine, work: impl FnOnce(&Mutex<Acknowledged>)) {
    let acknowledged = Arc::new(Mutex::new(Acknowledged::new()));
    let disks: Arc<Mutex<Vec<(MemFs, Acknowledged)>>> = Arc::default();
    let cut = {
        let mem = machine.mem.clone();
        let acknowledged = Arc::clone(&acknowledged);
        let disks = Arc::clone(&disks);
        move || {
            let mut disks = disks.lock();
            for kind in PowerFailure::ALL {
                let disk = mem.after_power_failure(kind, disks.len() as u64);
                disks.push((disk, acknowledged.lock().clone()));
            }
        }
    };
    machine.faulty.on_each_sync(cut.clone());
    work(&acknowledged);
    cut();
    let disks = std::mem::take(&mut *disks.lock());
    for (disk, acknowledged) in disks {
        check_restart(disk, &acknowledged);
    }
}

#[test]
fn the_first_appends_to_many_logs_share_two_fsyncs() {
    let machine = roomy_machine(&["/a"]);
    let manager = start_with_latest_format(&machine);
    // This also creates the journal.
    commit(&[create(&manager, 0)]);
    let logs: Vec<_> = (1..=50).map(|number| create(&manager, number)).collect();
    let counts = || [Op::SyncData, Op::SyncDir, Op::SyncAll].map(|op| machine.faulty.count(op));
    let [files, dirs, file_systems] = counts();
    commit(&logs);
    assert_eq!(counts(), [files + 1, dirs + 1, file_systems]);
    commit(&logs);
    assert_eq!(counts(), [files + 2, dirs + 1, file_systems]);
    machine.crash(manager);
    check_restart(machine.mem.clone(), &acknowledged_by(&logs));
}

#[test]
fn the_deletion_of_many_new_logs_shares_two_fsyncs() {
    let machine = roomy_machine(&["/a"]);
    let manager = start_with_latest_format(&machine);
    // The first log stays, and keeps the frame live.
    let logs: Vec<_> = (0..50).map(|number| create(&manager, number)).collect();
    commit(&logs);
    let deleted: Vec<_> = (1..50).map(partition).collect();
    let counts = || [Op::SyncData, Op::SyncDir].map(|op| machine.faulty.count(op));
    let [files, dirs] = counts();
    manager.delete_topic(&deleted, 0);
    assert_eq!(counts(), [files + 1, dirs + 1]);
    machine.crash(manager);

    let (manager, _) = machine.start();
    assert!(deleted.iter().all(|name| manager.get(name).is_none()));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(1));
}

#[test]
fn new_logs_survive_a_power_failure_at_each_fsync() {
    let machine = machine();
    let manager = start_with_latest_format(&machine);
    cut_power_at_each_fsync(&machine, |acknowledged| {
        let commit_and_note = |logs: &[Arc<Log>]| {
            commit(logs);
            *acknowledged.lock() = acknowledged_by(logs);
        };
        let mut logs: Vec<_> = (0..4).map(|number| create(&manager, number)).collect();
        commit_and_note(&logs);
        logs[1].roll().unwrap();
        logs[2].flush().unwrap();
        acknowledged.lock().remove(&3);
        manager.delete(&partition(3), 0).unwrap();
        let config = LogConfig::default();
        logs[3] =
            manager.get_or_create(&partition(3), topic_id(2), config, Placement::Any).unwrap();
        commit_and_note(&logs);
        logs[0].context().sync_queue.flush_all_dirty();
        commit_and_note(&logs);
    });
}

#[test]
fn an_interrupted_replay_is_repeated() {
    // A killed process leaves its files in the page cache, and the replay must fsync them too.
    for is_killed in [false, true] {
        let machine = machine();
        let manager = start_with_latest_format(&machine);
        let before = acknowledged_by(&journaled_logs(&manager, 2));
        if is_killed {
            drop(manager)
        } else {
            machine.crash(manager)
        }
        cut_power_at_each_fsync(&machine, |acknowledged| {
            *acknowledged.lock() = before;
            drop(machine.start());
        });
    }
}

/// Without its own journal, ext4 can lose a directory whose name has been fsynced.
#[test]
fn the_offline_tools_and_replay_restore_a_lost_directory() {
    let machine = roomy_machine(&["/a"]);
    let manager = start_with_latest_format(&machine);
    let logs = journaled_logs(&manager, 2);
    manager.checkpoint_high_watermarks();
    machine.crash(manager);
    machine.mem.remove_dir_all(Path::new("/a/orders-1")).unwrap();

    let fs: Arc<dyn Fs> = Arc::new(machine.mem.clone());
    let view = ReplayView::open(&fs, Path::new("/a")).unwrap();
    for log in &logs {
        let topic_id = crate::files::partition_metadata::read(&*view.fs, log.path()).unwrap();
        assert_eq!(topic_id, log.topic_id());
        assert_eq!(view.fs.list(log.path()).unwrap().len(), 2);
        assert_eq!(view.fs.metadata(&log.path().join(FIRST_SEGMENT)).unwrap().len, log.size());
    }
    let report = verify(&fs, Path::new("/a"), VerifyOptions::default(), &mut |_| {}).unwrap();
    assert!(report.corruptions.is_empty(), "{:?}", report.corruptions);
    check_restart(machine.mem.clone(), &acknowledged_by(&logs));
}

#[test]
fn a_restart_is_lossless_only_if_replay_finds_the_files_of_the_new_logs() {
    for is_removed in [false, true] {
        let machine = roomy_machine(&["/a"]);
        let manager = start_with_latest_format(&machine);
        drop(journaled_logs(&manager, 2));
        drop(manager);
        if is_removed {
            machine.mem.remove_dir_all(Path::new("/a/orders-1")).unwrap();
        }
        assert_eq!(machine.start().1.has_lost_writes, is_removed);
    }
}

#[test]
fn a_lost_directory_is_damaged_if_the_journal_has_only_some_of_its_records() {
    // The missing record is at the end, or in a hole before a journaled one.
    for has_hole in [false, true] {
        let machine = roomy_machine(&["/a"]);
        let manager = start_with_latest_format(&machine);
        // The first log stays dirty, which keeps the first frame live.
        let logs = journaled_logs(&manager, 2);
        let queue = &logs[1].context().sync_queue;
        let ack = append_acks_all(&logs[1], 1);
        queue.run_pending_by(CommitPath::Segments);
        assert_eq!(ack.try_recv(), Ok(Ok(2)));
        if has_hole {
            commit(&logs[1..]);
        } else {
            queue.write_durable_ends();
        }
        machine.crash(manager);
        machine.mem.remove_dir_all(Path::new("/a/orders-1")).unwrap();

        let (manager, _) = machine.start();
        assert!(manager.get(&partition(0)).is_some());
        assert!(manager.is_damaged(&partition(1)), "has_hole: {has_hole}");
    }
}

#[test]
fn replay_restores_nothing_that_was_removed() {
    let machine = roomy_machine(&["/a", "/b"]);
    let manager = start_with_latest_format(&machine);
    let placement = Placement::In(manager.dirs[0].directory_id.unwrap());
    let new_log = |number: i32| {
        let config = LogConfig { retention_bytes: 1, ..LogConfig::default() };
        manager.get_or_create(&partition(number), topic_id(1), config, placement).unwrap()
    };
    // The last log stays dirty, which keeps the first frame live.
    let logs: Vec<_> = (0..6).map(new_log).collect();
    commit(&logs);

    manager.delete(&partition(0), 0).unwrap();
    manager.move_log(&partition(1), Path::new("/b")).unwrap();
    let mut task = manager.next_move((0, 1), 0).unwrap();
    assert!((0..1000).any(|_| manager.step_move(&mut task, u64::MAX) == MoveStep::Ended));
    drop(task);
    logs[2].roll().unwrap();
    commit(&logs[2..3]);
    assert_eq!(retention::delete_old_segments(&logs[2], 0).unwrap(), 1);
    logs[3].force_truncate_fully(40).unwrap();
    logs[4].force_truncate_to(0).unwrap();
    assert_eq!(logs[5].recovery_point(), Offset::ZERO);
    machine.crash(manager);

    let (manager, report) = machine.start();
    assert!(report.failed.is_empty(), "{:?}", report.failed);
    assert!(!machine.names("/a").iter().any(|name| name == "orders-0" || name == "orders-1"));
    for dir in ["/a/orders-2", "/a/orders-3"] {
        assert!(!machine.names(dir).iter().any(|name| name == FIRST_SEGMENT), "{dir}");
    }
    let ends = (1..6).map(|number| manager.get(&partition(number)).unwrap().log_end_offset().0);
    assert_eq!(ends.collect::<Vec<_>>(), [1, 2, 40, 0, 1]);
}

#[test]
fn a_commit_in_the_segments_flushes_a_new_log() {
    let machine = machine();
    let manager = start_with_latest_format(&machine);
    let logs = [create(&manager, 0)];
    let ack = append_acks_all(&logs[0], 1);
    logs[0].context().sync_queue.run_pending_by(CommitPath::Segments);
    assert_eq!(ack.try_recv(), Ok(Ok(1)));
    machine.crash(manager);
    check_restart(machine.mem.clone(), &acknowledged_by(&logs));
}

#[test]
fn a_failed_fsync_of_the_log_directory_acknowledges_nothing() {
    let machine = machine();
    let manager = start_with_latest_format(&machine);
    let logs = [create(&manager, 0), create(&manager, 1)];
    let acks: Vec<_> = logs.iter().map(|log| append_acks_all(log, 1)).collect();
    machine.faulty.add(FaultRule::next(Op::SyncDir, 1, Fault::Io));
    run(&logs[0]);
    assert!(acks.iter().all(|ack| ack.try_recv().unwrap().is_err()));
    assert!(logs[0].dir().is_offline());
}
