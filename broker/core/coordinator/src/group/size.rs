//! Estimates the memory of groups, for [`super::charges`].
//!
//! Each estimate is the length of the data that clients choose, plus a constant for the structs, B-tree nodes, timers and
//! allocator overhead around it. IDs count several times because several maps hold a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::coordinator_records::consumer_offsets::StreamsGroupTopologyValue;
use protocol_codec::{StrBytes, Uuid};

use super::task_assignor::TaskRole;
use crate::runtime::budget::Size;

/// A string in a collection, without its text.
const STRING_BYTES: usize = 80;

/// The protocols of a classic member and the assignment of a classic group count as at least this much. Their size varies
/// a little from one rebalance to the next, which should not count as growth.
const CLASSIC_DATA_BYTES_MIN: usize = 1024;

/// An entry in a [`TopicIndex`](super::topic_index::TopicIndex) whose nodes are half full, and a copy of the topic name
/// without its text.
const INDEX_ENTRY_BYTES: usize = 192;

/// Returns the size of a group without members and offsets.
pub(super) fn empty_group(group_id: &str) -> Size {
    Size::retained(2048 + 4 * group_id.len())
}

/// Returns the size of a topic among the offsets of a group, without the offsets.
pub(super) fn offset_topic(topic: &str) -> Size {
    Size::retained(320 + topic.len())
}

/// Returns the size of the index entry for a topic in which a group has offsets or a partition count.
pub(super) fn indexed_topic(topic: &str) -> Size {
    Size::retained(INDEX_ENTRY_BYTES + topic.len())
}

/// Returns the size of a committed offset. Short metadata, such as that of Kafka Streams, can vary without growing it.
pub(super) fn offset(metadata: &str) -> Size {
    Size::retained(128 + metadata.len().max(64))
}

/// Returns the size of the initial offsets for `count` new partitions of a topic, and of the group ID in their records.
pub(super) fn initial_offsets(group_id: &str, topic: &str, count: usize) -> Size {
    let each = offset("") + Size::retained(group_id.len());
    let offsets: Size = std::iter::repeat_n(each, count).sum();
    if count == 0 { offsets } else { offset_topic(topic) + offsets }
}

/// Returns the size of the partition count that a group stores for a topic. It covers the record or its tombstone, which
/// no request is charged for, and which one event can write for all topics of all groups.
pub(super) fn partition_count(group_id: &str, topic: &str) -> Size {
    Size::retained(256 + group_id.len() + topic.len())
}

/// Returns the size of an offset in an open transaction. It covers the size after the commit, which cannot be rejected.
pub(super) fn pending_offset(group_id: &str, topic: &str, metadata: &str) -> Size {
    Size::active(1536 + 2 * (group_id.len() + topic.len()) + metadata.len())
}

/// Returns the size of share partitions. Most of it is in the share coordinator and the partition leader, which may be
/// other brokers and do not know the principal.
pub(super) fn share_partitions(group_id: &str, count: usize) -> Size {
    Size::retained(count * (1024 + 3 * group_id.len()))
}

/// Returns the size of a set of topic names in a subscription or a resolved regular expression, and of their index entries.
pub(super) fn topic_names(topics: &BTreeSet<StrBytes>) -> Size {
    Size::active(strings(topics) + index_entries(topics))
}

fn index_entries<'a>(topics: impl IntoIterator<Item = &'a StrBytes>) -> usize {
    topics.into_iter().map(|topic| INDEX_ENTRY_BYTES + topic.len()).sum()
}

/// Returns the size of a topology and of the task counts, missing topics and index entries that are derived from it.
pub(super) fn topology(topology: &StreamsGroupTopologyValue) -> Size {
    let subtopologies = topology.subtopologies.iter().map(|part| {
        let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
        let internal = internal.map(|topic| {
            let configs = topic.topic_configs.iter().flat_map(|item| [&item.key, &item.value]);
            strings(configs.chain([&topic.name]))
        });
        let copartitioned = part.copartition_groups.iter().map(|item| {
            let indexes = item.source_topics.len()
                + item.source_topic_regex.len()
                + item.repartition_source_topics.len();
            128 + 2 * indexes
        });
        let names = part.source_topics.iter().chain(&part.repartition_sink_topics);
        256 + strings(names.chain([&part.subtopology_id]))
            + internal.chain(copartitioned).sum::<usize>()
    });
    let topics = topology.subtopologies.iter().flat_map(|part| {
        let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
        part.source_topics.iter().chain(internal.map(|topic| &topic.name))
    });
    Size::retained(2 * subtopologies.sum::<usize>() + index_entries(topics))
}

