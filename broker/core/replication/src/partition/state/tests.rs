//! Tests of a replica's roles, and of the state that requests read.

use super::ClientAccess::{Blocked, ReadOnly, ReadWrite};
use super::Role::{Follower, Leader, Resetting, SuspendedFollower, SuspendedLeader};
use super::*;

const NODE: BrokerId = BrokerId(0);

fn leadership(leader: i32, epoch: i32) -> Leadership {
    Leadership { leader: BrokerId::from_wire(leader), epoch: LeaderEpoch(epoch) }
}

#[test]
fn leadership_survives_packing() {
    for (leader, epoch) in [(0, 0), (-1, 7), (i32::MAX, i32::MAX), (1, -1)] {
        let leadership = leadership(leader, epoch);
        assert_eq!(Leadership::unpack(leadership.pack()), leadership);
    }
}

#[test]
fn each_change_keeps_the_other_fields() {
    let all: Vec<_> = (0..300).map(BrokerId).collect();
    let registration = PartitionRegistration {
        replicas: all.clone(),
        isr: all,
        adding_replicas: vec![BrokerId(1)],
        last_known_elr: vec![BrokerId(2)],
        ..Default::default()
    };
    let replicas = ReplicaSummary::new(&registration, NODE);
    let shared = SharedState::new(leadership(0, 0));
    for role in [Follower, SuspendedFollower, Resetting, Leader, SuspendedLeader] {
        shared.set_role(role);
        for depends in [true, false] {
            shared.set_depends_on_full_disks(depends);
            for access in [Blocked, ReadOnly, ReadWrite] {
                shared.set_metadata(replicas, access);
                let state = shared.load();
                assert_eq!((state.role(), state.depends_on_full_disks()), (role, depends));
                assert_eq!((state.replicas(), state.access()), (replicas, access));
            }
        }
    }
}

#[test]
fn a_suspension_ends_in_the_role_in_which_it_began() {
    for role in [Follower, Leader] {
        let suspended = role.with_suspension(true);
        assert!(suspended.is_suspended() && suspended.leads() == role.leads());
        assert_eq!(suspended.with_suspension(true), suspended);
        assert_eq!(suspended.with_suspension(false), role);
        assert_eq!(role.with_suspension(false), role);
    }
    assert_eq!([true, false].map(|suspends| Resetting.with_suspension(suspends)), [Resetting; 2]);
}

/// A reader can run between the two stores of `start_epoch`.
#[test]
fn a_replica_does_not_lead_with_the_role_of_the_next_epoch() {
    for (leader, role, next_role) in [(0, Resetting, Follower), (1, Follower, Leader)] {
        let shared = SharedState::new(leadership(leader, 4));
        shared.set_role(role);
        assert!(!shared.load().is_led_by(NODE));
        shared.set_role(next_role);
        assert!(!shared.load().is_led_by(NODE));
        shared.start_epoch(leadership(0, 5), Leader);
        assert!(shared.load().is_led_by(NODE));
    }
}

#[test]
fn a_request_needs_the_current_epoch_and_a_log_that_is_not_resetting() {
    let current = leadership(0, 4);
    let shared = SharedState::new(current);
    let check = |epoch| shared.load().check_request(LeaderEpoch::from_wire(epoch));
    assert_eq!([-1, 4].map(check), [Ok(()); 2]);
    shared.set_role(Resetting);
    assert_eq!(check(3), Err(PartitionError::Fenced(current)));
    assert_eq!(check(4), Err(PartitionError::NotLeader(Some(current))));
    assert_eq!(check(5), Err(PartitionError::UnknownEpoch(current)));
}
