//! Moves run a few at a time, state why they are blocked, and react to failures and to other tools.

use broker_client::json_api::balancer::{
    Assignment, BalancerRequest, Blocked, MoveReason, PlanGoal,
};
use protocol_codec::BrokerId;

use super::world::{GIB, World};
use crate::usage::Space;

fn adding_to(world: &World, broker: i32) -> usize {
    world
        .partitions()
        .filter(|(_, state)| state.adding_replicas.contains(&BrokerId(broker)))
        .count()
}

fn tick_times(world: &mut World, times: usize) {
    (0..times).for_each(|_| world.tick(1_000));
}

#[test]
fn concurrency_is_limited_per_broker() {
    let mut world = World::new(&[""; 5]);
    world.config.moves_per_broker = 2;
    world.stuck.extend([4, 5]);
    for leader in 1..=3 {
        world.create_on(&format!("t{leader}"), &[leader], &[GIB; 6]);
    }
    let plan = world.preview(PlanGoal::Spread([4, 5].into()), None).unwrap();
    world.submit(&plan);
    tick_times(&mut world, 5);
    assert_eq!([4, 5].map(|id| adding_to(&world, id)), [2, 2]);
    let copies = |topic| world.replicas(topic).iter().filter(|replicas| replicas.len() > 1).count();
    assert!(["t1", "t2", "t3"].into_iter().all(|topic| copies(topic) <= 2));
    let status = world.status();
    assert_eq!((status.running, status.queued, status.remaining_bytes), (4, 14, 18 * GIB));

    world.copied_percent = 50;
    tick_times(&mut world, 2);
    let status = world.status();
    assert_eq!((status.moves[0].remaining_bytes, status.remaining_bytes), (GIB / 2, 16 * GIB));
    assert!(
        status.moves[0].remaining_ms.is_some()
            && status.remaining_ms > status.moves[0].remaining_ms
    );
}

#[test]
fn a_move_of_all_replicas_proceeds_in_steps_that_keep_the_racks() {
    let mut world = World::new(&["a", "b", "c", "c", "a", "b"]);
    world.create_on("orders", &[1, 2, 3], &[GIB]);
    world.assign("orders", &[4, 5, 6]);
    for _ in 0..10 {
        world.tick(1_000);
        let (_, state) = world.partitions().next().unwrap();
        assert!(state.isr.len() >= 3 && world.rack_count(state) == 3, "{state:?}");
    }
    assert_eq!((world.replicas("orders"), world.copied_bytes), (vec![vec![4, 5, 6]], 3 * GIB));
    assert!(world.image.balancer.moves.is_empty());
}

#[test]
fn each_cause_has_its_own_reason_and_blocks_no_other_move() {
    let mut world = World::new(&[""; 8]);
    world.config.moves_per_broker = 1;
    for (topic, from) in [("a", 1), ("b", 1), ("c", 1), ("d", 1), ("e", 7), ("f", 1), ("g", 1)] {
        world.create_on(topic, &[from], &[GIB]);
    }
    world.disks.insert(2, Space { total: 100 * GIB, used: 85 * GIB });
    world.cordoned.insert(3);
    world.mute.insert(4);
    world.stuck.insert(6);
    for (topic, to) in [("a", 2), ("b", 3), ("c", 4), ("d", 5), ("e", 8), ("f", 6), ("g", 8)] {
        world.assign(topic, &[to]);
    }
    world.stop(5);
    world.stop(7);
    world.pass_minutes(2);
    let expected = [
        Blocked::NotCatchingUp { broker: 6 },
        Blocked::NoDiskSpace { broker: 2, limit_percent: 85 },
        Blocked::Cordoned { broker: 3 },
        Blocked::NoStatistics { broker: 4 },
        Blocked::BrokerOffline { broker: 5 },
        Blocked::NoLeader,
    ];
    assert_eq!(world.blocked(), expected);
    assert_eq!(world.replicas("g"), [[8]]);
}

#[test]
fn a_drain_is_replanned_when_its_destination_dies_or_fills() {
    let mut world = World::new(&[""; 5]);
    world.create_on("orders", &[1, 2], &[GIB]);
    world.stuck.extend([3, 4, 5]);
    world.drain(2);
    tick_times(&mut world, 5);
    assert_eq!(adding_to(&world, 3), 1);
    world.stop(3);
    tick_times(&mut world, 5);
    assert_eq!(world.blocked(), [Blocked::BrokerOffline { broker: 3 }]);
    tick_times(&mut world, 70);
    assert_eq!(adding_to(&world, 4), 1);

    // The partition has grown, so the disk would exceed the limit before the copy is complete.
    world.disks.insert(4, Space { total: 100 * GIB, used: 80 * GIB });
    world.sizes.values_mut().for_each(|size| *size = 6 * GIB);
    tick_times(&mut world, 6);
    assert_eq!((adding_to(&world, 4), adding_to(&world, 5)), (0, 1));

    assert_eq!(world.request(&BalancerRequest::Cancel { partitions: None }).unwrap(), "0");
    assert_eq!(world.request(&BalancerRequest::CancelDrain { broker: 2 }).unwrap(), "true");
    assert!(world.finish_moves().is_idle());
    assert_eq!(world.replicas("orders"), [[1, 2]]);
}

