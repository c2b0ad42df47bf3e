//! Tests cluster bootstrap with different startup orders and wiped metadata directories.

use protocol_codec::Uuid;

use super::*;
use crate::raft::mem_store::MemStore;

/// Simulated nodes 1 to 3 with their on-disk state. Each is either running or stopped.
struct Machines {
    listed: Vec<i32>,
    by_id: BTreeMap<i32, Greeting>,
    up: Vec<i32>,
    directories: u8,
}

impl Machines {
    fn new() -> Self {
        let mut machines =
            Machines { listed: vec![1, 2, 3], by_id: BTreeMap::new(), up: vec![], directories: 0 };
        for node_id in 1..=3 {
            machines.wipe(node_id);
        }
        machines
    }

    fn wipe(&mut self, node_id: i32) {
        self.directories += 1;
        let directory_id = Uuid::from_bytes([self.directories; 16]);
        let from = Voter { node_id, directory_id };
        self.by_id
            .insert(node_id, Greeting { from, belongs_to: None, member_of: None, has_logs: false });
    }

    /// Returns the decision of a node after a handshake with all running nodes.
    fn decide(&self, node_id: i32) -> Result<Formation, FormationError> {
        let newcomer = Newcomer {
            me: self.by_id[&node_id].from,
            listed: self.listed.clone(),
            cluster_id: None,
            new_cluster_id: format!("new-of-{node_id}").into(),
            has_logs: self.by_id[&node_id].has_logs,
        };
        let answered = self.by_id.iter().filter(|(id, _)| self.up.contains(id));
        newcomer.decide(&answered.map(|(id, greeting)| (*id, greeting.clone())).collect())
    }

    /// Starts a node and applies all decisions until nothing changes. Returns the node's action if it is still waiting.
    fn start(&mut self, node_id: i32) -> Option<Formation> {
        self.up.push(node_id);
        loop {
            let newcomers = self.up.iter().filter(|id| self.by_id[id].member_of.is_none());
            let acts =
                |decided: &Formation| matches!(decided, Formation::Found(_) | Formation::Join(_));
            let next = newcomers.map(|id| (*id, self.decide(*id).unwrap()));
            let Some((id, decided)) = next.into_iter().find(|(_, decided)| acts(decided)) else {
                let is_member = self.by_id[&node_id].member_of.is_some();
                return (!is_member).then(|| self.decide(node_id).unwrap());
            };
            let member_of = match decided {
                Formation::Found(membership) => membership,
                // A node with metadata replicates it to the joining node, which is or becomes a voter.
                _ => self.known().unwrap(),
            };
            self.by_id.get_mut(&id).unwrap().member_of = Some(member_of);
        }
    }

    fn known(&self) -> Option<Membership> {
        self.up.iter().find_map(|id| self.by_id[id].member_of.clone())
    }

    fn clusters(&self) -> Vec<&str> {
        let members = self.by_id.values().filter_map(|greeting| greeting.member_of.as_ref());
        let mut ids: Vec<&str> = members.map(|membership| &*membership.cluster_id).collect();
        ids.dedup();
        ids
    }
}

fn missing(node_ids: &[i32]) -> Option<Formation> {
    Some(Formation::Wait { missing: node_ids.to_vec() })
}

#[test]
fn new_nodes_found_one_cluster_in_whatever_order_they_start() {
    for [first, second, third] in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]]
    {
        let mut machines = Machines::new();
        let mut others = [second, third];
        others.sort_unstable();
        assert_eq!(machines.start(first), missing(&others));
        assert_eq!(machines.start(second), missing(&[third]));
        assert_eq!(machines.start(third), None);
        assert_eq!(machines.clusters(), ["new-of-1"]);
        let voters = machines.known().unwrap().voters;
        assert_eq!(voters.iter().map(|voter| voter.node_id).collect::<Vec<_>>(), [1, 2, 3]);
    }
}

/// Nodes 2 and 3 were wiped. They wait for node 1, which has the metadata, instead of creating a new cluster.
#[test]
fn empty_nodes_never_outvote_one_that_has_data() {
    let mut machines = Machines::new();
    (1..=3).for_each(|id| drop(machines.start(id)));
    machines.up.clear();
    machines.wipe(2);
    machines.wipe(3);
    assert_eq!(machines.start(2), missing(&[1, 3]));
    assert_eq!(machines.start(3), missing(&[1]));
    assert_eq!(machines.start(1), None);
    assert_eq!(machines.clusters(), ["new-of-1"]);
    assert!(machines.by_id.values().all(|greeting| greeting.member_of.is_some()));
}

/// The wiped creator still has the lowest ID, but must not create another cluster.
#[test]
fn a_wiped_founder_joins_what_it_has_founded() {
    let mut machines = Machines::new();
    (1..=3).for_each(|id| drop(machines.start(id)));
    machines.wipe(1);
    let Ok(Formation::Join(found)) = machines.decide(1) else { panic!("expected node 1 to join") };
    assert_eq!(&*found.cluster_id, "new-of-1");
    machines.up = vec![1];
    assert_eq!(Ok(missing(&[2, 3]).unwrap()), machines.decide(1));
}

