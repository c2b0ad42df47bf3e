//! ElectLeaders: triggers preferred or unclean leader elections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::command::{ElectLeaders, ElectionType, PartitionRef, PartitionResult};
use controller::{ApiError, MetadataImage};
use protocol_codec::messages::elect_leaders::{
    PartitionResult as PartitionResponse, ReplicaElectionResult, Request, Response, TopicPartitions,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

/// The first version whose response has a top-level error code.
const ERROR_CODE_SINCE: i16 = 1;

/// An unclean election compares the logs that the running replicas report after the partition has lost its leader. It
/// is repeated this often while a report may be missing, because Kafka's tools do not retry it.
const REPORT_RETRIES_MAX: usize = 30;
const REPORT_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let topics = request.topic_partitions;
    if topics.as_ref().is_some_and(Vec::is_empty) {
        return Response::default();
    }
    let results = match elect(broker, context, request.election_type, topics.as_deref()).await {
        Ok(results) => results,
        Err(error) => return failed(context, topics.as_deref().unwrap_or_default(), &error),
    };
    let replica_election_results = match topics {
        Some(topics) => group_by_request(&topics, results),
        None => group_by_all_topics(&broker.image(), results),
    };
    Response { replica_election_results, ..Default::default() }
}

async fn elect(
    broker: &Broker,
    context: &RequestContext,
    election_type: i8,
    topics: Option<&[TopicPartitions]>,
) -> Result<Vec<PartitionResult>, ApiError> {
    if !broker.allows(context, Operation::Alter, Resource::Cluster) {
        return Err(ApiError::bare(Resource::Cluster.denied()));
    }
    let election = match election_type {
        0 => ElectionType::Preferred,
        1 => ElectionType::Unclean,
        other => {
            let message = format!("Unknown election type {other}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
    };
    let partitions = topics.map(|topics| topics.iter().flat_map(partition_refs).collect());
    let attempt = |partitions| submit(broker, context, ElectLeaders { election, partitions });
    let mut results = attempt(partitions).await?;
    for _ in 0..REPORT_RETRIES_MAX {
        let image = broker.image();
        let waiting: Vec<_> = results.iter_mut().filter(|it| awaits_report(&image, it)).collect();
        if waiting.is_empty() {
            break;
        }
        tokio::time::sleep(REPORT_BACKOFF).await;
        let partitions = waiting.iter().map(|it| it.partition.clone()).collect();
        // The other partitions have been elected, so a failure must not replace their results.
        let Ok(repeated) = attempt(Some(partitions)).await else { break };
        waiting.into_iter().zip(repeated).for_each(|(old, new)| *old = new);
    }
    Ok(results)
}

/// Returns whether an unclean election has failed although one of the partition's replicas is running.
fn awaits_report(
    image: &MetadataImage,
    PartitionResult { partition, result }: &PartitionResult,
) -> bool {
    let topic = image.topics.by_name(&partition.topic);
    let state = topic.and_then(|topic| topic.partition(partition.partition_id));
    result.as_ref().is_err_and(|error| error.code == ErrorCode::EligibleLeadersNotAvailable)
        && state.is_some_and(|state| state.replicas.iter().any(|id| image.brokers.is_active(*id)))
}

fn partition_refs(topic: &TopicPartitions) -> impl Iterator<Item = PartitionRef> {
    let name: Arc<str> = Arc::from(&*topic.topic);
    let partition = move |id: &i32| PartitionRef { topic: name.clone(), partition_id: *id };
    topic.partitions.iter().map(partition)
}

/// Groups the results, which are in request order, by the topics of the request.
fn group_by_request(
    topics: &[TopicPartitions],
    results: Vec<PartitionResult>,
) -> Vec<ReplicaElectionResult> {
    let mut results = results.into_iter().map(partition_response);
    let topic_result = |topic: &TopicPartitions| ReplicaElectionResult {
        topic: StrBytes::clone(&topic.topic),
        partition_result: results.by_ref().take(topic.partitions.len()).collect(),
    };
    topics.iter().map(topic_result).collect()
}

/// Groups the results by topic. As in Kafka, topics that needed no election are listed too.
fn group_by_all_topics(
    image: &MetadataImage,
    results: Vec<PartitionResult>,
) -> Vec<ReplicaElectionResult> {
    let mut by_name: BTreeMap<Arc<str>, Vec<PartitionResponse>> =
        image.topics.iter().map(|topic| (topic.name.clone(), Vec::new())).collect();
    for result in results {
        by_name.entry(result.partition.topic.clone()).or_default().push(partition_response(result));
    }
    let topic_result = |(name, partition_result): (Arc<str>, _)| ReplicaElectionResult {
        topic: StrBytes::from(&*name),
        partition_result,
    };
    by_name.into_iter().map(topic_result).collect()
}

fn partition_response(PartitionResult { partition, result }: PartitionResult) -> PartitionResponse {
    let (error_code, error_message) = code_and_message(result);
    PartitionResponse { partition_id: partition.partition_id, error_code, error_message }
}

/// Repeats the error for every partition, because version 0 has no top-level error code.
fn failed(context: &RequestContext, topics: &[TopicPartitions], error: &ApiError) -> Response {
    let rejected = |partition| PartitionResult { partition, result: Err(error.clone()) };
    let results = topics.iter().flat_map(partition_refs).map(rejected).collect();
    let has_code = context.api_version >= ERROR_CODE_SINCE;
    Response {
        error_code: if has_code { error.code.into() } else { ErrorCode::None.into() },
        replica_election_results: group_by_request(topics, results),
        ..Default::default()
    }
}
