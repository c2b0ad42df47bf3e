//! Verifies or adds a partition at the transaction coordinator before the leader appends a transaction's first batch
//! (KIP-890). A remote coordinator is reached with AddPartitionsToTxn version 5.
//!
//! Up to Produce version 11 the client adds the partition, and the leader only verifies it. From Produce 12 and
//! TxnOffsetCommit 5 on, the leader adds it.
//!
//! All requests to one broker share a connection with ordered responses. The remote coordinator therefore never waits,
//! and the leader does the retries.

use std::time::Duration;

use broker_common::internal_topics::TRANSACTION_STATE_TOPIC;
use broker_config::{AddPartitionsRetry, BrokerConfig};
use broker_coordinator::transaction::event::Add;
use broker_coordinator::transaction::machine::MARKER_WAIT_MS;
use broker_coordinator::transaction::state::Partitions;
use controller::image::features::TRANSACTION_VERSION;
use protocol_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};
use storage::Verification;
use tokio::time::{Instant, sleep};

use crate::links::ask_leader;
use crate::transaction::context::TransactionContext;

/// The AddPartitionsToTxn version between brokers.
const VERSION: i16 = 5;

/// The initial backoff before a retry.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The backoff doubles up to this limit.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The maximum number of verifications per request. Another is needed when a marker arrives between the verification
/// and the append.
pub const ASKED_MAX: usize = 5;

/// The version thresholds of an API that writes in transactions.
#[derive(Clone, Copy, Debug)]
pub struct TransactionalApi {
    /// The first version in which the leader adds partitions for the client.
    pub adds_from: i16,
    /// The first version with `TRANSACTION_ABORTABLE`.
    pub abortable_from: i16,
}

impl TransactionalApi {
    /// Returns a request's initial verification state. The config can disable verification for clients that add
    /// partitions themselves.
    pub fn unasked(self, version: i16, config: &BrokerConfig) -> Verification {
        if version >= self.adds_from || config.transactions.partition_verification {
            Verification::Missing
        } else {
            Verification::Off
        }
    }

    /// Returns the check that a request of this version needs.
    pub fn question(self, version: i16) -> Question {
        if version >= self.adds_from { Question::Add } else { Question::Verify }
    }

    /// Returns the error for a partition that is not in the client's transaction.
    pub fn not_in_transaction(self, version: i16) -> ErrorCode {
        if version >= self.abortable_from {
            ErrorCode::TransactionAbortable
        } else {
            ErrorCode::InvalidTxnState
        }
    }
}

/// The operation that a leader requests from the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Checks that the partitions are in the producer's transaction.
    Verify,
    /// Adds the partitions to the transaction.
    Add,
}

