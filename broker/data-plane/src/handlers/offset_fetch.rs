//! OffsetFetch: returns the committed offsets of groups.
//!
//! Up to version 7 a request has one group, at the top level. From version 8 it has several. From version 10 topics are
//! identified by id. The ids are resolved here: in the request, and in the response if all topics were requested.

mod initial_offsets;

use std::collections::{HashMap, HashSet};

use broker_coordinator::group::event::OffsetFetch;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::image::topics::TopicsImage;
use protocol_codec::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use crate::broker::Broker;
use crate::transaction::blocked_readers;

/// The first version with a group-level error code.
const VERSION_GROUP_ERROR: i16 = 2;
/// The first version with multiple groups.
const VERSION_GROUPS: i16 = 8;
/// The first version that identifies topics by id.
const VERSION_TOPIC_IDS: i16 = 10;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    if context.api_version < VERSION_GROUPS {
        return fetch_single_group(broker, context, request).await;
    }
    let groups =
        fetch_authorized(broker, context, deduplicate(request.groups), request.require_stable)
            .await;
    Response { groups, ..Default::default() }
}

/// Returns whether the request is for all offsets of a group, instead of the offsets of named partitions.
pub(crate) fn requests_all_offsets(request: &Request, version: i16) -> bool {
    if version < VERSION_GROUPS {
        return request.topics.is_none();
    }
    request.groups.iter().any(|group| group.topics.is_none())
}

/// Per-group state that is applied to the coordinator's response.
struct PendingGroup {
    /// The request lists no topics, so it covers all topics that the client may describe.
    wants_all: bool,
    rejected: Vec<OffsetFetchResponseTopics>,
}

/// Fetches the offsets of the groups and topics that the client may describe.
async fn fetch_authorized(
    broker: &Broker,
    context: &RequestContext,
    groups: Vec<OffsetFetchRequestGroup>,
    require_stable: bool,
) -> Vec<OffsetFetchResponseGroup> {
    let image = broker.image();
    let by_id = context.api_version >= VERSION_TOPIC_IDS;
    let may_describe_group = |group: &OffsetFetchRequestGroup| {
        broker.allows(context, Operation::Describe, Resource::Group(&group.group_id))
    };
    let (allowed, denied): (Vec<_>, Vec<_>) = groups.into_iter().partition(may_describe_group);
    let may_describe =
        |topic: &str| broker.allows(context, Operation::Describe, Resource::Topic(topic));
    let mut fetches = Vec::with_capacity(allowed.len());
    let mut pending = Vec::with_capacity(allowed.len());
    for group in allowed {
        let OffsetFetchRequestGroup { group_id, topics, member_id, member_epoch } = group;
        let wants_all = topics.is_none();
        let mut rejected = Vec::new();
        let topics = topics
            .map(|topics| resolve(&image.topics, topics, by_id, &may_describe, &mut rejected));
        fetches.push(OffsetFetch { group_id, topics, require_stable, member_id, member_epoch });
        pending.push(PendingGroup { wants_all, rejected });
    }
    let mut responses = fetch(broker, fetches).await;
    for (response, PendingGroup { wants_all, rejected }) in responses.iter_mut().zip(pending) {
        response.topics.retain(|topic| {
            let resource = Resource::Topic(&topic.name);
            !wants_all || broker.is_visible(context, Operation::Describe, resource)
        });
        if by_id {
            fill_topic_ids(&image.topics, response);
        }
        if response.error_code == 0 {
            response.topics.extend(rejected);
        }
    }
    responses.extend(denied.into_iter().map(|OffsetFetchRequestGroup { group_id, .. }| {
        let error_code = Resource::Group(&group_id).denied().into();
        OffsetFetchResponseGroup { group_id, error_code, ..Default::default() }
    }));
    responses
}

/// Fetches the offsets of groups, and reports groups that are blocked by a pending transactional commit.
async fn fetch(broker: &Broker, groups: Vec<OffsetFetch>) -> Vec<OffsetFetchResponseGroup> {
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    let mut fetched = broker.groups().offset_fetch(groups).await;
    initial_offsets::resolve(broker, &mut fetched).await;
    let responses: Vec<_> = fetched.into_iter().map(|(response, _)| response).collect();
    for group in &responses {
        let blocked = group.topics.iter().find_map(|topic| {
            let blocked = topic.partitions.iter().find(|entry| entry.error_code == unstable)?;
            Some((&topic.name, blocked.partition_index))
        });
        if let Some((topic, partition)) = blocked {
            blocked_readers::groups::report(
                broker.transaction_context(),
                &group.group_id,
                topic,
                partition,
            );
        }
    }
    responses
}

