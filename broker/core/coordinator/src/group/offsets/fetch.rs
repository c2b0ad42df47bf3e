//! OffsetFetch: returns all or selected committed offsets of one group.
//!
//! A missing group or offset gives offset -1 and no error. With `require_stable`, a partition with a pending
//! transactional offset gets `UNSTABLE_OFFSET_COMMIT`.

use protocol_codec::messages::offset_fetch::{
    OffsetFetchRequestTopics, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};
use protocol_codec::{ErrorCode, StrBytes};

use super::{CommittedOffset, GroupOffsets, Offsets};
use crate::group::event::OffsetFetch;
use crate::group::record::{INVALID_OFFSET, NO_LEADER_EPOCH};

pub(crate) fn fetch(all: &Offsets, request: &OffsetFetch) -> OffsetFetchResponseGroup {
    let group_id = &request.group_id;
    let offsets = all.group(group_id);
    let mut topics: Vec<OffsetFetchResponseTopics> = match &request.topics {
        Some(topics) => topics.iter().map(|topic| fetch_topic(offsets, topic)).collect(),
        None => offsets
            .into_iter()
            .flatten()
            .map(|(topic, partitions)| {
                let partitions =
                    partitions.iter().map(|(index, offset)| partition(*index, Some(offset)));
                response_topic(topic, partitions.collect())
            })
            .collect(),
    };
    if request.require_stable && all.pending_of(group_id).next().is_some() {
        for topic in &mut topics {
            let key = |index| (group_id.clone(), topic.name.clone(), index);
            let is_open = |index| all.is_pending(&key(index));
            for entry in topic.partitions.iter_mut().filter(|entry| is_open(entry.partition_index))
            {
                *entry = partition(entry.partition_index, None);
                entry.error_code = ErrorCode::UnstableOffsetCommit.into();
            }
        }
    }
    OffsetFetchResponseGroup { group_id: request.group_id.clone(), topics, ..Default::default() }
}

pub(crate) fn error_response(group_id: &StrBytes, error: ErrorCode) -> OffsetFetchResponseGroup {
    let group_id = group_id.clone();
    let error_code = error.into();
    OffsetFetchResponseGroup { group_id, error_code, ..Default::default() }
}

fn fetch_topic(
    offsets: Option<&GroupOffsets>,
    topic: &OffsetFetchRequestTopics,
) -> OffsetFetchResponseTopics {
    let committed = offsets.and_then(|topics| topics.get(&topic.name));
    let partitions = topic.partition_indexes.iter().map(|index| {
        let offset = committed.and_then(|partitions| partitions.get(index)).map(Box::as_ref);
        partition(*index, offset.filter(|offset| offset.is_for(topic.topic_id)))
    });
    OffsetFetchResponseTopics {
        topic_id: topic.topic_id,
        ..response_topic(&topic.name, partitions.collect())
    }
}

fn response_topic(
    name: &StrBytes,
    partitions: Vec<OffsetFetchResponsePartitions>,
) -> OffsetFetchResponseTopics {
    OffsetFetchResponseTopics { name: name.clone(), partitions, ..Default::default() }
}

fn partition(index: i32, offset: Option<&CommittedOffset>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index: index,
        committed_offset: offset.map_or(INVALID_OFFSET, |o| o.offset),
        committed_leader_epoch: offset.map_or(NO_LEADER_EPOCH, |o| o.leader_epoch),
        metadata: Some(offset.map(|o| o.metadata.clone()).unwrap_or_default()),
        ..Default::default()
    }
}
