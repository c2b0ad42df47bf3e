//! Tests compaction concurrently with appends, reads, rolls, DeleteRecords, retention, partition deletion and
//! `kill -9`.
//!
//! Compaction is paused before random file operations. The log is then compared with the model and modified, unless a
//! lock prevents that. Conversely, a reader is paused while the log is compacted.

use bytes::Bytes;
use proptest::prelude::*;
use protocol_codec::Offset;

use super::histories::power_cut;
use super::machine::{Layer, Machine};
use super::mutants::{FsMutation, MutantFs};
use super::pauses::take_turns;
use super::power::{Power, PowerTrigger};
use super::runner::{Cases, check_property, try_property};
use super::steps::{
    ConcurrentStep, LogStep, PARTITIONS, ProducerKind, Weights, concurrent_steps, steps,
};
use super::world::World;
use crate::log::Log;
use crate::timestamps;
use crate::timestamps::TimestampLookup;

const GROWING: Weights = Weights { checkpoint: 1, restart: 0, ..Weights::EVEN };

/// Operations to run before a compaction, and operations to run during it.
type Round = (Vec<LogStep>, Vec<ConcurrentStep>);

fn rounds() -> impl Strategy<Value = Vec<Round>> {
    prop::collection::vec((steps(GROWING, 50), concurrent_steps()), 1..4)
}

/// Rolls every log, so that there are segments to compact.
fn roll_all(world: &mut World) {
    (0..PARTITIONS).for_each(|partition| world.run(&LogStep::Roll(partition)));
    world.run(&LogStep::Sync);
}

/// Generates a limit on open files. With a low limit, files are constantly closed and reopened by name.
fn files() -> impl Strategy<Value = usize> {
    prop_oneof![Just(usize::MAX), 1..8_usize]
}

fn world(layer: Layer<'_>, power: Power, open_files_max: usize) -> World {
    let mut machine = Machine::new(&["/a"], layer);
    machine.enable_compaction();
    machine.config.open_files_max = open_files_max;
    World::from_machine(machine, power)
}

fn run(world: &mut World, rounds: Vec<Round>) {
    for (steps, concurrent) in rounds {
        steps.iter().for_each(|step| world.run(step));
        roll_all(world);
        world.run(&LogStep::CompactDuring(1_500, concurrent));
    }
}

#[test]
fn operations_during_compaction_match_model() {
    let cases = Cases { short: 400, long: 4_000 };
    let histories = || (rounds(), files());
    check_property("operations during compaction", cases, histories, |(rounds, files)| {
        let mut world = world(&|fs| fs, Power::default(), files);
        run(&mut world, rounds);
        world.assert_writable();
        world.assert_compactable();
    });
}

#[test]
fn survives_power_failure_during_concurrent_compaction() {
    let cases = Cases { short: 400, long: 4_000 };
    let cut = || (0..300_u64, any::<bool>(), power_cut(), any::<u64>());
    let outages = || (rounds(), files(), cut());
    check_property(
        "power failures during concurrent compaction",
        cases,
        outages,
        |(rounds, files, cut)| {
            let (at, is_done, kind, seed) = cut;
            let power = Power::until_cleaning(PowerTrigger { at, paths: &[], is_done });
            let mut world = world(&|fs| fs, power, files);
            run(&mut world, rounds);
            world.cut_power(kind, seed);
            world.check();
            world.assert_writable();
            world.assert_compactable();
        },
    );
}

/// A read operation.
#[derive(Clone, Copy, Debug)]
enum ReadQuery {
    /// Reads from this percentage of the log's offset range.
    Records(i64),
    Committed(i64),
    Time(i64),
    LatestTime,
}

#[derive(Debug, PartialEq)]
enum ReadResult {
    Records(Bytes),
    Committed(Bytes, Vec<(Offset, Offset)>),
    Offset(Option<TimestampLookup>),
}

