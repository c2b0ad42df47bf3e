//! OffsetCommit: validates the committer and writes one record per offset.
//!
//! A commit with a generation must come from a member of that generation. A commit without one (-1) comes from a
//! consumer with manual assignment or an admin client, and the group must be empty.

use protocol_codec::ErrorCode;
use protocol_codec::coordinator_records::consumer_offsets::OffsetCommitValue;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic, Request, Response,
};

use super::{GroupOffsets, TopicOffsets};
use crate::group::GroupConfig;
use crate::group::classic::group::ClassicGroup;
use crate::group::classic::state::GroupState;
use crate::group::classic::static_members;
use crate::group::context::Context;
use crate::group::event::Now;
use crate::group::metrics::GroupEvent;
use crate::group::record::{GroupRecord, NO_EXPIRY, STRING_BYTES_MAX};
use crate::group::size;
use crate::runtime::budget::Size;

/// First version whose clients know GROUP_ID_NOT_FOUND.
const VERSION_GROUP_ID_NOT_FOUND: i16 = 9;
/// The first TxnOffsetCommit version with GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const TXN_VERSION_NEWER_ERRORS: i16 = 6;

/// Validates the committer and renews its session. A commit without a generation may name a missing group, because
/// replaying the offset creates a simple group.
pub(crate) fn admit(
    ctx: &mut Context<'_>,
    group: Option<&ClassicGroup>,
    version: i16,
    request: &Request,
) -> Result<(), ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    let Some(group) = group else {
        return match generation {
            ..0 => Ok(()),
            _ if version >= VERSION_GROUP_ID_NOT_FOUND => Err(ErrorCode::GroupIdNotFound),
            _ => Err(ErrorCode::IllegalGeneration),
        };
    };
    if generation < 0 && group.is_in(GroupState::Empty) {
        return Ok(());
    }
    let instance_id = &request.group_instance_id;
    let member = static_members::validate(group, &request.member_id, instance_id)?;
    if generation != group.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    match group.state {
        // The member has no assignment in this generation yet, so it has nothing to commit.
        GroupState::CompletingRebalance => Err(ErrorCode::RebalanceInProgress),
        GroupState::Stable | GroupState::PreparingRebalance => {
            member.renew_session(ctx, &group.id);
            Ok(())
        }
        GroupState::Empty | GroupState::Dead => Ok(()),
    }
}

/// Validates a transactional commit (KIP-447). The member ID is optional, and a member may commit while it waits for
/// its assignment, because the transaction cannot wait.
pub(crate) fn admit_transactional(
    group: Option<&ClassicGroup>,
    version: i16,
    request: &Request,
) -> Result<(), ErrorCode> {
    let generation = request.generation_id_or_member_epoch;
    let instance_id = &request.group_instance_id;
    let Some(group) = group else {
        return match generation {
            ..0 => Ok(()),
            _ if version >= TXN_VERSION_NEWER_ERRORS => Err(ErrorCode::GroupIdNotFound),
            _ => Err(ErrorCode::IllegalGeneration),
        };
    };
    let is_anonymous = request.member_id.is_empty() && instance_id.is_none();
    if generation < 0 && (is_anonymous || group.is_in(GroupState::Empty)) {
        return Ok(());
    }
    static_members::validate(group, &request.member_id, instance_id)?;
    if generation == group.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
}

/// Maps an error to one that this TxnOffsetCommit version supports.
pub(crate) fn in_transaction(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::StaleMemberEpoch if version < TXN_VERSION_NEWER_ERRORS => {
            ErrorCode::IllegalGeneration
        }
        error => error,
    }
}

/// Returns by how much a request grows the `committed` offsets of its group.
fn growth(committed: Option<&GroupOffsets>, request: &Request) -> Size {
    let topics = request.topics.iter().map(|topic| {
        let existing = committed.and_then(|topics| topics.get(&topic.name));
        let offsets = topic.partitions.iter().map(|partition| offset_growth(existing, partition));
        let count = size::partition_count(&request.group_id, &topic.name);
        let first = size::offset_topic(&topic.name) + size::indexed_topic(&topic.name) + count;
        existing.map_or(first, |_| Size::ZERO) + offsets.sum()
    });
    topics.sum()
}

