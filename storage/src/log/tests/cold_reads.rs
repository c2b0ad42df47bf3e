//! Tests that count the disk calls of reads, and check which of them an async runtime would run on a worker thread.
//! A wait for the fsync of another thread must not run there either.

use std::cell::RefCell;
use std::sync::mpsc;

use super::*;
use crate::fs::watch::{Latency, set_blocking_hook};
use crate::fs::{Fault, FaultRule, Op, WatchedFs};
use crate::{page_cache, timestamps};

thread_local! {
    /// The observed file system, and its number of opens and reads inside long calls.
    static OBSERVED: RefCell<Option<(FaultyFs, usize)>> = const { RefCell::new(None) };
}

fn disk_calls(fs: &FaultyFs) -> usize {
    fs.count(Op::Open) + fs.count(Op::Read)
}

fn observe(latency: Latency, call: &mut dyn FnMut()) {
    if latency == Latency::Short {
        return call();
    }
    let (fs, in_long_calls) = OBSERVED.take().unwrap();
    let hook = set_blocking_hook(None);
    let before = disk_calls(&fs);
    call();
    set_blocking_hook(hook);
    let in_long_calls = in_long_calls + disk_calls(&fs) - before;
    OBSERVED.set(Some((fs, in_long_calls)));
}

/// Returns the number of opens and reads that `work` performs outside and inside long calls.
fn short_and_long(disk: &TestDisk, work: impl FnOnce()) -> (usize, usize) {
    OBSERVED.set(Some((disk.faulty.clone(), 0)));
    let hook = set_blocking_hook(Some(observe));
    let before = disk_calls(&disk.faulty);
    work();
    set_blocking_hook(hook);
    let (_, long) = OBSERVED.take().unwrap();
    (disk_calls(&disk.faulty) - before - long, long)
}

/// Returns a log with 300 records in several segments after a restart, so that its old files are closed.
fn restarted_log() -> (TestDisk, Arc<Log>) {
    let mut disk = TestDisk::with(|config| {
        config.segment_bytes = 2_000;
        config.max_message_bytes = 2_000;
    });
    let log = disk.create();
    for at in 0..100 {
        append(&log, &batch(3, at * 10));
    }
    log.close().unwrap();
    disk.recovery_point = log.recovery_point();
    disk.clean = true;
    let mut context = disk.context();
    context.fs = WatchedFs::wrap(&context.fs, context.dir.io(), context.dir.path()).unwrap();
    let (log, _) = crate::recovery::open(context, &disk.open_log()).unwrap();
    (disk, log.lead_alone(0))
}

fn read_in_every_way(log: &Log) {
    for offset in (0..300).step_by(7).map(Offset) {
        let slices = log.read_committed(offset, 3_000, true).unwrap().slices;
        assert!(!slices.to_bytes().unwrap().is_empty());
        slices.regions.iter().for_each(|region| region.prefetch(region.len).unwrap());
    }
    assert_eq!(timestamps::offset_for_timestamp(log, 500).unwrap().unwrap().offset, Offset(150));
}

#[test]
fn every_disk_access_of_a_cold_read_is_a_long_call() {
    let (disk, log) = restarted_log();
    disk.faulty.add(FaultRule::next(Op::CacheLookup, usize::MAX, Fault::NotCached));
    let (short, long) = short_and_long(&disk, || read_in_every_way(&log));
    assert_eq!(short, 0);
    assert!(long > 0);
}

#[test]
fn a_cached_read_makes_no_long_call() {
    let (disk, log) = restarted_log();
    read_in_every_way(&log);
    let (short, long) = short_and_long(&disk, || read_in_every_way(&log));
    assert!(short > 0);
    assert_eq!(long, 0);
}

#[test]
fn the_prediction_of_a_cold_read_does_not_access_the_disk() {
    for suffix in [".log", ".index"] {
        let (disk, log) = restarted_log();
        let is_cached = |offset| page_cache::is_cached(&log, Offset(offset), 1_000);
        let before = disk_calls(&disk.faulty);
        assert!(!is_cached(270), "the files of the last sealed segment are closed");
        assert!(is_cached(300) && is_cached(301), "these reads return nothing");
        assert_eq!(disk_calls(&disk.faulty), before);
        read_in_every_way(&log);
        assert!(is_cached(7) && is_cached(270));
        let rule = FaultRule::next(Op::CacheLookup, usize::MAX, Fault::NotCached);
        disk.faulty.add(FaultRule { path_contains: suffix.into(), ..rule });
        assert_eq!(short_and_long(&disk, || assert!(!is_cached(7))).1, 0);
    }
}

#[test]
fn finding_a_small_or_large_batch_takes_one_read() {
    for records in [2, 400] {
        let disk = TestDisk::with(|config| config.index_interval_bytes = 4096);
        let log = disk.create();
        for _ in 0..100 {
            append(&log, &batch(records, 0));
        }
        for offset in (1..99).map(|number| number * records as i64) {
            let before = disk.faulty.count(Op::Read);
            let slices = log.read(Offset(offset), 1, Offset::MAX, true).unwrap();
            assert_eq!(disk.faulty.count(Op::Read) - before, 1, "offset {offset}");
            assert!(slices.to_bytes().unwrap().starts_with(&offset.to_be_bytes()));
        }
    }
}

#[test]
fn a_wait_for_another_flush_is_a_long_call() {
    thread_local!(static LONG_CALLS: RefCell<Option<mpsc::Sender<()>>> = const { RefCell::new(None) });
    fn report(latency: Latency, call: &mut dyn FnMut()) {
        if latency == Latency::Long {
            LONG_CALLS.with_borrow(|sender| sender.as_ref().unwrap().send(()).unwrap());
        }
        call();
    }
    fn flush_behind(log: &Log, guard: impl Sized) {
        let (sender, long_calls) = mpsc::channel();
        std::thread::scope(|scope| {
            let _flushing = guard;
            scope.spawn(|| {
                LONG_CALLS.set(Some(sender));
                set_blocking_hook(Some(report));
                log.flush().unwrap();
            });
            long_calls.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
        });
    }
    // This file system is not watched, so the fsyncs themselves do not reach the hook.
    let disk = TestDisk::with(|_| {});
    let log = disk.create();
    append(&log, &batch(3, 0));
    log.flush().unwrap();
    flush_behind(&log, flush::exclude_syncs(&log));
    flush_behind(&log, log.file_lock.lock());
    flush_behind(&log, log.maintenance_lock.lock());
}
