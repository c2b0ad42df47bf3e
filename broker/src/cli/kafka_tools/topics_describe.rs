//! Emulates `kafka-topics --describe`.

use std::fmt::Write as _;

use broker_client::cluster::{Cluster, ClusterError, SendTo, check};
use clap::Args;
use controller::image::configs::ConfigResourceType;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::describe_configs::DescribeConfigsResult;
use protocol_codec::messages::describe_topic_partitions::{
    self, DescribeTopicPartitionsResponsePartition as Partition,
    DescribeTopicPartitionsResponseTopic as Topic, TopicRequest,
};

use super::configs::described;
use crate::cli::style::escape_cell;

const TOPIC: i8 = ConfigResourceType::Topic as i8;
/// The config source code of a default value.
const DEFAULT_CONFIG: i8 = 5;

/// Filters for the topics and partitions to describe.
#[derive(Debug, Args)]
pub(super) struct DescribeFilter {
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
    /// The number of partitions to request at a time.
    #[arg(long, value_name = "N", default_value_t = 2000, value_parser = clap::value_parser!(i32).range(1..))]
    partition_size_limit_per_response: i32,
}

impl DescribeFilter {
    fn has_all(&self) -> bool {
        !(self.under_replicated_partitions
            || self.unavailable_partitions
            || self.under_min_isr_partitions
            || self.at_min_isr_partitions)
    }

    fn has(&self, entry: &Partition, min_isr: usize, brokers: &[i32]) -> bool {
        let in_sync = entry.isr_nodes.len();
        self.has_all()
            || self.under_replicated_partitions && in_sync < entry.replica_nodes.len()
            || self.unavailable_partitions && !brokers.contains(&entry.leader_id)
            || self.under_min_isr_partitions && (entry.leader_id < 0 || in_sync < min_isr)
            || self.at_min_isr_partitions && in_sync == min_isr
    }
}

pub(super) async fn describe(
    cluster: &Cluster,
    names: &[String],
    filter: &DescribeFilter,
) -> Result<String, ClusterError> {
    let topics = topics(cluster, names, filter.partition_size_limit_per_response).await?;
    let configs = described(cluster, SendTo::Any, TOPIC, names).await?;
    let brokers = cluster.brokers();
    let mut text = String::new();
    for topic in &topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let configs = configs.iter().find(|entry| *entry.resource_name == *name);
        write_topic(&mut text, topic, configs, (filter, &brokers));
    }
    Ok(text)
}

async fn topics(
    cluster: &Cluster,
    names: &[String],
    page_size: i32,
) -> Result<Vec<Topic>, ClusterError> {
    let topic_request = |name: &String| TopicRequest { name: name.as_str().into() };
    let mut request = describe_topic_partitions::Request {
        topics: names.iter().map(topic_request).collect(),
        response_partition_limit: page_size,
        cursor: None,
    };
    let mut topics: Vec<Topic> = Vec::new();
    while !names.is_empty() {
        let response = cluster.retry(|| cluster.send(SendTo::Any, &request)).await?;
        for topic in response.topics {
            check(topic.error_code, None)?;
            match topics.last_mut() {
                // This topic continues from the previous page.
                Some(last) if last.name == topic.name => last.partitions.extend(topic.partitions),
                _ => topics.push(topic),
            }
        }
        let Some(next) = response.next_cursor else { break };
        request.topics.retain(|topic| *topic.name >= *next.topic_name);
        request.cursor = Some(next);
    }
    Ok(topics)
}

fn write_topic(
    text: &mut String,
    topic: &Topic,
    configs: Option<&DescribeConfigsResult>,
    (filter, brokers): (&DescribeFilter, &[i32]),
) {
    let name = topic.name.as_deref().unwrap_or_default();
    let mut own = Vec::new();
    let mut min_isr = 1;
    for config in configs.into_iter().flat_map(|entry| &entry.configs) {
        let value = config.value.as_deref().unwrap_or("null");
        if &*config.name == "min.insync.replicas" {
            min_isr = value.parse().unwrap_or(min_isr);
        }
        if config.config_source != DEFAULT_CONFIG {
            own.push(format!("{}={value}", config.name));
        }
    }
    own.order_by(Ord::cmp);
    if filter.has_all() && !(filter.topics_with_overrides && own.is_empty()) {
        let replicas = topic.partitions.first().map_or(0, |entry| entry.replica_nodes.len());
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
            topic.topic_id,
            topic.partitions.len(),
            escape_cell(&own.join(","))
        );
    }
    if filter.topics_with_overrides {
        return;
    }
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    for entry in topic.partitions.iter().filter(|entry| filter.has(entry, min_isr, brokers)) {
        let leader =
            if entry.leader_id < 0 { "none".to_owned() } else { entry.leader_id.to_string() };
        let _ = writeln!(
            text,
            "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}",
            entry.partition_index,
            ids(&entry.replica_nodes),
            ids(&entry.isr_nodes),
            entry.eligible_leader_replicas.as_deref().map_or_else(String::new, ids),
            entry.last_known_elr.as_deref().map_or_else(String::new, ids),
        );
    }
}
