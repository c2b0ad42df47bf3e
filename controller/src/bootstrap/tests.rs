//! Tests cluster bootstrap with different startup orders and wiped metadata directories.

use protocol_codec::Uuid;

use super::*;
use crate::raft::mem_store::MemStore;
use crate::testing::broker_ids;

/// Simulated nodes 1 to 3 with their on-disk state. Each is either running or stopped.
struct SimulatedNodes {
    listed: Vec<i32>,
    by_id: BTreeMap<i32, PeerInfo>,
    up: Vec<i32>,
    corrupt: Vec<i32>,
    directories: u8,
}

impl SimulatedNodes {
    fn new() -> Self {
        let mut nodes = SimulatedNodes {
            listed: vec![1, 2, 3],
            by_id: BTreeMap::new(),
            up: vec![],
            corrupt: vec![],
            directories: 0,
        };
        for node_id in 1..=3 {
            nodes.wipe(node_id);
        }
        nodes
    }

    fn wipe(&mut self, node_id: i32) {
        self.directories += 1;
        let directory_id = Uuid::from_bytes([self.directories; 16]);
        let from = Voter { node_id: BrokerId(node_id), directory_id };
        self.by_id.insert(
            node_id,
            PeerInfo {
                from,
                cluster_id: None,
                membership: None,
                has_logs: false,
                initial_voters: vec![],
            },
        );
    }

    /// Returns the decision of a node after a handshake with all running nodes.
    fn decide(&self, node_id: i32) -> Result<BootstrapAction, BootstrapError> {
        let node = BootstrapNode {
            local: self.by_id[&node_id].from,
            initial_voters: broker_ids(&self.listed),
            cluster_id: None,
            new_cluster_id: format!("new-of-{node_id}").into(),
            has_logs: self.by_id[&node_id].has_logs,
            is_corrupt: self.corrupt.contains(&node_id),
            is_formatted: true,
        };
        let reachable = self.by_id.iter().filter(|(id, _)| self.up.contains(id));
        node.decide(&reachable.map(|(id, peer)| (BrokerId(*id), peer.clone())).collect())
    }

    /// Starts a node and applies all decisions until nothing changes. Returns the node's action if it is still waiting.
    fn start(&mut self, node_id: i32) -> Option<BootstrapAction> {
        self.up.push(node_id);
        loop {
            let bootstrapping = self.up.iter().filter(|id| self.by_id[id].membership.is_none());
            let acts = |action: &BootstrapAction| {
                matches!(action, BootstrapAction::Create(_) | BootstrapAction::Join(_))
            };
            let next = bootstrapping.map(|id| (*id, self.decide(*id).unwrap()));
            let Some((id, action)) = next.into_iter().find(|(_, action)| acts(action)) else {
                let is_member = self.by_id[&node_id].membership.is_some();
                return (!is_member).then(|| self.decide(node_id).unwrap());
            };
            let member_of = match action {
                BootstrapAction::Create(membership) => membership,
                // A node with metadata replicates it to the joining node, which is or becomes a voter.
                _ => self.existing_membership().unwrap(),
            };
            self.by_id.get_mut(&id).unwrap().membership = Some(member_of);
        }
    }

    fn existing_membership(&self) -> Option<ClusterMembership> {
        self.up.iter().find_map(|id| self.by_id[id].membership.clone())
    }

    fn clusters(&self) -> Vec<&str> {
        let members = self.by_id.values().filter_map(|peer| peer.membership.as_ref());
        let mut ids: Vec<&str> = members.map(|membership| &*membership.cluster_id).collect();
        ids.dedup();
        ids
    }
}

fn missing(node_ids: &[i32]) -> Option<BootstrapAction> {
    Some(BootstrapAction::Wait { missing: broker_ids(node_ids) })
}

