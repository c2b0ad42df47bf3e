//! Healing acts on new brokers, lost brokers and full disks, and on nothing else.

use broker_client::json_api::balancer::{AlertCode, BalancerRequest, Blocked, DrainOptions};

use super::world::{GIB, World};
use crate::usage::Space;

fn alerts(world: &mut World) -> Vec<AlertCode> {
    world.status().alerts.iter().map(|alert| alert.code).collect()
}

#[test]
fn a_new_broker_is_filled_once_after_the_delay() {
    let mut world = World::new(&[""; 3]);
    world.create("orders", 3, &[GIB; 12]);
    world.join(4, "");
    world.pass_minutes(4);
    assert_eq!(world.copied_bytes, 0);
    assert_eq!(
        world.status().notes,
        ["broker 4 is new; it gets its share of the replicas in 2 min"]
    );
    world.pass_minutes(2);
    assert_eq!([1, 2, 3, 4].map(|id| world.count(id)), [9; 4]);
    let leads = |id| world.replicas("orders").iter().filter(|replicas| replicas[0] == id).count();
    assert_eq!([1, 2, 3, 4].map(leads), [3; 4]);

    let reports = world.sized_reports;
    world.pass_minutes(60);
    assert_eq!((world.copied_bytes, world.sized_reports), (9 * GIB, reports), "an idle hour");
}

#[test]
fn a_lost_broker_is_replaced_and_refilled_when_it_returns() {
    let mut world = World::new(&[""; 4]);
    world.create("orders", 3, &[GIB; 12]);
    let lost = world.count(4) as u64;
    world.stop(4);
    world.pass_minutes(29);
    assert_eq!(world.copied_bytes, 0);
    world.pass_minutes(2);
    assert_eq!((world.count(4), world.copied_bytes), (0, lost * GIB));
    assert!(world.partitions().all(|(_, state)| state.isr.len() == 3));
    world.pass_minutes(10);
    world.start(4);
    world.pass_minutes(6);
    assert_eq!(world.count(4), 9);
}

#[test]
fn partitions_with_the_fewest_replicas_heal_first_and_survive_a_failover() {
    let mut world = World::new(&[""; 4]);
    world.config.moves_per_broker = 1;
    world.create_on("a-three", &[1, 2, 4], &[GIB]);
    world.create_on("b-two", &[1, 4], &[GIB]);
    world.stuck.extend([2, 3]);
    world.stop(4);
    while world.partitions().all(|(_, state)| !state.is_reassigning()) {
        world.tick(1_000);
    }
    assert_eq!((world.replicas("a-three")[0].len(), world.replicas("b-two")[0].len()), (3, 3));
    world.fail_over();
    world.stuck.clear();
    world.finish_moves();
    assert_eq!(world.count(4), 0);
}

#[test]
fn restarts_and_outages_move_nothing() {
    let mut world = World::new(&["a", "a", "b", "b", "c", "c", "c", "d"]);
    world.create("orders", 3, &[GIB; 8]);
    for id in 1..=8 {
        world.stop(id);
        world.pass_minutes(10);
        assert_eq!(alerts(&mut world), []);
        world.start(id);
    }
    // A whole rack, and then a third of the brokers.
    for offline in [&[1, 2][..], &[1, 3, 5]] {
        offline.iter().for_each(|id| world.stop(*id));
        world.pass_minutes(40);
        assert_eq!(alerts(&mut world), [AlertCode::Outage]);
        for id in offline {
            world.start(*id);
            world.pass_minutes(1);
        }
        assert_eq!(alerts(&mut world), []);
    }
    assert_eq!(world.copied_bytes, 0);
}

#[test]
fn healing_never_lowers_the_replication_factor_and_can_be_turned_off() {
    let mut world = World::new(&[""; 4]);
    world.create_on("everywhere", &[1, 2, 3, 4], &[GIB]);
    world.create_on("pair", &[1, 4], &[GIB]);
    world.config.heals = false;
    world.stop(4);
    world.pass_minutes(40);
    assert_eq!(world.count(4), 2);
    world.config.heals = true;
    world.finish_moves();
    assert_eq!((world.count(4), world.blocked()), (1, vec![Blocked::TooFewBrokers]));
}

#[test]
fn rack_diversity_is_repaired_when_capacity_returns() {
    let mut world = World::new(&["a", "a", "b", "b", "c", "c"]);
    world.create("orders", 3, &[GIB; 6]);
    let spans = |world: &World, racks| {
        world.partitions().all(|(_, state)| world.rack_count(state) == racks)
    };
    world.drain(5);
    world.drain(6);
    assert_eq!(world.finish_moves().blocked, 6);
    assert_eq!(world.blocked(), [Blocked::NoEligibleRack; 6]);
    world.join(7, "c");
    world.join(8, "c");
    world.finish_moves();
    assert!(spans(&world, 3) && world.count(5) + world.count(6) == 0);

    let options = DrainOptions { allow_fewer_racks: true, ..Default::default() };
    for broker in [7, 8] {
        world.request(&BalancerRequest::StartDrain { broker, options }).unwrap();
    }
    world.pass_minutes(11);
    assert!(spans(&world, 2));
    world.join(9, "d");
    world.pass_minutes(6);
    assert!(spans(&world, 3));
}

