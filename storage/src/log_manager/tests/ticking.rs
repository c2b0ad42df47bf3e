//! Tests of the periodic work: its schedule and its disk usage.

use std::sync::atomic::AtomicI64;
use std::time::Duration;

use protocol_codec::ProducerId;

use super::*;
use crate::fs::Op;

const OPS: [Op; 8] =
    [Op::Open, Op::Write, Op::Read, Op::SyncData, Op::SyncDir, Op::SetLen, Op::Rename, Op::Remove];

fn accesses(machine: &Machine) -> Vec<usize> {
    OPS.iter().map(|op| machine.faulty.count(*op)).collect()
}

#[test]
fn idle_logs_cost_no_disk_access() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    for number in 0..10 {
        append_durably(&create(&manager, number), 1);
    }
    for number in 10..200 {
        create(&manager, number);
    }
    // Every task runs once and writes its files.
    manager.tick(0);
    manager.tick(400_000);
    let before = accesses(&machine);
    for round in 2..20 {
        manager.tick(round * 400_000);
    }
    assert_eq!(accesses(&machine), before);
}

#[test]
fn tick_visits_only_logs_that_changed_or_have_a_deadline() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    let logs: Vec<Arc<Log>> = (0..100).map(|number| create(&manager, number)).collect();
    manager.tick(0);
    assert!(manager.take_changed_logs().is_empty());
    append(&logs[7], 1);
    append(&logs[7], 1);
    assert_eq!(manager.take_changed_logs().len(), 1);
    logs[7].update_config(LogConfig { flush_ms: 20_000, ..LogConfig::default() });
    manager.tick(1_000);
    manager.tick(10_000);
    assert_eq!(manager.take_changed_logs().len(), 1, "the flush is still pending");
}

#[test]
fn high_watermark_checkpoint_follows_changed_and_deleted_logs() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let replicate = |number| {
        let log = create(&manager, number);
        append_durably(&log, 5);
        log.set_committed(crate::CommitLimit::UpTo(log.log_end_offset()));
    };
    let checkpoint_at = |now_ms| -> Vec<(i32, i64)> {
        manager.tick(now_ms);
        let written = manager.dirs[0].log_dir().checkpoints().lock();
        let offsets = written["replication-offset-checkpoint"].iter();
        offsets.map(|(partition, entry)| (partition.partition, entry.offset.0)).collect()
    };
    manager.tick(0);
    replicate(0);
    replicate(1);
    assert_eq!(checkpoint_at(5_000), [(0, 5), (1, 5)]);
    replicate(1);
    replicate(2);
    assert_eq!(checkpoint_at(6_000), [(0, 5), (1, 5)]);
    assert_eq!(checkpoint_at(10_000), [(0, 5), (1, 10), (2, 5)]);
    assert!(manager.delete(&partition(0), 10_000).unwrap());
    assert_eq!(checkpoint_at(15_000), [(1, 10), (2, 5)]);
}

#[test]
fn runs_retention_and_checkpoints_on_schedule() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let config = LogConfig { retention_bytes: 0, ..LogConfig::default() };
    let log = manager
        .get_or_create(&partition(0), topic_id(1), config, Placement::Any)
        .unwrap()
        .lead_alone(0);
    append_durably(&log, 5);
    manager.tick(0);
    assert!(!machine.names("/a").contains(&"recovery-point-offset-checkpoint".to_owned()));
    assert_eq!(log.log_start_offset(), Offset(0));
    manager.tick(60_000);
    assert!(machine.names("/a").contains(&"recovery-point-offset-checkpoint".to_owned()));
    assert_eq!(log.log_start_offset(), Offset(5));
    append_durably(&log, 5);
    manager.tick(300_000);
    assert_eq!(log.log_start_offset(), Offset(5));
    manager.tick(360_000);
    assert_eq!(log.log_start_offset(), Offset(10));
}

/// Expiration uses record timestamps. A producer of old records must still be known when it retries a batch, so the
/// check runs as rarely as in Kafka.
#[test]
fn keeps_producer_of_old_records_until_expiration_check() {
    const TODAY: i64 = 1_000 * 86_400_000;
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    let mut builder = BatchBuilder::new().producer(5, 0, 0);
    builder.append(7, None, Some(b"of long ago"), &[]).unwrap();
    let old = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&old, LeaderEpoch(0), RequiredAcks::Leader, TODAY).unwrap();
    manager.tick(TODAY);
    manager.tick(TODAY + 599_999);
    assert!(
        log.append_as_leader(&old, LeaderEpoch(0), RequiredAcks::Leader, TODAY).unwrap().duplicate
    );
    manager.tick(TODAY + 600_000);
    assert_eq!(
        log.active_producers().unwrap().len(),
        1,
        "the producer has written since the last check"
    );
    manager.tick(TODAY + 1_200_000);
    assert!(log.active_producers().unwrap().is_empty());
}

