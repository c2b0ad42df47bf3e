//! Tests the steps that change the quorum membership.

use protocol_codec::Uuid;

use super::*;
use crate::image::controllers::ControllerRegistration;
use crate::testing::broker_ids;

/// Returns a voter whose directory ID depends on `generation`, which increases when a node loses its directory.
fn voter(node_id: i32, generation: u8) -> Voter {
    let mut directory = [generation; 16];
    directory[0] = u8::try_from(node_id).unwrap();
    Voter { node_id: BrokerId(node_id), directory_id: Uuid::from_bytes(directory) }
}

fn voters(node_ids: &[i32]) -> Vec<Voter> {
    node_ids.iter().map(|id| voter(*id, 0)).collect()
}

fn view(members: &[i32], configured: &[i32]) -> MembershipView {
    MembershipView {
        local: voter(1, 0),
        members: Arc::new(VoterSet::new(voters(members))),
        configured_voters: broker_ids(configured),
        controllers: ControllersImage::default(),
        joining: Vec::new(),
        expired: Vec::new(),
        caught_up: Vec::new(),
        alive: Vec::new(),
    }
}

/// Records an operator's voter override for a node.
fn set_override(view: &mut MembershipView, id: i32, voter_override: VoterOverride) {
    let id = BrokerId(id);
    view.controllers.register(&ControllerRegistration { id, endpoint: None, voter_override });
}

/// Applies steps until none is left. All members catch up before each step.
fn converge(mut view: MembershipView) -> Vec<VoterSet> {
    let mut history = Vec::new();
    while let Some(step) = view.next_step() {
        let MembershipStep::Change(members) = step else { panic!("{step:?}") };
        history.push(members.clone());
        assert!(history.len() < 20, "{history:?}");
        view.caught_up = members.members().copied().collect();
        view.members = Arc::new(members);
    }
    history
}

#[test]
fn one_node_becomes_three_in_one_joint_change() {
    let mut single = view(&[1], &[1, 2, 3]);
    single.joining = voters(&[2, 3]);
    let history = converge(single);
    let sizes: Vec<_> = history.iter().map(|set| (set.voters.len(), set.outgoing.len())).collect();
    assert_eq!(sizes, [(1, 0), (1, 0), (3, 1), (3, 0)]);
}

#[test]
fn growing_quorum_avoids_even_sizes() {
    let mut single = view(&[1], &[1, 2, 3]);
    single.joining = voters(&[2]);
    let only_two = converge(single.clone());
    assert_eq!(
        only_two.last().unwrap().voters,
        voters(&[1]),
        "promotion waits for the third voter"
    );

    single.configured_voters = broker_ids(&[1, 2, 3, 4, 5]);
    single.joining = voters(&[2, 3, 4]);
    assert_eq!(converge(single.clone()).last().unwrap().voters, voters(&[1, 2, 3]));

    single.configured_voters = broker_ids(&[1, 2]);
    single.joining = voters(&[2]);
    assert_eq!(
        converge(single).last().unwrap().voters,
        voters(&[1, 2]),
        "the desired set is complete"
    );
}

#[test]
fn node_with_new_directory_replaces_its_old_voter() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    three.joining = vec![voter(2, 1)];
    let history = converge(three);
    assert_eq!(history[1].voters, [voter(1, 0), voter(2, 1), voter(3, 0)]);
    assert_eq!(history[1].outgoing, voters(&[1, 2, 3]));
    assert!(history.last().unwrap().learners.is_empty());
}

/// The node lost its directory again before it caught up.
#[test]
fn learner_with_new_directory_replaces_old_learner() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let learners = vec![voter(2, 1)];
    three.members = Arc::new(VoterSet { learners, ..VoterSet::new(voters(&[1, 2, 3])) });
    three.joining = vec![voter(2, 2)];
    let last = converge(three).pop().unwrap();
    assert_eq!(last, VoterSet::new(vec![voter(1, 0), voter(2, 2), voter(3, 0)]));
}

#[test]
fn unlisted_node_stays_a_learner() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    three.joining = voters(&[4]);
    let last = converge(three).pop().unwrap();
    assert_eq!((last.voters, last.learners), (voters(&[1, 2, 3]), voters(&[4])));
}

#[test]
fn joint_change_of_previous_leader_completes_first() {
    let mut joint = view(&[1, 2, 3], &[1, 2, 3]);
    joint.members =
        Arc::new(VoterSet { outgoing: voters(&[1]), ..VoterSet::new(voters(&[1, 2, 3])) });
    set_override(&mut joint, 3, VoterOverride::Removed(voter(3, 0).directory_id));
    let ended = VoterSet::new(voters(&[1, 2, 3]));
    assert_eq!(joint.next_step(), Some(MembershipStep::Change(ended)));
}

