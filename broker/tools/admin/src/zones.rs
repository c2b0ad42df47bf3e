//! Estimates what the replication between zones costs, and what replication through the bucket would save.
//!
//! The estimate assumes the current produce rates, equally busy partitions and the default interval of the transport.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::{Cluster, ClusterError};
use controller::image::configs::REPLICATION_TRANSPORT;
use node_common::internal_topics::is_reserved;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::metadata;
use serde::Serialize;

use crate::{configs, load};

const SECONDS_PER_MONTH: f64 = 30.0 * 86_400.0;
const GIB: f64 = (1 << 30) as f64;

/// A leader uploads at each tick and for each 8 MiB, and a follower downloads at each tick and for each 4 MiB.
const TICKS_PER_SECOND: f64 = 4.0;
const OBJECT_BYTES: f64 = (8 << 20) as f64;
const RESPONSE_BYTES: f64 = (4 << 20) as f64;

/// A topic that costs less per month is not worth the latency of the bucket.
const COST_MIN: f64 = 1.0;

/// The prices of a cloud, in any currency.
#[derive(Clone, Copy, Debug)]
pub struct Prices {
    /// For a GiB between two zones, with the charges at both ends.
    pub gib: f64,
    pub thousand_puts: f64,
    pub thousand_gets: f64,
}

/// The replication between zones of one or more topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Cost {
    pub bytes_per_second: f64,
    pub direct_per_month: f64,
    /// The cost if only these topics used the bucket. It is never higher, because small ticks go directly.
    pub bucket_per_month: f64,
}

/// A topic whose replication crosses zones.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopicCost {
    pub topic: String,
    /// The current `barnabas.replication.transport`.
    pub transport: String,
    #[serde(flatten)]
    pub cost: Cost,
}

/// The result of [`estimate`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Estimate {
    /// The topics for which the bucket pays off, alone or together with the others, the most expensive first.
    pub topics: Vec<TopicCost>,
    /// The cost of `topics` together. They share their requests to the store.
    pub together: Cost,
    /// The cost of all topics.
    pub cluster: Cost,
    /// The brokers whose traffic is omitted, because their zone or their load is unknown.
    pub brokers_without_rack: Vec<i32>,
    pub brokers_without_load: Vec<i32>,
}

/// The bytes per second from each leader to each follower in another rack.
type Links = BTreeMap<(i32, i32), f64>;

/// Returns the costs of the topics that the user may describe.
///
/// # Errors
/// A Metadata or DescribeConfigs request fails.
pub async fn estimate(cluster: &Cluster, prices: Prices) -> Result<Estimate, ClusterError> {
    let metadata = cluster.metadata(None).await?;
    let (rates, brokers_without_load) = load::known_topic_rates(cluster, &metadata).await;
    let links = metadata.topics.iter().filter_map(|topic| {
        let name = topic.name.as_deref()?;
        Some((name, links(&metadata, topic, rates.get(name)?.bytes_in)))
    });
    let mut estimate = select(&links.collect::<Vec<_>>(), prices);
    let names: Vec<&str> = estimate.topics.iter().map(|it| &*it.topic).collect();
    let mut transports =
        configs::describe_for_topics(cluster, &names, REPLICATION_TRANSPORT).await?;
    for topic in &mut estimate.topics {
        topic.transport = transports
            .remove(&topic.topic)
            .and_then(|it| it.value)
            .unwrap_or_else(|| "direct".to_owned());
    }
    let without_rack = metadata.brokers.iter().filter(|broker| broker.rack.is_none());
    let brokers_without_rack = without_rack.map(|broker| broker.node_id).collect();
    Ok(Estimate { brokers_without_rack, brokers_without_load, ..estimate })
}

