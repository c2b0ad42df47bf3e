//! Applies the [fault rules](crate::fault_rules) of `barnabas dev` to a request.

use std::future::ready;

use broker_security::context::RequestContext;
use bytes::Bytes;
use protocol_codec::messages::{Message as _, end_txn, fetch, offset_commit, produce};
use protocol_codec::wire::{Reader, Records};
use protocol_codec::{ApiKey, ErrorCode, Uuid};

use super::has_broker_client_id;
use crate::broker::{Broker, CONSOLE_CLIENT_ID, Handler};
use crate::fault_rules::{FaultAction, FaultRule, FaultRules};
use crate::handlers;
use crate::response::{CompletedRequest, Fault, IntoReply, Reply, RequestFuture};

/// Starts a request like `handler`, with the action of the first rule that matches it.
#[cold]
pub(super) fn start<'a>(
    rules: &FaultRules,
    handler: Handler,
    broker: &'a Broker,
    context: RequestContext,
    reader: Reader,
    request_bytes: usize,
) -> RequestFuture<'a> {
    let api = context.api_key;
    let client_id = context.client_id.as_deref().unwrap_or_default();
    // The broker's own requests must not use up a rule that is meant for the application.
    if client_id == CONSOLE_CLIENT_ID || has_broker_client_id(&context) {
        return handler(broker, context, reader, request_bytes);
    }
    let body = if rules.needs_body(api, client_id) {
        Body::decode(&context, reader.clone())
    } else {
        None
    };
    if matches!(&body, Some(Body::Fetch(request)) if request.session_epoch > 0) {
        // An incremental Fetch omits partitions (KIP-227). This error makes the client send all of them.
        let error_code = ErrorCode::FetchSessionIdNotFound.code();
        let response = fetch::Response { error_code, ..Default::default() };
        return Box::pin(ready(IntoReply::encode(response, &context).map(CompletedRequest::from)));
    }
    let accepts = |rule: &FaultRule| match &body {
        Some(body) => rule.topic.is_none() || body.has_topic(&TopicFilter::of(broker, rule)),
        None => rule.topic.is_none() && !matches!(rule.action, FaultAction::Error(_)),
    };
    let Some(rule) = rules.take(api, client_id, &accepts) else {
        return handler(broker, context, reader, request_bytes);
    };
    match (rule.action, body) {
        (FaultAction::Error(code), Some(body)) => Box::pin(async move {
            let topics = TopicFilter::of(broker, &rule);
            body.fail(broker, &context, topics, code.code()).await.map(CompletedRequest::from)
        }),
        (FaultAction::Disconnect, _) => Box::pin(ready(Err(Fault::Injected))),
        (FaultAction::DropResponse, _) => Box::pin(async move {
            handler(broker, context, reader, request_bytes).await.and(Err(Fault::Injected))
        }),
        (FaultAction::Delay(delay), _) => Box::pin(async move {
            {
                // A later Produce request of the connection must not overtake this one.
                let _order = context.connection.hold();
                tokio::time::sleep(delay).await;
            }
            handler(broker, context, reader, request_bytes).await
        }),
        _ => handler(broker, context, reader, request_bytes),
    }
}

/// A request for which a rule can return an error.
enum Body {
    Produce(produce::Request),
    Fetch(fetch::Request),
    OffsetCommit(offset_commit::Request),
    EndTxn,
}

impl Body {
    /// Returns `None` for other APIs, and for a malformed request, which its handler rejects.
    fn decode(context: &RequestContext, mut reader: Reader) -> Option<Self> {
        let reader = &mut reader;
        let version = context.api_version;
        match context.api_key {
            ApiKey::Produce => produce::Request::decode(reader, version).ok().map(Self::Produce),
            ApiKey::Fetch => fetch::Request::decode(reader, version).ok().map(Self::Fetch),
            ApiKey::OffsetCommit => {
                offset_commit::Request::decode(reader, version).ok().map(Self::OffsetCommit)
            }
            ApiKey::EndTxn => Some(Self::EndTxn),
            _ => None,
        }
    }

