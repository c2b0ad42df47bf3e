//! Estimates the memory of groups, for [`super::charges`].
//!
//! Each estimate is the length of the data that clients choose, plus a constant for the structs, B-tree nodes, timers and
//! allocator overhead around it. IDs count several times because several maps hold a copy.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::{StrBytes, Uuid};

use super::classic::group::ClassicGroup;
use super::consumer::group::ConsumerGroup;
use super::consumer::member::Subscription;
use super::event::JoinRequest;
use super::kind::Group;
use super::modern::group::ModernGroup;
use super::modern::protocol::Protocol;
use super::modern::reconciliation::PartitionSet;
use super::streams::member::TaskKey;
use super::streams::topology::Topology;
use super::{share, streams};
use crate::runtime::budget::Size;

/// A string in a collection, without its text.
const STRING_BYTES: usize = 80;

/// The protocols of a classic member and the assignment of a classic group count as at least this much. Their size varies
/// a little from one rebalance to the next, which should not count as growth.
const CLASSIC_DATA_BYTES_MIN: usize = 1024;

/// A UUID and the hyphen before it.
const MEMBER_ID_SUFFIX_BYTES: usize = 37;

/// Returns the size of a group without members and offsets.
pub(super) fn empty_group(group_id: &str) -> Size {
    Size::retained(2048 + 4 * group_id.len())
}

/// Returns the size of a topic among the offsets of a group, without the offsets.
pub(super) fn offset_topic(topic: &str) -> Size {
    Size::retained(320 + topic.len())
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

/// Returns the size of a set of topic names in a subscription or a resolved regular expression.
pub(super) fn topic_names(topics: &BTreeSet<StrBytes>) -> Size {
    Size::active(strings(topics))
}

/// Returns the size of a topology and of the task counts and missing topics that are derived from it.
pub(super) fn topology(topology: &Topology) -> Size {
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
    Size::retained(2 * subtopologies.sum::<usize>())
}

/// Returns the size of a group without its assignment and its offsets.
pub(super) fn of_group(group: &Group) -> Size {
    let contents = match group {
        Group::Classic(group) => classic_group(group),
        Group::Consumer(group) => {
            let patterns =
                group.specific.patterns.values().map(|matches| topic_names(&matches.topics));
            members(group) + patterns.sum()
        }
        Group::Streams(group) => {
            members(group) + group.specific.topology.as_deref().map_or(Size::ZERO, topology)
        }
        Group::Share(group) => {
            let topics = group
                .specific
                .states
                .initialized
                .values()
                .chain(group.specific.states.initializing.values());
            let count = topics.map(|topic| topic.partitions.len()).sum();
            members(group) + share_partitions(&group.id, count)
        }
    };
    empty_group(group.id()) + contents
}

/// Returns the active bytes of a group's assignment.
pub(super) fn of_assignment(group: &Group) -> usize {
    match group {
        Group::Classic(group) if group.members.is_empty() => 0,
        Group::Classic(group) => classic_assignment(group.members.values().map(|m| &m.assignment)),
        Group::Consumer(group) => modern_assignment(group),
        Group::Streams(group) => modern_assignment(group),
        Group::Share(group) => modern_assignment(group),
    }
}

/// Returns the active bytes of the encoded assignments of a classic group.
pub(super) fn classic_assignment<'a>(assignments: impl Iterator<Item = &'a Bytes>) -> usize {
    assignments.map(Bytes::len).sum::<usize>().max(CLASSIC_DATA_BYTES_MIN)
}

/// Returns the active bytes of a target assignment, including the current assignment that the members will reach.
pub(super) fn target_assignment<'a, K: AssignedSize + 'a>(
    targets: impl Iterator<Item = &'a Arc<PartitionSet<K>>>,
) -> usize {
    let parts = targets.flat_map(|target| target.iter());
    parts.map(|(key, parts)| parts.len() * key.bytes_per_part()).sum()
}

/// A member can delay a revocation, so the members may hold more than the target assignment.
fn modern_assignment<P: Protocol>(group: &ModernGroup<P>) -> usize {
    let current = group.members.values().map(|member| &member.assignment);
    let held = current.flat_map(|current| current.assigned.iter().chain(&current.revoking));
    let held: usize = held.map(|(key, parts)| parts.len() * key.bytes_per_part()).sum();
    held.max(target_assignment(group.targets.values()))
}

