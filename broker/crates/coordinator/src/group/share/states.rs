//! Tracks the initialization and deletion of a share group's partitions.
//!
//! A partition is initialized at the share coordinator before it is assigned, because a leader cannot serve a group
//! without state. The partitions of a newly subscribed topic start at `share.auto.offset.reset`. Partitions that are
//! added later start at offset 0, or records written before the assignment would be skipped.

use std::collections::BTreeSet;

use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::group::{Named, ShareGroup, States};
use super::record;
use crate::group::context::Context;
use crate::group::modern::topics;
use crate::group::size;
use crate::share::coordinator::event::Question;
use crate::share::state::NO_OFFSET;

/// The requests to send to the share coordinators, by topic ID and partition.
#[derive(Debug, Clone, PartialEq)]
pub struct Errand {
    pub partitions: Vec<(Uuid, i32, Question)>,
}

/// A partition that an offset reset has initialized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Begun {
    pub topic_id: Uuid,
    pub name: StrBytes,
    pub partition: i32,
}

/// Whether the share coordinators have finished deleting a group's state for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    Pending,
    Done,
}

/// Why the partition states of a share group cannot be read or changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatesError {
    /// No group has this id.
    NotFound,
    /// The id belongs to a group of another type.
    NotShareGroup,
    /// The code describes the problem.
    Other(ErrorCode),
}

impl From<ErrorCode> for StatesError {
    fn from(code: ErrorCode) -> Self {
        Self::Other(code)
    }
}

impl From<StatesError> for ErrorCode {
    fn from(error: StatesError) -> Self {
        match error {
            StatesError::NotFound | StatesError::NotShareGroup => ErrorCode::GroupIdNotFound,
            StatesError::Other(code) => code,
        }
    }
}

/// Marks the uninitialized subscribed partitions as initializing and returns their requests.
pub(super) fn begin(ctx: &mut Context<'_>, group: &mut ShareGroup) -> Option<Errand> {
    let mut states = group.own.states.clone();
    states.begun.retain(|topic_id, _| ctx.image.topics.by_id(topic_id).is_some());
    // The share coordinator may know of these even if no member subscribes to them, so they stay charged to the group.
    states.beginning.retain(|topic_id, _| ctx.image.topics.by_id(topic_id).is_some());
    let mut partitions = Vec::new();
    let mut is_over_limit = false;
    for topic in topics::existing(ctx.image, group.topics()) {
        let begun = states.begun.get(&topic.id).map(|named| &named.partitions);
        let start_offset = if begun.is_some() { 0 } else { NO_OFFSET };
        let is_new = |partition: &i32| begun.is_none_or(|begun| !begun.contains(partition));
        let new: Vec<i32> = (0..topic.partition_count()).filter(is_new).collect();
        if new.is_empty() {
            states.beginning.remove(&topic.id);
            continue;
        }
        let added = new.iter().filter(|one| !group.own.states.contains(topic.id, **one)).count();
        if ctx.charges.admit(&group.id, size::share_partitions(&group.id, added)).is_err() {
            is_over_limit = true;
            continue;
        }
        let state_epoch = group.epochs.group;
        let question = Question::Initialize { state_epoch, start_offset };
        partitions.extend(new.iter().map(|partition| (topic.id, *partition, question.clone())));
        let name = StrBytes::from(&*topic.name);
        states.ending.remove(&topic.id);
        states.beginning.insert(topic.id, Named { name, partitions: new.into_iter().collect() });
    }
    group.live.own.is_over_limit = is_over_limit;
    write(ctx, group, states);
    (!partitions.is_empty()).then_some(Errand { partitions })
}

/// Marks partitions as initialized after their share coordinators have confirmed it.
pub(super) fn begun(ctx: &mut Context<'_>, group: &mut ShareGroup, places: &[(Uuid, i32)]) {
    let mut states = group.own.states.clone();
    for (topic_id, partition) in places {
        let Some(named) = states.beginning.get_mut(topic_id) else { continue };
        if named.partitions.remove(partition) {
            let name = named.name.clone();
            let begun = states.begun.entry(*topic_id).or_default();
            begun.name = name;
            begun.partitions.insert(*partition);
        }
    }
    // Initialize a topic as a whole. A missing partition would count as added later and start at offset 0.
    for (topic_id, all) in &group.own.states.beginning {
        let is_part =
            states.beginning.get(topic_id).is_some_and(|left| !left.partitions.is_empty());
        if is_part && !group.own.states.begun.contains_key(topic_id) {
            states.begun.remove(topic_id);
            states.beginning.insert(*topic_id, all.clone());
        }
    }
    states.beginning.retain(|_, named| !named.partitions.is_empty());
    write(ctx, group, states);
}

/// Records partitions before an operator initializes them, so that they are charged and deleted with the group even if
/// the request is cancelled halfway.
pub(in crate::group) fn prepare(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    partitions: &BTreeSet<(Uuid, i32)>,
) {
    let mut states = group.own.states.clone();
    for &(topic_id, partition) in partitions {
        if let Some(topic) = ctx.image.topics.by_id(&topic_id)
            && !states.contains(topic_id, partition)
        {
            let new = || Named { name: StrBytes::from(&*topic.name), partitions: BTreeSet::new() };
            states.beginning.entry(topic_id).or_insert_with(new).partitions.insert(partition);
        }
    }
    write(ctx, group, states);
}

/// Marks partitions as initialized after an offset reset.
pub(in crate::group) fn set(ctx: &mut Context<'_>, group: &mut ShareGroup, places: &[Begun]) {
    let mut states = group.own.states.clone();
    for Begun { topic_id, name, partition } in places {
        states.ending.remove(topic_id);
        if let Some(beginning) = states.beginning.get_mut(topic_id) {
            beginning.partitions.remove(partition);
        }
        let begun = states.begun.entry(*topic_id).or_default();
        begun.name = name.clone();
        begun.partitions.insert(*partition);
    }
    states.beginning.retain(|_, named| !named.partitions.is_empty());
    write(ctx, group, states);
}

/// Marks topics as deleting, or removes them once deleted. New members initialize them again.
pub(in crate::group) fn forget(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    topics: &[Uuid],
    deletion: Deletion,
) {
    let mut states = group.own.states.clone();
    for topic_id in topics {
        let known = states.begun.remove(topic_id).or(states.beginning.remove(topic_id));
        match deletion {
            Deletion::Pending => states.ending.extend(known.map(|named| (*topic_id, named.name))),
            Deletion::Done => _ = states.ending.remove(topic_id),
        }
    }
    write(ctx, group, states);
}

fn write(ctx: &mut Context<'_>, group: &mut ShareGroup, states: States) {
    if states != group.own.states {
        let record = record::states(&group.id, &states);
        group.write(ctx, record);
    }
}
