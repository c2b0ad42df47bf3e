//! Offsets that are copied from another cluster. They never replace the progress that a group has made in this one.

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_commit::Request;

use super::Offsets;
use crate::group::kind::Group;
use crate::group::record::STRING_BYTES_MAX;

/// Checks that the group is idle and, unless `force` is set, has not used this cluster since the last copy.
pub(crate) fn admit(
    group: Option<&Group>,
    offsets: &Offsets,
    force: bool,
    request: &Request,
) -> Result<(), ErrorCode> {
    if request.group_id.len() > STRING_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId);
    }
    let Some(group) = group else { return Ok(()) };
    if !group.is_idle() || offsets.pending_of(group.id()).next().is_some() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    let Some(committed) = offsets.group(group.id()).filter(|_| !force) else { return Ok(()) };
    for topic in &request.topics {
        let Some(partitions) = committed.get(&topic.name) else { continue };
        let mut existing = partitions.values().filter(|it| it.is_for(topic.topic_id));
        let latest_ms = existing.clone().map(|it| it.commit_timestamp_ms).max();
        let had_members = latest_ms.is_some() && latest_ms < group.empty_since_ms();
        // Consumers with a manual assignment commit without being members.
        if had_members || existing.any(|it| !it.is_copied) {
            return Err(ErrorCode::IllegalGeneration);
        }
    }
    Ok(())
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
