//! Changes the voters, the brokers and the replicas of a cluster, with requests that Kafka accepts too.
//!
//! A request may time out and still take effect, so each change repeats its request until the cluster reports the result.

use std::collections::BTreeMap;

use protocol_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartition, ReassignableTopic,
};
use protocol_codec::messages::{Request, add_raft_voter, remove_raft_voter, unregister_broker};
use protocol_codec::{ErrorCode, Uuid};
use seeded_rng::SeededRng;
use tests::client::call_once;
use tests::cluster::{Cluster, wait_until};

/// The replicas of each partition of each topic.
pub(super) type Assignment = BTreeMap<String, BTreeMap<i32, Vec<i32>>>;

/// Moves all replicas off a node, and returns the previous assignment. Without a spare broker, the partitions keep
/// only their other two replicas.
pub(super) fn drain(cluster: &Cluster, id: i32, numbers: &mut SeededRng) -> Assignment {
    let original = wait_until("the current assignment", || assignment(cluster));
    let mut target = original.clone();
    for replicas in target.values_mut().flat_map(BTreeMap::values_mut) {
        if replicas.contains(&id) {
            let mut spare = cluster.nodes();
            spare.retain(|node| !replicas.contains(node));
            replicas.retain(|replica| *replica != id);
            replicas.extend(spare.get(numbers.index(spare.len())));
        }
    }
    reassign(cluster, &target);
    original
}

/// Moves the replicas, and waits until all moves are complete.
pub(super) fn reassign(cluster: &Cluster, target: &Assignment) {
    start_reassignment(cluster, target);
    wait_until("the reassignment is complete", || (assignment(cluster)? == *target).then_some(()));
}

pub(super) fn start_reassignment(cluster: &Cluster, target: &Assignment) {
    let to_partition = |(index, replicas): (&i32, &Vec<i32>)| ReassignablePartition {
        partition_index: *index,
        replicas: Some(replicas.clone()),
    };
    let topics = target.iter().map(|(name, partitions)| ReassignableTopic {
        name: name.as_str().into(),
        partitions: partitions.iter().map(to_partition).collect(),
    });
    let request =
        alter_partition_reassignments::Request { topics: topics.collect(), ..Default::default() };
    wait_until("the reassignment is accepted", || {
        let response = call(cluster, &request)?;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
        (response.error_code == 0 && results.all(|result| result.error_code == 0)).then_some(())
    });
}

fn assignment(cluster: &Cluster) -> Option<Assignment> {
    let mut assignment = Assignment::new();
    for topic in cluster.metadata(cluster.running().next()?, None)?.topics {
        let replicas =
            topic.partitions.into_iter().map(|it| (it.partition_index, it.replica_nodes));
        assignment.insert(topic.name?.to_string(), replicas.collect());
    }
    Some(assignment)
}

pub(super) fn remove_voter(cluster: &Cluster, id: i32) {
    wait_until(&format!("node {id} is no voter"), || {
        let Some(voter_directory_id) = voters(cluster)?.remove(&id) else { return Some(()) };
        let request =
            remove_raft_voter::Request { cluster_id: None, voter_id: id, voter_directory_id };
        call(cluster, &request).filter(|response| response.error_code == 0).map(drop)
    });
}

pub(super) fn add_voter(cluster: &Cluster, id: i32) {
    let meta = std::fs::read_to_string(cluster.data_of(id).join("meta.properties")).unwrap();
    let directory = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
    let (host, port) = cluster.controller_of(id).split_once(':').unwrap();
    let name = "CONTROLLER".into();
    let host = host.into();
    let port = port.parse().unwrap();
    let request = add_raft_voter::Request {
        cluster_id: None,
        timeout_ms: 1_500,
        voter_id: id,
        voter_directory_id: directory.parse().unwrap(),
        listeners: vec![add_raft_voter::Listener { name, host, port }],
        ..Default::default()
    };
    wait_until(&format!("node {id} is a voter"), || {
        if voters(cluster)?.get(&id) == Some(&request.voter_directory_id) {
            return Some(());
        }
        call(cluster, &request).filter(|response| response.error_code == 0).map(drop)
    });
}

/// Returns the directory ID of each voter, or `None` if there is no active controller.
fn voters(cluster: &Cluster) -> Option<BTreeMap<i32, Uuid>> {
    let quorum = cluster.quorum(cluster.running().next()?).filter(|it| it.error_code == 0)?;
    Some(quorum.current_voters.iter().map(|it| (it.replica_id, it.replica_directory_id)).collect())
}

pub(super) fn unregister_broker(cluster: &Cluster, id: i32) {
    let done = [ErrorCode::None, ErrorCode::BrokerIdNotRegistered].map(|error| error.code());
    wait_until(&format!("broker {id} is unregistered"), || {
        let response = call(cluster, &unregister_broker::Request { broker_id: id })?;
        done.contains(&response.error_code).then_some(())
    });
}

fn call<R: Request>(cluster: &Cluster, request: &R) -> Option<R::Response> {
    call_once(&cluster.bootstrap_of(cluster.running().next()?), 0, request)
}
