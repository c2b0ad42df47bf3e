//! The guarantees of plans on random clusters, and the time that a plan takes on a large one.

use std::time::Instant;

use broker_client::json_api::balancer::{
    BalancerRequest, Blocked, BrokerEffect, DrainOptions, PlanGoal, PlanRequest, PlannedMove,
};
use proptest::collection::vec;
use proptest::prelude::*;

use super::world::{GIB, World};
use crate::machine::Handled;
use crate::usage::Space;

/// Generates topics, each with its replication factor and the sizes of its partitions.
fn topics() -> impl Strategy<Value = Vec<(i16, Vec<u64>)>> {
    vec((1..=3_i16, vec((0..40_u64).prop_map(|size| size * size * (GIB / 100)), 1..9)), 1..5)
}

/// Builds a cluster whose brokers are spread over `racks` racks, or have no rack if it is 0.
fn world(brokers: i32, racks: i32, topics: &[(i16, Vec<u64>)]) -> World {
    let mut world = World::new(&[]);
    (1..=brokers).for_each(|id| world.join(id, &rack(id, racks)));
    for (number, (factor, sizes)) in topics.iter().enumerate() {
        world.create(&format!("t{number}"), *factor, sizes);
    }
    world
}

fn rack(id: i32, racks: i32) -> String {
    if racks == 0 { String::new() } else { (id % racks).to_string() }
}

