//! Offsets that are copied from another cluster. They never replace the progress that a group has made in this one.
//!
//! Each offset remembers the last copy. A cluster has made progress if its offset differs from that copy, so the rule needs
//! no clock, and also covers consumers that commit without being members.

use std::collections::BTreeMap;

use protocol_codec::ErrorCode;
use protocol_codec::messages::offset_commit::Request;

use super::{CommittedOffset, Offsets};
use crate::group::comparison::Comparison;
use crate::group::kind::Group;
use crate::group::record::{INVALID_OFFSET, STRING_BYTES_MAX};

impl CommittedOffset {
    /// Returns the offset that was last copied for this partition, or [`INVALID_OFFSET`].
    pub(crate) fn last_copy(&self) -> i64 {
        self.last_copy
    }
}

/// Compares the offsets in `request` with all offsets that the group has for the same topics.
pub(crate) fn compare(
    group: Option<&Group>,
    offsets: &Offsets,
    request: &Request,
) -> Result<Comparison, ErrorCode> {
    if request.group_id.len() > STRING_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId);
    }
    if matches!(group, Some(Group::Share(_))) {
        return Err(ErrorCode::GroupIdNotFound);
    }
    let has_members = group.is_some_and(|group| !group.is_idle())
        || offsets.pending_of(&request.group_id).next().is_some();
    let mut comparison = Comparison { has_members, ..Comparison::default() };
    for topic in &request.topics {
        let mut source = BTreeMap::new();
        source.extend(topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset)));
        let existing = offsets.group(&request.group_id).and_then(|it| it.get(&topic.name));
        for (index, local) in existing.into_iter().flatten() {
            if local.is_for(topic.topic_id) {
                let source = source.remove(index).unwrap_or(INVALID_OFFSET);
                comparison.add(local.offset, local.last_copy, source);
                comparison.committed_ms = comparison.committed_ms.max(local.client_commit_ms());
            }
        }
        for source in source.into_values() {
            comparison.add(INVALID_OFFSET, INVALID_OFFSET, source);
        }
    }
    Ok(comparison)
}

/// Removes the partitions for which the same values were copied at or after `fresh_ms`, and those for which a client has
/// committed the copied offset again, because its metadata is newer.
pub(crate) fn remove_unchanged(offsets: &Offsets, fresh_ms: i64, request: &mut Request) {
    let Some(committed) = offsets.group(&request.group_id) else { return };
    for topic in &mut request.topics {
        let Some(existing) = committed.get(&topic.name) else { continue };
        let topic_id = topic.topic_id;
        topic.partitions.retain(|new| {
            existing.get(&new.partition_index).is_none_or(|old| {
                let is_outdated = old.commit_timestamp_ms < fresh_ms
                    || old.leader_epoch != new.committed_leader_epoch
                    || Some(&old.metadata) != new.committed_metadata.as_ref();
                !old.is_for(topic_id)
                    || old.last_copy != new.committed_offset
                    || (old.is_copied && is_outdated)
            })
        });
    }
}
