//! Tests quorum membership changes: growing a cluster, removing voters and replacing a lost disk.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol_codec::messages::quorum_messages::RaftMessage;
use protocol_codec::{ErrorCode, Uuid};
use raft::eraftpb::MessageType;

use super::world::World;
use crate::command::{Command, Outcome};
use crate::image::voters::Voter;
use crate::membership::VoterChange;
use crate::raft::node::NodeError;

/// Returns a cluster of three new nodes, bootstrapped by node 1.
pub(super) fn three() -> World {
    let mut world = World::new(1);
    let voters = (1..=3).map(|node_id| world.add(node_id)).collect();
    world.start(1, voters);
    for node_id in 2..=3 {
        world.start(node_id, Vec::new());
    }
    world.run_until("three voters", World::is_whole);
    world
}

pub(super) fn ready_leader(world: &mut World) -> i32 {
    world.run_until("a leader", |world| world.leader().is_some());
    world.leader().unwrap()
}

#[test]
fn the_founder_fills_the_others() {
    let mut world = three();
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.answered.lock().len() == 1);
}

#[test]
fn a_single_node_grows_to_three() {
    let mut world = World::new(1);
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
    world.run_until("three voters", World::is_whole);
    assert_eq!(world.answered.lock().len(), 20);
}

/// Until it knows which entries are committed, its log could suggest that it is still the sole voter.
#[test]
fn a_former_sole_voter_knows_at_its_start_that_it_is_none_any_more() {
    let mut world = World::new(1);
    world.snapshot_bytes = u64::MAX;
    let first = world.add(1);
    world.add(2);
    world.add(3);
    world.start(1, vec![first]);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
    world.run_until("three voters", World::is_whole);
    world.kill(1);
    ready_leader(&mut world);
    world.cut = [(1, 2), (1, 3), (2, 1), (3, 1)].into();
    world.start(1, Vec::new());
    for _ in 0..500 {
        world.step();
        assert!(!world.node(1).is_ready(), "node 1 must not lead alone");
    }
    world.cut.clear();
    world.run_until("three voters", World::is_whole);
}

/// Wipes each node in turn, including the leader. Raft would panic on a node that returned with its old ID, because the
/// leader remembers that node's log position.
#[test]
fn a_node_that_lost_its_disk_comes_back_as_another() {
    let mut world = three();
    for node_id in [1, 2, 3, 1, 2, 3] {
        ready_leader(&mut world);
        world.kill(node_id);
        world.add(node_id);
        world.start(node_id, Vec::new());
        world.run_until("three voters", World::is_whole);
    }
}

