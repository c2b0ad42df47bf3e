//! OffsetDelete: deletes a group's committed offsets for topics that it no longer subscribes to.
//!
//! Unauthorized and unknown topics get their errors here, without reaching the coordinator.

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::topics::TopicsImage;
use protocol_codec::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic, OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::by_topic::ByTopic;

type TopicResponses = ByTopic<OffsetDeleteResponseTopic>;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    mut request: Request,
) -> Response {
    let group = Resource::Group(&request.group_id);
    if !broker.allows(context, Operation::Delete, group) {
        return Response { error_code: group.denied().into(), ..Default::default() };
    }
    let image = broker.image();
    let mut responses = ByTopic::default();
    let mut known = Vec::with_capacity(request.topics.len());
    for topic in std::mem::take(&mut request.topics) {
        let resource = Resource::Topic(&topic.name);
        if !broker.allows(context, Operation::Read, resource) {
            add(&mut responses, &topic.name, failed(&topic.partitions, resource.denied()));
            continue;
        }
        known.extend(existing(&image.topics, topic, &mut responses));
    }
    // Call the coordinator even if nothing is left to delete, because the group may not exist.
    request.topics = known;
    let mut response = broker.groups().offset_delete(request).await;
    if response.error_code == 0 {
        for topic in std::mem::take(&mut response.topics) {
            add(&mut responses, &topic.name, topic.partitions);
        }
        response.topics = responses.into_vec();
    }
    response
}

/// Returns the partitions of a topic that exist, and adds errors for the rest to `responses`.
fn existing(
    topics: &TopicsImage,
    mut topic: OffsetDeleteRequestTopic,
    responses: &mut TopicResponses,
) -> Option<OffsetDeleteRequestTopic> {
    let image = topics.by_name(&topic.name);
    let exists = |p: &OffsetDeleteRequestPartition| {
        image.is_some_and(|image| image.partition(p.partition_index).is_some())
    };
    let (known, unknown): (Vec<_>, Vec<_>) = topic.partitions.drain(..).partition(exists);
    if !unknown.is_empty() {
        add(responses, &topic.name, failed(&unknown, ErrorCode::UnknownTopicOrPartition));
    }
    topic.partitions = known;
    (!topic.partitions.is_empty()).then_some(topic)
}

fn failed(
    partitions: &[OffsetDeleteRequestPartition],
    error: ErrorCode,
) -> impl Iterator<Item = OffsetDeleteResponsePartition> {
    partitions.iter().map(move |p| OffsetDeleteResponsePartition {
        partition_index: p.partition_index,
        error_code: error.into(),
    })
}

/// Adds partitions to their topic's entry in the response.
fn add(
    responses: &mut TopicResponses,
    name: &StrBytes,
    partitions: impl IntoIterator<Item = OffsetDeleteResponsePartition>,
) {
    let new = || OffsetDeleteResponseTopic { name: name.clone(), partitions: Vec::new() };
    responses.get_or_insert_with(name, Uuid::ZERO, new).partitions.extend(partitions);
}
