//! DescribeQuorum: the leader and voters of the metadata quorum.

use crate::differential::compare_responses;
use protocol_codec::messages::describe_quorum::{
    Request, RequestPartitionData, RequestTopicData, Response,
};

fn request(topic: &str) -> Request {
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    Request { topics: vec![RequestTopicData { topic_name: topic.into(), partitions }] }
}

/// Extracts the comparable fields. Offsets, epochs, times, directory IDs and listeners differ.
fn shape(response: &Response) -> impl std::fmt::Debug {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.map(|partition| {
        let voters: Vec<_> =
            partition.current_voters.iter().map(|voter| voter.replica_id).collect();
        (
            partition.error_code,
            partition.error_message.clone(),
            partition.leader_id,
            partition.high_watermark > 0,
            voters,
            partition.observers.len(),
        )
    });
    let nodes: Vec<_> = response.nodes.iter().map(|node| node.node_id).collect();
    (response.error_code, partition, nodes)
}

#[test]
fn every_version() {
    compare_responses(|session| {
        for version in 0..=2 {
            for topic in ["__cluster_metadata", "other"] {
                let response = session.client.call(version, &request(topic));
                session.note(
                    &format!("DescribeQuorum version {version} of {topic}"),
                    &shape(&response),
                );
            }
        }
    });
}
