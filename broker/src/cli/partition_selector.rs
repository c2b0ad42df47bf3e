//! Parses arguments that select a topic or some of its partitions: `orders` or `orders:0,3`.

use std::str::FromStr;

use broker_admin::topics;
use broker_client::cluster::Cluster;
use storage::TopicPartition;

use super::failure::Failure;

/// A topic or some of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionSelector {
    topic: String,
    /// Empty selects all partitions.
    partitions: Vec<i32>,
}

/// Resolves selectors to partitions.
///
/// # Errors
/// A topic or partition does not exist.
pub(super) async fn partitions(
    cluster: &Cluster,
    selectors: &[PartitionSelector],
) -> Result<Vec<TopicPartition>, Failure> {
    let names: Vec<&str> = selectors.iter().map(|item| &*item.topic).collect();
    let existing = topics::partitions(cluster, &names).await?;
    let mut found = Vec::new();
    for PartitionSelector { topic, partitions } in selectors {
        let of_topic = existing.iter().filter(|item| *item.topic == **topic);
        if partitions.is_empty() {
            found.extend(of_topic.cloned());
            continue;
        }
        for number in partitions {
            let item = of_topic.clone().find(|item| item.partition == *number);
            let missing = || Failure::usage(format!("topic {topic} has no partition {number}"));
            found.push(item.ok_or_else(missing)?.clone());
        }
    }
    Ok(found)
}

impl FromStr for PartitionSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Topic names cannot contain a colon.
        let (topic, numbers) = text.split_once(':').unwrap_or((text, ""));
        let numbers = numbers.split(',').filter(|item| !item.is_empty()).map(str::parse::<i32>);
        let partitions: Result<Vec<i32>, _> = numbers.collect();
        let partitions =
            partitions.map_err(|_| format!("invalid value {text}; expected TOPIC or TOPIC:N,N"))?;
        Ok(Self { topic: topic.to_owned(), partitions })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_topic_and_partitions() {
        let selector = |topic: &str, partitions: &[i32]| PartitionSelector {
            topic: topic.to_owned(),
            partitions: partitions.to_vec(),
        };
        assert_eq!("orders".parse(), Ok(selector("orders", &[])));
        assert_eq!("orders:0,3".parse(), Ok(selector("orders", &[0, 3])));
        assert!("orders:x".parse::<PartitionSelector>().is_err());
    }
}
