//! DeleteTopics: deletes topics by name or, from version 6, by id.

use std::sync::Arc;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{DeleteTopicResult, DeleteTopics, TopicRef};
use controller::state::{UNKNOWN_ID, UNKNOWN_NAME};
use protocol_codec::messages::delete_topics::{DeletableTopicResult, Request, Response};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::handlers::submit::{code_and_message, denied, submit_charged};
use broker_data_plane::broker::Broker;

/// The first version whose clients understand `THROTTLING_QUOTA_EXCEEDED` (KIP-599).
const VERSION_STRICT_QUOTA: i16 = 5;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let topics = topics(&request);
    if !broker.config().topics.delete_topic_enable {
        let disabled =
            ApiError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled.");
        return response(fail_all(topics, &disabled));
    }
    let (topics, rejected) = split_by_authorization(broker, context, topics);
    let command = DeleteTopics { topics: topics.clone() };
    let (outcome, throttle_time_ms) =
        submit_charged(broker, context, VERSION_STRICT_QUOTA, command).await;
    let mut results = outcome.unwrap_or_else(|error| fail_all(topics, &error));
    results.extend(rejected);
    Response { throttle_time_ms, ..response(results) }
}

/// Returns the topics that the client may delete, and error results for the rest. Only a client with Describe
/// permission learns whether a topic exists or which name belongs to an id.
fn split_by_authorization(
    broker: &Broker,
    context: &RequestContext,
    topics: Vec<TopicRef>,
) -> (Vec<TopicRef>, Vec<DeleteTopicResult>) {
    let may_delete_all = broker.is_visible(context, Operation::Delete, Resource::Cluster);
    // A topic id that is not in the local metadata yet has no name to authorize.
    let image = broker.image();
    let mut allowed = Vec::with_capacity(topics.len());
    let mut rejected = Vec::new();
    for topic in topics {
        let by_id = topic.name.is_none() && !topic.id.is_zero();
        let found = image.topics.by_id(&topic.id).filter(|_| by_id);
        let name = topic.name.clone().or_else(|| found.map(|found| found.name.clone()));
        let is_internal = name.as_ref().is_some_and(|name| image.internal_topic(name).is_some());
        let error = match &name {
            // A permission on the cluster does not cover internal topics.
            Some(_) if may_delete_all && !is_internal => None,
            Some(name) => {
                let resource = Resource::Topic(name);
                let may_describe = broker.allows(context, Operation::Describe, resource);
                let may_delete = broker.allows(context, Operation::Delete, resource);
                if may_describe && !may_delete && image.topics.by_name(name).is_none() {
                    Some((ApiError::new(ErrorCode::UnknownTopicOrPartition, UNKNOWN_NAME), true))
                } else {
                    (!may_describe || !may_delete).then(|| (denied(resource), may_describe))
                }
            }
            None => (by_id && !may_delete_all)
                .then(|| (ApiError::new(ErrorCode::UnknownTopicId, UNKNOWN_ID), false)),
        };
        match error {
            None => allowed.push(topic),
            Some((error, may_describe)) => rejected.push(DeleteTopicResult {
                name: name.filter(|_| may_describe || !by_id),
                topic_id: topic.id,
                result: Err(error),
            }),
        }
    }
    (allowed, rejected)
}

fn topics(request: &Request) -> Vec<TopicRef> {
    let text = |text: &StrBytes| Arc::<str>::from(&**text);
    let by_name = |name| TopicRef { name: Some(text(name)), id: Uuid::ZERO };
    let named = request.topic_names.iter().map(by_name);
    let states = request.topics.iter();
    let states =
        states.map(|topic| TopicRef { name: topic.name.as_ref().map(text), id: topic.topic_id });
    named.chain(states).collect()
}

fn fail_all(topics: Vec<TopicRef>, error: &ApiError) -> Vec<DeleteTopicResult> {
    let failed = |topic: TopicRef| DeleteTopicResult {
        name: topic.name,
        topic_id: topic.id,
        result: Err(error.clone()),
    };
    topics.into_iter().map(failed).collect()
}

fn response(results: Vec<DeleteTopicResult>) -> Response {
    let result = |result: DeleteTopicResult| {
        let (error_code, error_message) = code_and_message(result.result);
        DeletableTopicResult {
            name: result.name.map(|name| StrBytes::from(&*name)),
            topic_id: result.topic_id,
            error_code,
            error_message,
        }
    };
    Response { responses: results.into_iter().map(result).collect(), ..Default::default() }
}
