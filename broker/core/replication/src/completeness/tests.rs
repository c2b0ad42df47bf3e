//! The decisions about replicas that lack old records.

use PrefixRetention::{Expired, Retained, Undecided};

use super::*;

const FOLLOWER: OwnLog = OwnLog {
    is_leader: false,
    is_in_sync: true,
    is_tiered: false,
    has_retention_limit: true,
    high_watermark: Offset(1000),
    bytes: 1000,
};

#[test]
fn only_committed_records_that_have_expired_here_are_deleted() {
    assert_eq!(FOLLOWER.remedy_by_state(Offset(1001)), Some(Remedy::Wait));
    assert_eq!(FOLLOWER.remedy_by_state(Offset(1000)), None);
    assert_eq!(FOLLOWER.remedy_by_retention(Expired), Remedy::Delete);
    assert_eq!(FOLLOWER.remedy_by_retention(Undecided), Remedy::Wait);
    assert_eq!(FOLLOWER.remedy_by_retention(Retained { bytes: 1 }), Remedy::Repair);
}

#[test]
fn a_small_difference_in_a_large_log_is_left_to_retention() {
    let large = OwnLog { bytes: 10 << 30, ..FOLLOWER };
    let unlimited = OwnLog { has_retention_limit: false, ..large };
    for (own, bytes, remedy) in [
        (large, (1 << 30) - 1, Remedy::Tolerate),
        (large, 1 << 30, Remedy::Repair),
        (unlimited, 1, Remedy::Repair),
    ] {
        assert_eq!(own.remedy_by_retention(Retained { bytes }), remedy, "{own:?} {bytes}");
    }
}

#[test]
fn only_an_in_sync_follower_acts_on_a_tiered_log() {
    let tiered = OwnLog { is_tiered: true, ..FOLLOWER };
    for (own, remedy) in [
        (tiered, Remedy::Repair),
        (OwnLog { is_in_sync: false, ..tiered }, Remedy::Wait),
        (OwnLog { is_leader: true, ..tiered }, Remedy::Wait),
    ] {
        assert_eq!(own.remedy_by_state(Offset(400)), Some(remedy), "{own:?}");
    }
}

#[test]
fn a_leader_start_counts_until_it_is_confirmed_or_the_epoch_ends() {
    let mut state = Completeness::default();
    assert!(state.on_leader_start(Offset(400), Offset::ZERO));
    assert!(!state.on_leader_start(Offset(400), Offset(100)));
    assert_eq!(state.leader_start_after(Offset(399)), Some(Offset(400)));
    assert_eq!(state.leader_start_after(Offset(400)), None);
    assert!(state.on_leader_start(Offset(400), Offset(400)));
    assert_eq!(state.leader_start_after(Offset::ZERO), None);

    assert!(state.on_leader_start(Offset(900), Offset(400)));
    state.on_new_epoch(5);
    assert_eq!(state.leader_start_after(Offset::ZERO), None);
    assert!(state.expects_takeover(5 + TAKEOVER_WAIT_MS - 1));
    assert!(!state.expects_takeover(5 + TAKEOVER_WAIT_MS));
}
