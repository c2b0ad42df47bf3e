//! Offsets that are copied from another cluster. They never replace the progress that a group has made in this one.

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_commit::Request;

use super::Offsets;
use crate::group::kind::Group;
use crate::group::record::STRING_BYTES_MAX;

/// Checks that the group has not used this cluster since `since_ms`, when the copying of the request's topics began.
pub(crate) fn admit(
    group: Option<&Group>,
    offsets: &Offsets,
    since_ms: i64,
    request: &Request,
) -> Result<(), ErrorCode> {
    if request.group_id.len() > STRING_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId);
    }
    let Some(group) = group else { return Ok(()) };
    if !group.is_idle() || offsets.pending_of(group.id()).next().is_some() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    let committed = offsets.group(group.id());
    let existing = || {
        let topics = request.topics.iter().filter_map(move |topic| committed?.get(&topic.name));
        topics.flat_map(|partitions| partitions.values())
    };
    // Consumers with a manual assignment commit without being members.
    let has_committed = existing().any(|it| !it.is_copied && it.commit_timestamp_ms >= since_ms);
    // The sessions of members from before a failback may expire after it. Such a group still has its old offsets, or
    // has received copies since it became empty.
    let had_members = group.empty_since_ms().is_some_and(|empty_ms| {
        empty_ms >= since_ms
            && existing().all(|it| (since_ms..=empty_ms).contains(&it.commit_timestamp_ms))
    });
    if has_committed || had_members { Err(ErrorCode::IllegalGeneration) } else { Ok(()) }
}

/// Removes the partitions for which the same values were copied at or after `fresh_ms`.
pub(crate) fn remove_unchanged(offsets: &Offsets, fresh_ms: i64, request: &mut Request) {
    let Some(committed) = offsets.group(&request.group_id) else { return };
    for topic in &mut request.topics {
        let Some(existing) = committed.get(&topic.name) else { continue };
        let topic_id = topic.topic_id;
        topic.partitions.retain(|new| {
            existing.get(&new.partition_index).is_none_or(|old| {
                old.commit_timestamp_ms < fresh_ms
                    || old.topic_id != topic_id
                    || old.offset != new.committed_offset
                    || old.leader_epoch != new.committed_leader_epoch
                    || Some(&old.metadata) != new.committed_metadata.as_ref()
            })
        });
    }
}
