//! Reads the state of producers from the source and from this broker.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, check};
use broker_client::json_api::mirror::writes::{PartitionSample, ProducerSample};
use broker_coordinator::transaction::view::TransactionFilter;
use controller::ApiError;
use controller::features::mirror::image::MirrorState;
use node_common::sort::OrderBy as _;
use protocol_codec::Offset;
use protocol_codec::messages::{describe_producers, list_transactions};

use super::history::{Producers, add_sample};
use crate::context::{Context, LocalTopic};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Orders the states of a producer. The sequence is -1 before the first batch of an epoch.
fn position(epoch: i32, last_sequence: i32) -> i64 {
    (i64::from(epoch) << 32).saturating_add(i64::from(last_sequence) + 1)
}

/// Returns the producers of those topics whose leaders all describe them (KIP-664).
pub(super) async fn source_producers(
    source: &Cluster,
    names: &[&str],
) -> BTreeMap<String, Producers> {
    let Ok(metadata) = source.metadata(Some(names)).await else { return BTreeMap::new() };
    let mut requests: BTreeMap<i32, describe_producers::Request> = BTreeMap::new();
    // The number of partitions that have not been described, and the producers of the others.
    let mut topics: BTreeMap<String, (usize, Producers)> = BTreeMap::new();
    for topic in metadata.topics.into_iter().filter(|topic| topic.error_code == 0) {
        let Some(name) = topic.name else { continue };
        topics.insert(name.to_string(), (topic.partitions.len(), Producers::new()));
        let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            led.entry(partition.leader_id).or_default().push(partition.partition_index);
        }
        for (leader, partition_indexes) in led {
            let entry = describe_producers::TopicRequest { name: name.clone(), partition_indexes };
            requests.entry(leader).or_default().topics.push(entry);
        }
    }
    for (_, response) in source.send_to_each_within(requests.into_iter().collect(), TIMEOUT).await {
        for topic in response.map(|response| response.topics).unwrap_or_default() {
            let Some((missing, producers)) = topics.get_mut(&*topic.name) else { continue };
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0) {
                *missing = missing.saturating_sub(1);
                for state in &partition.active_producers {
                    let sample = ProducerSample {
                        position: position(state.producer_epoch, state.last_sequence),
                        is_local: true,
                        has_open_transaction: state.current_txn_start_offset >= 0,
                    };
                    add_sample(producers, state.producer_id, sample);
                }
            }
        }
    }
    let complete = topics.into_iter().filter(|(_, (missing, _))| *missing == 0);
    complete.map(|(name, (_, producers))| (name, producers)).collect()
}

/// Returns the transactional IDs of the producers. The source omits those that the mirror's user may not describe.
pub(super) async fn source_transactional_ids(
    source: &Cluster,
    producer_id_filters: Vec<i64>,
) -> Result<Vec<(i64, String)>, ClusterError> {
    let request = list_transactions::Request { producer_id_filters, ..Default::default() };
    let requests = source.brokers().into_iter().map(|id| (id, request.clone())).collect();
    let mut names = Vec::new();
    for (_, response) in source.send_to_each_within(requests, TIMEOUT).await {
        let response = response?;
        check(response.error_code, None)?;
        names.extend(response.transaction_states.iter().map(named));
    }
    Ok(names)
}

fn named(state: &list_transactions::TransactionState) -> (i64, String) {
    (state.producer_id, state.transactional_id.to_string())
}

/// Returns the transactional IDs that this broker coordinates for the producers.
pub(crate) async fn transactional_ids(
    context: &Context,
    mut producer_ids: Vec<i64>,
) -> Result<Vec<(i64, String)>, ApiError> {
    producer_ids.order_by_key(|id| *id);
    let filter = TransactionFilter { states: None, producer_ids, longer_than_ms: -1 };
    let states = context.transactions.list(filter).await.map_err(ApiError::bare)?;
    Ok(states.iter().map(named).collect())
}

/// Describes the partitions of a mirror's writable topics that this broker leads.
pub(crate) fn samples(context: &Context, mirror: &str) -> Vec<PartitionSample> {
    let image = context.node.image();
    let mut topics = LocalTopic::all(&image, mirror);
    topics.retain(|local| local.mirrored.state == MirrorState::Stopped);
    let mut samples = Vec::new();
    for local in topics {
        for (index, registration) in local.topic.numbered_partitions() {
            let Some(replica) = context.replicas.partition(local.name(), index) else { continue };
            let Ok((log, _)) = replica.leader_log(Some(registration.leader_epoch)) else {
                continue;
            };
            let Some(states) = log.active_producers() else { continue };
            let partition = image.mirrors.partition((local.topic.id, index));
            let cutover = partition.and_then(|it| it.cutover.as_ref());
            let cutover = cutover.map_or(Offset::ZERO, |it| it.point.end_offset);
            // A producer whose epoch a marker has raised has no batches, so it may be from either cluster.
            let states =
                states.iter().filter(|it| it.last_data_offset().is_none_or(|at| at >= cutover));
            let producers = states.map(|state| {
                let sample = ProducerSample {
                    position: position(state.producer_epoch().into(), state.last_sequence()),
                    is_local: state.last_data_offset().is_some(),
                    has_open_transaction: state.current_txn_first_offset().is_some(),
                };
                (state.producer_id().0, sample)
            });
            samples.push(PartitionSample {
                topic: local.name().to_owned(),
                offsets: (log.log_end_offset() - cutover).max(0),
                producers: producers.collect(),
            });
        }
    }
    samples
}
