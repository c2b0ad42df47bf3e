//! Lists, describes and aborts transactions.
//!
//! A transaction is hanging if it is open in a partition but unknown to its coordinator. Only an operator can end it.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::ErrorCode;
use protocol_codec::messages::describe_producers::{ProducerState, TopicRequest};
use protocol_codec::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol_codec::messages::{
    describe_producers, describe_transactions, init_producer_id, list_transactions,
    write_txn_markers,
};
use serde::Serialize;
use storage::TopicPartition;

use super::asking::{by_leader, by_topic};
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};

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
    let ask = || async {
        let request = list_transactions::Request { duration_filter: -1, ..Default::default() };
        let requests = cluster.brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut found = BTreeMap::new();
        for answer in cluster.ask_each(requests).await.into_values() {
            let answer = answer?;
            check(answer.error_code, None)?;
            for one in answer.transaction_states {
                let listing = TransactionListing {
                    transactional_id: one.transactional_id.to_string(),
                    state: one.transaction_state.to_string(),
                    producer_id: one.producer_id,
                };
                found.insert(listing.transactional_id.clone(), listing);
            }
        }
        Ok(found.into_values().collect())
    };
    cluster.persist(ask).await
}

/// Describes a transactional ID.
///
/// # Errors
/// The ID is unknown or the request fails.
pub async fn describe(cluster: &Cluster, id: &str) -> Result<Transaction, ClusterError> {
    let request = describe_transactions::Request { transactional_ids: vec![id.into()] };
    let ask = || async {
        let to = To::Coordinator(Coordinated::TransactionalId, id);
        let answer = cluster.ask(to, &request).await?.transaction_states.pop();
        let silent = ClusterError::Refused { code: ErrorCode::UnknownServerError, message: None };
        let one = answer.ok_or(silent)?;
        check(one.error_code, None)
            .map_err(|error| error.about(&format!("transactional id {id}")))?;
        Ok(one)
    };
    let one = cluster.persist(ask).await?;
    let partitions =
        one.topics.into_iter().map(|topic| (topic.topic.to_string(), topic.partitions));
    Ok(Transaction {
        transactional_id: one.transactional_id.to_string(),
        state: one.transaction_state.to_string(),
        producer_id: one.producer_id,
        producer_epoch: one.producer_epoch,
        timeout_ms: one.transaction_timeout_ms,
        started_ms: Some(one.transaction_start_time_ms).filter(|ms| *ms >= 0),
        partitions: partitions.collect(),
    })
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
    let ask = || async {
        let to = To::Coordinator(Coordinated::TransactionalId, id);
        check(cluster.ask(to, &request).await?.error_code, None)
            .map_err(|error| error.about(&format!("transactional id {id}")))
    };
    cluster.persist(ask).await
}

/// Returns the open transactions in these partitions.
///
/// # Errors
/// The error of the first partition that cannot be described.
pub async fn open(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<OpenTransaction>, ClusterError> {
    let mut found = cluster.persist(|| open_now(cluster, partitions)).await?;
    if found.is_empty() {
        return Ok(found);
    }
    // Query the coordinators after the partitions, so that a new transaction is not mistaken for a hanging one.
    let mut of_producers = BTreeMap::new();
    let producers: BTreeSet<i64> = found.iter().map(|one| one.producer_id).collect();
    for listed in
        list(cluster).await?.into_iter().filter(|one| producers.contains(&one.producer_id))
    {
        let one = describe(cluster, &listed.transactional_id).await?;
        of_producers.insert(one.producer_id, one);
    }
    for one in &mut found {
        let known = of_producers.get(&one.producer_id).filter(|known| {
            known.partitions.get(&one.topic).is_some_and(|all| all.contains(&one.partition))
        });
        one.transactional_id = known.map(|known| known.transactional_id.clone());
    }
    if found.iter().any(|one| one.transactional_id.is_none()) {
        // A transaction that has ended in the meantime is not hanging either.
        let still = cluster.persist(|| open_now(cluster, partitions)).await?;
        let place = |one: &OpenTransaction| {
            (one.topic.clone(), one.partition, one.producer_id, one.start_offset)
        };
        let still: BTreeSet<_> = still.iter().map(place).collect();
        found.retain(|one| one.transactional_id.is_some() || still.contains(&place(one)));
    }
    Ok(found)
}

async fn open_now(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<OpenTransaction>, ClusterError> {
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
    let mut found = Vec::new();
    for answer in cluster.ask_each(requests).await.into_values() {
        for topic in answer?.topics {
            for one in topic.partitions {
                let partition = TopicPartition::new(&*topic.name, one.partition_index);
                check(one.error_code, one.error_message.as_deref())
                    .map_err(|error| error.about(&partition))?;
                let open =
                    one.active_producers.iter().filter(|one| one.current_txn_start_offset >= 0);
                found.extend(open.map(|producer| open_transaction(&partition, producer)));
            }
        }
    }
    found.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Ok(found)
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
    let ask = || async {
        let leaders = by_leader(cluster, std::slice::from_ref(&partition)).await?;
        let nobody = ClusterError::Refused { code: ErrorCode::LeaderNotAvailable, message: None };
        let leader = *leaders.keys().next().ok_or(nobody)?;
        let answer = cluster.ask(To::Broker(leader), &request).await?;
        let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
        let mut all = topics.flat_map(|topic| &topic.partitions);
        all.try_for_each(|one| check(one.error_code, None).map_err(|error| error.about(&partition)))
    };
    cluster.persist(ask).await
}
