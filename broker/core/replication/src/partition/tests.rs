//! Tests of the replica summary and the `min.insync.replicas` rules.

mod isr;
mod requests;
mod start_offsets;

use protocol_codec::Offset;

use super::*;

#[test]
fn replica_summary_survives_packing() {
    for (replicas, in_sync, node_id) in [(1, 1, 0), (3, 2, 2), (300, 299, 1)] {
        let replicas = (0..replicas).map(BrokerId).collect();
        let isr = (0..in_sync).map(BrokerId).collect();
        let last_known_elr = (0..node_id / 2).map(BrokerId).collect();
        let registration =
            PartitionRegistration { replicas, isr, last_known_elr, ..Default::default() };
        let summary = ReplicaSummary::new(&registration, BrokerId(node_id));
        assert_eq!(ReplicaSummary::unpack(summary.pack()), summary);
    }
}

#[test]
fn min_isr_is_capped_at_the_replica_count() {
    let is_enough = |replicas: &[i32], isr: &[i32], required| {
        let replicas = BrokerId::list_from_wire(replicas);
        let isr = BrokerId::list_from_wire(isr);
        let registration = PartitionRegistration { replicas, isr, ..Default::default() };
        ReplicaSummary::new(&registration, BrokerId(0)).is_enough(Some(required))
    };
    assert!(is_enough(&[0, 1, 2], &[0, 1], 2) && !is_enough(&[0, 1, 2], &[0], 2));
    assert!(is_enough(&[0], &[0], 2) && !is_enough(&[0], &[], 2));
}

/// The leader clears the ELR after one fsync of the slow replica.
#[test]
fn writes_wait_instead_of_failing_while_the_mark_of_a_slow_replica_is_cleared() {
    let registration = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(&[0, 1]),
        eligible_leader_replicas: vec![BrokerId(2)],
        slow_replica: Some(BrokerId(1)),
        ..PartitionRegistration::default()
    };
    let summary = ReplicaSummary::new(&registration, BrokerId(1));
    assert_eq!(ReplicaSummary::unpack(summary.pack()), summary);
    assert!(summary.is_slow_here && summary.is_enough(Some(2)) && !summary.is_enough(Some(3)));
}

/// The controller may elect the ELR member, regardless of this node's `min.insync.replicas`.
#[test]
fn nothing_is_committed_without_an_eligible_replica() {
    let registration = PartitionRegistration {
        replicas: BrokerId::list_from_wire(&[0, 1, 2]),
        isr: BrokerId::list_from_wire(&[0, 1]),
        eligible_leader_replicas: BrokerId::list_from_wire(&[2]),
        ..Default::default()
    };
    assert!(!ReplicaSummary::new(&registration, BrokerId(0)).is_enough(Some(1)));
}

/// An adding replica can join the ISR and become the leader before this broker learns of it. So can the last
/// remaining replica when this one is removed.
#[test]
fn has_other_replicas_throughout_a_reassignment() {
    let has_others = |replicas: &[i32], adding: &[i32]| {
        let replicas = BrokerId::list_from_wire(replicas);
        let adding_replicas = BrokerId::list_from_wire(adding);
        let registration =
            PartitionRegistration { replicas, adding_replicas, ..Default::default() };
        ReplicaSummary::new(&registration, BrokerId(0)).has_others
    };
    assert!(!has_others(&[0], &[]));
    assert!(has_others(&[1, 0], &[1]) && has_others(&[1], &[]));
}
