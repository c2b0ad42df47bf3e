//! The topics of the workload, and their segment files.

use std::collections::HashSet;
use std::path::PathBuf;

use protocol_codec::ErrorCode;
use protocol_codec::messages::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use protocol_codec::messages::metadata::{self, MetadataRequestTopic};
use tests::client::Client;
use tests::cluster::wait_until;

/// The definition of a topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    replicas: i16,
    configs: &'static [(&'static str, &'static str)],
}

/// The topic of the producers and the consumer group. Segments roll by age, because Kafka's smallest `segment.bytes`
/// would take minutes to fill. The jitter spreads the rolls over time.
pub(super) const LIVE: Topic = Topic {
    name: "workload",
    partitions: 100,
    replicas: 3,
    configs: &[
        ("segment.ms", "60000"),
        ("segment.jitter.ms", "60000"),
        ("retention.ms", "10000"),
        ("file.delete.delay.ms", "1000"),
    ],
};

/// The topic with the backlog. One replica is enough, because consumers read only from the leader.
pub(super) const BACKLOG: Topic = Topic {
    name: "backlog",
    partitions: 12,
    replicas: 1,
    configs: &[("segment.bytes", "4194304")],
};

/// Creates both topics and waits until they are in the metadata of all brokers.
pub(super) fn create(addresses: &[String]) {
    for topic in [LIVE, BACKLOG] {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        };
        let topics = vec![CreatableTopic {
            name: topic.name.into(),
            num_partitions: topic.partitions,
            replication_factor: topic.replicas,
            configs: topic.configs.iter().map(config).collect(),
            ..Default::default()
        }];
        let request = create_topics::Request { topics, timeout_ms: 60_000, ..Default::default() };
        let result = Client::connect(&addresses[0]).call(7, &request).topics.remove(0);
        assert_eq!(result.error_code, ErrorCode::None.code(), "{result:?}");
        addresses.iter().for_each(|address| wait_for_metadata(address, topic));
    }
}

fn wait_for_metadata(address: &str, topic: Topic) {
    let topics = vec![MetadataRequestTopic { name: Some(topic.name.into()), ..Default::default() }];
    let request = metadata::Request {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let mut client = Client::connect(address);
    wait_until("the topic is in the metadata", || {
        let partitions = client.call(12, &request).topics.remove(0).partitions;
        (partitions.len() == topic.partitions as usize).then_some(())
    });
}

/// Returns the segment files of all replicas. A segment that is renamed for deletion is listed under its old name.
pub(super) fn segments(log_dirs: &[PathBuf], topic: Topic) -> HashSet<PathBuf> {
    let directories = log_dirs.iter().flat_map(|log_dir| {
        (0..topic.partitions).map(move |index| log_dir.join(format!("{}-{index}", topic.name)))
    });
    let entries = directories.filter_map(|directory| directory.read_dir().ok()).flatten().flatten();
    let segment = |entry: std::fs::DirEntry| {
        let path = entry.path();
        let path = path.to_str()?.trim_end_matches(".deleted");
        path.ends_with(".log").then(|| PathBuf::from(path))
    };
    entries.filter_map(segment).collect()
}
