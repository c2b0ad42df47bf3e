//! Tests of restarts after a clean shutdown and after a power failure.

use parking_lot::Mutex;

use super::*;
use crate::fs::{Fault, FaultRule, Op, OpenMode};

#[test]
fn clean_shutdown_keeps_everything_and_skips_recovery() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, report) = machine.start();
    assert_eq!(report.logs, 0);
    for number in 0..5 {
        append(&create(&manager, number), 3);
    }
    assert!(manager.close(EPOCH));
    assert!(!manager.close(EPOCH));
    assert!(
        manager
            .get(&partition(0))
            .unwrap()
            .append_as_leader(&batch(1), LeaderEpoch(0), RequiredAcks::Leader, 0)
            .is_err()
    );
    machine.crash(manager);

    assert_eq!(machine.data_dirs().clean_shutdown_broker_epoch(), Some(EPOCH));
    let (manager, report) = machine.start();
    assert_eq!(report.logs, 5);
    assert_eq!(report.recovered_dirs, Vec::<PathBuf>::new());
    for number in 0..5 {
        assert_eq!(manager.get(&partition(number)).unwrap().log_end_offset(), Offset(3));
        assert_eq!(manager.topic_id(&partition(number)), Some(topic_id(1)));
    }
    // The marker is valid for only one startup.
    assert!(!machine.names("/a").contains(&".kafka_cleanshutdown".to_owned()));
    machine.crash(manager);
    assert_eq!(machine.data_dirs().clean_shutdown_broker_epoch(), None);
    assert_eq!(machine.start().1.recovered_dirs.len(), 2);
}

#[test]
fn durable_records_survive_power_failure() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    append_durably(&log, 3);
    append(&log, 4);
    machine.crash(manager);

    let (manager, report) = machine.start();
    assert_eq!(report.recovered_dirs, [Path::new("/a")]);
    let log = manager.get(&partition(0)).unwrap();
    assert_eq!(log.log_end_offset(), Offset(3));
    assert_eq!(manager.topic_id(&partition(0)), Some(topic_id(1)));
}

#[test]
fn reports_progress_for_each_log() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..4 {
        append(&create(&manager, number), 1);
    }
    drop(manager);
    let reported = Mutex::new(Vec::new());
    let progress = |progress: RecoveryProgress<'_>| {
        assert!(progress.recovering && progress.total == 4 && progress.dir == Path::new("/a"));
        reported.lock().push((progress.done, progress.partition.partition));
    };
    let fs = Arc::new(machine.faulty.clone());
    LogManager::open(machine.config.clone(), machine.data_dirs(), fs, 0, &progress).unwrap();
    let mut reported = reported.into_inner();
    reported.sort_unstable();
    assert_eq!(reported.iter().map(|(done, _)| *done).collect::<Vec<_>>(), [1, 2, 3, 4]);
    reported.sort_unstable_by_key(|(_, partition)| *partition);
    assert_eq!(reported.iter().map(|(_, partition)| *partition).collect::<Vec<_>>(), [0, 1, 2, 3]);
}

#[test]
fn failed_close_writes_no_clean_shutdown_marker() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    append(&create(&manager, 0), 1);
    append(&create(&manager, 1), 1);
    machine.faulty.add(FaultRule {
        path_contains: "/a/orders-".to_owned(),
        ..FaultRule::next(Op::SyncData, 1, Fault::Io)
    });
    assert!(!manager.close(EPOCH));
    machine.crash(manager);
    assert!(!machine.names("/a").contains(&".kafka_cleanshutdown".to_owned()));
    assert_eq!(machine.data_dirs().clean_shutdown_broker_epoch(), None);
    assert_eq!(machine.start().1.recovered_dirs, [Path::new("/a")]);
}

