//! The limits of initial offsets and partition counts. `scripts/new_partitions.txt` covers their ordinary use.

use std::sync::Arc;

use super::script::World;
use crate::group::GroupConfig;
use crate::runtime::budget::StateBudget;

fn config() -> GroupConfig {
    GroupConfig { commits_new_partitions: true, ..GroupConfig::default() }
}

/// Starts a member of `t` whose session outlasts the test.
fn running() -> World {
    let mut world = World::with(GroupConfig { session_timeout_ms_max: i32::MAX, ..config() });
    for line in ["topics t:1", "join v=3 session=99000000", "time 3000", "sync c-1 assign=c-1:A"] {
        world.run(line);
    }
    world
}

fn offset(world: &mut World, partition: &str) -> String {
    let fetched = world.run(&format!("fetch {partition}"));
    fetched.split_whitespace().nth(4).unwrap().to_owned()
}

#[test]
fn a_running_group_that_never_commits_keeps_each_initial_offset_for_an_hour() {
    let mut world = running();
    for line in ["topics t:2", "time 3000000", "topics t:3"] {
        world.run(line);
    }
    assert_eq!([offset(&mut world, "t-1"), offset(&mut world, "t-2")], ["0", "0"]);
    world.run("time 1300000");
    assert_eq!([offset(&mut world, "t-1"), offset(&mut world, "t-2")], ["-1", "0"]);
    world.run("time 3000000");
    assert_eq!([offset(&mut world, "t-1"), offset(&mut world, "t-2")], ["-1", "-1"]);
}

#[test]
fn a_group_that_has_committed_or_stopped_keeps_its_initial_offsets() {
    for event in ["commit t-0 member=c-1 gen=1", "leave c-1"] {
        let mut world = running();
        for line in ["topics t:2", event, "time 7200000"] {
            world.run(line);
        }
        assert_eq!(offset(&mut world, "t-1"), "0", "{event}");
    }
}

#[test]
fn a_huge_subscription_has_counts_only_for_existing_topics() {
    for (missing, counts) in [(999, 1_000), (1_000, 1)] {
        let mut world = World::with(config());
        world.run("topics t:1");
        let names: Vec<String> = (0..missing).map(|index| format!("x{index}")).collect();
        let shown = world.run(&format!("join v=3 protocols=range:t+{}", names.join("+")));
        assert_eq!(shown.matches("write count").count(), counts);
    }
}

#[test]
fn the_memory_limit_covers_the_group_id_in_each_record() {
    let budget = Arc::new(StateBudget::new(4 << 20, Arc::default()));
    let mut world = World::with(GroupConfig { budget, ..config() });
    let id = "g".repeat(30_000);
    let names = (0..500).map(|index| format!("x{index}"));
    let names = names.collect::<Vec<_>>().join("+");
    let shown = world.run(&format!("join v=3 group={id} protocols=range:{names}"));
    assert!((1..200).contains(&shown.matches("write count").count()));
}

#[test]
fn a_group_that_can_commit_at_the_memory_limit_gets_initial_offsets() {
    let mut accepted = 0;
    let limits = (1_000..20_000).step_by(100);
    for limit in limits.clone() {
        let budget = Arc::new(StateBudget::new(limit, Arc::default()));
        let mut world = World::with(GroupConfig { budget, ..config() });
        world.run("topics t:1");
        if world.run("commit t-0").contains("t-0 ok") {
            world.run("topics t:2");
            assert_eq!(offset(&mut world, "t-1"), "0", "with a limit of {limit} bytes");
            accepted += 1;
        }
    }
    assert!((1..limits.count()).contains(&accepted), "{accepted}");
}