fn offset_growth(
    committed: Option<&TopicOffsets>,
    partition: &OffsetCommitRequestPartition,
) -> Size {
    let before = committed.and_then(|offsets| offsets.get(&partition.partition_index));
    let before = before.map_or(Size::ZERO, |offset| size::offset(&offset.metadata));
    size::offset(partition.committed_metadata.as_deref().unwrap_or_default()).saturating_sub(before)
}

/// Returns the size of a request's offsets while their transaction is open.
pub(crate) fn pending_size(request: &Request) -> Size {
    let offsets = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| {
            let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
            size::pending_offset(&request.group_id, &topic.name, metadata)
        })
    });
    offsets.sum()
}

/// Writes the records of a validated commit and returns the response.
///
/// `committed` are the group's offsets. If the request exceeds the memory limit, only the partitions that need more memory
/// fail.
pub(crate) fn commit(
    ctx: &mut Context<'_>,
    is_new_group: bool,
    committed: Option<&GroupOffsets>,
    request: &Request,
) -> Response {
    let group = if is_new_group { size::empty_group(&request.group_id) } else { Size::ZERO };
    let may_grow = ctx.charges.admit(&request.group_id, group + growth(committed, request)).is_ok();
    let expire_timestamp_ms = match request.retention_time_ms {
        NO_EXPIRY => NO_EXPIRY,
        retention_ms => ctx.now.wall_ms.saturating_add(retention_ms),
    };
    let topics = request.topics.iter();
    let topics = topics.map(|topic| {
        let existing = || committed?.get(&topic.name);
        let partitions = topic.partitions.iter();
        let partitions = partitions.map(|partition| {
            let mut value = offset_value(topic, partition, ctx.now, expire_timestamp_ms);
            let index = partition.partition_index;
            if let Some(old) = existing().and_then(|offsets| offsets.get(&index))
                && old.is_for(topic.topic_id)
            {
                value.barnabas_last_copy = old.last_copy;
            }
            let record = GroupRecord::offset(&request.group_id, &topic.name, index, Some(value));
            let is_too_large =
                is_metadata_too_large(ctx.config, partition) || !ctx.offset_fits(&record);
            let error = if is_too_large {
                ErrorCode::OffsetMetadataTooLarge
            } else if !may_grow && offset_growth(existing(), partition) != Size::ZERO {
                ErrorCode::InvalidCommitOffsetSize
            } else {
                ctx.out.records.push(record);
                ctx.count(GroupEvent::OffsetCommit, 1);
                ErrorCode::None
            };
            partition_response(partition, error)
        });
        topic_response(topic, partitions.collect())
    });
    Response { topics: topics.collect(), ..Default::default() }
}

/// Builds a response with the same error for every partition.
pub fn error_response(request: &Request, error: ErrorCode) -> Response {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|p| partition_response(p, error));
        topic_response(topic, partitions.collect())
    });
    Response { topics: topics.collect(), ..Default::default() }
}

/// Checks the metadata length in UTF-16 units, as Kafka does. It must also fit in a record, regardless of the config.
fn is_metadata_too_large(config: &GroupConfig, partition: &OffsetCommitRequestPartition) -> bool {
    let Some(metadata) = &partition.committed_metadata else { return false };
    let max = config.offset_metadata_bytes_max;
    metadata.len() > STRING_BYTES_MAX
        || (metadata.len() > max && metadata.encode_utf16().count() > max)
}

fn offset_value(
    topic: &OffsetCommitRequestTopic,
    partition: &OffsetCommitRequestPartition,
    now: Now,
    expire_timestamp_ms: i64,
) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.clone().unwrap_or_default(),
        commit_timestamp: now.wall_ms,
        expire_timestamp: expire_timestamp_ms,
        topic_id: topic.topic_id,
        ..OffsetCommitValue::default()
    }
}

fn topic_response(
    topic: &OffsetCommitRequestTopic,
    partitions: Vec<OffsetCommitResponsePartition>,
) -> OffsetCommitResponseTopic {
    OffsetCommitResponseTopic { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
}

pub(crate) fn partition_response(
    partition: &OffsetCommitRequestPartition,
    error: ErrorCode,
) -> OffsetCommitResponsePartition {
    OffsetCommitResponsePartition {
        partition_index: partition.partition_index,
        error_code: error.into(),
    }
}
