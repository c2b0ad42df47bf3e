//! CreatePartitions: adds partitions to existing topics.

use std::collections::HashMap;
use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{CreatePartitions, CreatePartitionsResult, NewPartitions};
use protocol_codec::messages::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsTopic, CreatePartitionsTopicResult, Request,
    Response,
};
use protocol_codec::{BrokerId, ErrorCode, StrBytes};

use crate::handlers::submit::{code_and_message, submit_charged};
use broker_data_plane::broker::Broker;

/// The first version whose clients understand `THROTTLING_QUOTA_EXCEEDED` (KIP-599).
const VERSION_STRICT_QUOTA: i16 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let mut counts: HashMap<StrBytes, usize> = HashMap::new();
    for topic in &request.topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    let unique = request.topics.iter().filter(|topic| counts.get(&topic.name) == Some(&1));
    let may_alter = |topic: &&CreatePartitionsTopic| {
        broker.allows(context, Operation::Alter, Resource::Topic(&topic.name))
    };
    let (unique, denied): (Vec<_>, Vec<_>) = unique.partition(may_alter);
    let topics: Vec<_> = unique.into_iter().map(new_partitions).collect();
    let command = CreatePartitions { topics: topics.clone(), validate_only: request.validate_only };
    let (outcome, throttle_time_ms) =
        submit_charged(broker, context, VERSION_STRICT_QUOTA, command).await;
    let results = outcome.unwrap_or_else(|error| fail_all(topics, &error));
    let mut results: Vec<_> = results.into_iter().map(to_topic_result).collect();
    results.extend(denied.into_iter().map(|topic| CreatePartitionsTopicResult {
        name: topic.name.clone(),
        error_code: Resource::Topic(&topic.name).denied().into(),
        ..Default::default()
    }));
    let repeated = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
    for (name, _) in counts.into_iter().filter(|(_, count)| *count > 1) {
        let name = Arc::from(&*name);
        let result = Err(repeated.clone());
        results.push(to_topic_result(CreatePartitionsResult { name, result }));
    }
    Response { results, throttle_time_ms }
}

fn new_partitions(topic: &CreatePartitionsTopic) -> NewPartitions {
    let brokers = |rows: &Vec<CreatePartitionsAssignment>| {
        rows.iter().map(|row| BrokerId::list_from_wire(&row.broker_ids)).collect()
    };
    NewPartitions {
        name: Arc::from(&*topic.name),
        count: topic.count,
        assignments: topic.assignments.as_ref().map(brokers),
    }
}

fn fail_all(topics: Vec<NewPartitions>, error: &ApiError) -> Vec<CreatePartitionsResult> {
    let failed = |topic: NewPartitions| CreatePartitionsResult {
        name: topic.name,
        result: Err(error.clone()),
    };
    topics.into_iter().map(failed).collect()
}

fn to_topic_result(result: CreatePartitionsResult) -> CreatePartitionsTopicResult {
    let (error_code, error_message) = code_and_message(result.result);
    CreatePartitionsTopicResult { name: StrBytes::from(&*result.name), error_code, error_message }
}