/// Returns by how much a JoinGroup request grows a classic group. `None` stands for an empty group.
pub(super) fn join_growth(group: Option<&ClassicGroup>, join: &JoinRequest) -> Size {
    let JoinRequest { request, client, .. } = join;
    let offered =
        classic_protocols(request.protocols.iter().map(|item| (&item.name, &item.metadata)));
    let existing = group.and_then(|group| {
        let static_id =
            request.group_instance_id.as_ref().and_then(|id| group.static_members.get(id));
        group.members.get(static_id.unwrap_or(&request.member_id))
    });
    if let Some(existing) = existing {
        let before = existing.protocols.iter().map(|item| (&item.name, &item.metadata));
        return offered.saturating_sub(classic_protocols(before));
    }
    let is_pending = group.is_some_and(|group| group.pending_join.contains(&request.member_id));
    if !request.member_id.is_empty() && !is_pending {
        // The request fails with UNKNOWN_MEMBER_ID.
        return Size::ZERO;
    }
    let id_prefix = request.group_instance_id.as_ref().unwrap_or(&client.id);
    let id_len = request.member_id.len().max(id_prefix.len() + MEMBER_ID_SUFFIX_BYTES);
    let names = request.group_instance_id.iter().chain([&client.id, &client.host]);
    let type_before = group.and_then(|group| group.protocol_type.as_deref()).unwrap_or_default();
    member(id_len)
        + Size::active(strings(names))
        + offered
        + protocol_type(&request.protocol_type).saturating_sub(protocol_type(type_before))
}

/// The size of an empty group covers a protocol type of ordinary length.
fn protocol_type(name: &str) -> Size {
    Size::retained(name.len().saturating_sub(64))
}

/// Returns by how much a classic group grows when it becomes a consumer group, which decodes the assignments.
pub(super) fn upgrade_growth(classic: &ClassicGroup, upgraded: &ConsumerGroup) -> Size {
    let after = members(upgraded) + Size::active(modern_assignment(upgraded));
    after.saturating_sub(classic_group(classic))
}

fn classic_group(group: &ClassicGroup) -> Size {
    let members = group.members.values().map(|item| {
        let names = item.instance_id.iter().chain([&item.client.id, &item.client.host]);
        let protocols = item.protocols.iter().map(|protocol| (&protocol.name, &protocol.metadata));
        member(item.id.len()) + Size::active(strings(names)) + classic_protocols(protocols)
    });
    let pending = Size::active(512 * group.pending_join.len() + group.pending_join.id_bytes());
    protocol_type(group.protocol_type.as_deref().unwrap_or_default()) + members.sum() + pending
}

/// Includes the topic names that the coordinator decodes from a consumer's subscription when the join phase ends.
fn classic_protocols<'a>(protocols: impl Iterator<Item = (&'a StrBytes, &'a Bytes)>) -> Size {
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
    let (mut freed, mut added) = (before.map_or(Size::ZERO, without_topics), without_topics(after));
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

fn members<P: Protocol>(group: &ModernGroup<P>) -> Size {
    let mut counted = HashSet::new();
    let members = group.members.iter().map(|(id, item)| {
        let topics = item.metadata.topics().filter(|topics| counted.insert(Arc::as_ptr(topics)));
        member(id.len())
            + item.metadata.size()
            + topics.map_or(Size::ZERO, |item| topic_names(item))
    });
    members.sum()
}

fn member(id_len: usize) -> Size {
    Size::active(1536 + 6 * id_len)
}

fn strings<'a>(strings: impl IntoIterator<Item = &'a StrBytes>) -> usize {
    strings.into_iter().map(|text| STRING_BYTES + text.len()).sum()
}

/// The size of the metadata of a member of a consumer, share or streams group.
pub(crate) trait MemberSize {
    /// Returns the size without the subscribed topics.
    fn size(&self) -> Size;

    /// Returns the subscribed topics, which members with equal subscriptions may share.
    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>>;
}

impl MemberSize for Subscription {
    fn size(&self) -> Size {
        let optional = [&self.instance_id, &self.rack_id, &self.pattern, &self.assignor];
        let names = optional.into_iter().flatten().chain([&self.client_id, &self.client_host]);
        let protocols = self.classic.iter().map(|classic| {
            classic_protocols(classic.protocols.iter().map(|(name, metadata)| (name, metadata)))
        });
        Size::active(strings(names)) + protocols.sum()
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        Some(&self.topics)
    }
}

impl MemberSize for share::group::ShareMemberMetadata {
    fn size(&self) -> Size {
        Size::active(strings(self.rack_id.iter().chain([&self.client_id, &self.client_host])))
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        Some(&self.topics)
    }
}

impl MemberSize for streams::member::StreamsMemberMetadata {
    fn size(&self) -> Size {
        let names = [&self.client_id, &self.client_host, &self.process_id].into_iter();
        let names = names.chain(&self.instance_id).chain(&self.rack_id);
        let names = names.chain(self.endpoint.as_ref().map(|(host, _)| host));
        Size::active(strings(names.chain(self.tags.keys()).chain(self.tags.values())))
    }

    fn topics(&self) -> Option<&Arc<BTreeSet<StrBytes>>> {
        None
    }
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

impl AssignedSize for TaskKey {
    fn bytes_per_part(&self) -> usize {
        640 + 2 * self.1.len()
    }
}
