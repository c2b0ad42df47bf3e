//! Adds up the [estimates](super::size) for whole groups.

use std::collections::HashSet;
use std::sync::Arc;

use super::charges::GroupSize;
use super::classic::group::ClassicGroup;
use super::consumer::group::ConsumerGroup;
use super::event::JoinRequest;
use super::kind::Group;
use super::modern::group::{ModernGroup, Protocol};
use super::size::{
    AssignedSize as _, MemberSize as _, classic_assignment, classic_protocols, empty_group, member,
    share_partitions, strings, target_assignment, topic_names, topology,
};
use crate::runtime::budget::Size;

/// A UUID and the hyphen before it.
const MEMBER_ID_SUFFIX_BYTES: usize = 37;

/// Measures a group without its offsets.
pub(super) fn of_group(group: &Group) -> GroupSize {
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
            let states = &group.specific.states;
            let topics = states.initialized.values().chain(states.initializing.values());
            let count = topics.map(|topic| topic.partitions.len()).sum();
            members(group) + share_partitions(&group.id, count)
        }
    };
    let state = empty_group(group.id()) + contents;
    GroupSize { state, assignment: of_assignment(group), is_rebalancing: group.is_rebalancing() }
}

/// Returns the active bytes of a group's assignment.
fn of_assignment(group: &Group) -> usize {
    match group {
        Group::Classic(group) if group.members.is_empty() => 0,
        Group::Classic(group) => classic_assignment(group.members.values().map(|m| &m.assignment)),
        Group::Consumer(group) => modern_assignment(group),
        Group::Streams(group) => modern_assignment(group),
        Group::Share(group) => modern_assignment(group),
    }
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