#[test]
fn new_nodes_create_one_cluster_in_any_start_order() {
    for [first, second, third] in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]]
    {
        let mut nodes = SimulatedNodes::new();
        let mut others = [second, third];
        others.sort_unstable();
        assert_eq!(nodes.start(first), missing(&others));
        assert_eq!(nodes.start(second), missing(&[third]));
        assert_eq!(nodes.start(third), None);
        assert_eq!(nodes.clusters(), ["new-of-1"]);
        let voters = nodes.existing_membership().unwrap().voters;
        assert_eq!(voters.iter().map(|voter| voter.node_id.0).collect::<Vec<_>>(), [1, 2, 3]);
    }
}

/// Nodes 2 and 3 were wiped. They wait for node 1, which has the metadata, instead of creating a new cluster.
#[test]
fn empty_nodes_never_outvote_one_that_has_data() {
    let mut nodes = SimulatedNodes::new();
    (1..=3).for_each(|id| drop(nodes.start(id)));
    nodes.up.clear();
    nodes.wipe(2);
    nodes.wipe(3);
    assert_eq!(nodes.start(2), missing(&[1, 3]));
    assert_eq!(nodes.start(3), missing(&[1]));
    assert_eq!(nodes.start(1), None);
    assert_eq!(nodes.clusters(), ["new-of-1"]);
    assert!(nodes.by_id.values().all(|peer| peer.membership.is_some()));
}

/// The wiped creator still has the lowest ID, but must not create another cluster.
#[test]
fn wiped_creator_rejoins_its_cluster() {
    let mut nodes = SimulatedNodes::new();
    (1..=3).for_each(|id| drop(nodes.start(id)));
    nodes.wipe(1);
    let Ok(BootstrapAction::Join(joined)) = nodes.decide(1) else {
        panic!("expected node 1 to join")
    };
    assert_eq!(&*joined.cluster_id, "new-of-1");
    nodes.up = vec![1];
    assert_eq!(Ok(missing(&[2, 3]).unwrap()), nodes.decide(1));
}

/// The other nodes stored the cluster ID of a creator that was lost before it replicated any metadata.
#[test]
fn successor_of_lost_creator_reuses_cluster_id() {
    let mut nodes = SimulatedNodes::new();
    for joined in [2, 3] {
        nodes.by_id.get_mut(&joined).unwrap().cluster_id = Some("new-of-lost".into());
    }
    nodes.up = vec![1, 2, 3];
    let Ok(BootstrapAction::Create(created)) = nodes.decide(1) else {
        panic!("expected node 1 to create the cluster")
    };
    assert_eq!(&*created.cluster_id, "new-of-lost");
}

/// Two new nodes are added to the voter list of a single-node cluster and start before the existing node.
#[test]
fn new_voters_join_single_node_cluster() {
    for old in 1..=3 {
        let mut nodes = SimulatedNodes::new();
        let local = nodes.by_id[&old].from;
        let membership = ClusterMembership { cluster_id: "old".into(), voters: vec![local] };
        nodes.by_id.get_mut(&old).unwrap().membership = Some(membership);
        for new in (1..=3).filter(|id| *id != old) {
            assert!(nodes.start(new).is_some(), "the new node must wait for node {old}");
        }
        assert_eq!(nodes.start(old), None);
        assert_eq!(nodes.clusters(), ["old"]);
    }
}

/// An unresolvable host counts as a missing node. An address that leads to another node returns that node's handshake,
/// so no node is counted twice.
#[test]
fn every_initial_voter_must_respond() {
    let mut nodes = SimulatedNodes::new();
    nodes.up = vec![1, 3];
    assert_eq!(nodes.decide(1), Ok(missing(&[2]).unwrap()));
    nodes.up.push(2);
    assert!(matches!(nodes.decide(1), Ok(BootstrapAction::Create(_))));
    assert_eq!(nodes.decide(2), Ok(BootstrapAction::WaitForCreator { creator: BrokerId(1) }));
}

#[test]
fn stale_snapshot_voters_do_not_indicate_another_cluster() {
    let mut nodes = SimulatedNodes::new();
    let membership = |nodes: &SimulatedNodes| ClusterMembership {
        cluster_id: "one".into(),
        voters: nodes.by_id.values().map(|peer| peer.from).collect(),
    };
    let snapshot = membership(&nodes);
    (1..=3).for_each(|node_id| nodes.wipe(node_id));
    let current = membership(&nodes);
    nodes.by_id.get_mut(&1).unwrap().membership = Some(current.clone());
    nodes.by_id.get_mut(&2).unwrap().membership = Some(snapshot);
    nodes.wipe(3);
    nodes.up = vec![1, 2, 3];
    assert_eq!(nodes.decide(3), Ok(BootstrapAction::Join(current)));
}

