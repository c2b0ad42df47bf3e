//! Tests of the rules for replicas that are damaged or have a full disk.

use super::*;

/// Returns a leader whose followers have both fetched all records.
fn caught_up(isr: &[i32]) -> Scenario {
    let mut scenario = Scenario::with_isr(isr);
    scenario.fetch(1, 10, 0);
    scenario.fetch(2, 10, 0);
    scenario
}

#[test]
fn a_new_leader_keeps_a_follower_listed_until_it_has_fetched() {
    let mut scenario = Scenario::with_isr(&[0, 1]);
    let incomplete = &BrokerId::list_from_wire(&[0, 1, 2]);
    let listed = RegisteredState { incomplete, ..registered(2, &REPLICAS[..2], &[]) };
    scenario.leader.apply_metadata(listed, 0);
    scenario.fetch(1, 10, 0);
    assert_eq!(scenario.leader.incomplete_replicas(), [BrokerId(2)]);
}

#[test]
fn damage_is_reported_without_an_isr_change() {
    for (is_damaged, health, expected) in [
        (false, [Health::Intact; 2], None),
        (true, [Health::Intact; 2], Some(&[0][..])),
        (false, [Health::Intact, Health::Damaged], Some(&[2])),
        (false, [Health::NeedsCopy, Health::Damaged], Some(&[1, 2])),
    ] {
        let Scenario { mut leader, log, .. } = caught_up(&[0, 1, 2]);
        leader.set_damaged(is_damaged);
        [leader.followers[0].health, leader.followers[1].health] = health;
        let reported = leader.propose(log, 0).map(|proposal| proposal.incomplete);
        assert_eq!(reported, expected.map(BrokerId::list_from_wire), "{is_damaged} {health:?}");
    }
}

#[test]
fn a_damaged_leader_resigns_only_if_a_successor_is_intact_and_has_the_committed_records() {
    for (isr, end, health, resigns) in [
        (&[0, 1, 2][..], 10, Health::Damaged, true),
        (&[0, 2], 10, Health::Intact, true),
        (&[0, 2], 9, Health::Intact, false),
        (&[0, 2], 10, Health::Damaged, false),
    ] {
        let mut scenario = caught_up(isr);
        scenario.fetch(2, end, 1);
        scenario.leader.followers[1].health = health;
        assert_eq!(
            scenario.leader.has_intact_successor(scenario.log),
            resigns,
            "{isr:?} {end} {health:?}"
        );
    }
}

#[test]
fn a_new_copy_leaves_min_isr_and_at_least_two_replicas_in_sync() {
    for (isr, min_isr, starts) in
        [(&[0, 1, 2][..], 2, true), (&[0, 1, 2], 3, false), (&[0, 2], 1, false)]
    {
        assert_eq!(caught_up(isr).leader.start_recopy(BrokerId(2), min_isr), starts);
    }
}

#[test]
fn a_follower_with_a_full_disk_is_used_only_to_reach_min_isr() {
    // The disk of broker 2 is always full.
    for (isr, is_other_full, min_isr, rejects_producers, is_needed) in [
        (&[0, 1, 2][..], false, 1, false, false),
        (&[0, 1, 2], false, 2, false, false),
        (&[0, 1, 2], false, 3, true, true),
        (&[0, 1, 2], true, 2, true, true),
        (&[0, 1], false, 2, false, false),
        (&[0, 1], true, 2, true, false),
        (&[0, 1], false, 3, false, true),
    ] {
        let mut leader = caught_up(isr).leader;
        leader.followers[0].is_disk_full = is_other_full;
        leader.followers[1].is_disk_full = true;
        assert_eq!(
            (
                leader.depends_on_full_disks(min_isr),
                leader.needs_full_follower(BrokerId(2), min_isr)
            ),
            (rejects_producers, is_needed),
            "{isr:?} {is_other_full} {min_isr}"
        );
    }
}