#[test]
fn a_leader_that_is_removed_hands_over_first() {
    let mut world = three();
    let old = ready_leader(&mut world);
    let me = world.machines[&old].me;
    let answer: Arc<Mutex<Option<_>>> = Arc::default();
    while answer.lock().is_none() {
        let leader = ready_leader(&mut world);
        let reply = answer.clone();
        let remove = Command::ChangeVoters(VoterChange::Remove(me));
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
    assert_eq!(*answer.lock(), Some(Outcome::ChangeVoters(Ok(()))));
    assert!(!world.newest().voters.is_member(&me));
    assert_ne!(ready_leader(&mut world), old);
}

type Answer = Arc<Mutex<Option<Outcome>>>;

fn change(world: &mut World, change: VoterChange) -> Answer {
    let leader = ready_leader(world);
    let answer = Answer::default();
    let reply = answer.clone();
    let reply = Box::new(move |result: Result<_, _>| *reply.lock() = result.ok());
    world.node(leader).submit(0, 0, Command::ChangeVoters(change), reply);
    answer
}

/// Raft silently turns a change into an empty entry if another change is in progress.
#[test]
fn changes_at_the_same_time_are_all_made() {
    let mut world = three();
    let new: Vec<_> = (4..=5).map(|node_id| world.add(node_id)).collect();
    world.start(4, Vec::new());
    world.start(5, Vec::new());
    let answers: Vec<_> =
        new.iter().map(|voter| change(&mut world, VoterChange::Add(*voter))).collect();
    world.run_until("all replies", |_| answers.iter().all(|answer| answer.lock().is_some()));
    for (answer, voter) in answers.iter().zip(&new) {
        assert_eq!(*answer.lock(), Some(Outcome::ChangeVoters(Ok(()))));
        assert!(world.newest().voters.voters.contains(voter));
    }
}

#[test]
fn the_next_leader_ends_a_joint_change() {
    let mut world = three();
    let fourth = world.add(4);
    world.start(4, Vec::new());
    change(&mut world, VoterChange::Add(fourth));
    world.run_until("a joint change", |world| !world.newest().voters.outgoing.is_empty());
    let leader = ready_leader(&mut world);
    world.kill(leader);
    world
        .run_until("the end of joint consensus", |world| world.newest().voters.outgoing.is_empty());
    world.start(leader, Vec::new());
    world.run_until("four voters", World::is_whole);
}

/// Running both at once would add and remove the vote in alternating entries forever.
#[test]
fn a_voter_is_not_removed_while_it_is_added() {
    let mut world = three();
    let fourth = world.add(4);
    world.start(4, Vec::new());
    let added = change(&mut world, VoterChange::Add(fourth));
    world.run_until("a joint change", |world| !world.newest().voters.outgoing.is_empty());
    // Delay the commit of new entries.
    let leader = ready_leader(&mut world);
    world.cut = (1..=4).map(|other| (other, leader)).collect();
    let removed = change(&mut world, VoterChange::Remove(fourth));
    world.step();
    world.cut.clear();
    world.run_until("both replies", |_| added.lock().is_some() && removed.lock().is_some());
    assert_eq!(*added.lock(), Some(Outcome::ChangeVoters(Ok(()))));
    let Some(Outcome::ChangeVoters(Err(error))) = removed.lock().take() else { panic!() };
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    world.run_until("four voters", World::is_whole);
}

/// The removed node is in every configuration and keeps requesting to join.
#[test]
fn a_removed_voter_follows_until_it_is_added() {
    let mut world = three();
    let out = ready_leader(&mut world) % 3 + 1;
    let me = world.machines[&out].me;
    let only_follows = move |world: &mut World| {
        let newest = world.newest();
        newest.voters.learners == [world.machines[&out].me]
            && world.node(out).image().last_applied == newest.last_applied
    };
    let removed = change(&mut world, VoterChange::Remove(me));
    world.run_until("the node is a learner", only_follows);
    assert_eq!(*removed.lock(), Some(Outcome::ChangeVoters(Ok(()))));

    world.kill(out);
    world.start(out, Vec::new());
    (0..400).for_each(|_| world.step());
    assert!(only_follows(&mut world), "after a restart");
    world.kill(out);
    let new = world.add(out);
    world.start(out, Vec::new());
    world.run_until("the node is a learner with a new disk", only_follows);

    change(&mut world, VoterChange::Add(new));
    world.run_until("three voters", World::is_whole);
}

/// The request times out and leaves no state that could take effect later.
#[test]
fn a_voter_that_never_comes_is_not_waited_for() {
    let mut world = three();
    let nobody = Voter { node_id: 9, directory_id: Uuid::from_bytes([99; 16]) };
    let answer = change(&mut world, VoterChange::Add(nobody));
    world.run_until("a reply", |_| answer.lock().is_some());
    let Some(Outcome::ChangeVoters(Err(error))) = answer.lock().take() else { panic!() };
    assert_eq!(error.code, ErrorCode::RequestTimedOut);
    assert_eq!(world.newest().controllers.get(9), None);
}

/// A sole voter ticks only while it has timed work.
#[test]
fn a_node_that_is_alone_does_not_wait_for_ever_either() {
    let mut world = World::new(1);
    let first = world.add(1);
    world.start(1, vec![first]);
    world.step();
    assert!(!world.node(1).needs_ticks());
    let nobody = Voter { node_id: 9, directory_id: Uuid::from_bytes([99; 16]) };
    let answer = change(&mut world, VoterChange::Add(nobody));
    assert!(world.node(1).needs_ticks());
    world.run_until("a reply", |_| answer.lock().is_some());
    assert!(!world.node(1).needs_ticks());
}

/// Otherwise it would be listed as an observer forever.
#[test]
fn who_follows_and_falls_silent_is_left_out_and_comes_back() {
    let mut world = three();
    let out = ready_leader(&mut world) % 3 + 1;
    let me = world.machines[&out].me;
    let follows = move |world: &mut World| world.newest().voters.learners == [me];
    change(&mut world, VoterChange::Remove(me));
    world.run_until("the node is a learner", follows);
    world.kill(out);
    // Five minutes.
    (0..12_100).for_each(|_| world.step());
    assert!(world.newest().voters.learners.is_empty());
    world.start(out, Vec::new());
    world.run_until("the node is a learner again", follows);
}

#[test]
fn the_last_of_three_goes_on_alone_and_fills_new_ones() {
    let mut world = three();
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.answered.lock().len() == 1);
    let last = leader % 3 + 1;
    (1..=3).for_each(|node_id| world.kill(node_id));
    let others = (1..=3).filter(|node_id| *node_id != last);
    others.clone().for_each(|node_id| _ = world.add(node_id));
    world.decide_alone(last);
    world.start(last, Vec::new());
    assert!(world.node(last).is_alone());
    others.for_each(|node_id| world.start(node_id, Vec::new()));
    world.run_until("three voters", World::is_whole);
    assert!(world.newest().configs.iter().next().is_some(), "the acknowledged config survives");
}

