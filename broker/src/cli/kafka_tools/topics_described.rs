//! Emulates `kafka-topics --describe`.

use std::fmt::Write as _;

use broker_client::cluster::{Cluster, ClusterError, To, check};
use clap::Args;
use controller::image::configs::ConfigResourceType;
use protocol_codec::messages::describe_configs::DescribeConfigsResult;
use protocol_codec::messages::describe_topic_partitions::{
    self, DescribeTopicPartitionsResponsePartition as Partition,
    DescribeTopicPartitionsResponseTopic as Topic, TopicRequest,
};

use super::configs::described;

/// The page size of DescribeTopicPartitions, in partitions.
const PARTITIONS_MAX: i32 = 2000;

const TOPIC: i8 = ConfigResourceType::Topic as i8;
/// The config source code of a default value.
const DEFAULT_CONFIG: i8 = 5;

/// Filters for the topics and partitions to describe.
#[derive(Debug, Args)]
pub(super) struct Wanted {
    /// Only show topics with config overrides, without their partitions.
    #[arg(long)]
    topics_with_overrides: bool,
    #[arg(long)]
    under_replicated_partitions: bool,
    #[arg(long)]
    unavailable_partitions: bool,
    #[arg(long)]
    under_min_isr_partitions: bool,
    #[arg(long)]
    at_min_isr_partitions: bool,
}

impl Wanted {
    fn has_all(&self) -> bool {
        !(self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions)
    }

    fn has(&self, one: &Partition, min_isr: usize, brokers: &[i32]) -> bool {
        let in_sync = one.isr_nodes.len();
        self.has_all()
            || self.under_replicated_partitions && in_sync < one.replica_nodes.len()
            || self.unavailable_partitions && !brokers.contains(&one.leader_id)
            || self.under_min_isr_partitions && (one.leader_id < 0 || in_sync < min_isr)
            || self.at_min_isr_partitions && in_sync == min_isr
    }
}

pub(super) async fn describe(
    cluster: &Cluster,
    names: &[String],
    wanted: &Wanted,
) -> Result<String, ClusterError> {
    let topics = topics(cluster, names).await?;
    let configs = described(cluster, To::Any, TOPIC, names).await?;
    let brokers = cluster.brokers();
    let mut text = String::new();
    for topic in &topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let configs = configs.iter().find(|one| *one.resource_name == *name);
        write_topic(&mut text, topic, configs, (wanted, &brokers));
    }
    Ok(text)
}

async fn topics(cluster: &Cluster, names: &[String]) -> Result<Vec<Topic>, ClusterError> {
    let asked = |name: &String| TopicRequest { name: name.as_str().into() };
    let mut request = describe_topic_partitions::Request {
        topics: names.iter().map(asked).collect(),
        response_partition_limit: PARTITIONS_MAX,
        cursor: None,
    };
    let mut topics: Vec<Topic> = Vec::new();
    while !names.is_empty() {
        let answer = cluster.persist(|| cluster.ask(To::Any, &request)).await?;
        for topic in answer.topics {
            check(topic.error_code, None)?;
            match topics.last_mut() {
                // This topic continues from the previous page.
                Some(last) if last.name == topic.name => last.partitions.extend(topic.partitions),
                _ => topics.push(topic),
            }
        }
        let Some(next) = answer.next_cursor else { break };
        request.topics.retain(|topic| *topic.name >= *next.topic_name);
        request.cursor = Some(next);
    }
    Ok(topics)
}

fn write_topic(
    text: &mut String,
    topic: &Topic,
    configs: Option<&DescribeConfigsResult>,
    (wanted, brokers): (&Wanted, &[i32]),
) {
    let name = topic.name.as_deref().unwrap_or_default();
    let mut own = Vec::new();
    let mut min_isr = 1;
    for config in configs.into_iter().flat_map(|one| &one.configs) {
        let value = config.value.as_deref().unwrap_or("null");
        if &*config.name == "min.insync.replicas" {
            min_isr = value.parse().unwrap_or(min_isr);
        }
        if config.config_source != DEFAULT_CONFIG {
            own.push(format!("{}={value}", config.name));
        }
    }
    own.sort();
    if wanted.has_all() && !(wanted.topics_with_overrides && own.is_empty()) {
        let replicas = topic.partitions.first().map_or(0, |one| one.replica_nodes.len());
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
            topic.topic_id,
            topic.partitions.len(),
            own.join(",")
        );
    }
    if wanted.topics_with_overrides {
        return;
    }
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    for one in topic.partitions.iter().filter(|one| wanted.has(one, min_isr, brokers)) {
        let leader = if one.leader_id < 0 { "none".to_owned() } else { one.leader_id.to_string() };
        let _ = writeln!(
            text,
            "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}",
            one.partition_index,
            ids(&one.replica_nodes),
            ids(&one.isr_nodes),
            one.eligible_leader_replicas.as_deref().map_or_else(String::new, ids),
            one.last_known_elr.as_deref().map_or_else(String::new, ids),
        );
    }
}
