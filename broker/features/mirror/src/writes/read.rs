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
use protocol_codec::messages::list_transactions;

use super::history::{Producers, add_sample};
use crate::context::{Context, LocalTopic};
use crate::producers;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Orders the states of a producer. The sequence is -1 before the first batch of an epoch.
fn position(epoch: i32, last_sequence: i32) -> i64 {
    (i64::from(epoch) << 32).saturating_add(i64::from(last_sequence) + 1)
}

/// Returns the producers of those topics whose leaders all describe them.
pub(super) async fn source_producers(
    source: &Cluster,
    names: &[&str],
) -> BTreeMap<String, Producers> {
    let mut topics = BTreeMap::new();
    for (name, states) in producers::describe(source, names).await {
        let mut producers = Producers::new();
        for state in states {
            let sample = ProducerSample {
                position: position(state.producer_epoch, state.last_sequence),
                is_local: true,
                has_open_transaction: state.current_txn_start_offset >= 0,
            };
            add_sample(&mut producers, state.producer_id, sample);
        }
        topics.insert(name, producers);
    }
    topics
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
    let states = context.transactions.list(&[], filter).await.map_err(ApiError::bare)?;
    Ok(states.iter().map(named).collect())
}

/// Describes the partitions of a mirror's writable topics that this broker leads.
pub(crate) fn samples(context: &Context, mirror: &str) -> Vec<PartitionSample> {
    let image = context.node.image();
    let mut topics = LocalTopic::all(&image, mirror);
    topics.retain(|local| local.mirrored.state == MirrorState::Writable);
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