fn run_query(log: &Log, query: ReadQuery) -> ReadResult {
    let start = log.log_start_offset();
    let end = log.high_watermark();
    let offset = |percent: i64| start + (end - start) * percent / 100;
    match query {
        ReadQuery::Records(percent) => {
            let read = log.read(offset(percent), usize::MAX, end, true).unwrap();
            ReadResult::Records(read.to_bytes().unwrap())
        }
        ReadQuery::Committed(percent) => {
            let read = log.read_committed(offset(percent), usize::MAX, true).unwrap();
            let aborted = read.aborted.iter().map(|txn| (txn.first_offset, txn.last_offset));
            ReadResult::Committed(read.slices.to_bytes().unwrap(), aborted.collect())
        }
        ReadQuery::Time(timestamp) => {
            ReadResult::Offset(timestamps::offset_for_timestamp(log, timestamp).unwrap())
        }
        ReadQuery::LatestTime => ReadResult::Offset(timestamps::max_timestamp_offset(log).unwrap()),
    }
}

fn read_query() -> impl Strategy<Value = ReadQuery> {
    prop_oneof![
        4 => (0..100_i64).prop_map(ReadQuery::Records),
        4 => (0..100_i64).prop_map(ReadQuery::Committed),
        1 => (0..1_000_i64).prop_map(ReadQuery::Time),
        1 => Just(ReadQuery::LatestTime),
    ]
}

/// A history, the partition and query to run after it, and the numbers of file operations between compactions.
type ReadCase = (Vec<LogStep>, usize, ReadQuery, Vec<usize>, usize, bool);

fn read_case() -> impl Strategy<Value = ReadCase> {
    let gaps = prop::collection::vec(0..15_usize, 1..3);
    (steps(GROWING, 80), 0..PARTITIONS, read_query(), gaps, files(), any::<bool>())
}

fn read_during_compaction(layer: Layer<'_>, reading: ReadCase) {
    let (steps, partition, query, gaps, files, is_restarted) = reading;
    let mut world = world(layer, Power::default(), files);
    steps.iter().for_each(|step| world.run(step));
    roll_all(&mut world);
    if is_restarted {
        // After a restart no file is open and no index is in memory.
        world.run(&LogStep::Restart);
    }
    let log = std::sync::Arc::clone(&world.partitions[partition].log);
    let mut gaps = gaps.into_iter();
    let first = gaps.next().unwrap_or(0);
    let mut expected = Vec::new();
    let actual = take_turns(
        first,
        || run_query(&log, query),
        || {
            if !world.can_run(&LogStep::Compact(0)) {
                return Some(0);
            }
            expected.push(run_query(&log, query));
            world.run(&LogStep::Compact(1_500));
            gaps.next()
        },
    );
    expected.push(run_query(&log, query));
    assert!(expected.contains(&actual), "{actual:?} is none of {expected:?}");
}

#[test]
fn reader_sees_log_before_or_after_compaction() {
    let cases = Cases { short: 800, long: 8_000 };
    check_property("reads during compaction", cases, read_case, |reading| {
        read_during_compaction(&|fs| fs, reading);
    });
}

#[test]
fn detects_replaced_segments_that_are_not_kept_open() {
    let cases = Cases { short: 800, long: 800 };
    let lie = FsMutation::ReadByName;
    let proven = try_property("readers by name", cases, read_case, move |reading| {
        read_during_compaction(
            &|inner| std::sync::Arc::new(MutantFs { inner, mutation: lie }),
            reading,
        );
    });
    assert!(proven.is_err(), "the injected bug was not detected");
}

#[test]
fn kill_9_at_any_point_of_compaction_loses_nothing() {
    for after in 0..150 {
        let mut world = world(&|fs| fs, Power::default(), 1);
        let partition = 0;
        let kind = ProducerKind::Plain;
        let all = false;
        for timestamp in 0..20 {
            world.run(&LogStep::Append { partition, kind, records: 3, all, timestamp });
        }
        roll_all(&mut world);
        world.run(&LogStep::Append { partition, kind, records: 1, all, timestamp: 5 });
        world.run(&LogStep::CompactDuring(
            1_500,
            vec![ConcurrentStep { after, step: LogStep::Kill }],
        ));
        world.assert_writable();
        world.assert_compactable();
    }
}
