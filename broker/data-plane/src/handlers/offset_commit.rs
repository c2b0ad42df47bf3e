//! OffsetCommit: stores a group's committed offsets.
//!
//! Unauthorized and unknown topics get their errors here. The rest go to the coordinator with both name and id
//! resolved.

use broker_coordinator::group::offsets::error_response;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::topics::TopicsImage;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::broker::Broker;
use crate::handlers::by_topic::ByTopic;
use crate::handlers::txn_offset_commit::TxnCommitter;

/// The first version that identifies topics by id.
const VERSION_TOPIC_IDS: i16 = 10;

type TopicResponses = ByTopic<OffsetCommitResponseTopic>;

/// The kind of client that commits offsets.
#[derive(Debug)]
pub(super) enum Committer {
    /// A consumer, with its request version.
    Consumer(i16),
    Producer(TxnCommitter),
}

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let version = context.api_version;
    commit(broker, context, version >= VERSION_TOPIC_IDS, Committer::Consumer(version), request)
        .await
}

pub(super) async fn commit(
    broker: &Broker,
    context: &RequestContext,
    by_id: bool,
    committer: Committer,
    mut request: Request,
) -> Response {
    let group = Resource::Group(&request.group_id);
    if !broker.allows(context, Operation::Read, group) {
        return error_response(&request, group.denied());
    }
    let may_read = |topic: &str| broker.allows(context, Operation::Read, Resource::Topic(topic));
    let image = broker.image();
    let mut responses = ByTopic::default();
    let mut known = Vec::with_capacity(request.topics.len());
    for topic in std::mem::take(&mut request.topics) {
        known.extend(resolve(&image.topics, topic, by_id, &may_read, &mut responses));
    }
    if known.is_empty() {
        return Response { topics: responses.into_vec(), ..Default::default() };
    }
    request.topics = known;
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let mut response = match committer {
        Committer::Consumer(version) => groups.offset_commit(version, request).await,
        Committer::Producer(committer) => committer.commit(broker, &groups, request).await,
    };
    for topic in response.topics {
        add(&mut responses, &topic.name, topic.topic_id, topic.partitions);
    }
    response.topics = responses.into_vec();
    response
}

/// Returns the partitions of a topic that exist, and adds errors for the rest to `responses`.
fn resolve(
    topics: &TopicsImage,
    mut topic: OffsetCommitRequestTopic,
    by_id: bool,
    may_read: &dyn Fn(&str) -> bool,
    responses: &mut TopicResponses,
) -> Option<OffsetCommitRequestTopic> {
    let found = if by_id {
        topics.by_id(&topic.topic_id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        topics.by_name(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    // An unauthorized client must not learn whether the topic exists. An unknown id has no name to authorize.
    let name = if by_id { found.ok().map(|image| &*image.name) } else { Some(&*topic.name) };
    let found = match name {
        Some(name) if !may_read(name) => Err(Resource::Topic(name).denied()),
        _ => found,
    };
    let image = match found {
        Ok(image) => image,
        Err(error) => {
            let partitions = topic.partitions.iter().map(|p| error_of(p, error)).collect();
            add(responses, &topic.name, topic.topic_id, partitions);
            return None;
        }
    };
    topic.name = StrBytes::from(&*image.name);
    topic.topic_id = image.id;
    let exists = |p: &OffsetCommitRequestPartition| image.partition(p.partition_index).is_some();
    let (known, unknown): (Vec<_>, Vec<_>) = topic.partitions.drain(..).partition(exists);
    if !unknown.is_empty() {
        let error = ErrorCode::UnknownTopicOrPartition;
        let partitions = unknown.iter().map(|p| error_of(p, error)).collect();
        add(responses, &topic.name, topic.topic_id, partitions);
    }
    topic.partitions = known;
    (!topic.partitions.is_empty()).then_some(topic)
}

/// Adds partitions to their topic's entry in the response.
fn add(
    responses: &mut TopicResponses,
    name: &StrBytes,
    topic_id: Uuid,
    partitions: Vec<OffsetCommitResponsePartition>,
) {
    let new = || OffsetCommitResponseTopic { name: name.clone(), topic_id, partitions: Vec::new() };
    responses.get_or_insert_with(name, topic_id, new).partitions.extend(partitions);
}

fn error_of(
    partition: &OffsetCommitRequestPartition,
    error: ErrorCode,
) -> OffsetCommitResponsePartition {
    let partition_index = partition.partition_index;
    OffsetCommitResponsePartition { partition_index, error_code: error.into() }
}
