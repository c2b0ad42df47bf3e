//! Tests with a wall clock that jumps backwards or forwards.

use super::*;
use crate::{ClockReading, retention};

const DAY_MS: i64 = 86_400_000;
const NOW: i64 = 20_000 * DAY_MS;

fn batch_at(timestamp: i64, producer: Option<i64>) -> ValidatedBatch {
    let mut builder = BatchBuilder::new();
    if let Some(producer) = producer {
        builder = builder.producer(producer, 0, 0);
    }
    builder.append(timestamp, None, Some(b"value"), &[]).unwrap();
    ValidatedBatch::internal(&builder.build().unwrap()).unwrap()
}

fn log_with_one_day_retention(manager: &Arc<LogManager>) -> Arc<Log> {
    let config = LogConfig { retention_ms: DAY_MS, flush_ms: 1_000, ..LogConfig::default() };
    manager.get_or_create(&partition(0), topic_id(1), config, Placement::Any).unwrap().lead_alone(0)
}

#[test]
fn expiry_runs_by_the_monotonic_clock_and_uses_the_lower_bound() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    let batch = batch_at(NOW, Some(5));
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    log.flush().unwrap();
    let latest_ms = NOW + 8 * DAY_MS;
    let tick = |monotonic_ms, earliest_ms| {
        let exact = ClockReading::exact(monotonic_ms, latest_ms);
        manager.tick(ClockReading { earliest_ms, jumped_to_ms: latest_ms, ..exact });
        (log.log_start_offset(), log.active_producers().unwrap().len())
    };
    for day in 0..4 {
        assert_eq!(tick(day * DAY_MS, NOW), (Offset(0), 1));
    }
    assert_eq!(tick(3 * DAY_MS + 1, latest_ms), (Offset(0), 1));
    assert_eq!(tick(4 * DAY_MS, latest_ms), (Offset(1), 0));
}

#[test]
fn producer_with_correct_timestamps_outlasts_an_old_jump() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    let batch = batch_at(NOW, Some(5));
    log.append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    log.flush().unwrap();
    for day in 0..4 {
        let exact = ClockReading::exact(day * DAY_MS, NOW + 8 * DAY_MS);
        manager.tick(ClockReading { earliest_ms: NOW, jumped_to_ms: NOW + 6 * DAY_MS, ..exact });
        assert_eq!(log.active_producers().unwrap().len(), 1);
    }
}

#[test]
fn retention_deletes_nothing_when_clock_goes_back() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    log.append_as_leader(&batch_at(NOW, None), LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    log.flush().unwrap();
    for now_ms in [NOW, NOW - 10_000 * DAY_MS, 0, NOW + DAY_MS / 2] {
        manager.tick(now_ms);
        assert_eq!(log.log_start_offset(), Offset(0), "at {now_ms}");
    }
    // The record expires only when the clock passes its retention time.
    manager.tick(NOW + 2 * DAY_MS);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(1), Offset(1)));
}

#[test]
fn removes_deleted_partition_after_delay_when_clock_goes_back() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    append(&create(&manager, 0), 3);
    manager.delete(&partition(0), NOW).unwrap();
    let exists = || machine.names("/a").iter().any(|name| name.ends_with("-delete"));
    manager.tick(NOW - 300 * DAY_MS);
    manager.tick(NOW - 300 * DAY_MS + 59_999);
    assert!(exists());
    manager.tick(NOW - 300 * DAY_MS + 60_000);
    assert!(!exists());
}

#[test]
fn removes_deleted_segments_after_delay_when_clock_goes_back() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    log.append_as_leader(&batch_at(NOW, None), LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    log.flush().unwrap();
    assert_eq!(retention::delete_old_segments(&log, NOW + 2 * DAY_MS).unwrap(), 1);
    let deleted =
        || machine.names("/a/orders-0").iter().filter(|name| name.ends_with(".deleted")).count();
    manager.tick(NOW);
    manager.tick(NOW + 59_999);
    assert!(deleted() > 0);
    manager.tick(NOW + 60_000);
    assert_eq!(deleted(), 0);
}

#[test]
fn producer_expires_only_when_its_last_record_is_old() {
    let machine = Machine::new(&["/a"]);
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    let producer_batch = batch_at(NOW, Some(5));
    log.append_as_leader(&producer_batch, LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    for now_ms in [NOW, NOW - DAY_MS, 0, 700_000, NOW + DAY_MS - 1] {
        manager.tick(now_ms);
        assert_eq!(log.active_producers().unwrap().len(), 1, "at {now_ms}");
    }
    manager.tick(NOW + 2 * DAY_MS);
    assert!(log.active_producers().unwrap().is_empty());
}

#[test]
fn flush_ms_applies_when_clock_goes_back() {
    let mut machine = Machine::new(&["/a"]);
    machine.config.sync_threads_per_data_dir = 0;
    let (manager, _) = machine.start();
    let log = log_with_one_day_retention(&manager);
    log.append_as_leader(&batch_at(NOW, None), LeaderEpoch(0), RequiredAcks::Leader, NOW).unwrap();
    manager.tick(NOW + 999);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset(0));
    manager.tick(NOW - 300 * DAY_MS);
    log.context().sync_queue.run_pending();
    assert_eq!(log.durable_end(), Offset(1));
}
