//! Tests compaction with random histories, power failures during compaction, and failing disks.

use proptest::prelude::*;

use super::histories::{history_phases, power_cut, run_phases};
use super::machine::{Layer, Machine};
use super::power::{Power, PowerTrigger};
use super::power_cuts::{Outage, outage, survive};
use super::runner::{Cases, check_property};
use super::steps::{LogStep, ProducerKind, Weights, steps};
use super::world::{Survivors, World};
use crate::files::names::DELETED_SUFFIX;
use crate::fs::{Fault, FaultRule, Fs as _, Op, PowerFailure};

pub(super) const COMPACTING: Weights = Weights { compact: 4, ..Weights::EVEN };

pub(super) fn compacted(dirs: &'static [&'static str], layer: Layer<'_>, power: Power) -> World {
    let mut machine = Machine::new(dirs, layer);
    machine.enable_compaction();
    World::from_machine(machine, power)
}

#[test]
fn compacted_logs_match_model() {
    let cases = Cases { short: 1_000, long: 20_000 };
    let phases = || history_phases(Weights { truncate: 1, ..COMPACTING }, 60);
    check_property("compacted histories", cases, phases, |phases| {
        let mut world = compacted(&["/a"], &|fs| fs, Power::default());
        run_phases(&mut world, phases);
        world.assert_compactable();
    });
}

/// The marker is visible but not durable when the cleaner runs.
#[test]
fn compacts_transaction_only_after_marker_is_durable() {
    let append = |kind, records, timestamp| {
        let partition = 2;
        let all = false;
        LogStep::Append { partition, kind, records, all, timestamp }
    };
    let history = [
        append(ProducerKind::Transactional, 2, 428),
        append(ProducerKind::Plain, 3, 0),
        append(ProducerKind::Transactional, 3, 0),
        append(ProducerKind::Plain, 3, 0),
        append(ProducerKind::Plain, 1, 44),
        LogStep::Sync,
        LogStep::EndTransaction { partition: 2, committed: false, all: false },
        LogStep::Tick(352),
        LogStep::Compact(177),
    ];
    let mut world = compacted(&["/a"], &|fs| fs, Power::default());
    history.iter().for_each(|step| world.run(step));
    world.cut_power(PowerFailure::NothingUnsynced, 0);
    world.check();
    world.assert_writable();
    world.assert_compactable();
}

/// The producer's later batch is in the log but not durable when the cleaner runs.
#[test]
fn removes_last_producer_batch_only_after_later_one_is_durable() {
    let append =
        |partition, kind, all| LogStep::Append { partition, kind, records: 1, all, timestamp: 0 };
    let mut world = compacted(&["/a"], &|fs| fs, Power::default());
    let history = [
        append(2, ProducerKind::Transactional, false),
        LogStep::EndTransaction { partition: 2, committed: false, all: false },
        LogStep::Roll(2),
        LogStep::Sync,
        append(2, ProducerKind::Transactional, true),
        LogStep::Compact(540),
    ];
    history.iter().for_each(|step| world.run(step));
    world.cut_power(PowerFailure::NothingUnsynced, 0);
    world.check();
    world.run(&append(2, ProducerKind::Transactional, false));
}

/// Records before the log start offset count as clean, so a power failure must not restore them.
#[test]
fn deleted_records_do_not_reappear_as_clean() {
    let append = |partition, kind, records, timestamp| LogStep::Append {
        partition,
        kind,
        records,
        all: false,
        timestamp,
    };
    let abort = || LogStep::EndTransaction { partition: 2, committed: false, all: false };
    let first = vec![
        append(2, ProducerKind::Plain, 1, 0),
        append(2, ProducerKind::Plain, 1, 160),
        append(2, ProducerKind::Plain, 2, 280),
        append(2, ProducerKind::Plain, 3, 0),
    ];
    let second = vec![
        append(2, ProducerKind::Transactional, 2, 160),
        abort(),
        append(1, ProducerKind::Plain, 1, 0),
        LogStep::Restart,
        LogStep::Roll(1),
        LogStep::Compact(381),
        append(2, ProducerKind::Transactional, 2, 0),
        abort(),
        LogStep::Sync,
        append(2, ProducerKind::Plain, 2, 0),
        LogStep::DeleteRecords(2, 87),
        LogStep::Compact(0),
    ];
    let mut world = compacted(&["/a"], &|fs| fs, Power::default());
    let cut = Some((PowerFailure::NothingUnsynced, 0));
    run_phases(&mut world, vec![(first, None), (second, cut)]);
    world.assert_compactable();
}

