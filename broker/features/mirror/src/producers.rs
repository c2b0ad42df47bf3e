//! Reads the state of the source's producers (KIP-664).

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, check};
use node_common::clock::Clock;
use protocol_codec::messages::describe_producers::{ProducerState, Request, TopicRequest};
use protocol_codec::messages::list_transactions;

use crate::local::SourceId;
use crate::topics::SourceTopics;
use crate::writes::Sample;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Limits the size of a response.
const TOPICS_PER_REQUEST: usize = 50;

/// Returns the states of all partitions by topic name. It omits a topic unless all its leaders describe their producers.
pub(crate) async fn describe(
    source: &Cluster,
    listed: &SourceTopics,
    topics: &[SourceId<'_>],
) -> BTreeMap<String, Vec<ProducerState>> {
    // The number of partitions that have not been described, and the states of the others.
    let mut found: BTreeMap<String, (usize, Vec<ProducerState>)> = BTreeMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST) {
        let mut requests: BTreeMap<i32, Request> = BTreeMap::new();
        for &(name, id) in chunk {
            let Ok(leaders) = listed.leaders(name, id) else { continue };
            found.insert(name.to_owned(), (leaders.values().map(Vec::len).sum(), Vec::new()));
            for (leader, partition_indexes) in leaders {
                let topic = TopicRequest { name: name.into(), partition_indexes };
                requests.entry(leader).or_default().topics.push(topic);
            }
        }
        let requests = requests.into_iter().collect();
        for (_, response) in source.send_to_each_within(requests, TIMEOUT).await {
            for topic in response.map(|response| response.topics).unwrap_or_default() {
                let Some((missing, states)) = found.get_mut(&*topic.name) else { continue };
                for partition in topic.partitions.into_iter().filter(|it| it.error_code == 0) {
                    *missing = missing.saturating_sub(1);
                    states.extend(partition.active_producers);
                }
            }
        }
    }
    let complete = found.into_iter().filter(|(_, (missing, _))| *missing == 0);
    complete.map(|(name, (_, states))| (name, states)).collect()
}

/// Combines the states of a topic's partitions by producer ID.
pub(crate) fn samples(states: &[ProducerState], clock: &Clock) -> BTreeMap<i64, Sample> {
    let wall_ms = clock.wall_ms();
    let now_ms = clock.monotonic_ms();
    let mut samples = BTreeMap::new();
    for state in states {
        let empty = Sample { dated_ms: i64::MIN, ..Sample::default() };
        let sample = samples.entry(state.producer_id).or_insert(empty);
        // The sequence is -1 before the first batch of an epoch.
        let position = (i64::from(state.producer_epoch) << 32) + i64::from(state.last_sequence) + 1;
        sample.position = sample.position.saturating_add(position);
        let age_ms = wall_ms.saturating_sub(state.last_timestamp).max(0);
        sample.dated_ms = sample.dated_ms.max(now_ms.saturating_sub(age_ms));
        sample.has_open_transaction |= state.current_txn_start_offset >= 0;
    }
    samples
}

/// Returns the transactional IDs of the producers. The source omits those that the mirror's user may not describe.
pub(crate) async fn transactional_ids(
    source: &Cluster,
    producer_id_filters: Vec<i64>,
) -> Result<BTreeMap<i64, String>, ClusterError> {
    let request = list_transactions::Request { producer_id_filters, ..Default::default() };
    let requests = source.brokers().into_iter().map(|id| (id, request.clone())).collect();
    let mut names = BTreeMap::new();
    for (_, response) in source.send_to_each_within(requests, TIMEOUT).await {
        let response = response?;
        check(response.error_code, None)?;
        for state in response.transaction_states {
            names.insert(state.producer_id, state.transactional_id.to_string());
        }
    }
    Ok(names)
}

/// Returns false only if the source confirms that none of these topics has a transactional producer. It also knows
/// those whose records it deleted before they were copied, but not those that have expired.
pub(crate) async fn may_have_transactions(source: &Cluster, topics: &[SourceId<'_>]) -> bool {
    let Ok(listed) = SourceTopics::of(source, topics).await else { return true };
    let described = describe(source, &listed, topics).await;
    let is_transactional =
        |it: &ProducerState| it.coordinator_epoch >= 0 || it.current_txn_start_offset >= 0;
    described.len() < topics.len() || described.values().flatten().any(is_transactional)
}
