//! Tests quorum membership changes: growing a cluster, removing voters and replacing a lost disk.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol_codec::messages::quorum_messages::RaftMessage;
use protocol_codec::{BrokerId, ErrorCode, Uuid};
use raft::eraftpb::MessageType;

use super::world::QuorumSimulation;
use crate::command::{AnyCommand, AnyOutcome};
use crate::image::voters::Voter;
use crate::membership::VoterChange;
use crate::raft::node::RaftNodeError;

/// Returns a cluster of three new nodes, bootstrapped by node 1.
pub(super) fn three_voters() -> QuorumSimulation {
    let mut world = QuorumSimulation::new(1);
    let voters = (1..=3).map(|node_id| world.add(node_id)).collect();
    world.start(1, voters);
    for node_id in 2..=3 {
        world.start(node_id, Vec::new());
    }
    world.run_until("three voters", QuorumSimulation::has_converged);
    world
}

pub(super) fn ready_leader(world: &mut QuorumSimulation) -> i32 {
    world.run_until("a leader", |world| world.leader().is_some());
    world.leader().unwrap()
}

#[test]
fn bootstrap_node_replicates_to_the_others() {
    let mut world = three_voters();
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.acknowledged.lock().len() == 1);
}

#[test]
fn a_single_node_grows_to_three() {
    let mut world = QuorumSimulation::new(1);
    let first = world.add(1);
    world.start(1, vec![first]);
    world.step();
    for _ in 0..20 {
        world.command(1);
        world.step();
    }
    world.add(2);
    world.add(3);
    world.kill(1);
    world.start(1, Vec::new());
    world.start(2, Vec::new());
    for _ in 0..200 {
        world.step();
    }
    assert_eq!(world.newest().voters.voters, [first], "two voters would reduce availability");
    world.start(3, Vec::new());
    world.run_until("three voters", QuorumSimulation::has_converged);
    assert_eq!(world.acknowledged.lock().len(), 20);
}

/// Until it knows which entries are committed, its log could suggest that it is still the sole voter.
#[test]
fn former_sole_voter_does_not_lead_alone_after_restart() {
    let mut world = QuorumSimulation::new(1);
    world.snapshot_bytes = u64::MAX;
    let first = world.add(1);
    world.add(2);
    world.add(3);
    world.start(1, vec![first]);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
    world.run_until("three voters", QuorumSimulation::has_converged);
    world.kill(1);
    ready_leader(&mut world);
    world.blocked = [(1, 2), (1, 3), (2, 1), (3, 1)].into();
    world.start(1, Vec::new());
    for _ in 0..500 {
        world.step();
        assert!(!world.node(1).is_ready(), "node 1 must not lead alone");
    }
    world.blocked.clear();
    world.run_until("three voters", QuorumSimulation::has_converged);
}

/// Wipes each node in turn, including the leader. Raft would panic on a node that returned with its old ID, because the
/// leader remembers that node's log position.
#[test]
fn wiped_node_rejoins_as_a_new_member() {
    let mut world = three_voters();
    for node_id in [1, 2, 3, 1, 2, 3] {
        ready_leader(&mut world);
        world.kill(node_id);
        world.add(node_id);
        world.start(node_id, Vec::new());
        world.run_until("three voters", QuorumSimulation::has_converged);
    }
}

#[test]
fn removed_leader_transfers_leadership_first() {
    let mut world = three_voters();
    let old = ready_leader(&mut world);
    let voter = world.machines[&old].voter;
    let outcome: Arc<Mutex<Option<_>>> = Arc::default();
    while outcome.lock().is_none() {
        let leader = ready_leader(&mut world);
        let reply = outcome.clone();
        let remove = AnyCommand::VoterChange(VoterChange::Remove(voter));
        let done = Arc::new(Mutex::new(false));
        let is_done = done.clone();
        world.node(leader).submit(
            0,
            0,
            remove,
            Box::new(move |result| {
                *reply.lock() = result.ok();
                *is_done.lock() = true;
            }),
        );
        world.run_until("a reply", |_| *done.lock());
    }
    assert_eq!(*outcome.lock(), Some(AnyOutcome::VoterChange(Ok(()))));
    assert!(!world.newest().voters.is_member(&voter));
    assert_ne!(ready_leader(&mut world), old);
}

type OutcomeSlot = Arc<Mutex<Option<AnyOutcome>>>;

fn change(world: &mut QuorumSimulation, change: VoterChange) -> OutcomeSlot {
    let leader = ready_leader(world);
    let outcome = OutcomeSlot::default();
    let reply = outcome.clone();
    let reply = Box::new(move |result: Result<_, _>| *reply.lock() = result.ok());
    world.node(leader).submit(0, 0, AnyCommand::VoterChange(change), reply);
    outcome
}

