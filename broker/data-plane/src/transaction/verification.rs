//! Verifies or adds a partition at the transaction coordinator before the leader appends a transaction's first batch
//! (KIP-890). A remote coordinator is reached with AddPartitionsToTxn version 5.
//!
//! Up to Produce version 11 the client adds the partition, and the leader only verifies it. From Produce 12 and
//! TxnOffsetCommit 5 on, the leader adds it.
//!
//! All verifications at one broker share a connection with ordered responses. The remote coordinator therefore never
//! waits, and the leader does the retries.

use std::time::Duration;

use broker_config::{AddPartitionsRetry, BrokerConfig};
use broker_coordinator::transaction::event::AddPartitions;
use broker_coordinator::transaction::machine::MARKER_WAIT_MS;
use broker_coordinator::transaction::state::Partitions;
use broker_replication::inter_broker::send_to_leader;
use node_common::backoff::Backoff;
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use protocol_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::Verification;
use tokio::time::Instant;

use crate::transaction::context::TransactionContext;

/// The AddPartitionsToTxn version between brokers.
const VERSION: i16 = 5;

/// The backoff unless `add.partitions.to.txn.retry.backoff.ms` is set.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(5, 200);

/// The maximum number of verifications per request. Another is needed when a marker arrives between the verification
/// and the append.
pub(crate) const VERIFICATIONS_MAX: usize = 5;

/// The version thresholds of an API that writes in transactions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionalApi {
    /// The first version in which the leader adds partitions for the client.
    pub adds_from: i16,
    /// The first version with `TRANSACTION_ABORTABLE`.
    pub abortable_from: i16,
}

impl TransactionalApi {
    /// Returns a request's initial verification state. The config can disable verification for clients that add
    /// partitions themselves.
    pub(crate) fn initial_verification(self, version: i16, config: &BrokerConfig) -> Verification {
        if version >= self.adds_from || config.transactions.partition_verification {
            Verification::Missing
        } else {
            Verification::Off
        }
    }

    /// Returns the check that a request of this version needs.
    pub(crate) fn mode(self, version: i16) -> VerificationMode {
        if version >= self.adds_from { VerificationMode::Add } else { VerificationMode::Verify }
    }

    /// Returns the error for a partition that is not in the client's transaction.
    pub(crate) fn not_in_transaction(self, version: i16) -> ErrorCode {
        if version >= self.abortable_from {
            ErrorCode::TransactionAbortable
        } else {
            ErrorCode::InvalidTxnState
        }
    }
}

/// The operation that a leader requests from the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VerificationMode {
    /// Checks that the partitions are in the producer's transaction.
    Verify,
    /// Adds the partitions to the transaction.
    Add,
}

/// Verifies or adds partitions at the coordinator, with retries. Returns those that are not in the transaction.
///
/// # Errors
/// The producer is unknown or fenced, or the coordinator is unavailable or still busy after the timeout.
pub(crate) async fn verify(
    context: &TransactionContext,
    mode: VerificationMode,
    add: AddPartitions,
) -> Result<Partitions, ErrorCode> {
    let config = context.node.config().coordinators.add_partitions;
    let attempt = || verify_once(context, mode, add.clone());
    let result = retry(config, attempt, |error| is_transient(context, &add, error)).await;
    result.map_err(|error| match error {
        // Unlike `PRODUCER_FENCED`, this error lets the producer recover with a new epoch.
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    })
}

/// Repeats `attempt` while it fails with a retriable error and the timeout has not passed.
async fn retry<F: Future<Output = Result<Partitions, ErrorCode>>>(
    config: AddPartitionsRetry,
    mut attempt: impl FnMut() -> F,
    is_retriable: impl Fn(ErrorCode) -> bool,
) -> Result<Partitions, ErrorCode> {
    let timeout = config.timeout.unwrap_or(Duration::from_millis(MARKER_WAIT_MS.unsigned_abs()));
    let deadline = Instant::now() + timeout;
    let mut backoff = config.backoff.map_or(RETRY_BACKOFF, Backoff::fixed);
    loop {
        match attempt().await {
            Err(error) if is_retriable(error) && backoff.ends_by(deadline) => {}
            result => return result,
        }
        backoff.wait().await;
    }
}

/// Returns whether the error is transient: the previous transaction is completing, or the coordinator's metadata lacks
/// a new topic.
fn is_transient(context: &TransactionContext, add: &AddPartitions, error: ErrorCode) -> bool {
    let image = context.node.image();
    let is_known = |topic: &StrBytes| image.topics.by_name(topic).is_some();
    match error {
        ErrorCode::ConcurrentTransactions => true,
        ErrorCode::UnknownTopicOrPartition => add.partitions.keys().all(is_known),
        _ => false,
    }
}