#[test]
fn only_repairs_start_while_an_isr_shrinks_and_nothing_while_paused() {
    let mut world = World::new(&[""; 5]);
    for (topic, replicas) in [("busy", [1, 2]), ("drained", [1, 3]), ("repaired", [1, 4])] {
        world.create_on(topic, &replicas, &[GIB]);
    }
    world.request(&BalancerRequest::SetPaused(true)).unwrap();
    world.stop(4);
    world.drain(3);
    world.drain(4);
    world.finish_moves();
    assert_eq!(world.blocked(), [Blocked::Paused; 2]);

    let (busy, _) = world.partitions().next().unwrap();
    world.set_isr(busy, &[BrokerId(1)]);
    world.request(&BalancerRequest::SetPaused(false)).unwrap();
    world.finish_moves();
    assert_eq!((world.count(4), world.blocked()), (0, vec![Blocked::IsrShrinking]));
    world.pass_minutes(1);
    assert_eq!(world.count(3), 0);
}

#[test]
fn reassignments_of_other_tools_are_cancelled_only_by_an_operator() {
    let mut world = World::new(&[""; 4]);
    world.create_on("orders", &[1, 2], &[GIB]);
    world.stuck.extend([3, 4]);
    world.assign("orders", &[1, 4]);
    tick_times(&mut world, 5);
    // The tool takes over, and its destination then starts to drain.
    world.reassign("orders", &[1, 3]);
    world.drain(3);
    world.pass_minutes(40);
    let status = world.status();
    let entry = &status.moves[0];
    assert_eq!(
        (entry.reason, entry.blocked),
        (MoveReason::External, Some(Blocked::ExternalReassignment))
    );
    assert_eq!((adding_to(&world, 3), status.drains[0].blocked), (1, 1));
    assert_eq!(world.request(&BalancerRequest::Cancel { partitions: None }).unwrap(), "1");
    assert_eq!(world.replicas("orders"), [[1, 2]]);
}

#[test]
fn stalled_moves_and_other_tools_leave_the_leader_free_for_other_moves() {
    let mut world = World::new(&[""; 3]);
    world.config.moves_per_broker = 1;
    world.stuck.insert(2);
    for topic in ["a", "b", "c", "d", "external"] {
        world.create_on(topic, &[1], &[GIB]);
    }
    world.reassign("external", &[2]);
    world.assign("c", &[3]);
    tick_times(&mut world, 10);
    assert_eq!(world.replicas("c"), [[3]]);

    world.assign("a", &[2]);
    world.assign("b", &[2]);
    world.pass_minutes(3);
    assert_eq!(world.blocked(), [Blocked::NotCatchingUp { broker: 2 }; 3]);
    world.assign("d", &[3]);
    tick_times(&mut world, 10);
    assert_eq!(world.replicas("d"), [[3]]);
}

#[test]
fn a_plan_leaves_the_reassignments_of_other_tools_alone() {
    let mut world = World::new(&[""; 3]);
    world.stuck.insert(2);
    world.create_on("external", &[1], &[0]);
    world.create_on("orders", &[2], &[GIB]);
    world.reassign("external", &[2]);
    let plan = world.preview(PlanGoal::Spread([1, 2, 3].into()), None).unwrap();
    assert!(plan.blocked.is_empty() && plan.moves.iter().all(|entry| entry.topic == "orders"));
    let plan = world.preview(PlanGoal::Drain([2].into()), None).unwrap();
    assert_eq!((plan.moves.len(), plan.blocked[0].blocked), (1, Blocked::ExternalReassignment));
}

#[test]
fn a_plan_is_rejected_if_another_tool_has_started_since_its_preview() {
    let mut world = World::new(&[""; 3]);
    world.stuck.insert(2);
    world.create_on("external", &[1], &[GIB]);
    world.create_on("orders", &[1], &[GIB]);
    let assign = |topic: &str| Assignment { topic: topic.into(), partition: 0, replicas: vec![3] };
    let moves = vec![assign("orders"), assign("external")];
    assert_eq!(world.preview(PlanGoal::Assign(moves.clone()), None).unwrap().moves.len(), 2);
    world.reassign("external", &[2]);
    let submit = BalancerRequest::Submit { moves: moves.clone(), is_manual: None };
    let error = world.request(&submit).unwrap_err().to_string();
    assert!(error.contains("another tool has started to reassign external-0"), "{error}");
    assert!(world.image.balancer.moves.is_empty());

    let plan = world.preview(PlanGoal::Assign(moves), None).unwrap();
    assert_eq!((plan.moves.len(), plan.blocked[0].blocked), (1, Blocked::ExternalReassignment));
}

#[test]
fn a_drain_is_redirected_when_an_online_destination_copies_nothing() {
    let mut world = World::new(&[""; 4]);
    world.create_on("orders", &[1, 2], &[GIB]);
    world.stuck.insert(3);
    world.drain(2);
    // The partition grows faster than the copy, which continues nevertheless.
    world.copied_percent = 10;
    for size in 1..=4 {
        world.sizes.values_mut().for_each(|bytes| *bytes = size * GIB);
        world.pass_minutes(5);
    }
    assert_eq!(world.blocked(), [Blocked::NotCatchingUp { broker: 3 }]);
    world.pass_minutes(6);
    assert_eq!(world.replicas("orders"), [[1, 4]]);
}

#[test]
fn a_move_keeps_the_second_copy_until_an_offline_replica_returns_or_is_replaced() {
    for returns in [true, false] {
        let mut world = World::new(&[""; 4]);
        world.create_on("orders", &[1, 2], &[GIB]);
        world.assign("orders", &[3, 2]);
        world.stop(2);
        world.pass_minutes(3);
        assert_eq!(world.replicas("orders"), [[3, 2, 1]]);
        assert_eq!(world.blocked(), [Blocked::BrokerOffline { broker: 2 }]);
        if returns {
            world.start(2);
        } else {
            world.drain(1);
            world.drain(2);
        }
        world.pass_minutes(2);
        let expected = if returns { [0, 1, 1, 0] } else { [0, 0, 1, 1] };
        assert_eq!([1, 2, 3, 4].map(|id| world.count(id)), expected);
    }
}
