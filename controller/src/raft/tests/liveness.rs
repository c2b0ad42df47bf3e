//! Tests that the leader fences unresponsive brokers.

use protocol_codec::BrokerId;

use super::world::QuorumSimulation;
use crate::command::{AnyCommand, BrokerHeartbeat, BrokerIntent, LinkReport};
use crate::testing::broker_registration;

/// Returns a cluster of three voters whose brokers are unfenced.
fn serving() -> QuorumSimulation {
    let mut world = QuorumSimulation::new(1);
    let voters = (1..=3).map(|node_id| world.add(node_id)).collect();
    world.start(1, voters);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
    world.run_until("three voters", QuorumSimulation::has_converged);
    for broker_id in 1..=3 {
        submit(&mut world, AnyCommand::RegisterBroker(broker_registration(broker_id)));
    }
    world.run_until("three brokers", |world| world.newest().brokers.iter().count() == 3);
    heartbeats(&mut world, &[1, 2, 3]);
    world.run_until("all serve", |world| unfenced(world) == [1, 2, 3]);
    world
}

fn submit(world: &mut QuorumSimulation, command: AnyCommand) {
    world.run_until("a leader", |world| world.leader().is_some());
    let leader = world.leader().unwrap();
    world.node(leader).submit(0, 0, command, Box::new(|_| {}));
}

fn heartbeats(world: &mut QuorumSimulation, brokers: &[i32]) {
    for broker_id in brokers {
        heartbeat(world, *broker_id, u64::MAX);
    }
}

/// Sends a heartbeat from a broker that has applied the metadata up to `applied`.
fn heartbeat(world: &mut QuorumSimulation, broker_id: i32, applied: u64) {
    let broker_id = BrokerId(broker_id);
    let broker_epoch = world.newest().brokers.get(broker_id).unwrap().epoch;
    let heartbeat = AnyCommand::BrokerHeartbeat(BrokerHeartbeat {
        broker_id,
        broker_epoch,
        applied,
        intent: BrokerIntent::Serve,
        offline_dirs: Vec::new(),
        full_dirs: Vec::new(),
        hung_dirs: Vec::new(),
        dir_stalls_ms: Vec::new(),
        is_cordoned: false,
        links: LinkReport::default(),
    });
    submit(world, heartbeat);
}

fn unfenced(world: &QuorumSimulation) -> Vec<i32> {
    world.newest().brokers.unfenced().map(|broker| broker.id.0).collect()
}

/// Runs for `ticks` ticks while these brokers send heartbeats.
fn run_with_heartbeats(world: &mut QuorumSimulation, ticks: u64, brokers: &[i32]) {
    for tick in 0..ticks {
        if tick.is_multiple_of(20) {
            heartbeats(world, brokers);
        }
        (0..4).for_each(|_| world.step());
    }
}

#[test]
fn broker_is_fenced_after_its_session_timeout() {
    let mut world = serving();
    run_with_heartbeats(&mut world, 80, &[1, 3]);
    assert_eq!(unfenced(&world), [1, 2, 3]);
    run_with_heartbeats(&mut world, 20, &[1, 3]);
    assert_eq!(unfenced(&world), [1, 3]);
}

/// The lost node is the leader, so the new leader must not grant it a full session.
#[test]
fn disconnected_node_is_fenced_immediately() {
    let mut world = serving();
    for _ in 0..3 {
        let victim = world.leader().unwrap();
        let survivors: Vec<i32> = (1..=3).filter(|id| *id != victim).collect();
        world.kill(victim);
        // Its in-flight messages arrive before the disconnect is noticed.
        (0..4).for_each(|_| world.step());
        for survivor in &survivors {
            world.node(*survivor).peer_lost(0, BrokerId(victim)).unwrap();
        }
        run_with_heartbeats(&mut world, 15, &survivors);
        assert_eq!(unfenced(&world), survivors);
        world.start(victim, Vec::new());
        world.run_until("three voters", QuorumSimulation::has_converged);
        heartbeats(&mut world, &[1, 2, 3]);
        world.run_until("all serve", |world| unfenced(world) == [1, 2, 3]);
    }
}

/// After a lost connection, a new heartbeat proves that the broker is alive. One sent before the fencing does not.
#[test]
fn only_a_heartbeat_after_fencing_unfences() {
    let mut world = serving();
    let leader = world.leader().unwrap();
    let other = leader % 3 + 1;
    let before = world.newest().last_applied.index;
    world.node(leader).peer_lost(0, BrokerId(other)).unwrap();
    heartbeat(&mut world, other, before);
    (0..20).for_each(|_| world.step());
    assert!(!unfenced(&world).contains(&other));
    run_with_heartbeats(&mut world, 100, &[1, 2, 3]);
    assert_eq!(unfenced(&world), [1, 2, 3]);
}

/// Followers exchange no messages, so only the reconnection shows that a peer is back. The new leader must not need a
/// response from that peer first.
#[test]
fn a_new_leader_does_not_fence_a_node_that_restarted_long_ago() {
    let mut world = serving();
    let leader = world.leader().unwrap();
    let first = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    world.blocked = [(first, other), (other, first)].into();
    for (from, to) in [(first, other), (other, first)] {
        world.node(from).peer_lost(0, BrokerId(to)).unwrap();
        world.node(from).peer_reconnected(BrokerId(to));
    }
    run_with_heartbeats(&mut world, 20, &[1, 2, 3]);
    assert!(world.node(leader).transfer_leadership());
    world.run_until("a new leader", |world| world.leader().is_some_and(|new| new != leader));
    (0..12).for_each(|_| world.step());
    assert_eq!(unfenced(&world), [1, 2, 3]);
}

#[test]
fn leadership_transfer_takes_a_few_messages() {
    let mut world = serving();
    let old = world.leader().unwrap();
    assert!(world.node(old).transfer_leadership());
    (0..12).for_each(|_| world.step());
    assert!(world.leader().is_some_and(|leader| leader != old));
}

/// The node restarts with an empty disk so quickly that no disconnect is noticed.
#[test]
fn broker_is_fenced_when_its_node_returns_wiped() {
    let mut world = serving();
    let wiped = world.leader().unwrap() % 3 + 1;
    let others: Vec<i32> = (1..=3).filter(|id| *id != wiped).collect();
    world.kill(wiped);
    world.add(wiped);
    world.start(wiped, Vec::new());
    run_with_heartbeats(&mut world, 25, &others);
    assert_eq!(unfenced(&world), others);
}
