//! Reads the state of the source's producers (KIP-664).

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::Cluster;
use protocol_codec::messages::describe_producers::{ProducerState, Request, TopicRequest};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the states of all partitions by topic name. It omits a topic unless all its leaders describe their producers.
pub(crate) async fn describe(
    source: &Cluster,
    names: &[&str],
) -> BTreeMap<String, Vec<ProducerState>> {
    let Ok(metadata) = source.metadata(Some(names)).await else { return BTreeMap::new() };
    let mut requests: BTreeMap<i32, Request> = BTreeMap::new();
    // The number of partitions that have not been described, and the states of the others.
    let mut topics: BTreeMap<String, (usize, Vec<ProducerState>)> = BTreeMap::new();
    for topic in metadata.topics.into_iter().filter(|topic| topic.error_code == 0) {
        let Some(name) = topic.name else { continue };
        topics.insert(name.to_string(), (topic.partitions.len(), Vec::new()));
        let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            led.entry(partition.leader_id).or_default().push(partition.partition_index);
        }
        for (leader, partition_indexes) in led {
            let entry = TopicRequest { name: name.clone(), partition_indexes };
            requests.entry(leader).or_default().topics.push(entry);
        }
    }
    for (_, response) in source.send_to_each_within(requests.into_iter().collect(), TIMEOUT).await {
        for topic in response.map(|response| response.topics).unwrap_or_default() {
            let Some((missing, states)) = topics.get_mut(&*topic.name) else { continue };
            for partition in topic.partitions.into_iter().filter(|it| it.error_code == 0) {
                *missing = missing.saturating_sub(1);
                states.extend(partition.active_producers);
            }
        }
    }
    let complete = topics.into_iter().filter(|(_, (missing, _))| *missing == 0);
    complete.map(|(name, (_, states))| (name, states)).collect()
}

/// Returns false only if the source confirms that none of these topics has a transactional producer. It also knows
/// those whose records it deleted before they were copied, but not those that have expired.
pub(crate) async fn may_have_transactions(source: &Cluster, names: &[&str]) -> bool {
    let described = describe(source, names).await;
    let is_transactional =
        |it: &ProducerState| it.coordinator_epoch >= 0 || it.current_txn_start_offset >= 0;
    names
        .iter()
        .any(|name| described.get(*name).is_none_or(|states| states.iter().any(is_transactional)))
}
