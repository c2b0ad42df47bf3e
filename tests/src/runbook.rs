//! The check that ends the test of each documented procedure.
//!
//! A procedure can damage one replica without any visible effect until that replica becomes the leader. The check
//! therefore reads all records from every replica in turn.

use protocol_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartition, ReassignableTopic,
};
use protocol_codec::messages::elect_leaders::{self, TopicPartitions};
use protocol_codec::messages::metadata::{self, MetadataRequestTopic, MetadataResponsePartition};
use rdkafka::Message;

use crate::client::call_once;
use crate::cluster::wait_until;
use crate::numbered::read_each;

/// A record as a consumer sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub partition: i32,
    pub offset: i64,
    pub key: Option<Vec<u8>>,
    /// `None` for a tombstone.
    pub value: Option<Vec<u8>>,
}

/// Returns all records that a `read_committed` consumer receives, ordered by partition and offset. `bootstrap` is a
/// comma-separated list of plaintext addresses.
#[must_use]
pub fn read_all(bootstrap: &str, topic: &str) -> Vec<Record> {
    let count = wait_until(&format!("the metadata of {topic}"), || partitions(bootstrap, topic));
    let mut records = Vec::new();
    read_each(bootstrap, topic, count.len().try_into().expect("few partitions"), |message| {
        records.push(Record {
            partition: message.partition(),
            offset: message.offset(),
            key: message.key().map(Vec::from),
            value: message.payload().map(Vec::from),
        });
    });
    records
}

/// Asserts that [`read_all`] returns `expected`, whichever replica is the leader. See [`on_every_replica`].
pub fn check_on_every_replica(bootstrap: &str, topic: &str, expected: &[Record]) {
    on_every_replica(bootstrap, topic, |leader| {
        let found = read_all(bootstrap, topic);
        assert_eq!(found.len(), expected.len(), "the records of {topic} with leader {leader}");
        for (found, expected) in found.iter().zip(expected) {
            assert_eq!(found, expected, "a record of {topic} with leader {leader}");
        }
    });
}

/// Waits until all replicas of a topic are in sync, and then makes each of them the leader in turn. Calls `check` with
/// the leader of partition 0 after each change. The preferred replicas lead at the end.
pub fn on_every_replica(bootstrap: &str, topic: &str, mut check: impl FnMut(i32)) {
    let mut assignment: Vec<Vec<i32>> = wait_until(&format!("{topic} is in sync"), || {
        let in_sync = |partition: MetadataResponsePartition| {
            let is_in_sync = partition.isr_nodes.len() == partition.replica_nodes.len();
            is_in_sync.then_some(partition.replica_nodes)
        };
        partitions(bootstrap, topic)?.into_iter().map(in_sync).collect()
    });
    for _ in 0..assignment.iter().map(Vec::len).max().expect("a topic has partitions") {
        assignment.iter_mut().for_each(|replicas| replicas.rotate_left(1));
        assign(bootstrap, topic, &assignment);
        check(assignment[0][0]);
    }
}

/// Reassigns each partition to its entry of `assignment`, and waits until all brokers report these replicas with the
/// first one as the leader.
pub fn assign(bootstrap: &str, topic: &str, assignment: &[Vec<i32>]) {
    let indexes = (0..).take(assignment.len()).collect();
    let elect = elect_leaders::Request {
        election_type: 0,
        topic_partitions: Some(vec![TopicPartitions { topic: topic.into(), partitions: indexes }]),
        timeout_ms: 1_000,
    };
    start_reassignment(bootstrap, topic, assignment);
    wait_until(&format!("the first replicas of {assignment:?} lead {topic}"), || {
        bootstrap.split(',').find_map(|address| call_once(address, 2, &elect))?;
        for broker in describe(bootstrap, topic)?.brokers {
            let found = partitions(&format!("{}:{}", broker.host, broker.port), topic)?;
            let is_assigned = found.iter().zip(assignment).all(|(partition, replicas)| {
                partition.replica_nodes == *replicas && partition.leader_id == replicas[0]
            });
            is_assigned.then_some(())?;
        }
        Some(())
    });
}

/// Like [`assign`], but returns once the controller has accepted the reassignment.
pub fn start_reassignment(bootstrap: &str, topic: &str, assignment: &[Vec<i32>]) {
    let partitions = (0..).zip(assignment).map(|(partition_index, replicas)| {
        ReassignablePartition { partition_index, replicas: Some(replicas.clone()) }
    });
    let request = alter_partition_reassignments::Request {
        topics: vec![ReassignableTopic { name: topic.into(), partitions: partitions.collect() }],
        allow_replication_factor_change: true,
        timeout_ms: 30_000,
    };
    wait_until(&format!("the reassignment of {topic} to {assignment:?} is accepted"), || {
        let response = bootstrap.split(',').find_map(|address| call_once(address, 1, &request))?;
        let results = &response.responses.first()?.partitions;
        results.iter().all(|result| result.error_code == 0).then_some(())
    });
}

/// Returns the partitions of a topic by index, or `None` if no broker responds or the topic is unknown.
#[must_use]
pub fn partitions(bootstrap: &str, topic: &str) -> Option<Vec<MetadataResponsePartition>> {
    let mut partitions = describe(bootstrap, topic)?.topics.pop()?.partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    (!partitions.is_empty()).then_some(partitions)
}

fn describe(bootstrap: &str, topic: &str) -> Option<metadata::Response> {
    let topics =
        Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
    let request =
        metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() };
    bootstrap.split(',').find_map(|address| call_once(address, 12, &request))
}
