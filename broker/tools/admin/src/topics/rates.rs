//! The recent traffic of each partition of a topic. Only Barnabas brokers report it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::Cluster;
use node_common::sort::CollectBTree as _;
use protocol_codec::messages::describe_load::Request;

use super::PartitionDescription;
use crate::load::TrafficRate;

/// The rates of a broker that takes longer to respond are unknown.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A partition is hot if it receives this many times the average bytes of the topic's other partitions.
const HOT_FACTOR: f64 = 3.0;

/// The bytes per second below which no partition is hot. A producer without keys sends `batch.size` (16 KiB) to one
/// partition before it moves on (KIP-794), which must not count.
const HOT_BYTES_MIN: f64 = 1024.0;

/// Sets the rates of all partitions of `topic` whose leader responds, and marks the hot ones.
pub(super) async fn add_rates(
    cluster: &Cluster,
    topic: &str,
    partitions: &mut [PartitionDescription],
) {
    // Consumers can also fetch from followers (KIP-392).
    let brokers: BTreeSet<i32> =
        partitions.iter().flat_map(|it| it.in_sync.clone()).collect_btree();
    let request = Request { partitions_of: vec![topic.into()], ..Default::default() };
    let requests = brokers.into_iter().map(|id| (id, request.clone())).collect();
    let mut responded = BTreeSet::new();
    let mut rates: BTreeMap<i32, TrafficRate> = BTreeMap::new();
    for (id, result) in cluster.monitoring().send_to_each_within(requests, TIMEOUT).await {
        let Ok(response) = result else { continue };
        responded.insert(id);
        for load in response.partitions {
            let rate = rates.entry(load.partition).or_default();
            rate.records_in += load.records_in;
            rate.bytes_in += load.bytes_in;
            rate.bytes_out += load.bytes_out;
        }
    }
    for entry in &mut *partitions {
        let is_known = entry.leader.is_some_and(|leader| responded.contains(&leader));
        entry.rate = is_known.then(|| rates.remove(&entry.partition).unwrap_or_default());
    }
    let known = || partitions.iter().filter_map(|entry| entry.rate);
    let total = known().map(|rate| rate.bytes_in).sum();
    let count = known().count();
    for entry in partitions {
        entry.is_hot = entry.rate.is_some_and(|rate| is_hot(rate.bytes_in, total, count));
    }
}

/// `total` is the sum of `count` partitions, including this one.
fn is_hot(bytes_in: f64, total: f64, count: usize) -> bool {
    count > 1
        && bytes_in >= HOT_BYTES_MIN
        && bytes_in >= HOT_FACTOR * (total - bytes_in) / (count - 1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_partition_far_above_the_others_is_hot() {
        assert!(is_hot(6000.0, 10_000.0, 3));
        assert!(!is_hot(5000.0, 10_000.0, 3));
        assert!(!is_hot(6000.0, 6000.0, 1));
        assert!(!is_hot(16_384.0 / 20.0, 16_384.0 / 20.0, 3));
    }
}
