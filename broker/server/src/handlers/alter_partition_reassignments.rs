//! AlterPartitionReassignments: starts or cancels partition reassignments.

use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{
    AlterPartitionReassignments, PartitionRef, PartitionResult, Reassignment,
};
use protocol_codec::messages::alter_partition_reassignments::{
    ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse, Request, Response,
};
use protocol_codec::{BrokerId, StrBytes};

use crate::handlers::submit::{code_and_message, denied, submit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if !broker.allows(context, Operation::Alter, Resource::Cluster) {
        let error = denied(Resource::Cluster);
        let reject = |Reassignment { partition, .. }| PartitionResult {
            partition,
            result: Err(error.clone()),
        };
        let results = request.topics.iter().flat_map(reassignments).map(reject).collect();
        let responses = by_topic(&request.topics, results);
        return rejected(Response { responses, ..Default::default() }, error);
    }
    if request.topics.is_empty() {
        return Response::default();
    }
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let command = AlterPartitionReassignments {
        reassignments: request.topics.iter().flat_map(reassignments).collect(),
        allow_replication_factor_change,
    };
    let response =
        Response { allow_replication_factor_change, error_message: None, ..Default::default() };
    match submit(broker, context, command).await {
        Ok(results) => Response { responses: by_topic(&request.topics, results), ..response },
        Err(error) => rejected(response, error),
    }
}

fn reassignments(topic: &ReassignableTopic) -> impl Iterator<Item = Reassignment> {
    let name: Arc<str> = Arc::from(&*topic.name);
    topic.partitions.iter().map(move |partition| Reassignment {
        partition: PartitionRef { topic: name.clone(), partition_id: partition.partition_index },
        replicas: partition.replicas.as_deref().map(BrokerId::list_from_wire),
    })
}

/// Groups the results, which are in request order, by topic.
fn by_topic(
    topics: &[ReassignableTopic],
    results: Vec<PartitionResult>,
) -> Vec<ReassignableTopicResponse> {
    let mut results = results.into_iter().map(|PartitionResult { partition, result }| {
        let (error_code, error_message) = code_and_message(result);
        let partition_index = partition.partition_id;
        ReassignablePartitionResponse { partition_index, error_code, error_message }
    });
    let topic_response = |topic: &ReassignableTopic| ReassignableTopicResponse {
        name: StrBytes::clone(&topic.name),
        partitions: results.by_ref().take(topic.partitions.len()).collect(),
    };
    topics.iter().map(topic_response).collect()
}

fn rejected(response: Response, error: ApiError) -> Response {
    let (error_code, error_message) = code_and_message(Err(error));
    Response { error_code, error_message, ..response }
}