/// The learner may have more or different entries than the surviving voter. Raft would panic on that.
#[test]
fn who_followed_the_former_voters_stops_with_a_sentence() {
    let mut world = three();
    let follower = ready_leader(&mut world) % 3 + 1;
    let me = world.machines[&follower].me;
    change(&mut world, VoterChange::Remove(me));
    world.run_until("the node is a learner", |world| world.newest().voters.learners == [me]);
    let last = ready_leader(&mut world);
    (1..=3).filter(|node_id| *node_id != follower).for_each(|node_id| world.kill(node_id));
    world.decide_alone(last);
    world.start(last, Vec::new());
    ready_leader(&mut world);
    // Its handle sends this request periodically.
    change(&mut world, VoterChange::Join { voter: me, endpoint: None });
    world.run_until("the learner stops", |world| world.ended.contains_key(&follower));
    assert!(matches!(world.ended[&follower], NodeError::Parted));
}

/// Raft sends nothing else to a member that is waiting for a snapshot.
#[test]
fn a_snapshot_that_got_lost_is_sent_again() {
    let mut world = World::new(1);
    world.lost_snapshots = 3;
    let voters = (1..=3).map(|node_id| world.add(node_id)).collect();
    world.start(1, voters);
    world.start(2, Vec::new());
    world.start(3, Vec::new());
    world.run_until("three voters", World::is_whole);
    assert_eq!(world.lost_snapshots, 0);
}

#[test]
fn the_leadership_leaves_a_full_disk_unless_all_are_full() {
    let mut world = three();
    let full = ready_leader(&mut world);
    world.set_full(full, true);
    world.command(full);
    world.run_until("another leader", |world| world.leader().is_some_and(|leader| leader != full));
    let leader = ready_leader(&mut world);
    world.command(leader);
    world.run_until("a reply", |world| world.answered.lock().len() == 1);

    (1..=3).for_each(|node_id| world.set_full(node_id, true));
    for _ in 0..5 {
        let leader = ready_leader(&mut world);
        world.command(leader);
        (0..40).for_each(|_| world.step());
    }
    let settled = ready_leader(&mut world);
    world.command(settled);
    (0..400).for_each(|_| world.step());
    assert_eq!(world.leader(), Some(settled));
}

/// The term would be persisted, and no election could follow it.
#[test]
fn the_last_term_of_all_is_not_taken_from_anybody() {
    let mut world = three();
    let to = world.machines[&1].me.raft_id().cast_signed();
    let kind = MessageType::MsgHeartbeat as i8;
    let forged = RaftMessage { kind, to, from: 7, term: -1, ..RaftMessage::default() };
    world.node(1).step(2, forged).unwrap();
    assert!(world.node(1).raw.raft.term < 100);
}