/// A log start offset beyond the durable end survives the power failure. As in Kafka, the producer state does not.
#[test]
fn restarted_compacted_log_has_no_producer_state() {
    let append =
        |kind, records| LogStep::Append { partition: 1, kind, records, all: false, timestamp: 0 };
    let abort = || LogStep::EndTransaction { partition: 1, committed: false, all: false };
    let before = vec![
        append(ProducerKind::Transactional, 1),
        append(ProducerKind::Plain, 1),
        append(ProducerKind::Plain, 1),
        append(ProducerKind::Plain, 1),
        append(ProducerKind::Plain, 1),
        LogStep::Tick(3),
        append(ProducerKind::Plain, 2),
        abort(),
        LogStep::Restart,
        LogStep::Compact(98),
        append(ProducerKind::Plain, 2),
        LogStep::DeleteRecords(1, 90),
        LogStep::Compact(0),
    ];
    let after = vec![abort(), append(ProducerKind::Transactional, 1)];
    let mut world = compacted(&["/a"], &|fs| fs, Power::default());
    let cut = Some((PowerFailure::NothingUnsynced, 0));
    run_phases(&mut world, vec![(before, cut), (after, None)]);
}

/// Generates power failures at disk writes during compaction.
pub(super) fn outage_of_cleaning() -> impl Strategy<Value = Outage> {
    outage(COMPACTING, 200)
}

pub(super) fn survive_cleaning(layer: Layer<'_>, outage: &Outage) {
    let cut = PowerTrigger { at: outage.at, paths: &[], is_done: outage.is_done };
    let mut world = compacted(&["/a"], layer, Power::until_cleaning(cut));
    survive(&mut world, outage);
    world.assert_compactable();
}

#[test]
fn survives_power_failure_during_compaction() {
    let cases = Cases { short: 300, long: 20_000 };
    check_property("power failures during compaction", cases, outage_of_cleaning, |outage| {
        survive_cleaning(&|fs| fs, &outage);
    });
}

const DIRS: &[&str] = &["/a", "/b"];
/// The directory that does not hold the metadata.
const FAILING: &str = "/b";
/// Delay before compaction is retried after a full disk.
const NO_SPACE_BACKOFF_MS: i64 = 300_000;

/// Generates a history, and the index of the operation that fails once its first compaction starts.
fn failure() -> impl Strategy<Value = (Vec<LogStep>, usize)> {
    (steps(Weights { restart: 0, ..COMPACTING }, 120), 0..40_usize)
}

/// Limits a rule to partition files. The journal is excluded, because its space is preallocated.
fn on_failing_partitions(rule: FaultRule) -> FaultRule {
    FaultRule { path_contains: format!("{FAILING}/topic"), ..rule }
}

/// Runs the history. Operations on one of two disks fail, but only during compaction.
fn fail_while_cleaning(history: &[LogStep], rules: impl IntoIterator<Item = FaultRule>) -> World {
    let mut world = compacted(DIRS, &|fs| fs, Power::default());
    world.failing = Some(FAILING);
    let mut rules: Vec<FaultRule> = rules.into_iter().map(on_failing_partitions).collect();
    for step in history {
        let is_first = matches!(step, LogStep::Compact(_)) && world.failing_disk_is_dirty();
        if is_first {
            rules.drain(..).for_each(|rule| world.machine.faulty.add(rule));
        }
        world.run(step);
        if is_first {
            world.machine.faulty.heal();
        }
    }
    world.heal();
    world
}

fn fail_at(name: &str, rules: &(dyn Fn(usize) -> Vec<FaultRule> + Sync)) {
    let cases = Cases { short: 100, long: 5_000 };
    let cut = || (power_cut(), any::<u64>());
    let failures = || (failure(), cut());
    check_property(name, cases, failures, |((history, skip), (kind, seed))| {
        let mut world = fail_while_cleaning(&history, rules(skip));
        world.power().turn_off();
        world.machine.mem.cut_power(kind, seed);
        world.start(Power::default(), Survivors::Guaranteed);
        world.check();
        world.assert_writable();
        world.assert_compactable();
    });
}

#[test]
fn survives_io_error_during_compaction() {
    for op in [Op::Open, Op::Read, Op::Write, Op::SetLen, Op::SyncData, Op::SyncDir, Op::Rename] {
        let name = format!("failed {op:?} during compaction");
        fail_at(&name, &|skip| vec![FaultRule { skip, ..FaultRule::next(op, 1, Fault::Io) }]);
    }
}

/// The cleanup follows an I/O error or a full disk.
#[test]
fn survives_failed_cleanup_of_aborted_compaction() {
    for fault in [Fault::Io, Fault::NoSpace] {
        fail_at(&format!("failed removals after {fault:?} during compaction"), &|skip| {
            let failed_write = FaultRule { skip, ..FaultRule::next(Op::Write, 1, fault) };
            vec![failed_write, FaultRule::next(Op::Remove, 1, Fault::Io)]
        });
    }
}

