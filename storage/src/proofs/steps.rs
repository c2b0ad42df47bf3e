//! The steps of a history, and their generators.

use std::ops::Range;

use proptest::prelude::*;
use proptest::strategy::Union;

/// Number of partitions in the simulation.
pub(super) const PARTITIONS: usize = 3;

/// The kind of producer that appends a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Idempotent,
    Transactional,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    Append {
        partition: usize,
        kind: Kind,
        records: usize,
        all: bool,
        timestamp: i64,
    },
    EndTransaction {
        partition: usize,
        committed: bool,
        all: bool,
    },
    /// The idempotent producer retries its last batch.
    Repeat(usize),
    /// Starts a new leader epoch.
    Lead(usize),
    /// Runs all queued fsyncs.
    Sync,
    Roll(usize),
    /// Truncates to this percentage of the log.
    Truncate(usize, i64),
    /// Truncates all logs together.
    TruncateAll(i64),
    DeleteRecords(usize, i64),
    /// Applies this `retention.bytes` once.
    Retention(usize, i64),
    /// Deletes and recreates the partition's topic.
    Delete(usize),
    /// Advances the clock by this many milliseconds and runs the periodic work.
    Tick(i64),
    /// Advances the clock and compacts all due logs. Does nothing unless compaction is enabled.
    Compact(i64),
    /// Like `Compact`, with steps that run during the compaction.
    CompactBeside(i64, Vec<Beside>),
    /// Runs only the check that follows every step.
    Look,
    Checkpoint,
    /// Shuts down cleanly and restarts.
    Restart,
    /// Restarts after `kill -9`.
    Kill,
}

/// A step that runs during a compaction.
#[derive(Clone, Debug)]
pub(super) struct Beside {
    /// Number of cleaner operations since the start or the previous step. The step is delayed further if it needs a
    /// lock that the cleaner holds.
    pub(super) after: usize,
    pub(super) step: Step,
}

/// The relative frequency of some steps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Weights {
    pub(super) checkpoint: u32,
    pub(super) restart: u32,
    pub(super) cut_log: u32,
    /// Must be 0 with a failing disk, because a failed truncation can leave the log end anywhere in between.
    pub(super) truncate: u32,
    pub(super) compact: u32,
}

impl Weights {
    pub(super) const EVEN: Self =
        Self { checkpoint: 2, restart: 1, cut_log: 1, truncate: 0, compact: 0 };
}

fn append() -> impl Strategy<Value = Step> {
    let kind = prop_oneof![
        3 => Just(Kind::Plain),
        2 => Just(Kind::Idempotent),
        2 => Just(Kind::Transactional),
    ];
    (0..PARTITIONS, kind, 1..4_usize, any::<bool>(), 0..1000_i64).prop_map(
        |(partition, kind, records, all, timestamp)| Step::Append {
            partition,
            kind,
            records,
            all,
            timestamp,
        },
    )
}

fn end_transaction() -> impl Strategy<Value = Step> {
    (0..PARTITIONS, any::<bool>(), any::<bool>())
        .prop_map(|(partition, committed, all)| Step::EndTransaction { partition, committed, all })
}

fn partition() -> Range<usize> {
    0..PARTITIONS
}

fn cut_log() -> impl Strategy<Value = Step> {
    prop_oneof![
        (partition(), 0..=110_i64).prop_map(|(p, share)| Step::DeleteRecords(p, share)),
        (partition(), 200..1500_i64).prop_map(|(p, bytes)| Step::Retention(p, bytes)),
    ]
}

/// Generates steps to run during a compaction. Clean restarts are excluded, because they stop the cleaner first.
pub(super) fn beside() -> impl Strategy<Value = Vec<Beside>> {
    let step = prop_oneof![
        6 => append(),
        3 => end_transaction(),
        1 => partition().prop_map(Step::Repeat),
        1 => partition().prop_map(Step::Lead),
        3 => Just(Step::Sync),
        3 => partition().prop_map(Step::Roll),
        4 => cut_log(),
        2 => partition().prop_map(Step::Delete),
        1 => (1..8_000_i64).prop_map(Step::Tick),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::Kill),
        4 => Just(Step::Look),
    ];
    let beside = (0..40_usize, step).prop_map(|(after, step)| Beside { after, step });
    prop::collection::vec(beside, 1..20)
}

fn step(weights: Weights) -> impl Strategy<Value = Step> {
    let truncate = (partition(), 0..=110_i64).prop_map(|(p, share)| Step::Truncate(p, share));
    let weighed = [
        (16, append().boxed()),
        (3, end_transaction().boxed()),
        (2, partition().prop_map(Step::Repeat).boxed()),
        (1, partition().prop_map(Step::Lead).boxed()),
        (5, Just(Step::Sync).boxed()),
        (2, partition().prop_map(Step::Roll).boxed()),
        (2 * weights.cut_log, cut_log().boxed()),
        (weights.truncate, truncate.boxed()),
        (weights.truncate, (0..=110_i64).prop_map(Step::TruncateAll).boxed()),
        (1, partition().prop_map(Step::Delete).boxed()),
        (1, (1..8_000_i64).prop_map(Step::Tick).boxed()),
        (weights.compact, (0..2_000_i64).prop_map(Step::Compact).boxed()),
        (weights.checkpoint, Just(Step::Checkpoint).boxed()),
        (weights.restart, Just(Step::Restart).boxed()),
        (weights.restart, Just(Step::Kill).boxed()),
    ];
    let wanted = weighed.into_iter().filter(|(weight, _)| *weight > 0).collect();
    Union::new_weighted(wanted)
}

/// Generates histories of up to `max` steps.
pub(super) fn steps(weights: Weights, max: usize) -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec(step(weights), 1..max)
}
