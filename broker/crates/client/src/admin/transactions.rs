//! Transactions: which are open, whom they keep from reading, and ending them.
//!
//! A transaction hangs if a partition has one that no coordinator knows of any more: nothing ends it but an operator.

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

/// A transactional id among others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TransactionListing {
    pub transactional_id: String,
    /// `Empty`, `Ongoing`, `PrepareCommit`, `CompleteAbort` ...
    pub state: String,
    pub producer_id: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Transaction {
    pub transactional_id: String,
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// After so long it is aborted.
    pub timeout_ms: i32,
    /// None: no transaction is open.
    pub started_ms: Option<i64>,
    pub partitions: BTreeMap<String, Vec<i32>>,
}

/// An open transaction as a partition knows it: readers of what is committed go no further than its first record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    /// When its producer last wrote there.
    pub last_written_ms: Option<i64>,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    /// None: it hangs.
    pub transactional_id: Option<String>,
}

/// All transactional ids that may be seen, by name.
///
/// # Errors
/// A broker that does not answer: its ids would be missing.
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

/// All about a transactional id.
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

/// Ends the transaction of a transactional id, if one is open, and fences its producer: as if another one had begun
/// under the same id.
pub async fn abort(cluster: &Cluster, id: &str) -> Result<(), ClusterError> {
    /// That of the one who would begin: nothing follows.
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

/// The transactions that are open in these partitions.
///
/// # Errors
/// The first partition where it cannot be seen.
pub async fn open(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<Vec<OpenTransaction>, ClusterError> {
    let mut found = cluster.persist(|| open_now(cluster, partitions)).await?;
    if found.is_empty() {
        return Ok(found);
    }
    // Asked after the partitions: who has begun since is none that hangs.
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
        // One that has ended meanwhile does not hang either.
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

/// Has a partition forget the records of a transaction that hangs there.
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
        // A partition that has no marker of the producer yet knows no coordinator.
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
