//! Tests that a hung disk blocks neither the metadata publisher nor the work of other log directories.

use std::time::{Duration, Instant};

use super::*;
use crate::CommitLimit;
use crate::files::checkpoint::offsets::REPLICATION_CHECKPOINT;
use crate::files::partition_metadata::PARTITION_METADATA_FILE;

/// Runs `test` while the first log directory is hung and its jobs cannot finish. Returns once they have run.
fn while_jobs_wait<T>(manager: &LogManager, test: impl FnOnce() -> T) -> T {
    let io = manager.dirs[0].log_dir().io();
    io.while_hung(|| {
        let (release, released) = mpsc::channel::<()>();
        io.run_job(move || released.recv());
        let result = test();
        drop(release);
        result
    })
}

#[test]
fn a_stray_is_renamed_before_the_log_that_replaces_it_is_written() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    let strays = || machine.names("/a").iter().filter(|name| name.ends_with("-stray")).count();

    let log = while_jobs_wait(&manager, || {
        assert_eq!(manager.mark_stray(&partition(0)).unwrap(), None);
        let log =
            manager.get_or_create(&partition(0), topic_id(2), LogConfig::default(), Placement::Any);
        assert_eq!(strays(), 0);
        log.unwrap()
    });
    assert_eq!(strays(), 1);
    append_durably(&log, 1);
    drop(log);
    machine.crash(manager);

    let (manager, _) = machine.start();
    assert_eq!((manager.topic_id(&partition(0)), strays()), (Some(topic_id(2)), 1));
    assert_eq!(manager.get(&partition(0)).unwrap().log_end_offset(), Offset(1));
}

#[test]
fn a_missing_topic_id_is_written_when_the_disk_responds() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 3);
    assert!(manager.close(EPOCH));
    drop(manager);
    let file = Path::new("/a/orders-0").join(PARTITION_METADATA_FILE);
    machine.mem.remove_file(&file).unwrap();

    let (manager, _) = machine.start();
    while_jobs_wait(&manager, || {
        let log =
            manager.get_or_create(&partition(0), topic_id(1), LogConfig::default(), Placement::Any);
        assert_eq!(log.unwrap().log_end_offset(), Offset(3));
        assert!(!machine.mem.exists(&file).unwrap());
    });
    assert!(machine.mem.exists(&file).unwrap());
}

/// Runs `test` while the first log directory is hung in the write of a checkpoint, which blocks its tick.
fn while_a_checkpoint_hangs(manager: &LogManager, test: impl FnOnce()) {
    let dir = manager.dirs[0].log_dir();
    let (release, released) = mpsc::channel::<()>();
    let (locked, is_locked) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let _writing = dir.checkpoints().lock();
            locked.send(()).unwrap();
            _ = released.recv();
        });
        is_locked.recv().unwrap();
        dir.io().while_hung(|| {
            test();
            drop(release);
        });
    });
}

/// Creates a log with three durable records in the log directory at `index`.
fn create_in(manager: &Arc<LogManager>, index: usize, number: i32) -> Arc<Log> {
    let placement = Placement::In(manager.dirs[index].directory_id.unwrap());
    let config = LogConfig { file_delete_delay_ms: 0, ..LogConfig::default() };
    let log = manager.get_or_create(&partition(number), topic_id(1), config, placement).unwrap();
    append_durably(&log, 3);
    log
}

fn wait_until(condition: &str, is_met: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_met() {
        assert!(Instant::now() < deadline, "expected that {condition}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn retention_checkpoints_and_removals_continue_beside_a_hung_directory() {
    let mut machine = Machine::new(&["/a", "/b"]);
    machine.config.retention_check_interval_ms = 0;
    machine.config.high_watermark_checkpoint_interval_ms = 0;
    let (manager, _) = machine.start();
    let [blocked, replicated, expiring, _] =
        [(0, 0), (1, 1), (1, 2), (1, 3)].map(|(index, number)| create_in(&manager, index, number));
    let is_checkpointed = |index: usize, log: &Log| {
        manager.dirs[index].checkpointed(REPLICATION_CHECKPOINT, log.topic_partition()).is_some()
    };
    blocked.set_committed(CommitLimit::UpTo(Offset(3)));
    replicated.set_committed(CommitLimit::UpTo(Offset(3)));
    let (reported, reports) = mpsc::channel();

    while_a_checkpoint_hangs(&manager, || {
        manager.start_ticking(|| 0, move |report| drop(reported.send(report))).unwrap();
        wait_until("the high watermark is checkpointed", || is_checkpointed(1, &replicated));
        expiring.update_config(LogConfig { retention_bytes: 0, ..LogConfig::default() });
        assert!(manager.delete(&partition(3), 0).unwrap());
        wait_until("retention runs", || expiring.log_start_offset() == Offset(3));
        wait_until("the deleted log is removed", || {
            !machine.names("/b").iter().any(|name| name.starts_with("orders-3"))
        });
        manager.dirs[1].log_dir().take_offline("broken");
        let report = reports.recv_timeout(Duration::from_secs(60)).unwrap();
        assert_eq!(report.newly_offline, [("/b".into(), "broken".to_owned())]);
    });
    wait_until("the hung directory resumes", || is_checkpointed(0, &blocked));
}

#[test]
fn a_hung_directory_postpones_only_its_own_start_offsets() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    let logs = [create_in(&manager, 0, 0), create_in(&manager, 1, 1)];
    let durable_starts = || logs.each_ref().map(|log| log.durable_start_offset().0);
    for log in &logs {
        log.delete_records_before(Offset(2)).unwrap();
    }
    while_a_checkpoint_hangs(&manager, || manager.checkpoint_log_start_offsets());
    assert_eq!(durable_starts(), [0, 2]);
    // The periodic checkpoint is not due yet.
    manager.tick(0);
    assert_eq!(durable_starts(), [2, 2]);
}
