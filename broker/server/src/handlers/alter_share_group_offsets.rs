//! AlterShareGroupOffsets: resets the start offsets of an empty share group.

use std::collections::BTreeSet;

use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::share_states::{InitializedPartition, StatesError};
use broker_coordinator::runtime::owned::owned_str;
use broker_coordinator::share::key::ShareKey;
use broker_replication::error_mapping::default_message;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestTopic as RequestTopic,
    AlterShareGroupOffsetsResponsePartition as Partition,
    AlterShareGroupOffsetsResponseTopic as Topic, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::share_offsets::group_message;
use broker_data_plane::broker::Broker;
use broker_data_plane::handlers::share_partition::check_group_access;
use broker_data_plane::share::persister;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if let Err(error) = check_group_access(broker, context, Operation::Read, &request.group_id) {
        return failed(error.into(), &request.group_id);
    }
    let image = broker.image();
    let mut changed = BTreeSet::new();
    for requested in &request.topics {
        if let Some(topic) = image.topics.by_name(&requested.topic_name)
            && broker.allows(context, Operation::Read, Resource::Topic(&requested.topic_name))
        {
            let indexes = requested.partitions.iter().map(|partition| partition.partition_index);
            let existing = indexes.filter(|index| topic.partition(*index).is_some());
            changed.extend(existing.map(|index| (topic.id, index)));
        }
    }
    let groups = broker.groups().on_behalf_of(context.connection.principal());
    let state_epoch = match state_epoch(&groups, &request.group_id, changed).await {
        Ok(epoch) => epoch,
        Err(error) => return failed(error, &request.group_id),
    };
    let mut responses = Vec::with_capacity(request.topics.len());
    let mut initialized = Vec::new();
    for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let altered = alter(broker, context, &request.group_id, state_epoch, topic).await;
        let done = altered.partitions.iter().filter(|partition| partition.error_code == 0);
        initialized.extend(done.map(|partition| InitializedPartition {
            topic_id: altered.topic_id,
            name: owned_str(&altered.topic_name),
            partition: partition.partition_index,
        }));
        responses.push(altered);
    }
    // Mark the partitions as initialized, so that joining members do not initialize them again.
    if !initialized.is_empty()
        && let Err(error) = groups.initialize_shares(&request.group_id, initialized).await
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
        return groups.bump_share_epoch(group, changed).await;
    }
    match groups.share_states(group, true).await {
        Ok(_) | Err(StatesError::NotFound) => Ok(0),
        Err(error) => Err(error),
    }
}

fn failed(error: StatesError, group: &str) -> Response {
    let error_code = ErrorCode::from(error).into();
    let error_message = group_message(error, group);
    Response { error_code, error_message, ..Default::default() }
}

async fn alter(
    broker: &Broker,
    context: &RequestContext,
    group: &StrBytes,
    state_epoch: i32,
    requested: RequestTopic,
) -> Topic {
    let name = Resource::Topic(&requested.topic_name);
    let image = broker.image();
    let metadata = image.topics.by_name(&requested.topic_name);
    let is_allowed = broker.allows(context, Operation::Read, name);
    let mut partitions = Vec::with_capacity(requested.partitions.len());
    for partition in &requested.partitions {
        let topic = metadata.filter(|topic| topic.partition(partition.partition_index).is_some());
        let error = match topic {
            _ if !is_allowed => name.denied(),
            None => ErrorCode::UnknownTopicOrPartition,
            Some(topic) => {
                let key = ShareKey::new(group, topic.id, partition.partition_index);
                let start_offset = partition.start_offset;
                let done =
                    persister::reset(broker.share_context(), &key, state_epoch, start_offset).await;
                done.err().map_or(ErrorCode::None, |error| error.code)
            }
        };
        partitions.push(Partition {
            partition_index: partition.partition_index,
            error_code: error.into(),
            error_message: default_message(error),
        });
    }
    let topic_id = metadata.filter(|_| is_allowed).map(|topic| topic.id).unwrap_or_default();
    Topic { topic_name: requested.topic_name, topic_id, partitions }
}