/// Returns the active bytes of the encoded assignments of a classic group.
pub(super) fn classic_assignment<'a>(assignments: impl Iterator<Item = &'a Bytes>) -> usize {
    assignments.map(Bytes::len).sum::<usize>().max(CLASSIC_DATA_BYTES_MIN)
}

/// Returns the active bytes of a target assignment, including the current assignment that the members will reach.
pub(super) fn target_assignment<'a, K: AssignedSize + 'a>(
    targets: impl Iterator<Item = &'a Arc<BTreeMap<K, BTreeSet<i32>>>>,
) -> usize {
    let parts = targets.flat_map(|target| target.iter());
    parts.map(|(key, parts)| parts.len() * key.bytes_per_part()).sum()
}

/// Returns the size of a classic member's protocols. It includes the topic names that the coordinator decodes from a
/// consumer's subscription when the join phase ends.
pub(super) fn classic_protocols<'a>(
    protocols: impl Iterator<Item = (&'a StrBytes, &'a Bytes)>,
) -> Size {
    let bytes = protocols.map(|(name, metadata)| {
        // A subscription starts with an int16 version and the int32 number of topics. Each name has an int16 length.
        let count = metadata.get(2..).and_then(<[u8]>::first_chunk::<4>);
        let count = count.map_or(0, |count| u32::from_be_bytes(*count) as usize);
        let topics = if count <= metadata.len() / 2 { count } else { 0 };
        (2 + topics) * STRING_BYTES + name.len() + metadata.len()
    });
    Size::active(bytes.sum::<usize>().max(CLASSIC_DATA_BYTES_MIN))
}

/// Returns by how much a group grows if the member `before`, or no member, is replaced by `after`. Both are a member ID
/// with its metadata.
pub(super) fn member_growth<M: MemberSize>(
    before: Option<(&StrBytes, &M)>,
    after: (&StrBytes, &M),
) -> Size {
    let without_topics = |(id, metadata): (&StrBytes, &M)| member(id.len()) + metadata.size();
    let mut freed = before.map_or(Size::ZERO, without_topics);
    let mut added = without_topics(after);
    let topics_before = before.and_then(|(_, metadata)| metadata.topics());
    if let Some(topics) = after.1.topics().filter(|topics| Some(*topics) != topics_before) {
        added += topic_names(topics);
        // A subscription that other members share stays in memory.
        if let Some(unshared) = topics_before.filter(|topics| Arc::strong_count(topics) == 1) {
            freed += topic_names(unshared);
        }
    }
    added.saturating_sub(freed)
}

/// Returns the size of a member without its metadata.
pub(super) fn member(id_len: usize) -> Size {
    Size::active(1536 + 6 * id_len)
}

/// Returns the bytes of the strings in a collection.
pub(super) fn strings<'a>(strings: impl IntoIterator<Item = &'a StrBytes>) -> usize {
    strings.into_iter().map(|text| STRING_BYTES + text.len()).sum()
}

/// The size of the metadata of a member of a consumer, share or streams group.
pub(crate) trait MemberSize {
    /// Returns the size without the subscribed topics.
    fn size(&self) -> Size;

    /// Returns the subscribed topics, which members with equal subscriptions may share.
    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>>;
}

/// The size of an assigned partition of a topic, or of an assigned task of a subtopology.
pub(crate) trait AssignedSize {
    /// Returns the bytes of one partition or task in the target assignment, the current assignment and the owner index.
    fn bytes_per_part(&self) -> usize;
}

impl AssignedSize for Uuid {
    fn bytes_per_part(&self) -> usize {
        192
    }
}

impl AssignedSize for (TaskRole, StrBytes) {
    fn bytes_per_part(&self) -> usize {
        640 + 2 * self.1.len()
    }
}
