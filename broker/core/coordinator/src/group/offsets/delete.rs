//! OffsetDelete (KIP-496), and the removal of offsets when a group or topic is deleted.

use std::collections::BTreeSet;

use protocol_codec::messages::offset_delete::{
    OffsetDeleteRequestTopic, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic, Request,
    Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use super::Offsets;
use super::pending::OffsetKey;
use crate::group::context::Context;
use crate::group::event::DeletedTopic;
use crate::group::kind::Group;
use crate::group::metrics::GroupEvent;
use crate::group::record::GroupRecord;

/// Handles OffsetDelete. An active consumer group may delete offsets of unsubscribed topics. Other non-empty groups are
/// rejected, because their subscriptions are unknown.
pub(crate) fn delete(
    ctx: &mut Context<'_>,
    group: Option<&Group>,
    offsets: &Offsets,
    request: &Request,
) -> Response {
    // A share group has no committed offsets, so Kafka treats it as unknown.
    let group = group.filter(|group| !matches!(group, Group::Share(_)));
    let Some(group) = group else { return error_response(ErrorCode::GroupIdNotFound) };
    if !group.may_delete_offsets() {
        return error_response(ErrorCode::NonEmptyGroup);
    }
    let topics = request.topics.iter();
    let topics = topics.map(|topic| delete_topic(ctx, group, offsets, topic)).collect();
    Response { topics, ..Default::default() }
}

pub(crate) fn error_response(error: ErrorCode) -> Response {
    Response { error_code: error.into(), ..Default::default() }
}

fn delete_topic(
    ctx: &mut Context<'_>,
    group: &Group,
    offsets: &Offsets,
    topic: &OffsetDeleteRequestTopic,
) -> OffsetDeleteResponseTopic {
    let error = if group.is_subscribed_to(&topic.name) {
        ErrorCode::GroupSubscribedToTopic
    } else {
        ErrorCode::None
    };
    let partitions = topic.partitions.iter().map(|partition| {
        let index = partition.partition_index;
        let key = (group.id().clone(), topic.name.clone(), index);
        if error == ErrorCode::None && offsets.at(&key).next().is_some() {
            ctx.out.records.push(GroupRecord::offset(group.id(), &topic.name, index, None));
            ctx.count(GroupEvent::OffsetDeletion, 1);
        }
        OffsetDeleteResponsePartition { partition_index: index, error_code: error.into() }
    });
    OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
}

/// Writes tombstones for all offsets of a group.
pub(crate) fn delete_all(ctx: &mut Context<'_>, offsets: &Offsets, group_id: &StrBytes) {
    let committed = offsets.group(group_id).into_iter().flatten();
    let committed = committed.flat_map(|(topic, partitions)| {
        partitions.keys().map(move |index| (group_id.clone(), topic.clone(), *index))
    });
    let keys: BTreeSet<OffsetKey> =
        committed.chain(offsets.pending_of(group_id).cloned()).collect();
    ctx.out.records.extend(keys.into_iter().map(tombstone));
}

/// Writes tombstones for the offsets of deleted topics in all groups. A key that already has an offset for a recreated
/// topic is kept, because that offset supersedes the old one.
pub(crate) fn delete_of_topics(ctx: &mut Context<'_>, offsets: &Offsets, topics: &[DeletedTopic]) {
    for topic in topics {
        let mut keys: BTreeSet<OffsetKey> = BTreeSet::new();
        for group_id in offsets.groups_of(&topic.name) {
            let committed = offsets.group(group_id).and_then(|topics| topics.get(&topic.name));
            let indexes = committed.into_iter().flatten().map(|(index, _)| *index);
            keys.extend(indexes.map(|index| (group_id.clone(), topic.name.clone(), index)));
            keys.extend(offsets.pending.of_topic(group_id, &topic.name).cloned());
        }
        let is_gone = |key: &OffsetKey| offsets.at(key).all(|offset| offset.is_for(topic.id));
        ctx.out.records.extend(keys.into_iter().filter(is_gone).map(tombstone));
    }
}

fn tombstone((group_id, topic, partition): OffsetKey) -> GroupRecord {
    GroupRecord::offset(&group_id, &topic, partition, None)
}
