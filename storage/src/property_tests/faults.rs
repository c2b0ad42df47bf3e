//! Tests with full and failing disks. One of two log directories fails. No acknowledged record may be lost, reads must
//! be correct, nothing may panic, and the other directory must be unaffected.

use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;

use super::histories::power_cut;
use super::power::Power;
use super::runner::{Cases, check_property, example, is_long, report, seed};
use super::steps::{LogStep, PARTITIONS, Weights, steps};
use super::world::{Survivors, World};
use crate::fs::{Fault, FaultRule, Op, PowerFailure};

const DIRS: &[&str] = &["/a", "/b"];
/// The directory that does not hold the metadata.
const FAILING: &str = "/b";

/// Returns a world in which `op` on the failing disk hits `fault`, after `skip` successes.
fn world(op: Op, skip: usize, times: usize, fault: Fault) -> World {
    let mut world = World::with(DIRS, &|fs| fs, Power::default());
    world.failing = Some(FAILING);
    let path_contains = format!("{FAILING}/");
    world.machine.faulty.add(FaultRule { op, path_contains, skip, times, fault });
    world
}

const WITHOUT_STOPS: Weights = Weights { restart: 0, ..Weights::EVEN };

/// Runs a history in which the disk is full from write number `at`, and then frees space.
fn fill_the_disk(history: &[LogStep], at: usize, fault: Fault) {
    let mut world = world(Op::Write, at, usize::MAX - 1, fault);
    history.iter().for_each(|step| world.run(step));
    world.heal();
    world.create_missing_logs();
    for partition in &world.partitions {
        assert_eq!(partition.log.failure(), None, "a full disk must not fail the log");
    }
    // Appends resume without a restart.
    world.assert_writable();
}

#[test]
fn survives_full_disk_at_every_write() {
    let histories = if is_long() { 100 } else { 2 };
    let mut runs = 0;
    let first = seed();
    report(&format!("full disk: histories from BARNABAS_SEED={first} on"));
    for number in 0..histories {
        let history = example(&steps(WITHOUT_STOPS, 60), first.wrapping_add(number));
        let mut baseline = World::with(DIRS, &|fs| fs, Power::default());
        let before = baseline.machine.faulty.count(Op::Write);
        history.iter().for_each(|step| baseline.run(step));
        let writes = baseline.machine.faulty.count(Op::Write) - before;
        for at in 0..writes {
            fill_the_disk(&history, at, Fault::NoSpace);
            fill_the_disk(&history, at, Fault::ShortWriteThenNoSpace(1 + at % 90));
            runs += 2;
        }
    }
    report(&format!("full disk: {runs} runs of {histories} histories of seed {first}"));
}

/// A history, the index of the failing operation, and the final power failure.
type Failure = (Vec<LogStep>, usize, (PowerFailure, u64));

fn failure() -> impl Strategy<Value = Failure> {
    (steps(Weights::EVEN, 60), 0..150_usize, (power_cut(), any::<u64>()))
}

fn fail_at(op: Op) {
    let cases = Cases { short: 250, long: 10_000 };
    let name = format!("failed {op:?}");
    check_property(&name, cases, failure, |(history, at, (kind, seed))| {
        let mut world = world(op, at, 1, Fault::Io);
        history.iter().for_each(|step| world.run(step));
        world.heal();
        world.power().turn_off();
        world.machine.mem.cut_power(kind, seed);
        world.start(Power::default(), Survivors::Guaranteed);
        world.check();
        world.assert_writable();
    });
}

#[test]
fn survives_failed_write() {
    fail_at(Op::Write);
}

#[test]
fn survives_failed_read() {
    fail_at(Op::Read);
}

#[test]
fn survives_failed_file_fsync() {
    fail_at(Op::SyncData);
}

#[test]
fn survives_failed_directory_fsync() {
    fail_at(Op::SyncDir);
}

#[test]
fn survives_failed_rename() {
    fail_at(Op::Rename);
}

#[test]
fn survives_failed_removal() {
    fail_at(Op::Remove);
}

#[test]
fn survives_failed_open() {
    fail_at(Op::Open);
}

#[test]
fn survives_failed_set_len() {
    fail_at(Op::SetLen);
}

/// The writeback of all dirty files on the disk fails, and the process restarts without a reboot. Whatever it then
/// treats as durable must survive a power failure.
#[test]
fn survives_failed_writeback_without_reboot() {
    let cases = Cases { short: 400, long: 20_000 };
    let input = || (failure(), any::<[bool; 2]>());
    check_property("failed writeback", cases, input, |((history, at, power), [evicts, stops])| {
        let mut world = World::with(DIRS, &|fs| fs, Power::default());
        world.failing = Some(FAILING);
        let mem = world.machine.mem.clone();
        let fail = move || mem.fail_writeback(&mut |path| path.starts_with(FAILING));
        let fail_at_sync = fail.clone();
        let syncs = AtomicUsize::new(0);
        world.machine.faulty.on_each_sync(move || {
            if syncs.fetch_add(1, Ordering::Relaxed) == at {
                fail_at_sync();
            }
        });
        history.iter().for_each(|step| world.run(step));
        world.machine.faulty.on_each_sync(|| {});
        world.heal();
        world.power().kill();
        // No process sees this error.
        fail();
        world.machine.mem.discard_write_errors();
        if evicts {
            world.machine.mem.evict_clean_pages();
        }
        world.start(Power::default(), Survivors::Guaranteed);
        world.check();
        (0..PARTITIONS).for_each(|partition| world.append_one(partition));
        world.run(&LogStep::Sync);
        if stops {
            world.stop();
        }
        world.cut_power(power.0, power.1);
        world.check();
        world.assert_writable();
    });
}
