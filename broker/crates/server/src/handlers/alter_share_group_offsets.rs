//! AlterShareGroupOffsets: resets the start offsets of an empty share group.

use std::collections::BTreeSet;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::share::states::{Begun, StatesError};
use broker_coordinator::runtime::owned::owned_str;
use broker_coordinator::share::coordinator::event::Question;
use broker_coordinator::share::key::ShareKey;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestTopic as AskedTopic,
    AlterShareGroupOffsetsResponsePartition as Partition,
    AlterShareGroupOffsetsResponseTopic as Topic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::share_offsets::group_message;
use super::share_partition::check_group_access;
use crate::broker::Broker;
use crate::error_mapping::default_message;
use crate::share::persister;

pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    if let Err(error) = check_group_access(broker, context, Operation::Read, &request.group_id) {
        return failed(error.into(), &request.group_id);
    }
    let image = broker.image();
    let mut changed = BTreeSet::new();
    for asked in &request.topics {
        if let Some(topic) = image.topics.by_name(&asked.topic_name)
            && broker.allows(context, Operation::Read, Resource::Topic(&asked.topic_name))
        {
            let indexes = asked.partitions.iter().map(|one| one.partition_index);
            let existing = indexes.filter(|index| topic.partition(*index).is_some());
            changed.extend(existing.map(|index| (topic.id, index)));
        }
    }
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let state_epoch = match state_epoch(&groups, &request.group_id, changed).await {
        Ok(epoch) => epoch,
        Err(error) => return failed(error, &request.group_id),
    };
    let (mut responses, mut begun) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let altered = alter(broker, context, &request.group_id, state_epoch, topic).await;
        let done = altered.partitions.iter().filter(|one| one.error_code == 0);
        begun.extend(done.map(|one| Begun {
            topic_id: altered.topic_id,
            name: owned_str(&altered.topic_name),
            partition: one.partition_index,
        }));
        responses.push(altered);
    }
    // Mark the partitions as initialized, so that joining members do not initialize them again.
    if !begun.is_empty()
        && let Err(error) = groups.begin_shares(&request.group_id, begun).await
    {
        return failed(error, &request.group_id);
    }
    Response { responses, ..Default::default() }
}

/// Checks that the group is an empty share group or does not exist, and returns the state epoch for the change. The
/// group is created and its epoch is raised only if an offset will change.
async fn state_epoch(
    groups: &GroupCoordinator,
    group: &StrBytes,
    changed: BTreeSet<(Uuid, i32)>,
) -> Result<i32, StatesError> {
    if !changed.is_empty() {
        return groups.raise_share_epoch(group, changed).await;
    }
    match groups.share_states(group, true).await {
        Ok(_) | Err(StatesError::NotFound) => Ok(0),
        Err(error) => Err(error),
    }
}

fn failed(error: StatesError, group: &str) -> Response {
    let (error_code, error_message) = (ErrorCode::from(error).into(), group_message(error, group));
    Response { error_code, error_message, ..Default::default() }
}

async fn alter(
    broker: &Broker,
    context: &RequestContext,
    group: &StrBytes,
    state_epoch: i32,
    asked: AskedTopic,
) -> Topic {
    let name = Resource::Topic(&asked.topic_name);
    let image = broker.image();
    let known = image.topics.by_name(&asked.topic_name);
    let is_allowed = broker.allows(context, Operation::Read, name);
    let mut partitions = Vec::with_capacity(asked.partitions.len());
    for one in &asked.partitions {
        let topic = known.filter(|topic| topic.partition(one.partition_index).is_some());
        let error = match topic {
            _ if !is_allowed => name.denied(),
            None => ErrorCode::UnknownTopicOrPartition,
            Some(topic) => {
                let key = ShareKey::new(group, topic.id, one.partition_index);
                let start_offset = one.start_offset;
                let begin = Question::Initialize { state_epoch, start_offset };
                let done = persister::change(broker.share_context(), &key, &begin).await;
                done.err().map_or(ErrorCode::None, |refusal| refusal.error)
            }
        };
        partitions.push(Partition {
            partition_index: one.partition_index,
            error_code: error.into(),
            error_message: default_message(error),
        });
    }
    let topic_id = known.filter(|_| is_allowed).map(|topic| topic.id).unwrap_or_default();
    Topic { topic_name: asked.topic_name, topic_id, partitions }
}