#[test]
fn reports_conflicting_clusters_and_duplicate_ids() {
    let mut nodes = SimulatedNodes::new();
    for node_id in [1, 2] {
        let voters = vec![nodes.by_id[&node_id].from];
        let membership = ClusterMembership { cluster_id: "of-an-example".into(), voters };
        nodes.by_id.get_mut(&node_id).unwrap().membership = Some(membership);
    }
    nodes.up = vec![1, 2, 3];
    assert_eq!(
        nodes.decide(3),
        Err(BootstrapError::TwoClusters { first: BrokerId(1), second: BrokerId(2) })
    );

    let local = Voter { node_id: BrokerId(3), directory_id: Uuid::ONE };
    let configured = BootstrapNode {
        local,
        initial_voters: broker_ids(&[1, 2, 3]),
        cluster_id: Some("mine".into()),
        new_cluster_id: "new".into(),
        has_logs: false,
        is_corrupt: false,
        is_formatted: false,
    };
    let peers = BTreeMap::from([(BrokerId(1), nodes.by_id[&1].clone())]);
    assert_eq!(
        configured.decide(&peers).unwrap_err().to_string(),
        "node 1 belongs to the cluster of-an-example, but this node is configured for mine"
    );
    let duplicate = BTreeMap::from([(BrokerId(3), nodes.by_id[&3].clone())]);
    assert_eq!(configured.decide(&duplicate), Err(BootstrapError::DuplicateNodeId(BrokerId(3))));
}

#[test]
fn reads_membership_from_store() {
    let local = Voter { node_id: BrokerId(1), directory_id: Uuid::ONE };
    let store = MemStore::new();
    assert_eq!(membership(&stored_image(&store).unwrap(), local), None);
    let config = crate::ControllerConfig {
        local,
        voters: vec![local],
        ..crate::ControllerConfig::sole_voter(BrokerId(1), "c")
    };
    let listener = Box::new(|_: &_, _: &_| {});
    let node =
        crate::testing::start_without_peers(config, Box::new(store.clone()), listener).unwrap();
    crate::testing::block_on(node.shutdown());
    let expected = ClusterMembership { cluster_id: "c".into(), voters: vec![local] };
    assert_eq!(membership(&stored_image(&store).unwrap(), local), Some(expected));
}

/// Covers a broker-only node or a new controller. The voters do not wait for it, even if it has the lowest ID.
#[test]
fn unlisted_node_waits_for_initial_voters() {
    let mut nodes = SimulatedNodes::new();
    nodes.listed = vec![2, 3];
    assert_eq!(nodes.start(1), missing(&[2, 3]));
    assert_eq!(nodes.start(2), missing(&[3]));
    assert_eq!(nodes.decide(1), Ok(BootstrapAction::Wait { missing: broker_ids(&[3]) }));
    assert_eq!(nodes.start(3), None);
    assert_eq!(nodes.clusters(), ["new-of-2"]);
}

#[test]
fn no_cluster_is_created_while_a_node_has_partition_logs() {
    let mut nodes = SimulatedNodes::new();
    nodes.by_id.get_mut(&2).unwrap().has_logs = true;
    nodes.up = vec![1, 2];
    assert_eq!(nodes.decide(2), Ok(BootstrapAction::Wait { missing: broker_ids(&[3]) }));
    nodes.up.push(3);
    for node_id in 1..=3 {
        assert_eq!(nodes.decide(node_id), Err(BootstrapError::MetadataMissing(BrokerId(2))));
    }
}