/// The other nodes stored the cluster ID of a creator that was lost before it replicated any metadata.
#[test]
fn the_successor_of_a_lost_founder_takes_up_its_cluster() {
    let mut machines = Machines::new();
    for joined in [2, 3] {
        machines.by_id.get_mut(&joined).unwrap().belongs_to = Some("new-of-lost".into());
    }
    machines.up = vec![1, 2, 3];
    let Ok(Formation::Found(founded)) = machines.decide(1) else {
        panic!("expected node 1 to create the cluster")
    };
    assert_eq!(&*founded.cluster_id, "new-of-lost");
}

/// Two new nodes are added to the voter list of a single-node cluster and start before the existing node.
#[test]
fn a_single_node_grows_by_a_longer_list() {
    for old in 1..=3 {
        let mut machines = Machines::new();
        let me = machines.by_id[&old].from;
        let membership = Membership { cluster_id: "old".into(), voters: vec![me] };
        machines.by_id.get_mut(&old).unwrap().member_of = Some(membership);
        for new in (1..=3).filter(|id| *id != old) {
            assert!(machines.start(new).is_some(), "the new node must wait for node {old}");
        }
        assert_eq!(machines.start(old), None);
        assert_eq!(machines.clusters(), ["old"]);
    }
}

/// An unresolvable host counts as a missing node. An address that leads to another node returns that node's handshake,
/// so no node is counted twice.
#[test]
fn a_node_that_answers_for_another_does_not_stand_for_it() {
    let mut machines = Machines::new();
    machines.up = vec![1, 3];
    assert_eq!(machines.decide(1), Ok(missing(&[2]).unwrap()));
    machines.up.push(2);
    assert!(matches!(machines.decide(1), Ok(Formation::Found(_))));
    assert_eq!(machines.decide(2), Ok(Formation::WaitForFounder { founder: 1 }));
}

#[test]
fn a_node_whose_snapshot_lists_only_replaced_voters_is_not_another_cluster() {
    let mut machines = Machines::new();
    let membership = |machines: &Machines| Membership {
        cluster_id: "one".into(),
        voters: machines.by_id.values().map(|greeting| greeting.from).collect(),
    };
    let snapshot = membership(&machines);
    (1..=3).for_each(|node_id| machines.wipe(node_id));
    let current = membership(&machines);
    machines.by_id.get_mut(&1).unwrap().member_of = Some(current.clone());
    machines.by_id.get_mut(&2).unwrap().member_of = Some(snapshot);
    machines.wipe(3);
    machines.up = vec![1, 2, 3];
    assert_eq!(machines.decide(3), Ok(Formation::Join(current)));
}

#[test]
fn what_does_not_belong_together_is_said() {
    let mut machines = Machines::new();
    for node_id in [1, 2] {
        let voters = vec![machines.by_id[&node_id].from];
        let membership = Membership { cluster_id: "of-an-example".into(), voters };
        machines.by_id.get_mut(&node_id).unwrap().member_of = Some(membership);
    }
    machines.up = vec![1, 2, 3];
    assert_eq!(machines.decide(3), Err(FormationError::TwoClusters { first: 1, second: 2 }));

    let me = Voter { node_id: 3, directory_id: Uuid::ONE };
    let configured = Newcomer {
        me,
        listed: vec![1, 2, 3],
        cluster_id: Some("mine".into()),
        new_cluster_id: "new".into(),
        has_logs: false,
    };
    let one = BTreeMap::from([(1, machines.by_id[&1].clone())]);
    assert_eq!(
        configured.decide(&one).unwrap_err().to_string(),
        "node 1 belongs to the cluster of-an-example, but this node is configured for mine"
    );
    let twin = BTreeMap::from([(3, machines.by_id[&3].clone())]);
    assert_eq!(configured.decide(&twin), Err(FormationError::Twin(3)));
}

#[test]
fn a_store_says_which_cluster_it_belongs_to() {
    let me = Voter { node_id: 1, directory_id: Uuid::ONE };
    let store = MemStore::new();
    assert_eq!(membership(&store, me).unwrap(), None);
    let config = crate::ControllerConfig {
        me,
        voters: vec![me],
        ..crate::ControllerConfig::sole_voter(1, "c")
    };
    let listener = Box::new(|_: &_, _: &_| {});
    let node = crate::testing::start_alone(config, Box::new(store.clone()), listener).unwrap();
    crate::testing::block_on(node.shutdown());
    let expected = Membership { cluster_id: "c".into(), voters: vec![me] };
    assert_eq!(membership(&store, me).unwrap(), Some(expected));
}

/// Covers a broker-only node or a new controller. The voters do not wait for it, even if it has the lowest ID.
#[test]
fn who_is_not_listed_waits_for_those_who_are() {
    let mut machines = Machines::new();
    machines.listed = vec![2, 3];
    assert_eq!(machines.start(1), missing(&[2, 3]));
    assert_eq!(machines.start(2), missing(&[3]));
    assert_eq!(machines.decide(1), Ok(Formation::Wait { missing: vec![3] }));
    assert_eq!(machines.start(3), None);
    assert_eq!(machines.clusters(), ["new-of-2"]);
}

#[test]
fn no_cluster_is_founded_while_a_node_has_partition_logs() {
    let mut machines = Machines::new();
    machines.by_id.get_mut(&2).unwrap().has_logs = true;
    machines.up = vec![1, 2];
    assert_eq!(machines.decide(2), Ok(Formation::Wait { missing: vec![3] }));
    machines.up.push(3);
    for node_id in 1..=3 {
        assert_eq!(machines.decide(node_id), Err(FormationError::MetadataMissing(2)));
    }
}
