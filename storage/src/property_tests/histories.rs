//! Compares random histories on several partitions with the model. Each log must match after every step, and keep its
//! acknowledged records across every restart.

use proptest::prelude::*;

use super::runner::{Cases, check_property};
use super::steps::{LogStep, Weights, steps};
use super::world::World;
use crate::fs::PowerFailure;

/// A part of a history, with the optional power failure that ends it.
pub(super) type HistoryPhase = (Vec<LogStep>, Option<(PowerFailure, u64)>);

/// Generates histories with up to `steps_max` steps per phase.
pub(super) fn history_phases(
    weights: Weights,
    steps_max: usize,
) -> impl Strategy<Value = Vec<HistoryPhase>> {
    let cut = (power_cut(), any::<u64>());
    prop::collection::vec((steps(weights, steps_max), prop::option::of(cut)), 1..4)
}

/// Runs the phases, then asserts that the logs still accept appends.
pub(super) fn run_phases(world: &mut World, phases: Vec<HistoryPhase>) {
    for (steps, cut) in phases {
        steps.iter().for_each(|step| world.run(step));
        if let Some((kind, seed)) = cut {
            world.cut_power(kind, seed);
            world.check();
        }
    }
    world.assert_writable();
}

pub(super) fn power_cut() -> impl Strategy<Value = PowerFailure> {
    prop::sample::select(&PowerFailure::ALL)
}

#[test]
fn logs_match_model() {
    let cases = Cases { short: 2_500, long: 100_000 };
    let phases = || history_phases(Weights { truncate: 1, ..Weights::EVEN }, 30);
    check_property("histories", cases, phases, |phases| run_phases(&mut World::new(), phases));
}