    fn has_topic(&self, filter: &TopicFilter) -> bool {
        match self {
            Self::Produce(request) => {
                request.topic_data.iter().any(|it| filter.matches(&it.name, it.topic_id))
            }
            Self::Fetch(request) => {
                request.topics.iter().any(|it| filter.matches(&it.topic, it.topic_id))
            }
            Self::OffsetCommit(request) => {
                request.topics.iter().any(|it| filter.matches(&it.name, it.topic_id))
            }
            Self::EndTxn => false,
        }
    }

    /// Returns `error_code` for the topics that `fails` selects, and processes the other topics.
    async fn fail(
        self,
        broker: &Broker,
        context: &RequestContext,
        fails: TopicFilter,
        error_code: i16,
    ) -> Result<Reply, Fault> {
        match self {
            Self::Produce(mut request) => {
                let failed: Vec<_> = request
                    .topic_data
                    .extract_if(.., |it| fails.matches(&it.name, it.topic_id))
                    .collect();
                let mut reply = handlers::produce::handle(broker, context, request).await;
                reply
                    .response
                    .responses
                    .extend(failed.into_iter().map(|it| failed_produce(it, error_code)));
                IntoReply::encode(reply, context)
            }
            Self::Fetch(mut request) => {
                let failed: Vec<_> = request
                    .topics
                    .extract_if(.., |it| fails.matches(&it.topic, it.topic_id))
                    .collect();
                // An error ends the wait, and a new fetch session would lack the failed partitions.
                request.max_wait_ms = 0;
                request.session_epoch = -1;
                let mut reply = handlers::fetch::handle(broker, context, request).await;
                reply
                    .response
                    .responses
                    .extend(failed.into_iter().map(|it| failed_fetch(it, error_code)));
                IntoReply::encode(reply, context)
            }
            Self::OffsetCommit(mut request) => {
                let failed: Vec<_> = request
                    .topics
                    .extract_if(.., |it| fails.matches(&it.name, it.topic_id))
                    .collect();
                let mut response = if request.topics.is_empty() {
                    offset_commit::Response::default()
                } else {
                    handlers::offset_commit::handle(broker, context, request).await
                };
                response.topics.extend(failed.into_iter().map(|it| failed_commit(it, error_code)));
                IntoReply::encode(response, context)
            }
            Self::EndTxn => {
                IntoReply::encode(end_txn::Response { error_code, ..Default::default() }, context)
            }
        }
    }
}

/// Selects the topic of a rule by name or ID, or all topics if the rule has none.
struct TopicFilter {
    name: Option<String>,
    id: Option<Uuid>,
}

impl TopicFilter {
    fn of(broker: &Broker, rule: &FaultRule) -> Self {
        let image = broker.image();
        let topic = rule.topic.as_deref().and_then(|name| image.topics.by_name(name));
        Self { name: rule.topic.clone(), id: topic.map(|topic| topic.id) }
    }

    fn matches(&self, name: &str, id: Uuid) -> bool {
        self.name.as_deref().is_none_or(|wanted| wanted == name) || self.id == Some(id)
    }
}

fn failed_produce(
    topic: produce::TopicProduceData,
    error_code: i16,
) -> produce::TopicProduceResponse {
    let partition = |data: &produce::PartitionProduceData| produce::PartitionProduceResponse {
        index: data.index,
        error_code,
        base_offset: -1,
        ..Default::default()
    };
    let partition_responses = topic.partition_data.iter().map(partition).collect();
    produce::TopicProduceResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partition_responses,
    }
}

fn failed_fetch(topic: fetch::FetchTopic, error_code: i16) -> fetch::FetchableTopicResponse {
    let partition = |data: &fetch::FetchPartition| fetch::PartitionData {
        partition_index: data.partition,
        error_code,
        high_watermark: -1,
        records: Some(Records::Memory(Bytes::new())),
        ..Default::default()
    };
    let partitions = topic.partitions.iter().map(partition).collect();
    fetch::FetchableTopicResponse { topic: topic.topic, topic_id: topic.topic_id, partitions }
}

fn failed_commit(
    topic: offset_commit::OffsetCommitRequestTopic,
    error_code: i16,
) -> offset_commit::OffsetCommitResponseTopic {
    let partition = |data: &offset_commit::OffsetCommitRequestPartition| {
        offset_commit::OffsetCommitResponsePartition {
            partition_index: data.partition_index,
            error_code,
        }
    };
    let partitions = topic.partitions.iter().map(partition).collect();
    offset_commit::OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions,
    }
}
