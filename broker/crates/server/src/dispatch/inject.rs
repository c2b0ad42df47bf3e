//! Applies the [fault rules](crate::fault_rules) of `barnabas dev` to a request.

use std::future::ready;

use broker_security::context::RequestContext;
use bytes::Bytes;
use protocol_codec::messages::{Message, end_txn, fetch, offset_commit, produce};
use protocol_codec::wire::{Reader, Records};
use protocol_codec::{ApiKey, ErrorCode, Uuid};

use super::{Handler, RequestFuture, has_broker_client_id};
use crate::broker::{Broker, CONSOLE_CLIENT_ID};
use crate::fault_rules::{FaultAction, FaultRule, FaultRules};
use crate::response::{CompletedRequest, Fault, Reply, Response};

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
    let (api, client_id) = (context.api_key, context.client_id.as_deref().unwrap_or_default());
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
        return Box::pin(ready(respond(
            &context,
            &fetch::Response { error_code, ..Default::default() },
        )));
    }
    let accepts = |rule: &FaultRule| match &body {
        Some(body) => rule.topic.as_deref().is_none_or(|topic| body.has_topic(broker, topic)),
        None => rule.topic.is_none() && !matches!(rule.action, FaultAction::Error(_)),
    };
    let action = rules.take(api, client_id, &accepts);
    match (action, body) {
        (Some(FaultAction::Error(code)), Some(body)) => {
            Box::pin(ready(body.fail(&context, code.code())))
        }
        (Some(FaultAction::Disconnect), _) => Box::pin(ready(Err(Fault::Injected))),
        (Some(FaultAction::DropResponse), _) => Box::pin(async move {
            handler(broker, context, reader, request_bytes).await.and(Err(Fault::Injected))
        }),
        (Some(FaultAction::Delay(delay)), _) => Box::pin(async move {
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

fn respond(context: &RequestContext, response: &impl Message) -> Result<CompletedRequest, Fault> {
    Ok(Reply::Response(Response::encode(context, response, Vec::new())?).into())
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
        let (reader, version) = (&mut reader, context.api_version);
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

    fn has_topic(&self, broker: &Broker, topic: &str) -> bool {
        let topic_id = broker.image().topics.by_name(topic).map(|found| found.id);
        let is_topic = |name: &str, id: Uuid| name == topic || Some(id) == topic_id;
        match self {
            Self::Produce(request) => {
                request.topic_data.iter().any(|it| is_topic(&it.name, it.topic_id))
            }
            Self::Fetch(request) => {
                request.topics.iter().any(|it| is_topic(&it.topic, it.topic_id))
            }
            Self::OffsetCommit(request) => {
                request.topics.iter().any(|it| is_topic(&it.name, it.topic_id))
            }
            Self::EndTxn => false,
        }
    }

    /// Responds with `error_code` for every partition of the request.
    fn fail(self, context: &RequestContext, error_code: i16) -> Result<CompletedRequest, Fault> {
        match self {
            Self::Produce(request) if request.acks == 0 => Err(Fault::UnackedProduceFailed),
            Self::Produce(request) => respond(context, &failed_produce(request, error_code)),
            Self::Fetch(request) => respond(context, &failed_fetch(request, error_code)),
            Self::OffsetCommit(request) => respond(context, &failed_commit(request, error_code)),
            Self::EndTxn => {
                respond(context, &end_txn::Response { error_code, ..Default::default() })
            }
        }
    }
}

fn failed_produce(request: produce::Request, error_code: i16) -> produce::Response {
    let partition = |data: &produce::PartitionProduceData| produce::PartitionProduceResponse {
        index: data.index,
        error_code,
        base_offset: -1,
        ..Default::default()
    };
    let topics = request.topic_data.into_iter().map(|topic| produce::TopicProduceResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partition_responses: topic.partition_data.iter().map(partition).collect(),
    });
    produce::Response { responses: topics.collect(), ..Default::default() }
}

fn failed_fetch(request: fetch::Request, error_code: i16) -> fetch::Response {
    let partition = |data: &fetch::FetchPartition| fetch::PartitionData {
        partition_index: data.partition,
        error_code,
        high_watermark: -1,
        records: Some(Records::Memory(Bytes::new())),
        ..Default::default()
    };
    let topics = request.topics.into_iter().map(|topic| fetch::FetchableTopicResponse {
        topic: topic.topic,
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    fetch::Response { responses: topics.collect(), ..Default::default() }
}

fn failed_commit(request: offset_commit::Request, error_code: i16) -> offset_commit::Response {
    let partition = |data: &offset_commit::OffsetCommitRequestPartition| {
        offset_commit::OffsetCommitResponsePartition {
            partition_index: data.partition_index,
            error_code,
        }
    };
    let topics = request.topics.into_iter().map(|topic| offset_commit::OffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    offset_commit::Response { topics: topics.collect(), ..Default::default() }
}