/// The replaced files are harmless and stay until the next startup.
#[test]
fn survives_failed_removal_of_replaced_segments() {
    let cases = Cases { short: 100, long: 5_000 };
    let history = || steps(Weights { restart: 0, ..COMPACTING }, 60);
    check_property("failed removals after compaction", cases, history, |history| {
        let mut world = compacted(&["/a"], &|fs| fs, Power::default());
        let rule = FaultRule::next(Op::Remove, usize::MAX, Fault::Io);
        world.machine.faulty.add(FaultRule { path_contains: DELETED_SUFFIX.to_owned(), ..rule });
        history.iter().for_each(|step| world.run(step));
        world.run(&LogStep::EndTransaction { partition: 0, committed: true, all: true });
        for step in [LogStep::Sync, LogStep::Roll(0), LogStep::Sync, LogStep::Compact(10_000)] {
            // Write the same key repeatedly.
            world.append_one(0);
            world.run(&step);
        }
        world.run(&LogStep::Tick(10_000));
        assert!(has_deleted_files(&world));
        world.heal();
        world.run(&LogStep::Restart);
        assert!(!has_deleted_files(&world));
        world.assert_writable();
        world.assert_compactable();
    });
}

fn has_deleted_files(world: &World) -> bool {
    world.partitions.iter().any(|partition| {
        let names = world.machine.mem.list(partition.log.path()).unwrap_or_default();
        names.iter().any(|entry| entry.name.ends_with(DELETED_SUFFIX))
    })
}

/// The log then fails to open, but the next startup recovers all of it.
#[test]
fn survives_failed_removal_at_startup_after_compaction() {
    let cases = Cases { short: 100, long: 5_000 };
    let cut = || (0..150_u64, any::<bool>(), power_cut(), any::<u64>());
    let history = || (steps(COMPACTING, 80), 0..8_usize, cut());
    check_property("failed removals after power cuts", cases, history, |(history, skip, cut)| {
        let (at, is_done, kind, seed) = cut;
        let cut = Power::until_cleaning(PowerTrigger { at, paths: &[], is_done });
        let mut world = compacted(DIRS, &|fs| fs, cut);
        history.iter().for_each(|step| world.run(step));
        world.failing = Some(FAILING);
        let rule = FaultRule { skip, ..FaultRule::next(Op::Remove, 1, Fault::Io) };
        world.machine.faulty.add(on_failing_partitions(rule));
        world.cut_power(kind, seed);
        world.heal();
        world.cut_power(kind, seed.wrapping_add(1));
        world.check();
        world.assert_writable();
        world.assert_compactable();
    });
}

#[test]
fn survives_full_disk_during_compaction() {
    let cases = Cases { short: 200, long: 10_000 };
    check_property("full disk during compaction", cases, failure, |(history, skip)| {
        let rule = FaultRule { skip, ..FaultRule::next(Op::Write, usize::MAX - 1, Fault::NoSpace) };
        let mut world = fail_while_cleaning(&history, [rule]);
        for partition in &world.partitions {
            assert_eq!(partition.log.failure(), None, "a full disk must not fail the log");
        }
        world.create_missing_logs();
        // Compaction resumes without a restart.
        world.run(&LogStep::Tick(NO_SPACE_BACKOFF_MS));
        world.assert_compactable();
    });
}

/// The only snapshot that survives the power failure lists a transaction as open, but compaction has since emptied its
/// marker.
#[test]
fn transaction_stays_closed_after_marker_is_compacted() {
    let append = |partition, kind, records| LogStep::Append {
        partition,
        kind,
        records,
        all: false,
        timestamp: 0,
    };
    let history = [
        append(1, ProducerKind::Transactional, 1),
        append(0, ProducerKind::Plain, 1),
        append(0, ProducerKind::Plain, 1),
        LogStep::Roll(1),
        LogStep::EndTransaction { partition: 1, committed: false, all: false },
        LogStep::DeleteRecords(1, 50),
        append(1, ProducerKind::Plain, 1),
        append(1, ProducerKind::Plain, 2),
        LogStep::Tick(94),
        LogStep::Retention(1, 200),
        append(1, ProducerKind::Plain, 3),
        append(1, ProducerKind::Plain, 1),
        append(1, ProducerKind::Plain, 3),
        LogStep::Sync,
        LogStep::Compact(8),
        LogStep::Tick(860),
        LogStep::Roll(1),
        LogStep::Sync,
        LogStep::Compact(640),
        append(0, ProducerKind::Plain, 1),
    ];
    // One write of the first compaction fails.
    let failed = FaultRule { skip: 2, ..FaultRule::next(Op::Write, 1, Fault::Io) };
    for seed in (0..50).chain([2_541_153_526_474_839_998]) {
        for kind in PowerFailure::ALL {
            let mut world = fail_while_cleaning(&history, [failed.clone()]);
            world.power().turn_off();
            world.machine.mem.cut_power(kind, seed);
            world.start(Power::default(), Survivors::Guaranteed);
            world.check();
            world.assert_writable();
        }
    }
}
