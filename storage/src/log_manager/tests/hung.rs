//! Tests that a hung disk blocks neither the metadata publisher nor the work of other log directories.

use std::time::{Duration, Instant};

use storage_types::{CleanerConfig, CleanupPolicy};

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

#[test]
fn the_start_offsets_do_not_wait_for_a_long_job() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create_in(&manager, 0, 0);
    log.delete_records_before(Offset(2)).unwrap();
    let io = manager.dirs[0].log_dir().io();
    // This attaches a monitor, without which a job would run on its caller's thread.
    io.while_hung(|| {});
    std::thread::scope(|scope| {
        let (_release, released) = mpsc::channel::<()>();
        let (started, has_started) = mpsc::channel();
        scope.spawn(move || io.run_job(move || started.send(()).map(|()| released.recv())));
        has_started.recv().unwrap();
        scope.spawn(|| manager.checkpoint_log_start_offsets());
        wait_until("the start offset is durable", || log.durable_start_offset() == Offset(2));
    });
}

#[test]
fn timed_flushes_continue_beside_a_blocked_log() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    let [blocked, healthy] = [0, 1].map(|index| {
        let log = create_in(&manager, index, index as i32);
        log.update_config(LogConfig { flush_ms: 1, ..LogConfig::default() });
        append(&log, 1);
        log
    });
    // A tick would also apply `flush.ms` to the logs that have changed.
    manager.take_changed_logs();
    std::thread::scope(|scope| {
        let (_release, released) = mpsc::channel::<()>();
        let (locked, is_locked) = mpsc::channel();
        let blocked = &blocked;
        scope.spawn(move || {
            blocked.with_producers(move |_| locked.send(()).map(|()| released.recv()))
        });
        is_locked.recv().unwrap();
        manager.start_ticking(|| 1000, |_| {}).unwrap();
        wait_until("the other log is flushed", || healthy.durable_end() == Offset(4));
    });
    wait_until("the blocked log is flushed", || blocked.durable_end() == Offset(4));
}

/// Records the threads that search for a log to compact.
#[derive(Default)]
struct Searchers(Mutex<HashSet<std::thread::ThreadId>>);

impl CleanerClock for Searchers {
    fn wall_ms(&self) -> i64 {
        self.0.lock().insert(std::thread::current().id());
        0
    }

    fn monotonic_ms(&self) -> i64 {
        0
    }
}

/// Starts one cleaner thread.
fn start_cleaner(manager: &Arc<LogManager>) -> Arc<Searchers> {
    let searchers = Arc::new(Searchers::default());
    let config = || CleanerConfig { threads: 1, backoff_ms: 1, ..CleanerConfig::default() };
    manager.start_cleaner(&config, searchers.clone()).unwrap();
    searchers
}

/// Creates a compacted log whose sealed segment has one obsolete record.
fn create_dirty(manager: &Arc<LogManager>, index: usize, number: i32) -> Arc<Log> {
    let placement = Placement::In(manager.dirs[index].directory_id.unwrap());
    let cleanup_policy = CleanupPolicy { delete: false, compact: true };
    let config = LogConfig { cleanup_policy, ..LogConfig::default() };
    let log = manager.get_or_create(&partition(number), topic_id(1), config, placement);
    let log = log.unwrap().lead_alone(0);
    let mut builder = BatchBuilder::new();
    (0..2).for_each(|_| builder.append(0, Some(b"key"), Some(b"value"), &[]).unwrap());
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
    log.roll().unwrap();
    log.flush().unwrap();
    log
}

fn await_compaction(log: &Log) {
    wait_until("the log is compacted", || log.first_dirty_offset() == Some(Offset(2)));
}

/// Runs `test` while the only cleaner thread waits for an fsync in the first log directory, which has two dirty logs.
/// Returns the number of threads that the initial config has started.
fn while_the_cleaner_waits(dirs: &[&'static str], test: impl FnOnce(&Arc<LogManager>)) -> usize {
    let machine = Machine::new(dirs);
    let (manager, _) = machine.start();
    let logs = [0, 1].map(|number| create_dirty(&manager, 0, number));
    let (release, released) = mpsc::channel::<()>();
    let (blocked, is_blocked) = mpsc::channel();
    let gate: Mutex<_> = Mutex::new(Some(released));
    machine.faulty.on_each_sync(move || {
        if std::thread::current().name() == Some("kafka-log-cleaner-thread-0") {
            let released = gate.lock().take();
            released.inspect(|it| _ = blocked.send(()).map(|()| it.recv()));
        }
    });
    let searchers = start_cleaner(&manager);
    is_blocked.recv_timeout(Duration::from_secs(60)).unwrap();
    test(&manager);
    drop(release);
    logs.iter().for_each(|log| await_compaction(log));
    assert_eq!(manager.cleaner_status(0).dead_threads, 0);
    manager.stop_cleaner();
    searchers.0.lock().len()
}

#[test]
fn compaction_continues_beside_a_hung_directory() {
    let threads = while_the_cleaner_waits(&["/a", "/b"], |manager| {
        manager.dirs[0].log_dir().io().while_hung(|| {
            manager.start_ticking(|| 0, |_| {}).unwrap();
            await_compaction(&create_dirty(manager, 1, 2));
            manager.replace_stuck_cleaners();
            await_compaction(&create_dirty(manager, 1, 3));
            for log in [0, 1].map(|number| manager.get(&partition(number)).unwrap()) {
                assert_ne!(log.first_dirty_offset(), Some(Offset(2)));
            }
        });
    });
    assert_eq!(threads, 2);
}

#[test]
fn a_new_cleaner_config_does_not_wait_for_a_hung_directory() {
    while_the_cleaner_waits(&["/a", "/b"], |manager| {
        manager.dirs[0].log_dir().io().while_hung(|| {
            start_cleaner(manager);
            await_compaction(&create_dirty(manager, 1, 2));
        });
    });
}

#[test]
fn a_cleaner_thread_is_not_replaced_on_a_slow_disk_or_on_the_only_disk() {
    let replace = |manager: &Arc<LogManager>| manager.replace_stuck_cleaners();
    assert_eq!(while_the_cleaner_waits(&["/a", "/b"], replace), 1);
    let on_hang = |manager: &Arc<LogManager>| {
        manager.dirs[0].log_dir().io().while_hung(|| replace(manager));
    };
    assert_eq!(while_the_cleaner_waits(&["/a"], on_hang), 1);
}