#[test]
fn evicts_the_producers_that_have_been_idle_longest_in_any_log() {
    const CHECK_MS: i64 = 300_000;
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let logs = [create(&manager, 0), create(&manager, 1)];
    let known = || {
        let is_known = |id: &i64| logs[*id as usize % 2].producer(ProducerId(*id)).is_some();
        (0..10).filter(is_known).collect::<Vec<_>>()
    };
    manager.tick(0);
    for id in 0..10 {
        let mut builder = BatchBuilder::new().producer(id, 0, 0);
        builder.append(0, None, Some(b"v"), &[]).unwrap();
        let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
        let log = &logs[id as usize % 2];
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 0).unwrap();
        manager.tick((id + 1) * CHECK_MS);
    }
    assert_eq!(known().len(), 10, "idle producers stay while there is room");
    manager.producer_count().set_limits(8, usize::MAX);
    manager.tick(10 * CHECK_MS);
    assert_eq!(known(), [2, 3, 4, 5, 6, 7, 8, 9]);
    manager.producer_count().set_limits(0, 0);
    manager.tick(10 * CHECK_MS);
    assert_eq!(known(), [7, 8, 9], "these wrote within the last 15 minutes");
    assert_eq!(manager.producer_count().evicted(), 7);
}

#[test]
fn a_clock_jump_does_not_expire_an_active_producer() {
    const DAY_MS: i64 = 86_400_000;
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = create(&manager, 0);
    manager.tick(DAY_MS);
    let mut builder = BatchBuilder::new().producer(5, 0, 0);
    builder.append(DAY_MS, None, Some(b"value"), &[]).unwrap();
    let batch = ValidatedBatch::internal(&builder.build().unwrap()).unwrap();
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, DAY_MS).unwrap();
    manager.tick(2 * DAY_MS);
    assert!(
        log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, 2 * DAY_MS)
            .unwrap()
            .duplicate
    );
}

#[test]
fn retention_skips_unclaimed_logs() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append_durably(&create(&manager, 0), 5);
    assert!(manager.close(EPOCH));
    drop(manager);
    let mut machine = machine;
    machine.config.default_log_config = LogConfig { retention_bytes: 0, ..LogConfig::default() };
    let (manager, _) = machine.start();
    let log = manager.get(&partition(0)).unwrap();
    manager.tick(0);
    manager.tick(300_000);
    assert_eq!(log.log_start_offset(), Offset(0));
    // The broker now claims the log.
    let config = machine.config.default_log_config.clone();
    manager
        .get_or_create(&partition(0), topic_id(1), config, Placement::Any)
        .unwrap()
        .lead_alone(0);
    manager.tick(600_000);
    assert_eq!(log.log_start_offset(), Offset(5));
}

#[test]
fn tick_thread_reports_and_stops_on_close() {
    let machine = Machine::new(&["/a", "/b"]);
    let (manager, _) = machine.start();
    let now_ms = Arc::new(AtomicI64::new(0));
    let clock = {
        let now_ms = Arc::clone(&now_ms);
        move || now_ms.fetch_add(1, Ordering::Relaxed)
    };
    let (reported, reports) = mpsc::channel();
    let on_report = move |report| {
        // The receiver is dropped when the test ends.
        let _ = reported.send(report);
    };
    manager.start_ticking(clock, on_report).unwrap();
    manager.dirs[1].log_dir().take_offline("broken");
    let report = reports.recv_timeout(Duration::from_secs(60)).unwrap();
    assert_eq!(report.newly_offline, [("/b".into(), "broken".to_owned())]);
    // Closing joins the thread, which drops the sender.
    manager.close(EPOCH);
    assert!(reports.recv().is_err());
}

#[test]
fn dropping_manager_stops_tick_thread() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let (reported, reports) = mpsc::channel::<()>();
    let on_report = move |_| {
        let _ = reported.send(());
    };
    manager.start_ticking(|| 0, on_report).unwrap();
    drop(manager);
    assert!(reports.recv().is_err());
}

#[test]
fn checkpoint_fsyncs_only_logs_that_are_slow_to_recover() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let small = create(&manager, 0);
    let large = create(&manager, 1);
    append(&small, 3);
    for _ in 0..4 {
        append(&large, 30_000);
    }
    manager.checkpoint_logs();
    // The small log is left to recovery.
    assert_eq!((small.recovery_point(), large.recovery_point()), (Offset(0), Offset(120_000)));
    drop((small, large));
    machine.crash(manager);
    let (manager, report) = machine.start();
    assert!(report.failed.is_empty());
    assert_eq!(manager.get(&partition(1)).unwrap().log_end_offset(), Offset(120_000));
}

#[test]
fn slow_fsyncs_of_retention_overlap_and_one_pass_frees_the_space() {
    let mut machine = Machine::new(&["/a"]);
    machine.config.retention_check_interval_ms = 0;
    let (manager, _) = machine.start();
    for number in 0..2 {
        let log = create(&manager, number);
        append_durably(&log, 5);
        log.roll().unwrap();
        append_durably(&log, 5);
        log.update_config(LogConfig {
            retention_bytes: 1,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        });
    }
    // The fsync after the renames of one log completes only when the other log has got that far.
    let mem = machine.mem.clone();
    let has_overlapped = Arc::new(AtomicBool::new(true));
    let result = Arc::clone(&has_overlapped);
    machine.faulty.on_each_sync(move || {
        let deadline = std::time::Instant::now() + Duration::from_secs(20);
        let exists =
            |number| mem.exists(Path::new(&format!("/a/orders-{number}/{:020}.log", 0))).unwrap();
        while exists(0) != exists(1) {
            if std::time::Instant::now() > deadline {
                return result.store(false, Ordering::SeqCst);
            }
            std::thread::yield_now();
        }
    });
    manager.tick(0);
    assert!(has_overlapped.load(Ordering::SeqCst));
    for dir in ["/a/orders-0", "/a/orders-1"] {
        let names = machine.names(dir);
        assert!(!names.iter().any(|name| name.starts_with(&format!("{:020}", 0))), "{names:?}");
    }
}