/// Returns the number of replicas and racks of each partition.
fn shape(world: &World) -> Vec<(usize, usize)> {
    world.partitions().map(|(_, state)| (state.replicas.len(), world.rack_count(state))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_spread_is_even_and_final(brokers in 3..6, added in 0..3, racks in 0..4, topics in topics()) {
        let mut world = world(brokers, racks, &topics);
        world.config.heals = false;
        let before = shape(&world);
        let all = 1..=brokers + added;
        (brokers + 1..=brokers + added).for_each(|id| world.join(id, &rack(id, racks)));
        let goal = PlanGoal::Spread(all.clone().collect());
        let plan = world.preview(goal.clone(), None).unwrap();
        world.submit(&plan);
        prop_assert!(world.finish_moves().is_idle());
        prop_assert_eq!((shape(&world), world.copied_bytes), (before, plan.copied_bytes));
        let counts: Vec<usize> = all.map(|id| world.count(id)).collect();
        prop_assert_eq!(&counts, &plan.brokers.iter().map(|effect| effect.replicas_after).collect::<Vec<_>>());
        prop_assert!(racks > 1 || counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{:?}", counts);
        prop_assert_eq!(world.preview(goal, None).unwrap().moves, []);
    }

    /// Every byte goes to the new broker, which gets at most 1.1 times its share of the bytes.
    #[test]
    fn a_fill_copies_little(sizes in vec(vec(0..100 * GIB, 12), 1..4)) {
        let topics: Vec<_> = sizes.into_iter().map(|sizes| (3, sizes)).collect();
        let mut world = world(3, 0, &topics);
        world.config.fill_delay_ms = 0;
        world.join(4, "");
        world.finish_moves();
        prop_assert_eq!([1, 2, 3, 4].map(|id| world.count(id)), [9 * topics.len(); 4]);
        prop_assert_eq!(world.copied_bytes, world.usage(4).space.used);
        let share = world.sizes.values().sum::<u64>() * 3 / 4;
        prop_assert!(world.copied_bytes <= share + share / 10);
    }

    #[test]
    fn a_drain_respects_racks_and_disks_and_healing_comes_to_rest(
        racks in 0..4, topics in topics(), free in vec(1..120_u64, 6)
    ) {
        let mut world = world(6, racks, &topics);
        for (id, free) in (1..).zip(free) {
            let total = world.usage(id).space.used + free * GIB;
            world.disks.insert(id, Space { total, used: 0 });
        }
        let before = shape(&world);
        let held = world.usage(1).space.used;
        let limits = [2, 3, 4, 5, 6].map(|id| (id, world.percent(id).max(85.0)));
        let is_within_limits = |world: &World| limits.iter().all(|(id, limit)| world.percent(*id) <= *limit);
        world.config.heals = false;
        world.drain(1);
        let status = world.finish_moves();
        prop_assert_eq!(status.blocked, world.count(1));
        let lacks_space = |blocked: &Blocked| matches!(blocked, Blocked::NoDiskSpace { .. });
        prop_assert!(world.blocked().iter().all(lacks_space));
        prop_assert_eq!(world.copied_bytes, held - world.usage(1).space.used, "only the drained replicas move");
        prop_assert!(is_within_limits(&world));

        world.config.heals = true;
        (0..700).for_each(|_| world.tick(10_000));
        let copied = world.copied_bytes;
        (0..150).for_each(|_| world.tick(10_000));
        prop_assert_eq!((world.copied_bytes, shape(&world)), (copied, before));
        prop_assert!(is_within_limits(&world));
    }
}

#[test]
fn the_replication_factor_changes_without_needless_copies() {
    let mut world = World::new(&["a", "a", "b", "c"]);
    world.create_on("orders", &[1, 2, 3], &[GIB]);
    let mut plan = |factor| world.preview(PlanGoal::Drain([].into()), Some(factor)).unwrap();
    assert_eq!((plan(2).moves[0].new_replicas.clone(), plan(2).copied_bytes), (vec![1, 3], 0));
    assert_eq!(
        (plan(4).moves[0].new_replicas.clone(), plan(4).copied_bytes),
        (vec![1, 2, 3, 4], GIB)
    );
    assert_eq!(plan(5).blocked[0].blocked, Blocked::TooFewBrokers);
    let error = world.preview(PlanGoal::Spread([1, 9].into()), None).unwrap_err();
    assert!(error.to_string().contains("broker 9 does not exist or is offline"), "{error}");
}

#[test]
fn a_spread_reports_a_broker_that_lacks_the_space_for_its_share() {
    let mut world = world(3, 0, &[(3, vec![GIB; 4])]);
    world.join(4, "");
    world.disks.insert(4, Space { total: 100 * GIB, used: 90 * GIB });
    let plan = world.preview(PlanGoal::Spread((1..=4).collect()), None).unwrap();
    let blocked: Vec<_> = plan.blocked.iter().map(|entry| entry.blocked).collect();
    assert_eq!(blocked, [Blocked::NoDiskSpace { broker: 4, limit_percent: 85 }]);
    assert_eq!(plan.copied_bytes, 0);
}

#[test]
fn previews_leave_time_for_other_calls() {
    let mut world = world(3, 0, &[(1, vec![0; 100])]);
    let request = BalancerRequest::Preview(PlanRequest {
        goal: PlanGoal::Drain([1].into()),
        partitions: None,
        replication_factor: None,
        options: DrainOptions::default(),
    });
    world.tick(1_000);
    let Ok(Handled::Pending(ticket)) = world.balancer.handle(&request, None) else { panic!() };
    let done = [1_000, 0, 3, 1].map(|ms| {
        world.tick(ms);
        matches!(world.balancer.handle(&request, Some(ticket)), Ok(Handled::Done(..)))
    });
    assert_eq!(done, [true, false, false, true]);
}

/// Prints the time of plans on 30 brokers. `BARNABAS_LONG=1` selects 100,000 partitions, for which the target is 1 s:
///
///     BARNABAS_LONG=1 cargo test --release -p broker-balancer plan_time -- --nocapture
#[test]
fn plan_time() {
    let topics = if std::env::var_os("BARNABAS_LONG").is_some() { 1_000 } else { 10 };
    let sizes: Vec<u64> = (0..100).map(|index| index * 7_919 % 100 * (GIB / 100)).collect();
    let mut world = world(27, 3, &vec![(3, sizes); topics]);
    (28..=30).for_each(|id| world.join(id, &rack(id, 3)));
    // This collects the reports.
    world.preview(PlanGoal::Drain([].into()), None).unwrap();
    for (name, goal) in [
        ("expand from 27 to 30 brokers", PlanGoal::Spread((1..=30).collect())),
        ("shrink to 15 brokers", PlanGoal::Spread((1..=15).collect())),
        ("drain one broker", PlanGoal::Drain([1].into())),
    ] {
        let request = PlanRequest {
            goal,
            partitions: None,
            replication_factor: None,
            options: DrainOptions::default(),
        };
        let started = Instant::now();
        let plan = world.balancer.preview(&request).unwrap();
        let elapsed = started.elapsed();
        let added = |planned: &PlannedMove| {
            planned.new_replicas.iter().filter(|id| !planned.replicas.contains(id)).count()
        };
        let copies: usize = plan.moves.iter().map(added).sum();
        println!(
            "{name}: {} partitions, {copies} replicas to copy, planned in {elapsed:?}",
            topics * 100
        );
        assert!(copies > 0 && plan.blocked.is_empty());
        let gain =
            |effect: &BrokerEffect| effect.replicas_after.saturating_sub(effect.replicas_before);
        let minimum: usize = plan.brokers.iter().map(gain).sum();
        assert!(copies <= minimum + minimum / 10, "{copies} copies instead of {minimum}");
    }
}
