//! Emulates `kafka-get-offsets`.

use broker_admin::topics;
use broker_client::list_offsets::Isolation;
use broker_records::offsets::list_at;
use clap::Parser;
use node_common::pattern::Pattern;
use storage::TopicPartition;

use super::nodes::ConnectionArgs;
use super::topics::include_list;
use super::{ToolOptions, print};
use crate::cli::failure::Failure;

/// Print the offsets of partitions (compatible with kafka-get-offsets.sh).
#[derive(Debug, Parser)]
pub(super) struct GetOffsets {
    #[command(flatten)]
    nodes: ConnectionArgs,
    /// A regular expression for the topic names.
    #[arg(long)]
    topic: Option<String>,
    #[arg(long, value_delimiter = ',')]
    partitions: Vec<i32>,
    /// A comma-separated list of TOPIC, TOPIC:NUMBER or TOPIC:FROM-TO, where TO is exclusive.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Vec<String>,
    /// A timestamp in ms since the Unix epoch, latest (-1), earliest (-2), max-timestamp (-3), earliest-local (-4),
    /// latest-tiered (-5) or earliest-pending-upload (-6).
    #[arg(long, default_value = "latest", allow_hyphen_values = true, value_parser = parse_time)]
    time: i64,
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// The names of the symbolic timestamps of ListOffsets, from -1 downwards.
const SYMBOLIC_TIMES: [&str; 6] = [
    "latest",
    "earliest",
    "max-timestamp",
    "earliest-local",
    "latest-tiered",
    "earliest-pending-upload",
];

fn parse_time(text: &str) -> Result<i64, String> {
    let mut symbolic = (1_i64..).map(|index| -index).zip(SYMBOLIC_TIMES);
    let number = text.parse::<i64>().ok();
    let found = symbolic.find(|(time, name)| *name == text || number == Some(*time));
    found.map(|(time, _)| time).or(number.filter(|time| *time >= 0)).ok_or_else(|| {
        let names = SYMBOLIC_TIMES.join(", ");
        format!("expected {names}, or a timestamp in ms since the Unix epoch")
    })
}

/// Selects a range of partitions in the matching topics.
struct PartitionFilter {
    topic: Pattern,
    /// `from` is inclusive and `to` is exclusive.
    from: i32,
    to: i32,
}

impl PartitionFilter {
    fn read(text: &str) -> Result<Self, String> {
        let (topic, numbers) = text.split_once(':').unwrap_or((text, ""));
        let topic = include_list(if topic.is_empty() { ".*" } else { topic })?;
        let number = |text: &str, missing: i32| match text {
            "" => Ok(missing),
            _ => text.parse().map_err(|_| format!("Invalid rule specification: {text}")),
        };
        let (from, to) = match numbers.split_once('-') {
            Some((from, to)) => (number(from, 0)?, number(to, i32::MAX)?),
            None if numbers.is_empty() => (0, i32::MAX),
            None => {
                let item = number(numbers, 0)?;
                (item, item.saturating_add(1))
            }
        };
        Ok(Self { topic, from, to })
    }

    fn has(&self, partition: &TopicPartition) -> bool {
        self.topic.matches(&partition.topic) && (self.from..self.to).contains(&partition.partition)
    }
}

impl GetOffsets {
    fn rules(&self) -> Result<Vec<PartitionFilter>, Failure> {
        let rules = match &self.topic_partitions[..] {
            [] => {
                let topic = include_list(self.topic.as_deref().unwrap_or(".*"));
                topic.map(|topic| vec![PartitionFilter { topic, from: 0, to: i32::MAX }])
            }
            some => some.iter().map(|text| PartitionFilter::read(text)).collect(),
        };
        rules.map_err(Failure::new)
    }
}

impl ToolOptions for GetOffsets {
    fn run(self) -> Result<(), Failure> {
        let rules = self.rules()?;
        self.nodes.run(async |cluster| {
            let all = topics::list(&cluster).await?;
            let all = all.iter().filter(|item| !(self.exclude_internal_topics && item.is_internal));
            let names: Vec<&str> = all.map(|item| &*item.name).collect();
            let mut partitions = match names.is_empty() {
                true => Vec::new(),
                false => topics::partitions(&cluster, &names).await?,
            };
            partitions.retain(|item| {
                let is_named =
                    self.partitions.is_empty() || self.partitions.contains(&item.partition);
                is_named && rules.iter().any(|rule| rule.has(item))
            });
            if partitions.is_empty() {
                let message = "Could not match any topic-partitions with the specified filters";
                return Err(Failure::new(message));
            }
            let attempt = || list_at(&cluster, &partitions, self.time, Isolation::ReadUncommitted);
            let offsets = cluster.retry(attempt).await?.into_iter();
            // Like Kafka's tool, omit a partition that has no such offset.
            let mut lines: Vec<_> = offsets.filter(|(_, offset)| *offset >= 0).collect();
            // Sort as strings like Kafka, so that 10 comes before 2.
            lines.sort_by_cached_key(|(partition, _)| partition.to_string());
            let line = |(item, offset): (TopicPartition, i64)| {
                format!("{}:{}:{offset}\n", item.topic, item.partition)
            };
            print(&lines.into_iter().map(line).collect::<String>())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_single_partitions_ranges_or_all() {
        let has = |rule: &str, topic: &str, partition| {
            PartitionFilter::read(rule).unwrap().has(&TopicPartition::new(topic, partition))
        };
        assert!(has("a:1", "a", 1) && !has("a:1", "a", 2) && !has("a:1", "b", 1));
        assert!(has("a.*:1-3", "ab", 2) && !has("a:1-3", "a", 3) && has("a:5-", "a", 9));
        assert!(has(":-2", "x", 1) && !has(":-2", "x", 2) && has("x", "x", 7));
        assert!(PartitionFilter::read("a:b").is_err());
    }
}
