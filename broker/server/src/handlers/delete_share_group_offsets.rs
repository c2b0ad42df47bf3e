//! DeleteShareGroupOffsets: deletes the offsets of an empty share group for the given topics.

use broker_coordinator::group::share_states::StatePartitions;
use broker_replication::error_mapping::default_message;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsResponseTopic as Topic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::share_offsets::group_message;
use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::share_partition::check_group_access;
use broker_data_plane::share::deletion;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let group = &request.group_id;
    let states = match check_group_access(broker, context, Operation::Delete, group) {
        Ok(()) if group.is_empty() => Err(ErrorCode::InvalidGroupId.into()),
        Ok(()) => broker.groups().share_states(group, true).await,
        Err(error) => Err(error.into()),
    };
    let states = match states {
        Ok((_, states)) => states,
        Err(error) => {
            let error_code = ErrorCode::from(error).into();
            let error_message = group_message(error, group);
            return Response { error_code, error_message, ..Default::default() };
        }
    };
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let topic_name = topic.topic_name;
        let deleted = delete(broker, context, group, &states, &topic_name).await;
        let (topic_id, error, error_message) = match deleted {
            Ok(Some(topic_id)) => (topic_id, ErrorCode::None, None),
            Ok(None) => {
                let message = StrBytes::from_static("There is no offset information to delete.");
                (Uuid::ZERO, ErrorCode::UnknownTopicOrPartition, Some(message))
            }
            Err(error) => (Uuid::ZERO, error, default_message(error)),
        };
        responses.push(Topic { topic_name, topic_id, error_code: error.into(), error_message });
    }
    Response { responses, ..Default::default() }
}

/// Deletes the group's state for a topic. Returns the topic's id, or `None` if the group has no state for it.
async fn delete(
    broker: &Broker,
    context: &RequestContext,
    group: &StrBytes,
    states: &StatePartitions,
    topic: &StrBytes,
) -> Result<Option<Uuid>, ErrorCode> {
    if !broker.allows(context, Operation::Read, Resource::Topic(topic)) {
        return Err(Resource::Topic(topic).denied());
    }
    let image = broker.image();
    let metadata = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !states.topics().contains(&metadata.id) {
        return Ok(None);
    }
    deletion::delete(broker.share_context(), group, metadata.id).await?;
    Ok(Some(metadata.id))
}