/// Verifies or adds partitions at the coordinator, with retries. Returns those that are not in the transaction.
///
/// # Errors
/// The producer is unknown or fenced, or the coordinator is unavailable or still busy after the timeout.
pub async fn ask(
    context: &TransactionContext,
    question: Question,
    asked: Add,
) -> Result<Partitions, ErrorCode> {
    let config = context.node.config().coordinators.add_partitions;
    let attempt = || ask_once(context, question, asked.clone());
    let answer = retry(config, attempt, |error| passes(context, &asked, error)).await;
    answer.map_err(|error| match error {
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
    let mut pause = config.backoff.unwrap_or(PAUSE_MIN);
    loop {
        match attempt().await {
            Err(error) if is_retriable(error) && Instant::now() + pause <= deadline => {}
            answer => return answer,
        }
        sleep(pause).await;
        pause = config.backoff.unwrap_or((pause * 2).min(PAUSE_MAX));
    }
}

/// Returns whether the error is transient: the previous transaction is completing, or the coordinator's metadata lacks
/// a new topic.
fn passes(context: &TransactionContext, asked: &Add, error: ErrorCode) -> bool {
    let image = context.node.image();
    let is_known = |topic: &StrBytes| image.topics.by_name(topic).is_some();
    match error {
        ErrorCode::ConcurrentTransactions => true,
        ErrorCode::UnknownTopicOrPartition => asked.partitions.keys().all(is_known),
        _ => false,
    }
}

async fn ask_once(
    context: &TransactionContext,
    question: Question,
    asked: Add,
) -> Result<Partitions, ErrorCode> {
    let index = context.transactions.partition_for(&asked.transactional_id);
    let image = context.node.image();
    let topic = image.topics.by_name(TRANSACTION_STATE_TOPIC);
    let leader = topic.and_then(|topic| topic.partition(index)).map(|partition| partition.leader);
    match leader.filter(|leader| *leader >= 0) {
        None => Err(ErrorCode::CoordinatorNotAvailable),
        Some(leader) if leader == context.node.node_id => match question {
            Question::Verify => context.transactions.missing(asked).await,
            // Waiting in the coordinator could exceed the timeout of the caller's retry loop.
            Question::Add => added(context.transactions.add_now(asked).await),
        },
        // As in Kafka, a write that cannot be verified is accepted.
        Some(leader) if question == Question::Verify && !verifies(context, leader) => {
            Ok(Partitions::new())
        }
        Some(leader) => {
            let places = [(TRANSACTION_STATE_TOPIC.into(), index)];
            let request = request(question, &asked);
            let answer = ask_leader(&context.node, leader, &places, VERSION, &request).await?;
            missing(asked.partitions, answer)
        }
    }
}

/// Returns whether a broker supports verification. It may not during a rolling upgrade.
fn verifies(context: &TransactionContext, id: i32) -> bool {
    let image = context.node.image();
    let registration = image.brokers.get(id);
    registration.is_none_or(|of| of.features.iter().any(|one| *one.name == *TRANSACTION_VERSION))
}

/// Handles a remote leader's request at the local coordinator. Returns the partitions that are not in the transaction.
///
/// # Errors
/// The producer is unknown or fenced, or the coordinator is busy or unavailable.
pub async fn answer(
    context: &TransactionContext,
    question: Question,
    asked: Add,
) -> Result<Partitions, ErrorCode> {
    match question {
        Question::Verify => context.transactions.missing(asked).await,
        Question::Add => added(context.transactions.add_now(asked).await),
    }
}

fn added(error: ErrorCode) -> Result<Partitions, ErrorCode> {
    if error == ErrorCode::None { Ok(Partitions::new()) } else { Err(error) }
}

fn request(question: Question, asked: &Add) -> Request {
    let topics = asked.partitions.iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
        name: name.clone(),
        partitions: partitions.iter().copied().collect(),
    });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: asked.transactional_id.clone(),
        producer_id: asked.producer.id,
        producer_epoch: asked.producer.epoch,
        verify_only: question == Question::Verify,
        topics: topics.collect(),
    };
    Request { transactions: vec![transaction], ..Default::default() }
}

/// Returns the requested partitions that the response does not confirm.
fn missing(mut asked: Partitions, answer: Response) -> Result<Partitions, ErrorCode> {
    let error = |code| match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(true),
        ErrorCode::TransactionAbortable => Ok(false),
        error => Err(error),
    };
    error(answer.error_code)?;
    let mut is_untried = false;
    for topic in answer.results_by_transaction.into_iter().flat_map(|one| one.topic_results) {
        let Some(partitions) = asked.get_mut(&topic.name) else { continue };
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
    asked.retain(|_, partitions| !partitions.is_empty());
    Ok(asked)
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
    fn answer(errors: &[(&'static str, ErrorCode)]) -> Response {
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
    fn why_a_partition_is_refused_counts_more_than_that_others_were_not_tried() {
        let untried = ("a", ErrorCode::OperationNotAttempted);
        let unknown = ("z", ErrorCode::UnknownTopicOrPartition);
        let asked = Partitions::from(["a", "z"].map(|name| (name.into(), BTreeSet::from([0]))));
        for errors in [[untried, unknown], [unknown, untried]] {
            let missing = missing(asked.clone(), answer(&errors));
            assert_eq!(missing, Err(ErrorCode::UnknownTopicOrPartition));
        }
        let confirmed = missing(asked.clone(), answer(&[("a", ErrorCode::None)]));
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
