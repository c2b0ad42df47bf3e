//! Tracks the initialization and deletion of a share group's partitions.
//!
//! A partition is initialized at the share coordinator before it is assigned, because a leader cannot serve a group
//! without state. The partitions of a newly subscribed topic start at `share.auto.offset.reset`. Partitions that are
//! added later start at offset 0, or records written before the assignment would be skipped.

use std::collections::BTreeSet;

use node_common::internal_topics::SHARE_STATE_TOPIC;
use protocol_codec::{StrBytes, Uuid};

use super::group::ShareGroup;
use super::record;
use crate::group::background_task::ShareStateUpdate;
use crate::group::context::Context;
use crate::group::modern::topics;
use crate::group::share_states::{
    Deletion, InitializedPartition, NamedPartitions, StatePartitions,
};
use crate::group::size;
use crate::share::coordinator::event::StateRequest;
use crate::share::state::NO_OFFSET;

/// Marks the uninitialized subscribed partitions as initializing and returns their requests.
pub(super) fn start_initializing(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
) -> Option<ShareStateUpdate> {
    let mut states = group.specific.states.clone();
    states.initialized.retain(|topic_id, _| ctx.image.topics.by_id(topic_id).is_some());
    // The share coordinator may know of these even if no member subscribes to them, so they stay charged to the group.
    states.initializing.retain(|topic_id, _| ctx.image.topics.by_id(topic_id).is_some());
    let mut partitions = Vec::new();
    let mut is_over_limit = false;
    for topic in topics::existing(ctx.image, group.topics()) {
        let initialized = states.initialized.get(&topic.id).map(|named| &named.partitions);
        let start_offset = if initialized.is_some() { 0 } else { NO_OFFSET };
        let is_new = |partition: &i32| {
            initialized.is_none_or(|initialized| !initialized.contains(partition))
        };
        let new: Vec<i32> = (0..topic.partition_count()).filter(is_new).collect();
        if new.is_empty() {
            states.initializing.remove(&topic.id);
            continue;
        }
        let added =
            new.iter().filter(|index| !group.specific.states.contains(topic.id, **index)).count();
        if ctx.charges.admit(&group.id, size::share_partitions(&group.id, added)).is_err() {
            is_over_limit = true;
            continue;
        }
        let state_epoch = group.epochs.group;
        let request = StateRequest::Initialize { state_epoch, start_offset };
        partitions.extend(new.iter().map(|partition| (topic.id, *partition, request.clone())));
        let name = StrBytes::from(&*topic.name);
        states.deleting.remove(&topic.id);
        states
            .initializing
            .insert(topic.id, NamedPartitions { name, partitions: new.into_iter().collect() });
    }
    group.live.specific.is_over_limit = is_over_limit;
    // The lost start offset is unknown, and a duplicate delivery is safer than a skipped record.
    let repair = StateRequest::Initialize { state_epoch: group.epochs.group, start_offset: 0 };
    let unverified = &mut group.live.specific.unverified;
    unverified.retain(|(topic_id, _)| states.initialized.contains_key(topic_id));
    let repairs: Vec<_> =
        unverified.iter().map(|(id, index)| (*id, *index, repair.clone())).collect();
    write(ctx, group, states);
    (!partitions.is_empty() || !repairs.is_empty())
        .then_some(ShareStateUpdate { partitions, repairs })
}

/// Returns whether the state of an initialized partition may have been lost, and has not been verified since.
pub(super) fn needs_verification(ctx: &Context<'_>, group: &mut ShareGroup) -> bool {
    let topic = ctx.image.topics.by_name(SHARE_STATE_TOPIC);
    let losses = topic.map_or(0, |topic| topic.possible_losses());
    let live = &mut group.live.specific;
    if std::mem::replace(&mut live.state_losses, losses) != losses {
        for (topic_id, named) in &group.specific.states.initialized {
            live.unverified.extend(named.partitions.iter().map(|index| (*topic_id, *index)));
        }
    }
    !live.unverified.is_empty()
}

/// Marks partitions as initialized after their share coordinators have confirmed it.
pub(super) fn finish_initializing(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    partitions: &[(Uuid, i32)],
) {
    let mut states = group.specific.states.clone();
    for (topic_id, partition) in partitions {
        group.live.specific.unverified.remove(&(*topic_id, *partition));
        let Some(named) = states.initializing.get_mut(topic_id) else { continue };
        if named.partitions.remove(partition) {
            let name = named.name.clone();
            let initialized = states.initialized.entry(*topic_id).or_default();
            initialized.name = name;
            initialized.partitions.insert(*partition);
        }
    }
    // Initialize a topic as a whole. A missing partition would count as added later and start at offset 0.
    for (topic_id, all) in &group.specific.states.initializing {
        let is_partial =
            states.initializing.get(topic_id).is_some_and(|left| !left.partitions.is_empty());
        if is_partial && !group.specific.states.initialized.contains_key(topic_id) {
            states.initialized.remove(topic_id);
            states.initializing.insert(*topic_id, all.clone());
        }
    }
    states.initializing.retain(|_, named| !named.partitions.is_empty());
    write(ctx, group, states);
}

/// Records partitions before an operator initializes them, so that they are charged and deleted with the group even if
/// the request is cancelled halfway.
pub(in crate::group) fn prepare(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    partitions: &BTreeSet<(Uuid, i32)>,
) {
    let mut states = group.specific.states.clone();
    for &(topic_id, partition) in partitions {
        if let Some(topic) = ctx.image.topics.by_id(&topic_id)
            && !states.contains(topic_id, partition)
        {
            let new = || NamedPartitions {
                name: StrBytes::from(&*topic.name),
                partitions: BTreeSet::new(),
            };
            states.initializing.entry(topic_id).or_insert_with(new).partitions.insert(partition);
        }
    }
    write(ctx, group, states);
}

/// Marks partitions as initialized after an offset reset.
pub(in crate::group) fn set_initialized(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    partitions: &[InitializedPartition],
) {
    let mut states = group.specific.states.clone();
    for InitializedPartition { topic_id, name, partition } in partitions {
        states.deleting.remove(topic_id);
        if let Some(initializing) = states.initializing.get_mut(topic_id) {
            initializing.partitions.remove(partition);
        }
        let initialized = states.initialized.entry(*topic_id).or_default();
        initialized.name = name.clone();
        initialized.partitions.insert(*partition);
    }
    states.initializing.retain(|_, named| !named.partitions.is_empty());
    write(ctx, group, states);
}

/// Marks topics as deleting, or removes them once deleted. New members initialize them again.
pub(in crate::group) fn delete(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    topics: &[Uuid],
    deletion: Deletion,
) {
    let mut states = group.specific.states.clone();
    for topic_id in topics {
        let removed = states.initialized.remove(topic_id).or(states.initializing.remove(topic_id));
        match deletion {
            Deletion::Pending => {
                states.deleting.extend(removed.map(|named| (*topic_id, named.name)))
            }
            Deletion::Done => _ = states.deleting.remove(topic_id),
        }
    }
    write(ctx, group, states);
}

fn write(ctx: &mut Context<'_>, group: &mut ShareGroup, states: StatePartitions) {
    if states != group.specific.states {
        let record = record::states(&group.id, &states);
        group.write(ctx, record);
    }
}