/// Raft silently turns a change into an empty entry if another change is in progress.
#[test]
fn concurrent_voter_changes_all_complete() {
    let mut world = three_voters();
    let new: Vec<_> = (4..=5).map(|node_id| world.add(node_id)).collect();
    world.start(4, Vec::new());
    world.start(5, Vec::new());
    let outcomes: Vec<_> =
        new.iter().map(|voter| change(&mut world, VoterChange::Add(*voter))).collect();
    world.run_until("all replies", |_| outcomes.iter().all(|outcome| outcome.lock().is_some()));
    for (outcome, voter) in outcomes.iter().zip(&new) {
        assert_eq!(*outcome.lock(), Some(AnyOutcome::VoterChange(Ok(()))));
        assert!(world.newest().voters.voters.contains(voter));
    }
}

#[test]
fn next_leader_completes_a_joint_change() {
    let mut world = three_voters();
    let fourth = world.add(4);
    world.start(4, Vec::new());
    change(&mut world, VoterChange::Add(fourth));
    world.run_until("a joint change", |world| !world.newest().voters.outgoing.is_empty());
    let leader = ready_leader(&mut world);
    world.kill(leader);
    world
        .run_until("the end of joint consensus", |world| world.newest().voters.outgoing.is_empty());
    world.start(leader, Vec::new());
    world.run_until("four voters", QuorumSimulation::has_converged);
}

/// The outgoing voter has the longest log, so it is elected, and commits the entry that removes it.
#[test]
fn voter_that_is_elected_during_its_removal_transfers_leadership() {
    let mut world = three_voters();
    let first = ready_leader(&mut world);
    let removed = first % 3 + 1;
    let third = removed % 3 + 1;
    let voter = world.machines[&removed].voter;
    change(&mut world, VoterChange::Remove(voter));
    world.run_until("a joint change", |world| !world.newest().voters.outgoing.is_empty());
    world.blocked = [(first, third)].into();
    let last_index = world.node(first).raw.raft.raft_log.last_index();
    world.run_until("the last entry of the change", |world| {
        world.node(removed).raw.raft.raft_log.last_index() == last_index
    });
    // Only the outgoing voter can reach a majority of both sets.
    world.start(first, Vec::new());
    world.blocked.insert((third, first));
    world.run_until("the removal", |world| !world.newest().voters.is_member(&voter));
    assert_eq!(world.leader(), Some(removed));

    world.blocked.clear();
    world.run_until("another leader", |world| world.leader().is_some_and(|id| id != removed));
    world.run_until("the node is a learner", |world| world.newest().voters.learners == [voter]);
}

/// Running both at once would add and remove the vote in alternating entries forever.
#[test]
fn removal_is_rejected_during_a_pending_add() {
    let mut world = three_voters();
    let fourth = world.add(4);
    world.start(4, Vec::new());
    let added = change(&mut world, VoterChange::Add(fourth));
    world.run_until("a joint change", |world| !world.newest().voters.outgoing.is_empty());
    // Delay the commit of new entries.
    let leader = ready_leader(&mut world);
    world.blocked = (1..=4).map(|other| (other, leader)).collect();
    let removed = change(&mut world, VoterChange::Remove(fourth));
    world.step();
    world.blocked.clear();
    world.run_until("both replies", |_| added.lock().is_some() && removed.lock().is_some());
    assert_eq!(*added.lock(), Some(AnyOutcome::VoterChange(Ok(()))));
    let Some(AnyOutcome::VoterChange(Err(error))) = removed.lock().take() else { panic!() };
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    world.run_until("four voters", QuorumSimulation::has_converged);
}

/// The removed node is in every configuration and keeps requesting to join.
#[test]
fn removed_voter_stays_a_learner_until_added() {
    let mut world = three_voters();
    let removed_id = ready_leader(&mut world) % 3 + 1;
    let voter = world.machines[&removed_id].voter;
    let is_learner = move |world: &mut QuorumSimulation| {
        let newest = world.newest();
        newest.voters.learners == [world.machines[&removed_id].voter]
            && world.node(removed_id).image().last_applied == newest.last_applied
    };
    let removed = change(&mut world, VoterChange::Remove(voter));
    world.run_until("the node is a learner", is_learner);
    assert_eq!(*removed.lock(), Some(AnyOutcome::VoterChange(Ok(()))));

    world.kill(removed_id);
    world.start(removed_id, Vec::new());
    (0..400).for_each(|_| world.step());
    assert!(is_learner(&mut world), "after a restart");
    world.kill(removed_id);
    let new = world.add(removed_id);
    world.start(removed_id, Vec::new());
    world.run_until("the node is a learner with a new disk", is_learner);

    change(&mut world, VoterChange::Add(new));
    world.run_until("three voters", QuorumSimulation::has_converged);
}

/// The request times out and leaves no state that could take effect later.
#[test]
fn adding_an_absent_voter_times_out() {
    let mut world = three_voters();
    let absent = Voter { node_id: BrokerId(9), directory_id: Uuid::from_bytes([99; 16]) };
    let outcome = change(&mut world, VoterChange::Add(absent));
    world.run_until("a reply", |_| outcome.lock().is_some());
    let Some(AnyOutcome::VoterChange(Err(error))) = outcome.lock().take() else { panic!() };
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    assert_eq!(world.newest().controllers.get(BrokerId(9)), None);
}