#[test]
fn voter_that_expects_another_creator_is_not_counted() {
    let mut nodes = SimulatedNodes::new();
    nodes.up = vec![1, 2, 3];
    for other_list in [&[2][..], &[2, 3], &[0, 1, 2], &[-1, 1, 2]] {
        nodes.by_id.get_mut(&2).unwrap().initial_voters = broker_ids(other_list);
        assert_eq!(nodes.decide(1).ok(), missing(&[2]), "{other_list:?}");
    }
    nodes.by_id.get_mut(&2).unwrap().initial_voters = broker_ids(&[1, 2]);
    assert!(matches!(nodes.decide(1), Ok(BootstrapAction::Create(_))));
}

#[test]
fn voters_with_the_same_raft_id_are_rejected() {
    let mut nodes = SimulatedNodes::new();
    nodes.up = vec![1, 2, 3];
    nodes.by_id.get_mut(&2).unwrap().from.directory_id = Uuid::ZERO;
    nodes.by_id.get_mut(&3).unwrap().from.directory_id = Uuid::ONE;
    assert_eq!(nodes.decide(1), Err(BootstrapError::SimilarDirectoryIds(BrokerId(2), BrokerId(3))));
}

#[test]
fn outdated_or_foreign_peer_reveals_no_second_cluster() {
    use crate::image::controllers::{ControllerRegistration, VoterOverride};
    use crate::image::voters::VoterSet;

    let mut nodes = SimulatedNodes::new();
    for node_id in 1..=3 {
        nodes.start(node_id);
    }
    nodes.wipe(1);
    let local = nodes.by_id[&1].from;
    let cluster_id = Some("new-of-1".into());
    let voters = Arc::new(VoterSet::new(vec![local]));
    let image = MetadataImage { cluster_id, voters, ..MetadataImage::default() };
    let peer = PeerInfo { cluster_id: image.cluster_id.clone(), ..nodes.by_id[&2].clone() };
    assert!(peer.reveals_second_cluster(local, &image));

    let foreign = MetadataImage { cluster_id: Some("other".into()), ..image.clone() };
    let recovered =
        MetadataImage { last_applied: image.last_applied.next_history(), ..image.clone() };
    let mut shrunk = image;
    let voter_override = VoterOverride::Removed(peer.from.directory_id);
    shrunk.controllers.register(&ControllerRegistration {
        id: BrokerId(2),
        endpoint: None,
        voter_override,
    });
    for image in [foreign, recovered, shrunk] {
        assert!(!peer.reveals_second_cluster(local, &image));
    }
}

#[test]
fn corrupt_node_joins_only_if_other_voters_have_all_committed_entries() {
    let mut nodes = SimulatedNodes::new();
    for node_id in 1..=3 {
        nodes.start(node_id);
    }
    let too_few = |intact: &[i32]| Err(BootstrapError::TooFewCopies { intact: broker_ids(intact) });
    let corrupt = |nodes: &mut SimulatedNodes, node_id| {
        nodes.by_id.get_mut(&node_id).unwrap().membership = None;
        nodes.corrupt.push(node_id);
    };
    corrupt(&mut nodes, 1);
    assert!(matches!(nodes.decide(1), Ok(BootstrapAction::Join(_))));
    nodes.up = vec![1, 3];
    assert_eq!(nodes.decide(1), too_few(&[3]));
    nodes.up = vec![1, 2, 3];
    corrupt(&mut nodes, 2);
    assert_eq!(nodes.decide(1), too_few(&[3]));
    corrupt(&mut nodes, 3);
    assert_eq!(nodes.decide(1), too_few(&[]));
}

#[test]
fn majority_of_empty_voters_joins_only_a_new_cluster() {
    let mut nodes = SimulatedNodes::new();
    for node_id in 1..=3 {
        nodes.start(node_id);
    }
    for node_id in 2..=3 {
        nodes.by_id.get_mut(&node_id).unwrap().membership = None;
    }
    assert!(matches!(nodes.decide(2), Ok(BootstrapAction::Join(_))));
    nodes.by_id.get_mut(&1).unwrap().has_logs = true;
    assert_eq!(nodes.decide(2), Err(BootstrapError::TooFewCopies { intact: broker_ids(&[1]) }));
}
