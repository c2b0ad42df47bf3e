//! How fast partitions are copied while they move: Kafka's own configs, so its tools see these limits, and take them
//! away, too (KIP-73). A broker has a rate, and topics name the replicas to which it applies; those in sync are never
//! slowed.

use std::collections::{BTreeMap, BTreeSet};

use storage::TopicPartition;

use super::configs::{self, Change, Resource};
use super::placement::{self, Placement, Replicas};
use crate::cluster::{Cluster, ClusterError};

/// For what a broker sends, and for what it takes.
const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

/// The replicas that are sent from, and those that are sent to.
const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// Lets no broker send or take more than so many bytes a second to bring partitions where `planned` has them.
pub async fn limit(
    cluster: &Cluster,
    now: &Placement,
    planned: &Replicas,
    bytes_per_second: u64,
) -> Result<(), ClusterError> {
    let (topics, brokers) = limits(now, planned);
    let named = |(topic, lists): (&str, [String; 2])| {
        let named = REPLICAS.iter().zip(lists).map(|(key, list)| Change::Set((*key).into(), list));
        (Resource::Topic(topic.to_owned()), named.collect())
    };
    let named: Vec<_> = topics.into_iter().map(named).collect();
    configs::alter_each(cluster, &named).await?;
    let rates = RATES.map(|key| Change::Set(key.to_owned(), bytes_per_second.to_string()));
    for id in brokers.into_iter().filter(|id| now.brokers.iter().any(|one| one.id == *id)) {
        configs::alter(cluster, &Resource::Broker(id), &rates, false).await?;
    }
    Ok(())
}

/// What topics say, and the brokers that take part. Moves of these topics that run already count too.
fn limits<'a>(
    now: &'a Placement,
    planned: &'a Replicas,
) -> (BTreeMap<&'a str, [String; 2]>, BTreeSet<i32>) {
    let concerned: BTreeSet<&str> = planned.keys().map(|one| &*one.topic).collect();
    let is_concerned = |one: &&TopicPartition| concerned.contains(&*one.topic);
    let moving = now.moves.keys().filter(is_concerned).chain(planned.keys());
    let mut topics: BTreeMap<&str, [String; 2]> = BTreeMap::new();
    let mut brokers = BTreeSet::new();
    for partition in moving.collect::<BTreeSet<_>>() {
        let from = now.holders(partition);
        let to = planned.get(partition).or(now.replicas.get(partition)).into_iter().flatten();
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

/// Those of these topics that name replicas which are slowed.
pub async fn limited(cluster: &Cluster, topics: &[&str]) -> Result<Vec<String>, ClusterError> {
    let mut limited = BTreeSet::new();
    for key in REPLICAS {
        let configs = configs::of_topics(cluster, topics, key).await?;
        let own = configs.into_iter().filter(|(_, one)| one.source == configs::Source::Topic);
        limited.extend(own.map(|(topic, _)| topic));
    }
    Ok(limited.into_iter().collect())
}

/// Takes the limits of these topics away, and those of the brokers that serve, unless another topic moves under them.
pub async fn lift(cluster: &Cluster, topics: &[&str]) -> Result<(), ClusterError> {
    let unset = |keys: [&str; 2]| keys.map(|key| Change::Unset(key.to_owned()));
    let limited = limited(cluster, topics).await?.into_iter();
    let limited: Vec<_> =
        limited.map(|topic| (Resource::Topic(topic), unset(REPLICAS).to_vec())).collect();
    configs::alter_each(cluster, &limited).await?;
    let moves = placement::moves(cluster).await?;
    if moves.keys().any(|one| !topics.contains(&&*one.topic)) {
        return Ok(());
    }
    for id in cluster.brokers() {
        configs::alter(cluster, &Resource::Broker(id), &unset(RATES), false).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::placement::Move;

    #[test]
    fn who_has_a_partition_sends_it_to_who_has_it_not() {
        let partition = |number| TopicPartition::new("letters", number);
        let going = Move {
            topic: "letters".to_owned(),
            partition: 1,
            replicas: vec![1, 3],
            adding: vec![3],
            removing: vec![2],
        };
        let replicas = [(0, vec![1, 2]), (1, vec![1, 3]), (2, vec![1, 2])];
        let now = Placement {
            replicas: replicas.map(|(number, ids)| (partition(number), ids)).into(),
            moves: [(partition(1), going)].into(),
            ..Placement::default()
        };
        let planned = [(partition(0), vec![3, 1]), (partition(2), vec![2, 1])].into();
        let (topics, brokers) = limits(&now, &planned);
        assert_eq!(topics["letters"], ["0:1,0:2,1:1,1:2", "0:3,1:3"]);
        assert_eq!(brokers, [1, 2, 3].into(), "partition 2 only changes its leader");
    }
}