#[test]
fn a_full_disk_is_relieved_with_hysteresis() {
    let mut world = World::new(&[""; 3]);
    world.create("orders", 1, &[2 * GIB; 30]);
    let set_usage = |world: &mut World, id, percent: u64| {
        let used = (percent - 2 * world.count(id) as u64) * GIB;
        world.disks.insert(id, Space { total: 100 * GIB, used });
    };
    // Brokers that share a disk are equally full.
    (1..=3).for_each(|id| set_usage(&mut world, id, 90));
    world.pass_minutes(30);
    assert_eq!((world.sized_reports, alerts(&mut world)), (0, vec![AlertCode::DiskFull]));

    [(1, 79), (2, 65), (3, 30)]
        .into_iter()
        .for_each(|(id, percent)| set_usage(&mut world, id, percent));
    world.pass_minutes(30);
    assert_eq!(world.copied_bytes, 0);
    world.config.disk_percent = 78;
    world.pass_minutes(60);
    assert_eq!(world.copied_bytes, 10 * GIB, "from 79 % to just above 68 %, and never again");
    assert!(world.percent(2) <= 68.0 && alerts(&mut world).is_empty());
}

#[test]
fn replicas_that_a_full_disk_keeps_out_of_the_isr_are_moved() {
    let mut world = World::new(&[""; 4]);
    world.create("orders", 3, &[2 * GIB; 24]);
    let used = (100 - 2 * world.count(1) as u64) * GIB;
    world.disks.insert(1, Space { total: 100 * GIB, used });
    world.stuck.extend([1]);
    world.stop(1);
    world.start(1);
    world.pass_minutes(5);
    assert!(world.percent(1) <= 70.0, "{} % of the disk is used", world.percent(1));
}

#[test]
fn manual_and_excluded_topics_stay() {
    let mut world = World::new(&[""; 3]);
    world.config.excluded_topics = vec!["logs.*".to_owned()];
    world.create_on("assigned", &[1, 2], &[GIB; 8]);
    for topic in ["logs.web", "orders", "reassigned"] {
        world.create(topic, 2, &[GIB; 8]);
    }
    world.reassign("reassigned", &[3, 1]);
    world.finish_moves();
    let fixed =
        |world: &World| ["assigned", "logs.web", "reassigned"].map(|topic| world.replicas(topic));
    let before = fixed(&world);
    world.join(4, "");
    world.fail_over();
    world.pass_minutes(55);
    assert_eq!(world.count(4), 0, "another tool was active less than an hour ago");
    world.pass_minutes(10);
    assert!(world.count(4) >= 4);
    assert_eq!(fixed(&world), before);

    // Only the excluded topic keeps its replicas on a lost broker, and a drain moves those too.
    world.stop(1);
    world.pass_minutes(31);
    assert_eq!(world.count(1), before[1].iter().filter(|replicas| replicas.contains(&1)).count());
    world.drain(1);
    world.finish_moves();
    assert_eq!(world.count(1), 0);
}

#[test]
fn a_fill_includes_partitions_that_have_just_moved_or_are_still_moving() {
    let mut world = World::new(&["a", "b", "c", "a"]);
    world.config.fill_delay_ms = 0;
    world.create("orders", 3, &[GIB; 12]);
    let options = DrainOptions { allow_fewer_racks: true, ..Default::default() };
    world.request(&BalancerRequest::StartDrain { broker: 3, options }).unwrap();
    world.finish_moves();
    assert!(world.partitions().all(|(_, state)| world.rack_count(state) == 2));
    world.join(5, "c");
    world.pass_minutes(2);
    assert!(world.partitions().all(|(_, state)| world.rack_count(state) == 3));

    let mut world = World::new(&[""; 3]);
    world.config.fill_delay_ms = 0;
    world.create("orders", 3, &[GIB; 20]);
    world.join(4, "");
    while world.image.balancer.moves.is_empty() {
        world.tick(1_000);
    }
    world.join(5, "");
    world.pass_minutes(3);
    assert_eq!(world.count(5), 12);
}

#[test]
fn a_blocked_request_does_not_prevent_the_replacement_of_a_lost_replica() {
    let mut world = World::new(&[""; 5]);
    world.create_on("orders", &[1, 2, 3], &[GIB]);
    world.disks.insert(5, Space { total: 100 * GIB, used: 85 * GIB });
    world.assign("orders", &[1, 2, 5]);
    world.stop(2);
    world.pass_minutes(29);
    assert_eq!(world.blocked(), [Blocked::NoDiskSpace { broker: 5, limit_percent: 85 }]);
    world.pass_minutes(2);
    assert_eq!(world.replicas("orders"), [[1, 3, 4]]);
}

#[test]
fn a_stalled_move_off_a_broker_does_not_prevent_disk_relief() {
    let mut world = World::new(&[""; 3]);
    world.create_on("stalled", &[1], &[GIB]);
    world.create("orders", 1, &[GIB; 30]);
    world.assign("stalled", &[3]);
    world.stuck.insert(3);
    world.pass_minutes(2);
    assert_eq!(world.blocked(), [Blocked::NotCatchingUp { broker: 3 }]);
    world.disks.insert(1, Space { total: 100 * GIB, used: 72 * GIB });
    world.pass_minutes(2);
    assert!(world.percent(1) <= 80.0, "{}", world.percent(1));
}

#[test]
fn disk_relief_ends_when_the_disk_has_recovered() {
    let mut world = World::new(&[""; 3]);
    world.create("orders", 1, &[GIB; 30]);
    world.request(&BalancerRequest::SetPaused(true)).unwrap();
    let mut queued_at = |percent: u64| {
        world.disks.insert(1, Space { total: 100 * GIB, used: (percent - 10) * GIB });
        world.pass_minutes(2);
        world.image.balancer.moves.len()
    };
    assert_eq!([queued_at(85), queued_at(75), queued_at(70)], [10, 10, 0]);
}
