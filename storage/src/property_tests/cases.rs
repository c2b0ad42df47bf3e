//! Regression tests: shrunk histories that once failed.

use protocol_codec::Offset;

use super::power_cuts::{self, Outage, survive};
use super::steps::{LogStep, ProducerKind};
use super::world::World;
use crate::fs::PowerFailure;

fn append(kind: ProducerKind, records: usize, all: bool) -> LogStep {
    LogStep::Append { partition: 2, kind, records, all, timestamp: 0 }
}

/// A clean shutdown writes the active segment's indexes. They lack later appends, so they must not be trusted once the
/// segment has rolled.
#[test]
fn finds_abort_after_clean_shutdown_when_next_segment_starts_at_recovery_point() {
    for seed in (0..200).chain([3_061_569_632_829_849_886]) {
        let mut world = World::new();
        let steps = [
            append(ProducerKind::Plain, 2, false),
            append(ProducerKind::Transactional, 3, false),
            LogStep::Restart,
            append(ProducerKind::Plain, 1, true),
            append(ProducerKind::Plain, 1, false),
            LogStep::EndTransaction { partition: 2, committed: false, all: false },
            LogStep::Sync,
            LogStep::Checkpoint,
            append(ProducerKind::Plain, 2, false),
        ];
        steps.iter().for_each(|step| world.run(step));
        assert_eq!(world.partitions[2].log.segment_offsets(), [0, 8].map(Offset));
        world.cut_power(PowerFailure::InOrder, seed);
        world.check();
        world.assert_writable();
    }
}

/// If a producer's records are deleted but its marker is not, a durable snapshot must preserve its sequence.
#[test]
fn producer_sequence_survives_record_deletion() {
    for kind in PowerFailure::ALL {
        let mut world = World::new();
        let before = [
            append(ProducerKind::Transactional, 1, false),
            LogStep::Roll(2),
            LogStep::DeleteRecords(2, 100),
            append(ProducerKind::Plain, 1, false),
            LogStep::Sync,
        ];
        before.iter().for_each(|step| world.run(step));
        world.cut_power(kind, 0);
        let after = [
            LogStep::Retention(2, 200),
            LogStep::EndTransaction { partition: 2, committed: false, all: false },
            LogStep::Kill,
            append(ProducerKind::Transactional, 1, false),
        ];
        after.iter().for_each(|step| world.run(step));
        world.assert_writable();
    }
}

/// Startup skips journal entries whose file is missing. But a deleted directory or segment can reappear after another
/// power failure.
#[test]
fn deleted_data_reappears_whole_or_not_at_all() {
    let durable = || [append(ProducerKind::Plain, 1, true), LogStep::Sync];
    let one_segment: Vec<_> = durable().into_iter().chain(durable()).collect();
    let two_segments: Vec<_> =
        one_segment.iter().cloned().chain([LogStep::Roll(2)]).chain(one_segment.clone()).collect();
    let rolled = one_segment.iter().cloned().chain([LogStep::Roll(2)]).collect();
    for before in [one_segment, two_segments, rolled] {
        for deletion in
            [LogStep::Delete(2), LogStep::Retention(2, 0), LogStep::DeleteRecords(2, 100)]
        {
            let steps: Vec<_> = before.iter().cloned().chain([deletion, LogStep::Kill]).collect();
            for (at, kind) in (0..60).flat_map(|at| PowerFailure::ALL.map(|kind| (at, kind))) {
                let steps = steps.clone();
                let outage = Outage { steps, at, is_done: true, kind, seed: at, again_at: None };
                survive(&mut power_cuts::world(&outage, &[]), &outage);
            }
        }
    }
}
