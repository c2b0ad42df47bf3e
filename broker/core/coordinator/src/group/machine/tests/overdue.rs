//! Tests of the offsets that outlive their retention because they may have unread records.

use std::sync::Arc;

use super::script::World;
use super::{Event, GroupConfig, Now, StateMachine as _, Token};
use crate::runtime::budget::{Charge, Size};

const DAY_MS: i64 = 86_400_000;

fn config() -> GroupConfig {
    GroupConfig {
        keeps_unread_offsets: true,
        offsets_topic_partitions: 1,
        ..GroupConfig::default()
    }
}

fn on_day(day: i64) -> Now {
    Now::exact(day * DAY_MS, day * DAY_MS)
}

/// Runs a cleanup, and returns the IDs of the remaining groups.
fn clean_up(world: &mut World, day: i64) -> Vec<String> {
    world.machine.on_time(on_day(day));
    world.machine.groups.keys().map(|id| id.to_string()).collect()
}

#[test]
fn a_group_keeps_its_offsets_until_all_of_them_are_finished() {
    let mut world = World::with(config());
    world.run("topics t:2");
    world.run("commit t-0 t-1 offset=5");
    for (day, finished, is_kept) in [
        (6, &[(0, 5), (1, 5)][..], true),
        (8, &[], true),
        (9, &[(0, 5)], true),
        // The group has committed since the sample.
        (10, &[(0, 5), (1, 9)], true),
        (11, &[(0, 5), (1, 5)], false),
    ] {
        assert_eq!(clean_up(&mut world, day), ["g"]);
        let finished = finished.iter().map(|(index, offset)| (("t".into(), *index), *offset));
        let event = Event::OffsetsFinished(Token(1), "g".into(), finished.collect());
        let records = world.machine.handle(on_day(day), event).records;
        assert_eq!((records.is_empty(), !world.machine.groups.is_empty()), (is_kept, is_kept));
    }
}

#[test]
fn unread_records_keep_a_group_for_a_limited_time() {
    let mut world = World::with(config());
    world.run("topics t:1");
    world.run("commit t-0");
    assert_eq!(clean_up(&mut world, 399), ["g"]);
    assert_eq!(clean_up(&mut world, 402), [""; 0]);
}

#[test]
fn the_longest_pause_ends_first_when_memory_is_short() {
    let config = config();
    let budget = Arc::clone(&config.budget);
    let mut world = World::with(config);
    world.run("topics t:1");
    world.run("commit t-0 group=a");
    let group_bytes = budget.usage().used;
    world.run("time 1000");
    world.run("commit t-0 group=b");
    budget.set_limit(12 * group_bytes);
    assert_eq!(clean_up(&mut world, 8), ["a", "b"]);
    let mut other = Charge::new(&budget, None);
    other.resize(Size::retained(2 * group_bytes));
    assert_eq!(clean_up(&mut world, 9), ["b"]);
}
