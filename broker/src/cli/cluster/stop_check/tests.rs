//! Tests `--can-stop` against various cluster states.

use broker_admin::quorum::{Quorum, QuorumMember};
use broker_admin::status::BrokerView;

use super::*;

/// Returns three combined broker and controller nodes, with one partition replicated on all of them.
fn healthy() -> ClusterView {
    let broker = |id| BrokerView { id, address: format!("n{id}:9092"), ..Default::default() };
    let voter = |id| QuorumMember { id, last_contact_ms: Some(100), lag: 1, ..Default::default() };
    ClusterView {
        cluster_id: "c".to_owned(),
        brokers: [1, 2, 3].map(broker).to_vec(),
        quorum: Quorum {
            leader: Some(1),
            voters: [1, 2, 3].map(voter).to_vec(),
            ..Default::default()
        },
        partitions: vec![partition(&[1, 2, 3], &[1, 2, 3], 2)],
        ahead_ms: None,
    }
}

fn partition(replicas: &[i32], isr: &[i32], min_insync_replicas: usize) -> PartitionView {
    PartitionView {
        topic: "t".into(),
        leader: isr.first().copied(),
        replicas: replicas.to_vec(),
        isr: isr.to_vec(),
        min_insync_replicas,
        ..Default::default()
    }
}

fn evaluate(view: &ClusterView, node: i32) -> StopCheck {
    StopCheck::evaluate(view, node).unwrap()
}

#[test]
fn any_node_of_healthy_cluster_can_be_stopped() {
    for node in [1, 2, 3] {
        assert_eq!(evaluate(&healthy(), node).text(), format!("Node {node} can be stopped.\n"));
    }
    assert_eq!(StopCheck::evaluate(&healthy(), 4).unwrap_err(), "the cluster has no node 4");
}

#[test]
fn requires_min_isr_to_remain() {
    for (replicas, isr, min, can_stop) in [
        (&[1, 2, 3][..], &[1, 2][..], 2, false),
        (&[1, 2, 3], &[2, 3], 2, true),
        (&[1, 2, 3], &[1, 2], 1, true),
        (&[1, 2, 3], &[1], 1, false),
        // Node 1 has no replica.
        (&[2, 3], &[2], 2, true),
        // Waiting cannot help if there are too few replicas.
        (&[1], &[1], 1, true),
        (&[1, 2], &[1, 2], 2, true),
        (&[1, 2], &[1], 2, false),
        (&[1, 2], &[], 2, false),
    ] {
        let view = ClusterView { partitions: vec![partition(replicas, isr, min)], ..healthy() };
        let check = evaluate(&view, 1);
        assert_eq!(check.is_safe(), can_stop, "{replicas:?} {isr:?} {min}: {check:?}");
    }
}

#[test]
fn reports_partitions_that_become_unavailable() {
    let view = ClusterView { partitions: vec![partition(&[1], &[1], 1)], ..healthy() };
    assert!(evaluate(&view, 1).text().ends_with("there are not enough other replicas of t-0.\n"));
}

#[test]
fn requires_controller_majority_to_remain() {
    let outages: [fn(&mut ClusterView); 3] = [
        |view| view.brokers[2].is_fenced = true,
        |view| view.quorum.voters[2].last_contact_ms = Some(60_000),
        |view| view.quorum.voters[2].lag = 100_000,
    ];
    for change in outages {
        let mut view = healthy();
        change(&mut view);
        assert!(!evaluate(&view, 1).is_safe() && !evaluate(&view, 2).is_safe());
        assert!(evaluate(&view, 3).is_safe(), "an offline node can be restarted");
        view.quorum.voters.remove(0);
        view.quorum.voters.remove(0);
        assert!(evaluate(&view, 1).is_safe(), "node 1 is not a voter");
    }
    let mut view = healthy();
    view.quorum.leader = None;
    assert!(!evaluate(&view, 3).is_safe());
    view = healthy();
    view.quorum.voters.truncate(1);
    assert_eq!(evaluate(&view, 1).warnings.len(), 1, "a lone controller may restart");
}