#[test]
fn corrupt_log_fails_and_others_are_served() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..2 {
        let log = create(&manager, number);
        append_durably(&log, 2);
        append_durably(&log, 2);
    }
    manager.checkpoint_recovery_points();
    machine.crash(manager);
    let file = Path::new("/a/orders-0/00000000000000000000.log");
    let file = machine.mem.open(file, OpenMode::ReadWrite).unwrap();
    file.set_len(10).unwrap();
    for _ in 0..2 {
        let (manager, report) = machine.start();
        assert_eq!(report.logs, 1);
        assert_eq!(report.failed.len(), 1);
        assert_eq!(report.failed[0].0, partition(0));
        assert!(manager.get(&partition(0)).is_none());
        let again =
            manager.get_or_create(&partition(0), topic_id(1), LogConfig::default(), Placement::Any);
        assert!(matches!(again, Err(CreateLogError::Failed { .. })));
        append(&manager.get(&partition(1)).unwrap(), 1);
        // The corrupt log must be recovered at every startup.
        assert!(!manager.close(EPOCH));
    }
}

#[test]
fn ignores_other_directories() {
    let machine = Machine::new(&["/a"]);
    for dir in ["lost+found", "photos", "orders-0.00ff-stray", "orders-1.00ff-future"] {
        machine.mem.create_dir_all(&Path::new("/a").join(dir)).unwrap();
    }
    let before = machine.names("/a");
    let (manager, report) = machine.start();
    assert_eq!(report.unknown_dirs, [Path::new("/a/photos")]);
    assert!(manager.close(EPOCH));
    let after = machine.names("/a");
    assert!(before.iter().all(|name| after.contains(name)), "{after:?}");
}

#[test]
fn restarts_on_real_file_system() {
    let disk = tempfile::tempdir().unwrap();
    let fs: Arc<dyn Fs> = Arc::new(crate::fs::RealFs);
    let start = || {
        let config = DataDirsConfig {
            log_dirs: vec![disk.path().to_owned()],
            metadata_dir: None,
            node_id: BrokerId(1),
            cluster_id: None,
        };
        let data_dirs = DataDirs::open(&config, &*fs).unwrap();
        std::fs::create_dir_all(disk.path().join("__cluster_metadata-1")).unwrap();
        let config = LogManagerConfig::default();
        LogManager::open(config, data_dirs, Arc::clone(&fs), 0, &|_| {}).unwrap()
    };
    let (manager, _) = start();
    for number in 0..3 {
        append_durably(&create(&manager, number), 2);
    }
    manager.delete(&partition(2), 0).unwrap();
    let described = manager.describe_dirs();
    assert!(described[0].usable_bytes > 0 && described[0].total_bytes >= described[0].usable_bytes);
    assert_eq!(described[0].logs.len(), 2);
    assert!(manager.close(EPOCH));
    drop(manager);
    let (manager, report) = start();
    assert_eq!((report.logs, report.recovered_dirs.len()), (2, 0));
    assert_eq!(create(&manager, 1).log_end_offset(), Offset(2));
    drop(manager);
    // No clean shutdown, as after `kill -9`.
    let (manager, report) = start();
    assert_eq!((report.logs, report.recovered_dirs.len()), (2, 1));
    assert_eq!(create(&manager, 1).log_end_offset(), Offset(2));
}

/// Each thread blocks until all other threads have opened a log too.
#[test]
fn opens_logs_with_configured_thread_count() {
    const THREADS: usize = 3;
    let mut machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    for number in 0..THREADS {
        append_durably(&create(&manager, number as i32), 1);
    }
    machine.crash(manager);
    machine.config.recovery_threads_per_data_dir = THREADS;
    let all = std::sync::Barrier::new(THREADS);
    let config = machine.config.clone();
    let fs = Arc::new(machine.faulty.clone());
    let opened = LogManager::open(config, machine.data_dirs(), fs, 0, &|_| {
        all.wait();
    });
    assert_eq!(opened.unwrap().0.logs().len(), THREADS);
}
