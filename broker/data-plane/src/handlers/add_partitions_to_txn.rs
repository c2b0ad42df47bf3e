//! AddPartitionsToTxn: adds partitions to a producer's transaction, either all or none.
//!
//! From version 4 on, partition leaders send it, for several producers at a time, to add or verify partitions
//! ([`crate::transaction::verification`]).

use std::collections::HashMap;

use broker_coordinator::transaction::event::AddPartitions;
use broker_coordinator::transaction::state::{Partitions, ProducerIdAndEpoch};
use broker_replication::inter_broker::TopicPartitionKey;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use super::init_producer_id::error_for_version;
use super::read_only::read_only;
use crate::broker::Broker;
use crate::response::InterBrokerResponse;
use crate::transaction::connections::TxnRequest;
use crate::transaction::verification::{self, VerificationMode};

/// The first version of both this API and AddOffsetsToTxn whose clients know PRODUCER_FENCED.
const VERSION_FENCED: i16 = 2;

/// The first version for requests from brokers.
const VERSION_BROKERS: i16 = 4;

/// The errors of the partitions that are not in the transaction.
type PartitionErrors = HashMap<TopicPartitionKey, ErrorCode>;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> InterBrokerResponse<Response> {
    if context.api_version < VERSION_BROKERS {
        let response = handle_client(broker, context, request).await;
        return InterBrokerResponse { response, is_allowed: false };
    }
    let is_allowed = broker.allows(context, Operation::ClusterAction, Resource::Cluster);
    let response = if is_allowed {
        handle_broker(broker, request).await
    } else {
        Response { error_code: Resource::Cluster.denied().into(), ..Default::default() }
    };
    InterBrokerResponse { response, is_allowed }
}

async fn handle_client(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let transactional_id = request.v3_and_below_transactional_id;
    let topics = request.v3_and_below_topics;
    let id = Resource::TransactionalId(&transactional_id);
    if !broker.allows(context, Operation::Write, id) {
        let results_by_topic_v3_and_below = results(topics, &PartitionErrors::new(), id.denied());
        return Response { results_by_topic_v3_and_below, ..Default::default() };
    }
    let rejected = rejected(broker, context, &topics);
    let error = if transactional_id.is_empty() {
        ErrorCode::InvalidRequest
    } else if !rejected.is_empty() {
        ErrorCode::OperationNotAttempted
    } else {
        let id = request.v3_and_below_producer_id;
        let epoch = request.v3_and_below_producer_epoch;
        let producer = ProducerIdAndEpoch { id, epoch };
        let partitions = by_topic(&topics);
        add_for_client(broker, context, AddPartitions { transactional_id, producer, partitions })
            .await
    };
    let results_by_topic_v3_and_below = results(topics, &rejected, error);
    Response { results_by_topic_v3_and_below, ..Default::default() }
}

/// Adds the authorized partitions of an AddPartitionsToTxn or AddOffsetsToTxn request.
pub(super) async fn add_for_client(
    broker: &Broker,
    context: &RequestContext,
    add: AddPartitions,
) -> ErrorCode {
    let connections = &broker.transaction_context().connections;
    match connections.admit(context, &add.transactional_id, add.producer, TxnRequest::Coordinator) {
        Ok(()) => error_for_version(context, VERSION_FENCED, broker.transactions().add(add).await),
        Err(error) => error,
    }
}

async fn handle_broker(broker: &Broker, request: Request) -> Response {
    let mut results_by_transaction = Vec::with_capacity(request.transactions.len());
    for transaction in request.transactions {
        let transactional_id = transaction.transactional_id;
        let mut rejected = unknown(broker, &transaction.topics);
        let error = if transactional_id.is_empty() {
            ErrorCode::InvalidRequest
        } else if !rejected.is_empty() {
            ErrorCode::OperationNotAttempted
        } else {
            let producer = ProducerIdAndEpoch {
                id: transaction.producer_id,
                epoch: transaction.producer_epoch,
            };
            let id = transactional_id.clone();
            let partitions = by_topic(&transaction.topics);
            let add = AddPartitions { transactional_id: id, producer, partitions };
            let mode = if transaction.verify_only {
                VerificationMode::Verify
            } else {
                VerificationMode::Add
            };
            match verification::handle_remote(broker.transaction_context(), mode, add).await {
                Ok(missing) => {
                    let missing = missing.into_iter().flat_map(|(topic, partitions)| {
                        partitions.into_iter().map(move |index| (topic.clone(), index))
                    });
                    rejected.extend(missing.map(|at| (at, ErrorCode::TransactionAbortable)));
                    ErrorCode::None
                }
                Err(error) => error,
            }
        };
        let topic_results = results(transaction.topics, &rejected, error);
        results_by_transaction.push(AddPartitionsToTxnResult { transactional_id, topic_results });
    }
    Response { results_by_transaction, ..Default::default() }
}

fn by_topic(topics: &[AddPartitionsToTxnTopic]) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in topics {
        partitions.entry(topic.name.clone()).or_default().extend(&topic.partitions);
    }
    partitions
}

/// Builds the result of each partition: its own error if it has one, and `error` otherwise.
fn results(
    topics: Vec<AddPartitionsToTxnTopic>,
    rejected: &PartitionErrors,
    error: ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let of_topic = |AddPartitionsToTxnTopic { name, partitions }| {
        let results = partitions.into_iter().map(|partition_index| {
            let own = rejected.get(&(StrBytes::clone(&name), partition_index)).copied();
            let partition_error_code = own.unwrap_or(error).into();
            AddPartitionsToTxnPartitionResult { partition_index, partition_error_code }
        });
        let results_by_partition = results.collect();
        AddPartitionsToTxnTopicResult { name, results_by_partition }
    };
    topics.into_iter().map(of_topic).collect()
}

/// Returns the errors of unauthorized, unknown and read-only partitions. During a cutover, the coordinator returns a
/// retriable error instead.
fn rejected(
    broker: &Broker,
    context: &RequestContext,
    topics: &[AddPartitionsToTxnTopic],
) -> PartitionErrors {
    let mut rejected = unknown(broker, topics);
    let image = broker.image();
    for AddPartitionsToTxnTopic { name, partitions } in topics {
        if is_coordinator_topic(name)
            || !broker.allows(context, Operation::Write, Resource::Topic(name))
        {
            let denied =
                |index: &i32| ((name.clone(), *index), ErrorCode::TopicAuthorizationFailed);
            rejected.extend(partitions.iter().map(denied));
        } else if let Some(topic) = image.topics.by_name(name)
            && read_only(&image, topic.id).is_some_and(|reason| !reason.is_temporary)
        {
            let denied = |index: &i32| ((name.clone(), *index), ErrorCode::PolicyViolation);
            rejected.extend(partitions.iter().map(denied));
        }
    }
    rejected
}

fn unknown(broker: &Broker, topics: &[AddPartitionsToTxnTopic]) -> PartitionErrors {
    let image = broker.image();
    let mut unknown = PartitionErrors::new();
    for AddPartitionsToTxnTopic { name, partitions } in topics {
        let topic = image.topics.by_name(name);
        let is_unknown =
            |index: &&i32| topic.is_none_or(|topic| topic.partition(**index).is_none());
        let unknown_ones = partitions.iter().filter(is_unknown);
        unknown.extend(
            unknown_ones.map(|index| ((name.clone(), *index), ErrorCode::UnknownTopicOrPartition)),
        );
    }
    unknown
}
