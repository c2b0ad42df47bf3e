//! Tests a power failure at any disk change: in the middle of a batch, between a rename and its directory fsync, during
//! shutdown and during recovery. Afterwards every log must open and contain all acknowledged records, and all
//! `acks=all` records that a reader has seen.

use proptest::prelude::*;

use super::histories::power_cut;
use super::power::{Power, PowerTrigger};
use super::runner::{Cases, check_property};
use super::steps::{LogStep, Weights, steps};
use super::world::World;
use crate::fs::PowerFailure;

/// A history, the point at which the power fails, and the effect on unsynced data.
#[derive(Clone, Debug)]
pub(super) struct Outage {
    pub(super) steps: Vec<LogStep>,
    pub(super) at: u64,
    pub(super) is_done: bool,
    pub(super) kind: PowerFailure,
    pub(super) seed: u64,
    /// The point of a second power failure, during the following startup.
    pub(super) again_at: Option<u64>,
}

pub(super) fn outage(weights: Weights, changes: u64) -> impl Strategy<Value = Outage> {
    let again = prop::option::of(0..40_u64);
    let cut = (0..changes, any::<bool>(), power_cut(), any::<u64>(), again);
    (steps(weights, 40), cut).prop_map(|(steps, (at, is_done, kind, seed, again_at))| Outage {
        steps,
        at,
        is_done,
        kind,
        seed,
        again_at,
    })
}

/// Runs the history with its power failure, and checks the recovery.
pub(super) fn survive(world: &mut World, outage: &Outage) {
    outage.steps.iter().for_each(|step| world.run(step));
    world.check();
    if let Some(at) = outage.again_at {
        world.power().turn_off();
        world.machine.mem.cut_power(outage.kind, outage.seed);
        let cut = PowerTrigger { at, paths: &[], is_done: outage.is_done };
        world.start(Power::until(cut), super::world::Survivors::Guaranteed);
    }
    world.cut_power(outage.kind, outage.seed.wrapping_add(1));
    world.check();
    world.assert_writable();
}

pub(super) fn world(outage: &Outage, paths: &'static [&'static str]) -> World {
    let power = Power::until(PowerTrigger { at: outage.at, paths, is_done: outage.is_done });
    World::with(&["/a"], &|fs| fs, power)
}

fn check_for(name: &str, weights: Weights, changes: u64, paths: &'static [&'static str]) {
    let cases = Cases { short: 300, long: 20_000 };
    check_property(
        name,
        cases,
        || outage(Weights { truncate: 1, ..weights }, changes),
        |outage| {
            survive(&mut world(&outage, paths), &outage);
        },
    );
}

#[test]
fn survives_power_failure_at_any_change() {
    check_for("power cuts anywhere", Weights::EVEN, 300, &[]);
}

#[test]
fn survives_power_failure_at_partition_change() {
    check_for("power cuts of partitions", Weights::EVEN, 200, &["/topic"]);
}

#[test]
fn survives_power_failure_at_checkpoint_or_marker_change() {
    let weights = Weights { checkpoint: 12, restart: 4, delete_prefix: 2, ..Weights::EVEN };
    check_for("power cuts of checkpoints", weights, 60, &["checkpoint", "cleanshutdown"]);
}

#[test]
fn survives_power_failure_at_journal_change() {
    let weights = Weights { checkpoint: 1, restart: 2, delete_prefix: 2, ..Weights::EVEN };
    check_for("power cuts of the journal", weights, 40, &["journal"]);
}