/// A sole voter ticks only while it has timed work.
#[test]
fn voter_change_times_out_on_a_sole_voter() {
    let mut world = QuorumSimulation::new(1);
    let first = world.add(1);
    world.start(1, vec![first]);
    world.step();
    assert!(!world.node(1).needs_ticks());
    let absent = Voter { node_id: BrokerId(9), directory_id: Uuid::from_bytes([99; 16]) };
    let outcome = change(&mut world, VoterChange::Add(absent));
    assert!(world.node(1).needs_ticks());
    world.run_until("a reply", |_| outcome.lock().is_some());
    assert!(!world.node(1).needs_ticks());
}

/// Otherwise it would be listed as an observer forever.
#[test]
fn unresponsive_learner_is_removed_and_can_rejoin() {
    let mut world = three_voters();
    let removed_id = ready_leader(&mut world) % 3 + 1;
    let voter = world.machines[&removed_id].voter;
    let is_learner = move |world: &mut QuorumSimulation| world.newest().voters.learners == [voter];
    change(&mut world, VoterChange::Remove(voter));
    world.run_until("the node is a learner", is_learner);
    world.kill(removed_id);
    // Five minutes.
    (0..12_100).for_each(|_| world.step());
    assert!(world.newest().voters.learners.is_empty());
    world.start(removed_id, Vec::new());
    world.run_until("the node is a learner again", is_learner);
}

#[test]
fn unsafe_recovery_then_new_voters_join() {
    let mut world = three_voters();
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.acknowledged.lock().len() == 1);
    let last = leader % 3 + 1;
    (1..=3).for_each(|node_id| world.kill(node_id));
    let others = (1..=3).filter(|node_id| *node_id != last);
    others.clone().for_each(|node_id| _ = world.add(node_id));
    world.recover_unsafely(last);
    world.start(last, Vec::new());
    assert!(world.node(last).is_only_member());
    others.for_each(|node_id| world.start(node_id, Vec::new()));
    world.run_until("three voters", QuorumSimulation::has_converged);
    assert!(world.newest().configs.iter().next().is_some(), "the acknowledged config survives");
}

/// The learner may have more or different entries than the surviving voter. Raft would panic on that.
#[test]
fn learner_of_the_old_quorum_stops_with_an_error() {
    let mut world = three_voters();
    let follower = ready_leader(&mut world) % 3 + 1;
    let voter = world.machines[&follower].voter;
    change(&mut world, VoterChange::Remove(voter));
    world.run_until("the node is a learner", |world| world.newest().voters.learners == [voter]);
    let last = ready_leader(&mut world);
    (1..=3).filter(|node_id| *node_id != follower).for_each(|node_id| world.kill(node_id));
    world.recover_unsafely(last);
    world.start(last, Vec::new());
    ready_leader(&mut world);
    // Its handle sends this request periodically.
    change(&mut world, VoterChange::Join { voter, endpoint: None });
    world.run_until("the learner stops", |world| world.failed.contains_key(&follower));
    assert!(matches!(world.failed[&follower], RaftNodeError::Diverged));
}

/// Raft sends nothing else to a member that is waiting for a snapshot.
#[test]
fn lost_snapshot_is_resent() {
    let mut world = QuorumSimulation::new(1);
    world.lost_snapshots = 3;
    let voters = (1..=3).map(|node_id| world.add(node_id)).collect();
    world.start(1, voters);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
    world.run_until("three voters", QuorumSimulation::has_converged);
    assert_eq!(world.lost_snapshots, 0);
}

#[test]
fn leader_with_full_disk_resigns_unless_all_are_full() {
    let mut world = three_voters();
    let full = ready_leader(&mut world);
    world.set_full(full, true);
    world.command(full);
    world.run_until("another leader", |world| world.leader().is_some_and(|leader| leader != full));
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.acknowledged.lock().len() == 1);

    (1..=3).for_each(|node_id| world.set_full(node_id, true));
    for _ in 0..5 {
        let leader = ready_leader(&mut world);
        world.command(leader);
        (0..40).for_each(|_| world.step());
    }
    let stable = ready_leader(&mut world);
    world.command(stable);
    (0..400).for_each(|_| world.step());
    assert_eq!(world.leader(), Some(stable));
}

/// The term would be persisted, and no election could follow it.
#[test]
fn ignores_message_with_maximum_term() {
    let mut world = three_voters();
    let to = world.machines[&1].voter.raft_id().cast_signed();
    let kind = MessageType::MsgHeartbeat as i8;
    let forged = RaftMessage { kind, to, from: 7, term: -1, ..RaftMessage::default() };
    world.node(1).step(BrokerId(2), forged).unwrap();
    assert!(world.node(1).raw.raft.term < 100);
}
