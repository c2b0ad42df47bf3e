//! Tests `--can-stop` against various cluster states.

use broker_client::admin::quorum::{Member, Quorum};

use super::*;
use crate::cli::cluster::view::BrokerView;

/// Returns three combined broker and controller nodes, with one partition replicated on all of them.
fn whole() -> ClusterView {
    let broker = |id| BrokerView { id, address: format!("n{id}:9092"), ..Default::default() };
    let voter = |id| Member { id, silent_ms: Some(100), behind: 1 };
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

fn judged(view: &ClusterView, node: i32) -> Stopping {
    Stopping::judge(view, node).unwrap()
}

#[test]
fn any_node_of_a_whole_cluster_can_be_stopped() {
    for node in [1, 2, 3] {
        assert_eq!(judged(&whole(), node).text(), format!("Node {node} can be stopped.\n"));
    }
    assert_eq!(Stopping::judge(&whole(), 4).unwrap_err(), "the cluster has no node 4");
}

#[test]
fn partitions_keep_what_acks_all_needs() {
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
        let view = ClusterView { partitions: vec![partition(replicas, isr, min)], ..whole() };
        let stopping = judged(&view, 1);
        assert_eq!(stopping.is_fine(), can_stop, "{replicas:?} {isr:?} {min}: {stopping:?}");
    }
}

#[test]
fn what_stands_still_without_a_node_is_said() {
    let view = ClusterView { partitions: vec![partition(&[1], &[1], 1)], ..whole() };
    assert!(judged(&view, 1).text().ends_with("there are not enough other replicas of t-0.\n"));
}

#[test]
fn the_controllers_keep_their_majority() {
    let away: [fn(&mut ClusterView); 3] = [
        |view| view.brokers[2].is_fenced = true,
        |view| view.quorum.voters[2].silent_ms = Some(60_000),
        |view| view.quorum.voters[2].behind = 100_000,
    ];
    for change in away {
        let mut view = whole();
        change(&mut view);
        assert!(!judged(&view, 1).is_fine() && !judged(&view, 2).is_fine());
        assert!(judged(&view, 3).is_fine(), "an offline node can be restarted");
        view.quorum.voters.remove(0);
        view.quorum.voters.remove(0);
        assert!(judged(&view, 1).is_fine(), "node 1 is not a voter");
    }
    let mut view = whole();
    view.quorum.leader = None;
    assert!(!judged(&view, 3).is_fine());
    view = whole();
    view.quorum.voters.truncate(1);
    assert_eq!(judged(&view, 1).losses.len(), 1, "a lone controller may restart");
}
