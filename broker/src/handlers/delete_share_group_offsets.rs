//! DeleteShareGroupOffsets: a share group without members has no more to do with topics.

use protocol_codec::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsResponseTopic as Topic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use crate::broker::Broker;
use crate::context::RequestContext;
use crate::group::share::group::States;
use crate::security::{Operation, Resource};
use crate::share::deletion;

pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let group = Resource::Group(&request.group_id);
    let states = if broker.allows(context, Operation::Delete, group) {
        broker.groups().share_states(&request.group_id, true).await
    } else {
        Err(group.denied())
    };
    let states = match states {
        Ok((_, states)) => states,
        Err(error) => {
            let error_message = Some(error.name().into());
            return Response { error_code: error.into(), error_message, ..Default::default() };
        }
    };
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let name = Resource::Topic(&topic.topic_name);
        let deleted = if broker.allows(context, Operation::Read, name) {
            delete(broker, &request.group_id, &states, &topic.topic_name).await
        } else {
            Err(name.denied())
        };
        let error = deleted.err().unwrap_or(ErrorCode::None);
        let topic_id = deleted.unwrap_or_default();
        responses.push(Topic {
            topic_name: topic.topic_name,
            topic_id,
            error_code: error.into(),
            error_message: (error != ErrorCode::None).then(|| error.name().into()),
        });
    }
    Response { responses, ..Default::default() }
}

async fn delete(
    broker: &Broker,
    group: &StrBytes,
    states: &States,
    topic: &StrBytes,
) -> Result<protocol_codec::Uuid, ErrorCode> {
    let image = broker.image();
    let known = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if states.topics().contains(&known.id) {
        deletion::delete(broker, group, known.id).await?;
    }
    Ok(known.id)
}