fn links(
    metadata: &metadata::Response,
    topic: &metadata::MetadataResponseTopic,
    bytes_in: f64,
) -> Links {
    let rack = |id: i32| metadata.brokers.iter().find(|it| it.node_id == id)?.rack.as_deref();
    let mut links = Links::new();
    for partition in &topic.partitions {
        let leader = partition.leader_id;
        let crosses = |id: &&i32| rack(leader).zip(rack(**id)).is_some_and(|(from, to)| from != to);
        for follower in partition.replica_nodes.iter().filter(crosses) {
            *links.entry((leader, *follower)).or_default() +=
                bytes_in / topic.partitions.len() as f64;
        }
    }
    links
}

fn select(topics: &[(&str, Links)], prices: Prices) -> Estimate {
    let alone = |links: &Links| cost([links], prices);
    let mut costly: Vec<_> = topics.iter().collect();
    costly.retain(|(name, links)| !is_reserved(name) && alone(links).direct_per_month >= COST_MIN);
    costly.order_by(|a, b| alone(&b.1).bytes_per_second.total_cmp(&alone(&a.1).bytes_per_second));
    let mut together = cost(costly.iter().map(|(_, links)| links), prices);
    if together.direct_per_month - together.bucket_per_month < COST_MIN {
        costly.clear();
        together = Cost::default();
    }
    let row = |(name, links): &(&str, Links)| TopicCost {
        topic: (*name).to_owned(),
        transport: String::new(),
        cost: alone(links),
    };
    let cluster = cost(topics.iter().map(|(_, links)| links), prices);
    Estimate {
        topics: costly.into_iter().map(row).collect(),
        together,
        cluster,
        ..Estimate::default()
    }
}

fn cost<'a>(topics: impl IntoIterator<Item = &'a Links>, prices: Prices) -> Cost {
    let mut leaders: BTreeMap<i32, (f64, BTreeSet<i32>)> = BTreeMap::new();
    for ((leader, follower), bytes) in topics.into_iter().flatten() {
        let (sum, followers) = leaders.entry(*leader).or_default();
        *sum += bytes;
        followers.insert(*follower);
    }
    let mut cost = Cost::default();
    for (bytes, followers) in leaders.into_values() {
        let puts = TICKS_PER_SECOND.max(bytes / OBJECT_BYTES);
        let gets = (TICKS_PER_SECOND * followers.len() as f64).max(bytes / RESPONSE_BYTES);
        let requests = (puts * prices.thousand_puts + gets * prices.thousand_gets) / 1000.0;
        let direct = bytes / GIB * prices.gib;
        cost.bytes_per_second += bytes;
        cost.direct_per_month += direct * SECONDS_PER_MONTH;
        cost.bucket_per_month += direct.min(requests) * SECONDS_PER_MONTH;
    }
    cost
}

#[cfg(test)]
mod tests {
    use super::*;

    const AWS: Prices = Prices { gib: 0.02, thousand_puts: 0.005, thousand_gets: 0.0004 };

    /// Returns the links of a topic with three replicas in three zones.
    fn produced(mib_per_second: f64) -> Links {
        let pairs = [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)];
        pairs.map(|pair| (pair, mib_per_second * f64::from(1 << 20) / 3.0)).into()
    }

    #[test]
    fn the_costs_are_those_of_the_guide() {
        for (rate, expected) in [(1.0, [101, 101]), (10.0, [1013, 180]), (100.0, [10_125, 376])] {
            let cost = cost([&produced(rate)], AWS);
            assert_eq!(
                [cost.direct_per_month, cost.bucket_per_month].map(|it| it.round() as i64),
                expected
            );
        }
    }

    #[test]
    fn topics_can_pay_off_only_together() {
        let topics = [("a", produced(1.0)), ("idle", produced(0.001)), ("b", produced(1.5))];
        assert_eq!(select(&topics[..2], AWS).topics, []);
        let names: Vec<String> =
            select(&topics, AWS).topics.into_iter().map(|it| it.topic).collect();
        assert_eq!(names, ["b", "a"]);
        assert_eq!(select(&topics, Prices { gib: 0.0, ..AWS }).topics, []);
    }
}
