//! Lists, describes and aborts transactions.
//!
//! A transaction is hanging if it is open in a partition but unknown to its coordinator. Only an operator can end it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_client::cluster::{
    BrokerErrors, Cluster, ClusterError, ClusterFuture, CoordinatorKeyType, SendTo, check,
};
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::messages::describe_producers::{ProducerState, TopicRequest};
use protocol_codec::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol_codec::messages::{
    describe_producers, describe_transactions, init_producer_id, list_transactions,
    write_txn_markers,
};
use protocol_codec::{ErrorCode, TopicPartition};
use serde::Serialize;

use broker_client::grouping::{by_leader, by_topic};

/// A transactional ID in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TransactionListing {
    pub transactional_id: String,
    /// `Empty`, `Ongoing`, `PrepareCommit`, `CompleteAbort` ...
    pub state: String,
    pub producer_id: i64,
}

/// The coordinator's state for a transactional ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Transaction {
    pub transactional_id: String,
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The coordinator aborts a transaction that is open for longer.
    pub timeout_ms: i32,
    /// `None` if no transaction is open.
    pub started_ms: Option<i64>,
    pub partitions: BTreeMap<String, Vec<i32>>,
}

/// A transaction that is open in a partition. It blocks `read_committed` consumers at its first record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// The time of the producer's last write to this partition.
    pub last_written_ms: Option<i64>,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    /// `None` if the transaction is hanging.
    pub transactional_id: Option<String>,
}

/// Lists all transactional IDs that the user may describe, sorted by name.
///
/// # Errors
/// Fails if any broker does not respond, because its IDs would be missing.
pub async fn list(cluster: &Cluster) -> Result<Vec<TransactionListing>, ClusterError> {
    let attempt = || async {
        let request = list_transactions::Request { duration_filter: -1, ..Default::default() };
        let requests = cluster.brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut transactions = BTreeMap::new();
        for (_, response) in cluster.send_to_each(requests).await {
            let response = response?;
            check(response.error_code, None)?;
            for entry in response.transaction_states {
                let listing = TransactionListing {
                    transactional_id: entry.transactional_id.to_string(),
                    state: entry.transaction_state.to_string(),
                    producer_id: entry.producer_id,
                };
                transactions.insert(listing.transactional_id.clone(), listing);
            }
        }
        Ok(transactions.into_values().collect())
    };
    cluster.retry(attempt).await
}

/// Describes a transactional ID.
///
/// # Errors
/// The ID is unknown or the request fails.
pub fn describe<'a>(cluster: &'a Cluster, id: &'a str) -> ClusterFuture<'a, Transaction> {
    Box::pin(async move {
        let request = describe_transactions::Request { transactional_ids: vec![id.into()] };
        let attempt = || async {
            let to = SendTo::Coordinator(CoordinatorKeyType::TransactionalId, id);
            let response = cluster.send(to, &request).await?.transaction_states.pop();
            let empty_response =
                ClusterError::Rejected { code: ErrorCode::UnknownServerError, message: None };
            let entry = response.ok_or(empty_response)?;
            check(entry.error_code, None)
                .map_err(|error| error.with_context(&format!("transactional id {id}")))?;
            Ok(entry)
        };
        Ok(transaction(cluster.retry(attempt).await?))
    })
}

/// Returns the transactions that have begun and not completed, oldest first, from the coordinators that respond
/// within `timeout`. Also returns the errors of the other brokers.
///
/// # Errors
/// The Metadata request fails.
pub async fn in_progress(
    cluster: &Cluster,
    timeout: Duration,
) -> Result<(Vec<Transaction>, BrokerErrors), ClusterError> {
    const STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];
    cluster.metadata(Some(&[])).await?;
    let request = list_transactions::Request {
        state_filters: STATES.into_iter().map(Into::into).collect(),
        duration_filter: -1,
        ..Default::default()
    };
    let requests = cluster.brokers().into_iter().map(|id| (id, request.clone())).collect();
    let mut describes = Vec::new();
    let mut errors = BrokerErrors::new();
    for (broker, response) in cluster.send_to_each_within(requests, timeout).await {
        match response.and_then(|response| check(response.error_code, None).map(|()| response)) {
            Ok(response) if response.transaction_states.is_empty() => {}
            Ok(response) => {
                let listed = response.transaction_states.into_iter();
                let transactional_ids = listed.map(|entry| entry.transactional_id).collect();
                describes.push((broker, describe_transactions::Request { transactional_ids }));
            }
            Err(error) => errors.extend([(broker, error)]),
        }
    }
    let mut transactions = Vec::new();
    for (broker, response) in cluster.send_to_each_within(describes, timeout).await {
        let entries =
            response.map(|response| response.transaction_states).unwrap_or_else(|error| {
                errors.insert(broker, error);
                Vec::new()
            });
        for entry in entries {
            match check(entry.error_code, None) {
                Ok(()) => transactions.push(transaction(entry)),
                Err(error) => errors.extend([(broker, error)]),
            }
        }
    }
    // A transaction can complete between the two requests.
    transactions.retain(|entry| STATES.contains(&entry.state.as_str()));
    transactions.order_by_key(|entry| entry.started_ms);
    Ok((transactions, errors))
}

fn transaction(entry: describe_transactions::TransactionState) -> Transaction {
    let partitions =
        entry.topics.into_iter().map(|topic| (topic.topic.to_string(), topic.partitions));
    Transaction {
        transactional_id: entry.transactional_id.to_string(),
        state: entry.transaction_state.to_string(),
        producer_id: entry.producer_id,
        producer_epoch: entry.producer_epoch,
        timeout_ms: entry.transaction_timeout_ms,
        started_ms: Some(entry.transaction_start_time_ms).filter(|ms| *ms >= 0),
        partitions: partitions.collect_btree(),
    }
}

