//! Tests the steps that change the quorum membership.

use protocol_codec::Uuid;

use super::*;
use crate::image::controllers::ControllerRegistration;

/// Returns a voter whose directory ID depends on `generation`, which increases when a node loses its directory.
fn voter(node_id: i32, life: u8) -> Voter {
    let mut directory = [life; 16];
    directory[0] = u8::try_from(node_id).unwrap();
    Voter { node_id, directory_id: Uuid::from_bytes(directory) }
}

fn voters(node_ids: &[i32]) -> Vec<Voter> {
    node_ids.iter().map(|id| voter(*id, 0)).collect()
}

fn view(members: &[i32], listed: &[i32]) -> View {
    View {
        me: voter(1, 0),
        members: Arc::new(VoterSet::of(voters(members))),
        listed: listed.to_vec(),
        ..View::default()
    }
}

/// Records an operator's voter override for a node.
fn say(view: &mut View, id: i32, standing: Standing) {
    view.controllers.register(&ControllerRegistration { id, endpoint: None, standing });
}

/// Applies steps until none is left. All members catch up before each step.
fn settle(mut view: View) -> Vec<VoterSet> {
    let mut history = Vec::new();
    while let Some(step) = view.next() {
        let Step::Change(members) = step else { panic!("{step:?}") };
        history.push(members.clone());
        assert!(history.len() < 20, "{history:?}");
        view.caught_up = members.members().copied().collect();
        view.members = Arc::new(members);
    }
    history
}

#[test]
fn one_node_becomes_three_in_one_joint_change() {
    let mut one = view(&[1], &[1, 2, 3]);
    one.joining = voters(&[2, 3]);
    let history = settle(one);
    let sizes: Vec<_> = history.iter().map(|set| (set.voters.len(), set.outgoing.len())).collect();
    assert_eq!(sizes, [(1, 0), (1, 0), (3, 1), (3, 0)]);
}

#[test]
fn a_quorum_does_not_become_even_on_its_way() {
    let mut one = view(&[1], &[1, 2, 3]);
    one.joining = voters(&[2]);
    let only_two = settle(one.clone());
    assert_eq!(
        only_two.last().unwrap().voters,
        voters(&[1]),
        "promotion waits for the third voter"
    );

    one.listed = vec![1, 2, 3, 4, 5];
    one.joining = voters(&[2, 3, 4]);
    assert_eq!(settle(one.clone()).last().unwrap().voters, voters(&[1, 2, 3]));

    one.listed = vec![1, 2];
    one.joining = voters(&[2]);
    assert_eq!(settle(one).last().unwrap().voters, voters(&[1, 2]), "the desired set is complete");
}

#[test]
fn a_node_that_lost_its_directory_takes_its_own_place() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    three.joining = vec![voter(2, 1)];
    let history = settle(three);
    assert_eq!(history[1].voters, [voter(1, 0), voter(2, 1), voter(3, 0)]);
    assert_eq!(history[1].outgoing, voters(&[1, 2, 3]));
    assert!(history.last().unwrap().learners.is_empty());
}

/// The node lost its directory again before it caught up.
#[test]
fn a_learner_that_came_back_as_another_is_dropped() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let learners = vec![voter(2, 1)];
    three.members = Arc::new(VoterSet { learners, ..VoterSet::of(voters(&[1, 2, 3])) });
    three.joining = vec![voter(2, 2)];
    let last = settle(three).pop().unwrap();
    assert_eq!(last, VoterSet::of(vec![voter(1, 0), voter(2, 2), voter(3, 0)]));
}

#[test]
fn who_is_not_listed_learns_and_does_not_vote() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    three.joining = voters(&[4]);
    let last = settle(three).pop().unwrap();
    assert_eq!((last.voters, last.learners), (voters(&[1, 2, 3]), voters(&[4])));
}

#[test]
fn a_joint_change_of_a_former_leader_is_ended_first() {
    let mut joint = view(&[1, 2, 3], &[1, 2, 3]);
    joint.members =
        Arc::new(VoterSet { outgoing: voters(&[1]), ..VoterSet::of(voters(&[1, 2, 3])) });
    say(&mut joint, 3, Standing::Removed(voter(3, 0).directory_id));
    let ended = VoterSet::of(voters(&[1, 2, 3]));
    assert_eq!(joint.next(), Some(Step::Change(ended)));
}

#[test]
fn a_leader_hands_over_before_it_leaves() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    say(&mut three, 1, Standing::Removed(voter(1, 0).directory_id));
    assert_eq!(three.next(), None, "no other voter has caught up");
    three.caught_up = voters(&[1, 3]);
    assert_eq!(three.next(), Some(Step::HandOver(voter(3, 0))));
    three.me = voter(3, 0);
    assert_eq!(settle(three).pop(), Some(VoterSet::of(voters(&[2, 3]))));
}

#[test]
fn what_an_operator_said_goes_before_the_list() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    say(&mut three, 3, Standing::Removed(voter(3, 0).directory_id));
    say(&mut three, 4, Standing::Added(voter(4, 0).directory_id));
    three.joining = voters(&[4]);
    let mut last = settle(three.clone()).pop().unwrap();
    assert_eq!(last, VoterSet::of(voters(&[1, 2, 4])));

    // Neither a restart nor a new disk restores the vote of a removed node.
    three.members = Arc::new(last);
    three.joining = vec![voter(3, 1)];
    last = settle(three).pop().unwrap();
    assert_eq!((last.voters, last.learners), (voters(&[1, 2, 4]), vec![voter(3, 1)]));
}

#[test]
fn a_voter_that_was_named_does_not_wait_for_an_odd_number() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3, 5]);
    say(&mut three, 4, Standing::Added(voter(4, 0).directory_id));
    three.joining = voters(&[4]);
    assert_eq!(settle(three).pop().unwrap().voters, voters(&[1, 2, 3, 4]));
}

#[test]
fn who_follows_and_is_gone_is_left_out() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let learners = voters(&[4, 5]);
    three.members = Arc::new(VoterSet { learners, ..VoterSet::of(voters(&[1, 2, 3])) });
    three.gone = voters(&[4]);
    assert_eq!(settle(three).pop().unwrap().learners, voters(&[5]));
}

#[test]
fn what_cannot_be_is_refused_with_a_reason() {
    let mut three = view(&[1, 2, 3], &[1, 2, 3]);
    let code = |view: &View, change| view.check(&change).map_err(|error| error.code);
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
        say(&mut three, node_id, Standing::Removed(voter(node_id, 0).directory_id));
    }
    assert_eq!(
        code(&three, remove(3)),
        Err(ErrorCode::VoterNotFound),
        "the last voter cannot be removed"
    );
    assert_eq!(code(&three, remove(2)), Ok(()), "a retry succeeds");
}