async fn verify_once(
    context: &TransactionContext,
    mode: VerificationMode,
    add: AddPartitions,
) -> Result<Partitions, ErrorCode> {
    let index = context.transactions.partition_for(&add.transactional_id);
    let image = context.node.image();
    let topic = image.topics.by_name(TRANSACTION_STATE_TOPIC);
    let leader =
        topic.and_then(|topic| topic.partition(index)).and_then(|partition| partition.leader);
    match leader {
        None => Err(ErrorCode::CoordinatorNotAvailable),
        Some(leader) if leader == context.node.node_id => match mode {
            VerificationMode::Verify => context.transactions.missing(add).await,
            // Waiting in the coordinator could exceed the timeout of the caller's retry loop.
            VerificationMode::Add => added(context.transactions.add_now(add).await),
        },
        Some(leader) => {
            let targets = [(TRANSACTION_STATE_TOPIC.into(), index)];
            let request = request(mode, &add);
            let response =
                send_to_leader(&context.node, leader, &targets, VERSION, &request).await?;
            missing(add.partitions, response)
        }
    }
}

/// Handles a remote leader's request at the local coordinator. Returns the partitions that are not in the transaction.
///
/// # Errors
/// The producer is unknown or fenced, or the coordinator is busy or unavailable.
pub(crate) async fn handle_remote(
    context: &TransactionContext,
    mode: VerificationMode,
    add: AddPartitions,
) -> Result<Partitions, ErrorCode> {
    match mode {
        VerificationMode::Verify => context.transactions.missing(add).await,
        VerificationMode::Add => added(context.transactions.add_now(add).await),
    }
}

fn added(error: ErrorCode) -> Result<Partitions, ErrorCode> {
    if error == ErrorCode::None { Ok(Partitions::new()) } else { Err(error) }
}

fn request(mode: VerificationMode, add: &AddPartitions) -> Request {
    let topics = add.partitions.iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.clone(),
        partitions: partitions.iter().copied().collect(),
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: add.transactional_id.clone(),
        producer_id: add.producer.id,
        producer_epoch: add.producer.epoch,
        verify_only: mode == VerificationMode::Verify,
        topics: topics.collect(),
    };
    Request { transactions: vec![transaction], ..Default::default() }
}

/// Returns the requested partitions that the response does not confirm.
fn missing(mut unconfirmed: Partitions, response: Response) -> Result<Partitions, ErrorCode> {
    let error = |code| match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(true),
        ErrorCode::TransactionAbortable => Ok(false),
        error => Err(error),
    };
    error(response.error_code)?;
    let mut is_untried = false;
    for topic in response.results_by_transaction.into_iter().flat_map(|item| item.topic_results) {
        let Some(partitions) = unconfirmed.get_mut(&topic.name) else { continue };
        for result in topic.results_by_partition {
            match error(result.partition_error_code) {
                Ok(true) => _ = partitions.remove(&result.partition_index),
                Ok(false) => {}
                // Another partition has the actual error.
                Err(ErrorCode::OperationNotAttempted) => is_untried = true,
                Err(error) => return Err(error),
            }
        }
    }
    if is_untried {
        return Err(ErrorCode::OperationNotAttempted);
    }
    unconfirmed.retain(|_, partitions| !partitions.is_empty());
    Ok(unconfirmed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use protocol_codec::messages::add_partitions_to_txn::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    };

    use super::*;
    use broker_config::Sources;

    /// Builds a response with one partition per topic.
    fn response(errors: &[(&'static str, ErrorCode)]) -> Response {
        let of_topic = |(name, error): &(&'static str, ErrorCode)| AddPartitionsToTxnTopicResult {
            name: (*name).into(),
            results_by_partition: vec![AddPartitionsToTxnPartitionResult {
                partition_index: 0,
                partition_error_code: error.code(),
            }],
        };
        let topic_results = errors.iter().map(of_topic).collect();
        let result = AddPartitionsToTxnResult { topic_results, ..Default::default() };
        Response { results_by_transaction: vec![result], ..Default::default() }
    }

    #[test]
    fn actual_error_wins_over_not_attempted() {
        let untried = ("a", ErrorCode::OperationNotAttempted);
        let unknown = ("z", ErrorCode::UnknownTopicOrPartition);
        let requested = Partitions::from(["a", "z"].map(|name| (name.into(), BTreeSet::from([0]))));
        for errors in [[untried, unknown], [unknown, untried]] {
            let missing = missing(requested.clone(), response(&errors));
            assert_eq!(missing, Err(ErrorCode::UnknownTopicOrPartition));
        }
        let confirmed = missing(requested.clone(), response(&[("a", ErrorCode::None)]));
        assert_eq!(confirmed, Ok(Partitions::from([("z".into(), BTreeSet::from([0]))])));
    }

    #[tokio::test(start_paused = true)]
    async fn adding_a_partition_is_retried_as_configured() {
        let overrides = vec![
            "add.partitions.to.txn.retry.backoff.ms=30".to_owned(),
            "add.partitions.to.txn.retry.backoff.max.ms=110".to_owned(),
        ];
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        let mut attempts = 0;
        let attempt = || {
            attempts += 1;
            std::future::ready(Err(ErrorCode::ConcurrentTransactions))
        };
        let result = retry(loaded.config.coordinators.add_partitions, attempt, |_| true).await;
        assert_eq!((result, attempts), (Err(ErrorCode::ConcurrentTransactions), 4));
    }
}