/// Aborts the open transaction of a transactional ID, if any, and fences its producer by sending InitProducerId.
///
/// # Errors
/// The InitProducerId request fails.
pub async fn abort(cluster: &Cluster, id: &str) -> Result<(), ClusterError> {
    /// The value is irrelevant, because no transaction follows.
    const TIMEOUT_MS: i32 = 1;
    let request = init_producer_id::Request {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let attempt = || async {
        let to = SendTo::Coordinator(CoordinatorKeyType::TransactionalId, id);
        check(cluster.send(to, &request).await?.error_code, None)
            .map_err(|error| error.with_context(&format!("transactional id {id}")))
    };
    cluster.retry(attempt).await
}

/// Returns the open transactions in these partitions.
///
/// # Errors
/// The error of the first partition that cannot be described.
pub async fn open(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<OpenTransaction>, ClusterError> {
    let mut transactions = cluster.retry(|| open_once(cluster, partitions)).await?;
    if transactions.is_empty() {
        return Ok(transactions);
    }
    // Query the coordinators after the partitions, so that a new transaction is not mistaken for a hanging one.
    let mut by_producer = BTreeMap::new();
    let producers: BTreeSet<i64> =
        transactions.iter().map(|entry| entry.producer_id).collect_btree();
    for listed in
        list(cluster).await?.into_iter().filter(|entry| producers.contains(&entry.producer_id))
    {
        let entry = describe(cluster, &listed.transactional_id).await?;
        by_producer.insert(entry.producer_id, entry);
    }
    for entry in &mut transactions {
        let known = by_producer.get(&entry.producer_id).filter(|known| {
            known.partitions.get(&entry.topic).is_some_and(|all| all.contains(&entry.partition))
        });
        entry.transactional_id = known.map(|known| known.transactional_id.clone());
    }
    if transactions.iter().any(|entry| entry.transactional_id.is_none()) {
        // A transaction that has ended in the meantime is not hanging either.
        let still = cluster.retry(|| open_once(cluster, partitions)).await?;
        let key = |entry: &OpenTransaction| {
            (entry.topic.clone(), entry.partition, entry.producer_id, entry.start_offset)
        };
        let still: BTreeSet<_> = still.iter().map(key).collect_btree();
        transactions
            .retain(|entry| entry.transactional_id.is_some() || still.contains(&key(entry)));
    }
    Ok(transactions)
}

fn open_once<'a>(
    cluster: &'a Cluster,
    partitions: &'a [TopicPartition],
) -> ClusterFuture<'a, Vec<OpenTransaction>> {
    Box::pin(async move {
        let leaders = by_leader(cluster, partitions).await?;
        let topic = |(name, partition_indexes): (&str, Vec<i32>)| TopicRequest {
            name: name.into(),
            partition_indexes,
        };
        let request = |(leader, led): (&i32, &Vec<TopicPartition>)| {
            let topics = by_topic(led).into_iter().map(topic).collect();
            (*leader, describe_producers::Request { topics })
        };
        let requests = leaders.iter().map(request).collect();
        let mut transactions = Vec::new();
        for (_, response) in cluster.send_to_each(requests).await {
            for topic in response?.topics {
                for entry in topic.partitions {
                    let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                    check(entry.error_code, entry.error_message.as_deref())
                        .map_err(|error| error.with_context(&partition))?;
                    let open = entry
                        .active_producers
                        .iter()
                        .filter(|entry| entry.current_txn_start_offset >= 0);
                    transactions
                        .extend(open.map(|producer| open_transaction(&partition, producer)));
                }
            }
        }
        transactions.order_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(transactions)
    })
}

fn open_transaction(partition: &TopicPartition, producer: &ProducerState) -> OpenTransaction {
    OpenTransaction {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        start_offset: producer.current_txn_start_offset,
        last_written_ms: Some(producer.last_timestamp).filter(|ms| *ms >= 0),
        producer_id: producer.producer_id,
        // Epochs are 16 bits everywhere else.
        producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX),
        coordinator_epoch: producer.coordinator_epoch,
        transactional_id: None,
    }
}

/// Aborts a hanging transaction by writing an abort marker to its partition.
///
/// # Errors
/// The partition has no leader, or the leader rejects the marker.
pub async fn abort_hanging(cluster: &Cluster, open: &OpenTransaction) -> Result<(), ClusterError> {
    let partition = TopicPartition::new(&*open.topic, open.partition);
    let topic = WritableTxnMarkerTopic {
        name: open.topic.as_str().into(),
        partition_indexes: vec![open.partition],
    };
    let marker = WritableTxnMarker {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        transaction_result: false,
        topics: vec![topic],
        // The epoch is -1 if the partition has no marker from this producer yet.
        coordinator_epoch: open.coordinator_epoch.max(0),
        ..Default::default()
    };
    let request = write_txn_markers::Request { markers: vec![marker] };
    let attempt = || async {
        let leaders = by_leader(cluster, std::slice::from_ref(&partition)).await?;
        let no_leader =
            ClusterError::Rejected { code: ErrorCode::LeaderNotAvailable, message: None };
        let leader = *leaders.keys().next().ok_or(no_leader)?;
        let response = cluster.send(SendTo::Broker(leader), &request).await?;
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let mut all = topics.flat_map(|topic| &topic.partitions);
        all.try_for_each(|entry| {
            check(entry.error_code, None).map_err(|error| error.with_context(&partition))
        })
    };
    cluster.retry(attempt).await
}