#[test]
fn removed_leader_transfers_leadership_first() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    set_override(&mut three, 1, VoterOverride::Removed(voter(1, 0).directory_id));
    assert_eq!(three.next_step(), None, "no other voter has caught up");
    three.caught_up = voters(&[1, 2, 3]);
    three.alive = voters(&[1, 3]);
    assert_eq!(three.next_step(), Some(MembershipStep::TransferLeadership(voter(3, 0))));
    three.local = voter(3, 0);
    assert_eq!(converge(three).pop(), Some(VoterSet::new(voters(&[2, 3]))));
}

#[test]
fn removed_leader_replaces_its_only_successor() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    for node_id in [1, 2] {
        set_override(&mut three, node_id, VoterOverride::Removed(voter(node_id, 0).directory_id));
    }
    three.joining = vec![voter(3, 1)];
    three.alive = vec![voter(1, 0), voter(2, 0), voter(3, 1)];
    three.caught_up = three.alive.clone();
    while let Some(MembershipStep::Change(members)) = three.next_step() {
        three.members = Arc::new(members);
    }
    assert_eq!(three.next_step(), Some(MembershipStep::TransferLeadership(voter(3, 1))));
    three.local = voter(3, 1);
    assert_eq!(converge(three).pop(), Some(VoterSet::new(vec![voter(3, 1)])));
}

#[test]
fn leader_without_a_vote_falls_back_to_a_removed_voter() {
    let mut three = view(&[2, 3, 4], &[2, 3, 4]);
    for node_id in [2, 3] {
        set_override(&mut three, node_id, VoterOverride::Removed(voter(node_id, 0).directory_id));
    }
    three.caught_up = voters(&[2, 3]);
    three.alive = voters(&[2, 3]);
    assert_eq!(three.next_step(), Some(MembershipStep::TransferLeadership(voter(2, 0))));
}

#[test]
fn leader_without_a_vote_transfers_leadership() {
    for outgoing in [voters(&[1, 2, 3]), Vec::new()] {
        let mut two = view(&[2, 3], &[1, 2, 3]);
        two.members = Arc::new(VoterSet { outgoing, ..VoterSet::new(voters(&[2, 3])) });
        two.caught_up = voters(&[2, 3]);
        two.alive = voters(&[2, 3]);
        assert_eq!(two.next_step(), Some(MembershipStep::TransferLeadership(voter(2, 0))));
    }
}

#[test]
fn operator_override_takes_precedence_over_configuration() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    set_override(&mut three, 3, VoterOverride::Removed(voter(3, 0).directory_id));
    set_override(&mut three, 4, VoterOverride::Added(voter(4, 0).directory_id));
    three.joining = voters(&[4]);
    let mut last = converge(three.clone()).pop().unwrap();
    assert_eq!(last, VoterSet::new(voters(&[1, 2, 4])));

    // Neither a restart nor a new disk restores the vote of a removed node.
    three.members = Arc::new(last);
    three.joining = vec![voter(3, 1)];
    last = converge(three).pop().unwrap();
    assert_eq!((last.voters, last.learners), (voters(&[1, 2, 4]), vec![voter(3, 1)]));
}

#[test]
fn added_voter_does_not_wait_for_an_odd_size() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3, 5]);
    set_override(&mut three, 4, VoterOverride::Added(voter(4, 0).directory_id));
    three.joining = voters(&[4]);
    assert_eq!(converge(three).pop().unwrap().voters, voters(&[1, 2, 3, 4]));
}

#[test]
fn expired_learner_is_removed() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let learners = voters(&[4, 5]);
    three.members = Arc::new(VoterSet { learners, ..VoterSet::new(voters(&[1, 2, 3])) });
    three.expired = voters(&[4]);
    assert_eq!(converge(three).pop().unwrap().learners, voters(&[5]));
}

#[test]
fn rejects_invalid_voter_changes() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let code = |view: &MembershipView, change| view.check(&change).map_err(|error| error.code);
    let join = |voter| VoterChange::Join { voter, endpoint: None };
    assert_eq!(code(&three, join(voter(2, 1))), Ok(()));
    three.alive = voters(&[1, 2]);
    assert_eq!(code(&three, join(voter(2, 1))), Err(ErrorCode::DuplicateVoter));
    assert_eq!(code(&three, join(voter(2, 0))), Ok(()), "it is the same node");
    assert_eq!(code(&three, VoterChange::Add(voter(2, 0))), Err(ErrorCode::DuplicateVoter));
    let remove = |node_id| VoterChange::Remove(voter(node_id, 0));
    assert_eq!(code(&three, remove(4)), Err(ErrorCode::VoterNotFound));
    for node_id in [1, 2] {
        assert_eq!(code(&three, remove(node_id)), Ok(()));
        set_override(&mut three, node_id, VoterOverride::Removed(voter(node_id, 0).directory_id));
    }
    assert_eq!(
        code(&three, remove(3)),
        Err(ErrorCode::VoterNotFound),
        "the last voter cannot be removed"
    );
    assert_eq!(code(&three, remove(2)), Ok(()), "a retry succeeds");
}
