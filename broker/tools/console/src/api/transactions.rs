//! Lists open and hanging transactions, and aborts them.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use broker_admin::topics;
use broker_admin::transactions::{self, OpenTransaction, Transaction};
use broker_client::cluster::Cluster;
use broker_data_plane::broker::Broker;
use broker_security::{Operation, Resource, ResourceType};
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::TopicPartition;
use serde::{Deserialize, Serialize};

use super::coordinators::{self, RESPONSE_TIMEOUT};
use super::permissions::{on_cluster, on_resource};
use super::{ApiError, offered, selection};
use crate::user::{ConsoleUser, Editor};

/// The maximum number of transactions in a response.
const LISTED_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct TransactionList {
    /// The oldest transactions in progress.
    transactions: Vec<ListedTransaction>,
    total: usize,
    /// The time on this node, because the browser's clock may differ.
    now_ms: i64,
    /// The reasons why transactions may be missing.
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
struct ListedTransaction {
    #[serde(flatten)]
    transaction: Transaction,
    /// Whether the user has the Write permission on the transactional ID.
    may_abort: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AbortRequest {
    transactional_id: String,
    /// Identifies the transaction that the user has confirmed.
    started_ms: i64,
}

#[derive(Debug, Deserialize)]
pub(super) struct HangingQuery {
    /// Defaults to all topics.
    topic: Option<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct HangingList {
    transactions: Vec<OpenTransaction>,
    total: usize,
    /// The number of partitions that were checked.
    partitions: usize,
    /// The number of partitions that were not checked, because they have no leader.
    offline: usize,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AbortHangingRequest {
    topic: String,
    partition: i32,
    producer_id: i64,
    start_offset: i64,
}

pub(super) async fn list(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
) -> Result<Json<TransactionList>, ApiError> {
    let (mut transactions, errors) =
        transactions::in_progress(&user.cluster, RESPONSE_TIMEOUT).await?;
    let total = transactions.len();
    transactions.truncate(LISTED_MAX);
    let context = offered::context_of(&user);
    let listed = |transaction: Transaction| {
        let id = Resource::TransactionalId(&transaction.transactional_id);
        ListedTransaction {
            may_abort: broker.would_allow(&context, Operation::Write, id),
            transaction,
        }
    };
    let transactions = transactions.into_iter().map(listed).collect();
    let warnings =
        coordinators::warnings(&broker, TRANSACTION_STATE_TOPIC, "transactions", &errors);
    Ok(Json(TransactionList { transactions, total, now_ms: broker.clock().wall_ms(), warnings }))
}

/// Aborts a transaction and fences its producer, unless the producer has completed that transaction in the meantime.
pub(super) async fn abort(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(AbortRequest { transactional_id: id, started_ms }): Json<AbortRequest>,
) -> Result<Json<()>, ApiError> {
    let requires = |operation| on_resource(&user, operation, ResourceType::TransactionalId, &id);
    let current =
        transactions::describe(&cluster, &id).await.map_err(requires(Operation::Describe))?;
    if current.state != "Ongoing" || current.started_ms != Some(started_ms) {
        let message = format!("this transaction of {id} has already ended; nothing was aborted");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    transactions::abort(&cluster, &id).await.map_err(requires(Operation::Write))?;
    Ok(Json(()))
}

pub(super) async fn list_hanging(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Query(HangingQuery { topic }): Query<HangingQuery>,
) -> Result<Json<HangingList>, ApiError> {
    let cluster = &user.cluster;
    let names: Vec<String> = match topic {
        Some(topic) => vec![topic],
        None => topics::list(cluster).await?.into_iter().map(|topic| topic.name).collect(),
    };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let partitions = topics::partitions(cluster, &names).await?;
    let metadata = cluster.metadata(Some(&names)).await?;
    let states = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let offline = states.filter(|state| state.leader_id < 0).count();
    let mut transactions = hanging(&broker, cluster, &partitions).await?;
    let total = transactions.len();
    transactions.truncate(LISTED_MAX);
    Ok(Json(HangingList {
        transactions,
        total,
        partitions: partitions.len().saturating_sub(offline),
        offline,
    }))
}

pub(super) async fn abort_hanging(
    Editor(cluster): Editor,
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Json(request): Json<AbortHangingRequest>,
) -> Result<Json<()>, ApiError> {
    let AbortHangingRequest { topic, partition, producer_id, start_offset } = request;
    // This reports an unknown or hidden partition, which the search would skip.
    selection::partitions(&cluster, Some(&topic), &[partition]).await?;
    let partition = TopicPartition::new(topic, partition);
    let hanging = hanging(&broker, &cluster, std::slice::from_ref(&partition)).await?;
    // Aborting an active transaction in only one partition would break its atomicity.
    let Some(transaction) = (hanging.iter())
        .find(|entry| (entry.producer_id, entry.start_offset) == (producer_id, start_offset))
    else {
        let message = format!(
            "producer {producer_id} has no hanging transaction at offset {start_offset} of \
             {partition}; nothing was aborted"
        );
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    };
    let aborted = transactions::abort_hanging(&cluster, transaction).await;
    aborted.map(Json).map_err(on_cluster(&user, Operation::Alter))
}

async fn hanging(
    broker: &Broker,
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<OpenTransaction>, ApiError> {
    // The transactions of an offline coordinator would appear to be hanging.
    if let Some(offline) = coordinators::offline_partitions(broker, TRANSACTION_STATE_TOPIC) {
        let message = format!("hanging transactions cannot be identified while {offline}");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let mut open = transactions::open(cluster, partitions).await?;
    open.retain(|entry| entry.transactional_id.is_none());
    Ok(open)
}
