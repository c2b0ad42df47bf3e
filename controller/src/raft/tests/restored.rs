//! A voter that is restored from a backup rejoins, and the quorum loses nothing that was committed.

use super::members::{ready_leader, three_voters};
use super::world::QuorumSimulation;
use crate::raft::node::RaftNodeError;

/// Commits one entry on the leader.
fn commit(world: &mut QuorumSimulation) {
    let leader = ready_leader(world);
    let before = world.acknowledged.lock().len();
    world.command(leader);
    world.run_until("a commit", |world| world.acknowledged.lock().len() > before);
}

#[test]
fn the_leader_detects_a_restored_volume_snapshot() {
    let mut world = three_voters();
    let leader = ready_leader(&mut world);
    let follower = leader % 3 + 1;
    world.back_up(follower);
    (0..20).for_each(|_| commit(&mut world));
    world.run_until("equal logs", QuorumSimulation::has_converged);
    let term = world.node(leader).raw.raft.term;
    world.restore(follower, false);
    world.run_until("the follower has caught up", QuorumSimulation::has_converged);
    assert!(world.node(follower).was_restored());
    assert_eq!(world.node(leader).raw.raft.term, term, "recovery causes no election");
}

#[test]
fn a_voter_with_an_empty_store_and_its_old_directory_id_rejoins() {
    let mut world = three_voters();
    let follower = ready_leader(&mut world) % 3 + 1;
    world.kill(follower);
    world.erase_store(follower);
    world.start(follower, Vec::new());
    world.run_until("the follower has caught up", QuorumSimulation::has_converged);
    assert!(world.node(follower).was_restored());
}

/// Only the stopped leader has the last entry. The other two would form a majority without it.
#[test]
fn a_restored_voter_does_not_elect_a_leader_that_lacks_a_committed_entry() {
    let mut world = three_voters();
    let leader = ready_leader(&mut world);
    let restored = leader % 3 + 1;
    let lagging = (leader + 1) % 3 + 1;
    world.back_up(restored);
    world.kill(lagging);
    commit(&mut world);
    world.kill(leader);
    world.restore(restored, true);
    world.start(lagging, Vec::new());
    for _ in 0..1000 {
        world.step();
        assert_eq!(world.leader(), None);
    }
    world.start(leader, Vec::new());
    world.run_until("equal logs", QuorumSimulation::has_converged);
    assert_eq!(world.newest().configs.iter().count(), 1);
}

/// Nothing reveals a restored volume snapshot while the only other voter with the last entry is unreachable.
#[test]
fn a_voter_stops_if_the_quorum_has_lost_an_entry_that_it_has_committed() {
    let mut world = three_voters();
    let leader = ready_leader(&mut world);
    let restored = leader % 3 + 1;
    let lagging = (leader + 1) % 3 + 1;
    world.back_up(restored);
    world.kill(lagging);
    commit(&mut world);
    world.blocked =
        [(leader, restored), (restored, leader), (leader, lagging), (lagging, leader)].into();
    world.snapshot_bytes = u64::MAX;
    world.restore(restored, false);
    world.start(lagging, Vec::new());
    world.forget_history();
    world.run_until("another leader", |world| {
        !world.node(leader).is_ready() && world.leader().is_some()
    });
    (0..3).for_each(|_| commit(&mut world));
    world.blocked.clear();
    world.run_until("the former leader stops", |world| world.failed.contains_key(&leader));
    assert!(matches!(world.failed[&leader], RaftNodeError::Diverged));
}

#[test]
fn all_voters_can_be_restored_at_once() {
    let mut world = three_voters();
    commit(&mut world);
    world.run_until("equal logs", QuorumSimulation::has_converged);
    (1..=3).for_each(|node_id| world.back_up(node_id));
    (1..=3).for_each(|node_id| world.restore(node_id, true));
    commit(&mut world);
}

#[test]
fn a_rollback_survives_restarts_until_the_epochs_are_skipped() {
    let mut world = three_voters();
    commit(&mut world);
    world.run_until("equal logs", QuorumSimulation::has_converged);
    (1..=3).for_each(|node_id| world.back_up(node_id));
    (1..=3).for_each(|node_id| world.restore(node_id, true));
    commit(&mut world);
    let is_rolled_back_after_restart = |world: &mut QuorumSimulation, node_id| {
        world.kill(node_id);
        world.start(node_id, Vec::new());
        commit(world);
        world.run_until("equal logs", QuorumSimulation::has_converged);
        world.node(node_id).is_rolled_back()
    };
    assert!((1..=3).all(|node_id| is_rolled_back_after_restart(&mut world, node_id)));
    // Unlike a restored voter, a voter that has caught up does not wait for all others.
    (1..=3).for_each(|node_id| world.kill(node_id));
    (1..=2).for_each(|node_id| world.start(node_id, Vec::new()));
    commit(&mut world);
    world.start(3, Vec::new());
    (1..=3).for_each(|node_id| world.node(node_id).end_rollback().unwrap());
    assert!(!world.is_recovering());
    assert!(!is_rolled_back_after_restart(&mut world, 1));
}

#[test]
fn a_backup_of_the_only_voter_does_not_split_the_grown_cluster() {
    let mut world = QuorumSimulation::new(1);
    let first = world.add(1);
    world.start(1, vec![first]);
    commit(&mut world);
    world.back_up(1);
    world.kill(1);
    (2..=3).for_each(|node_id| _ = world.add(node_id));
    (1..=3).for_each(|node_id| world.start(node_id, Vec::new()));
    world.run_until("three voters", QuorumSimulation::has_converged);
    commit(&mut world);
    world.restore(1, true);
    world.run_until("equal logs", QuorumSimulation::has_converged);
    commit(&mut world);
}
