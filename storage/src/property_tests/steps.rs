//! The steps of a history, and their generators.

use std::ops::Range;

use proptest::prelude::*;
use proptest::strategy::Union;

/// Number of partitions in the simulation.
pub(super) const PARTITIONS: usize = 3;

/// The kind of producer that appends a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProducerKind {
    Plain,
    Idempotent,
    Transactional,
}

#[derive(Clone, Debug)]
pub(super) enum LogStep {
    Append {
        partition: usize,
        kind: ProducerKind,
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
    /// Like `Sync`, but the group commits fsync the segments instead of the journal.
    SyncSegments,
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
    CompactDuring(i64, Vec<ConcurrentStep>),
    /// Runs only the check that follows every step.
    Check,
    Checkpoint,
    /// Shuts down cleanly and restarts.
    Restart,
    /// Restarts after `kill -9`.
    Kill,
}

/// A step that runs during a compaction.
#[derive(Clone, Debug)]
pub(super) struct ConcurrentStep {
    /// Number of cleaner operations since the start or the previous step. The step is delayed further if it needs a
    /// lock that the cleaner holds.
    pub(super) after: usize,
    pub(super) step: LogStep,
}

/// The relative frequency of some steps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Weights {
    pub(super) checkpoint: u32,
    pub(super) restart: u32,
    pub(super) delete_prefix: u32,
    /// Must be 0 with a failing disk, because a failed truncation can leave the log end anywhere in between.
    pub(super) truncate: u32,
    pub(super) compact: u32,
}

impl Weights {
    pub(super) const EVEN: Self =
        Self { checkpoint: 2, restart: 1, delete_prefix: 1, truncate: 0, compact: 0 };
}

fn append() -> impl Strategy<Value = LogStep> {
    let kind = prop_oneof![
        3 => Just(ProducerKind::Plain),
        2 => Just(ProducerKind::Idempotent),
        2 => Just(ProducerKind::Transactional),
    ];
    (0..PARTITIONS, kind, 1..4_usize, any::<bool>(), 0..1000_i64).prop_map(
        |(partition, kind, records, all, timestamp)| LogStep::Append {
            partition,
            kind,
            records,
            all,
            timestamp,
        },
    )
}

fn end_transaction() -> impl Strategy<Value = LogStep> {
    (0..PARTITIONS, any::<bool>(), any::<bool>()).prop_map(|(partition, committed, all)| {
        LogStep::EndTransaction { partition, committed, all }
    })
}

fn partition() -> Range<usize> {
    0..PARTITIONS
}

fn delete_prefix() -> impl Strategy<Value = LogStep> {
    prop_oneof![
        (partition(), 0..=110_i64).prop_map(|(p, share)| LogStep::DeleteRecords(p, share)),
        (partition(), 200..1500_i64).prop_map(|(p, bytes)| LogStep::Retention(p, bytes)),
    ]
}

/// Generates steps to run during a compaction. Clean restarts are excluded, because they stop the cleaner first.
pub(super) fn concurrent_steps() -> impl Strategy<Value = Vec<ConcurrentStep>> {
    let step = prop_oneof![
        6 => append(),
        3 => end_transaction(),
        1 => partition().prop_map(LogStep::Repeat),
        1 => partition().prop_map(LogStep::Lead),
        3 => Just(LogStep::Sync),
        1 => Just(LogStep::SyncSegments),
        3 => partition().prop_map(LogStep::Roll),
        4 => delete_prefix(),
        2 => partition().prop_map(LogStep::Delete),
        1 => (1..8_000_i64).prop_map(LogStep::Tick),
        1 => Just(LogStep::Checkpoint),
        1 => Just(LogStep::Kill),
        4 => Just(LogStep::Check),
    ];
    let concurrent = (0..40_usize, step).prop_map(|(after, step)| ConcurrentStep { after, step });
    prop::collection::vec(concurrent, 1..20)
}

fn step(weights: Weights) -> impl Strategy<Value = LogStep> {
    let truncate = (partition(), 0..=110_i64).prop_map(|(p, share)| LogStep::Truncate(p, share));
    let weighted = [
        (16, append().boxed()),
        (3, end_transaction().boxed()),
        (2, partition().prop_map(LogStep::Repeat).boxed()),
        (1, partition().prop_map(LogStep::Lead).boxed()),
        (5, Just(LogStep::Sync).boxed()),
        (2, Just(LogStep::SyncSegments).boxed()),
        (2, partition().prop_map(LogStep::Roll).boxed()),
        (2 * weights.delete_prefix, delete_prefix().boxed()),
        (weights.truncate, truncate.boxed()),
        (weights.truncate, (0..=110_i64).prop_map(LogStep::TruncateAll).boxed()),
        (1, partition().prop_map(LogStep::Delete).boxed()),
        (1, (1..8_000_i64).prop_map(LogStep::Tick).boxed()),
        (weights.compact, (0..2_000_i64).prop_map(LogStep::Compact).boxed()),
        (weights.checkpoint, Just(LogStep::Checkpoint).boxed()),
        (weights.restart, Just(LogStep::Restart).boxed()),
        (weights.restart, Just(LogStep::Kill).boxed()),
    ];
    let enabled = weighted.into_iter().filter(|(weight, _)| *weight > 0).collect();
    Union::new_weighted(enabled)
}

/// Generates histories of up to `max` steps.
pub(super) fn steps(weights: Weights, max: usize) -> impl Strategy<Value = Vec<LogStep>> {
    prop::collection::vec(step(weights), 1..max)
}