/// Removes duplicate groups and partitions, because a small request can return many offsets or long metadata.
fn deduplicate(mut groups: Vec<OffsetFetchRequestGroup>) -> Vec<OffsetFetchRequestGroup> {
    // Names can be long, so they are not hashed for each partition.
    let mut whole_groups = HashSet::new();
    let mut by_group = HashMap::<_, HashMap<_, _>>::new();
    groups.retain_mut(|group| {
        let Some(topics) = &mut group.topics else {
            return whole_groups.insert(group.group_id.clone());
        };
        let by_topic = by_group.entry(group.group_id.clone()).or_default();
        let was_empty = topics.is_empty();
        topics.retain_mut(|OffsetFetchRequestTopics { name, topic_id, partition_indexes }| {
            let was_empty = partition_indexes.is_empty();
            let named: &mut HashSet<i32> = by_topic.entry((name.clone(), *topic_id)).or_default();
            partition_indexes.retain(|partition| named.insert(*partition));
            was_empty || !partition_indexes.is_empty()
        });
        was_empty || !topics.is_empty()
    });
    groups
}

/// Handles versions 1 to 7.
async fn fetch_single_group(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let named = request.topics.as_deref().unwrap_or_default();
    let topics = request.topics.as_ref().map(|topics| {
        let topics = topics.iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name.clone(),
            topic_id: Uuid::ZERO,
            partition_indexes: topic.partition_indexes.clone(),
        });
        topics.collect()
    });
    let group_id = request.group_id.clone();
    let groups =
        deduplicate(vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }]);
    let group = fetch_authorized(broker, context, groups, request.require_stable).await;
    let group = group.into_iter().next().unwrap_or_default();
    let topics = if group.error_code != 0 && context.api_version < VERSION_GROUP_ERROR {
        named.iter().map(|topic| failed(topic, group.error_code)).collect()
    } else {
        group.topics.into_iter().map(old_topic).collect()
    };
    Response { topics, error_code: group.error_code, ..Default::default() }
}

fn old_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|p| OffsetFetchResponsePartition {
        partition_index: p.partition_index,
        committed_offset: p.committed_offset,
        committed_leader_epoch: p.committed_leader_epoch,
        metadata: p.metadata,
        error_code: p.error_code,
    });
    OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
}

/// Repeats the error for each partition, because version 1 has no group-level error code.
fn failed(topic: &OffsetFetchRequestTopic, error_code: i16) -> OffsetFetchResponseTopic {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartition {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(StrBytes::default()),
        error_code,
    });
    OffsetFetchResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
}

/// Returns the authorized topics with both name and id, and adds errors for the rest to `rejected`. The id keeps an
/// offset of a deleted topic from applying to a new topic with the same name.
fn resolve(
    topics: &TopicsImage,
    requested: Vec<OffsetFetchRequestTopics>,
    by_id: bool,
    may_describe: &dyn Fn(&str) -> bool,
    rejected: &mut Vec<OffsetFetchResponseTopics>,
) -> Vec<OffsetFetchRequestTopics> {
    let mut known = Vec::with_capacity(requested.len());
    for mut topic in requested {
        let found = if by_id { topics.by_id(&topic.topic_id) } else { topics.by_name(&topic.name) };
        if by_id && found.is_none() {
            rejected.push(topic_error(&topic, ErrorCode::UnknownTopicId));
            continue;
        }
        let name = found.map_or_else(|| topic.name.clone(), |image| StrBytes::from(&*image.name));
        if may_describe(&name) {
            topic.topic_id = found.map_or(Uuid::ZERO, |image| image.id);
            topic.name = name;
            known.push(topic);
        } else {
            rejected.push(topic_error(&topic, Resource::Topic(&name).denied()));
        }
    }
    known
}

fn topic_error(topic: &OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(StrBytes::default()),
        error_code: error.into(),
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

/// Fills in the topic ids of a response. Deleted topics have no id and are dropped.
fn fill_topic_ids(topics: &TopicsImage, response: &mut OffsetFetchResponseGroup) {
    response.topics.retain_mut(|topic| {
        if topic.topic_id == Uuid::ZERO {
            topic.topic_id = topics.by_name(&topic.name).map_or(Uuid::ZERO, |image| image.id);
        }
        topic.topic_id != Uuid::ZERO
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashing the names for each partition would process 64 GB.
    #[test]
    fn long_names_are_hashed_once_per_topic() {
        let name = StrBytes::from("n".repeat(32_000));
        let topic = OffsetFetchRequestTopics {
            name: name.clone(),
            partition_indexes: (0..1_000_000).map(|index| index % 3).collect(),
            ..Default::default()
        };
        let topics = Some(vec![topic]);
        let group = OffsetFetchRequestGroup { group_id: name, topics, ..Default::default() };
        let groups = deduplicate(vec![group]);
        assert_eq!(groups[0].topics.as_ref().unwrap()[0].partition_indexes, [0, 1, 2]);
    }
}
