//! Throttles replication during reassignments (KIP-73).
//!
//! This uses Kafka's configs, so Kafka's tools can show and remove the throttles. Each broker has a rate, and each
//! topic lists the replicas that it applies to. In-sync replicas are never throttled.

use std::collections::{BTreeMap, BTreeSet};

use storage::TopicPartition;

use super::configs::{self, AlterConfigOp, ConfigTarget};
use super::placement::{self, Placement, Replicas};
use crate::cluster::{Cluster, ClusterError};

/// The broker config keys for the leader and follower rates.
const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The topic config keys for the throttled source and destination replicas.
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Throttles the brokers that take part in the planned reassignments to the given rate.
///
/// # Errors
/// Altering a topic or broker config fails.
pub async fn apply(
    cluster: &Cluster,
    current: &Placement,
    planned: &Replicas,
    bytes_per_second: u64,
) -> Result<(), ClusterError> {
    let (topics, brokers) = throttled_replicas(current, planned);
    let named = |(topic, lists): (&str, [String; 2])| {
        let named =
            REPLICAS.iter().zip(lists).map(|(key, list)| AlterConfigOp::Set((*key).into(), list));
        (ConfigTarget::Topic(topic.to_owned()), named.collect())
    };
    let named: Vec<_> = topics.into_iter().map(named).collect();
    configs::alter_each(cluster, &named).await?;
    let rates = RATES.map(|key| AlterConfigOp::Set(key.to_owned(), bytes_per_second.to_string()));
    for id in brokers.into_iter().filter(|id| current.brokers.iter().any(|entry| entry.id == *id)) {
        configs::alter(cluster, &ConfigTarget::Broker(id), &rates, false).await?;
    }
    Ok(())
}

/// Returns the throttled replica lists of each topic and the brokers involved, including ongoing reassignments of the
/// same topics.
fn throttled_replicas<'a>(
    current: &'a Placement,
    planned: &'a Replicas,
) -> (BTreeMap<&'a str, [String; 2]>, BTreeSet<i32>) {
    let concerned: BTreeSet<&str> = planned.keys().map(|entry| &*entry.topic).collect();
    let is_concerned = |entry: &&TopicPartition| concerned.contains(&*entry.topic);
    let moving = current.reassignments.keys().filter(is_concerned).chain(planned.keys());
    let mut topics: BTreeMap<&str, [String; 2]> = BTreeMap::new();
    let mut brokers = BTreeSet::new();
    for partition in moving.collect::<BTreeSet<_>>() {
        let from = current.original_replicas(partition);
        let to = planned.get(partition).or(current.replicas.get(partition)).into_iter().flatten();
        let to: Vec<i32> = to.filter(|id| !from.contains(id)).copied().collect();
        if to.is_empty() {
            continue;
        }
        let lists = topics.entry(&partition.topic).or_default();
        for (list, ids) in lists.iter_mut().zip([&from, &to]) {
            for id in ids {
                let separator = if list.is_empty() { "" } else { "," };
                *list += &format!("{separator}{}:{id}", partition.partition);
            }
        }
        brokers.extend(from.into_iter().chain(to));
    }
    (topics, brokers)
}

/// Returns those of `topics` that have throttled replicas.
///
/// # Errors
/// The DescribeConfigs request fails.
pub async fn throttled_topics(
    cluster: &Cluster,
    topics: &[&str],
) -> Result<Vec<String>, ClusterError> {
    let mut limited = BTreeSet::new();
    for key in REPLICAS {
        let configs = configs::describe_for_topics(cluster, topics, key).await?;
        let own = configs
            .into_iter()
            .filter(|(_, entry)| entry.source == configs::ConfigValueSource::Topic);
        limited.extend(own.map(|(topic, _)| topic));
    }
    Ok(limited.into_iter().collect())
}

/// Removes the throttles of these topics. Also removes the rates of all unfenced brokers, unless another topic is still
/// being reassigned.
///
/// # Errors
/// Listing the reassignments, or describing or altering a config, fails.
pub async fn remove(cluster: &Cluster, topics: &[&str]) -> Result<(), ClusterError> {
    let unset = |keys: [&str; 2]| keys.map(|key| AlterConfigOp::Unset(key.to_owned()));
    let limited = throttled_topics(cluster, topics).await?.into_iter();
    let limited: Vec<_> =
        limited.map(|topic| (ConfigTarget::Topic(topic), unset(REPLICAS).to_vec())).collect();
    configs::alter_each(cluster, &limited).await?;
    let moves = placement::list_reassignments(cluster).await?;
    if moves.keys().any(|entry| !topics.contains(&&*entry.topic)) {
        return Ok(());
    }
    for id in cluster.brokers() {
        configs::alter(cluster, &ConfigTarget::Broker(id), &unset(RATES), false).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::placement::Reassignment;

    #[test]
    fn throttles_source_and_destination_replicas() {
        let partition = |number| TopicPartition::new("letters", number);
        let reassignment = Reassignment {
            topic: "letters".to_owned(),
            partition: 1,
            replicas: vec![1, 3],
            adding: vec![3],
            removing: vec![2],
        };
        let replicas = [(0, vec![1, 2]), (1, vec![1, 3]), (2, vec![1, 2])];
        let current = Placement {
            replicas: replicas.map(|(number, ids)| (partition(number), ids)).into(),
            reassignments: [(partition(1), reassignment)].into(),
            ..Placement::default()
        };
        let planned = [(partition(0), vec![3, 1]), (partition(2), vec![2, 1])].into();
        let (topics, brokers) = throttled_replicas(&current, &planned);
        assert_eq!(topics["letters"], ["0:1,0:2,1:1,1:2", "0:3,1:3"]);
        assert_eq!(brokers, [1, 2, 3].into(), "partition 2 only changes its leader");
    }
}
