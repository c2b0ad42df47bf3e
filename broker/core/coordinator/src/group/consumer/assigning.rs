//! Assignor input, regex resolution and heartbeat responses for consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller::ApiError;
use protocol_codec::messages::consumer_group_heartbeat::{Assignment, Response, TopicPartitions};
use protocol_codec::{StrBytes, Uuid};
use tracing::{error, info};

use super::group::{Consumer, ConsumerGroup, ResolvedRegex};
use super::member::Subscription;
use super::record;
use crate::group::assignor;
use crate::group::background_task::{self, TaskSpec};
use crate::group::context::Context;
use crate::group::event::GroupResponse;
use crate::group::metrics::GroupEvent;
use crate::group::modern::assigning::schedule_assignment;
use crate::group::modern::group::Protocol;
use crate::group::modern::reconciliation::PartitionEpochs;
use crate::group::modern::topics;
use crate::group::size;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;

/// Bumps the group epoch, which triggers a new target assignment.
pub(super) fn bump_epoch(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    let epoch = group.epochs.next();
    write_epoch(ctx, group, epoch);
}

/// Writes the group epoch with the hash of the subscribed topics. No assignor may have run for `epoch` yet.
pub(super) fn write_epoch(ctx: &mut Context<'_>, group: &mut ConsumerGroup, epoch: i32) {
    let hash = group.hash_of(ctx.image);
    let record = record::epoch(&group.id, epoch, hash);
    group.write(ctx, record);
    if !group.members.is_empty() {
        ctx.count(GroupEvent::ConsumerRebalance, 1);
    }
}

/// Bumps the epoch if the subscribed topics changed, and schedules any outstanding background task.
pub(crate) fn refresh(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    let live = &mut group.live.specific;
    // A pattern that is being resolved for the first time has only a viewer, and its task has the previous image.
    live.unmatched.extend(group.specific.patterns.keys().chain(live.viewers.keys()).cloned());
    if !group.members.is_empty() && group.hash_of(ctx.image) != group.specific.metadata_hash {
        info!("[GroupId {}] The subscribed topics changed; computing a new assignment", group.id);
        bump_epoch(ctx, group);
    }
    schedule_assignment(ctx, group);
}

/// Returns a task that resolves new or outdated patterns. After a failover, a pattern first needs a heartbeat from one
/// of its members, whose principal is used for authorization.
pub(super) fn regex_task(ctx: &Context<'_>, group: &mut ConsumerGroup) -> Option<TaskSpec> {
    let live = &mut group.live.specific;
    let members = &group.members;
    live.unmatched.retain(|pattern| {
        members.values().any(|member| member.metadata.active_pattern() == Some(pattern))
    });
    let viewers = &live.viewers;
    let expressions = live
        .unmatched
        .iter()
        .filter_map(|pattern| Some((pattern.clone(), viewers.get(pattern)?.clone())));
    let expressions: Vec<_> = expressions.collect();
    for (expression, _) in &expressions {
        live.unmatched.remove(expression);
    }
    let image = Arc::clone(ctx.image);
    (!expressions.is_empty()).then_some(TaskSpec::Topics { expressions, image })
}

pub(super) fn apply_matches(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    matches: background_task::RegexMatches,
    version: i64,
) {
    let mut has_changed = false;
    for (pattern, topics) in matches {
        if group.specific.patterns.get(&pattern).is_some_and(|existing| *existing.topics == topics)
        {
            continue;
        }
        let before = group
            .specific
            .patterns
            .get(&pattern)
            .map(|existing| size::topic_names(&existing.topics));
        let growth = size::topic_names(&topics).saturating_sub(before.unwrap_or_default());
        if ctx.charges.admit(&group.id, growth).is_err() {
            group.live.specific.over_limit.insert(pattern);
            continue;
        }
        let timestamp_ms = ctx.now.wall_ms;
        let matches = ResolvedRegex { topics: Arc::new(topics), version, timestamp_ms };
        let record = record::pattern(&group.id, &pattern, Some(&matches));
        if record.batch_size() > ctx.config.record_bytes_max {
            error!(
                "[GroupId {}] The topics that match {pattern} do not fit into a record",
                group.id
            );
            continue;
        }
        group.write(ctx, record);
        has_changed = true;
    }
    // Members may have dropped patterns while the task was running.
    remove_unused_patterns(ctx, group);
    // The hash can be unchanged if another member subscribes to the same topics by name.
    let is_outdated = has_changed && !group.epochs.lacks_assignment();
    if is_outdated || group.hash_of(ctx.image) != group.specific.metadata_hash {
        bump_epoch(ctx, group);
    }
}

/// Removes the patterns that no member uses any more.
pub(super) fn remove_unused_patterns(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    let members = &group.members;
    let is_used = |pattern: &StrBytes| {
        members.values().any(|member| member.metadata.active_pattern() == Some(pattern))
    };
    group.live.specific.viewers.retain(|pattern, _| is_used(pattern));
    group.live.specific.over_limit.retain(is_used);
    let unused: Vec<_> =
        group.specific.patterns.keys().filter(|pattern| !is_used(pattern)).cloned().collect();
    for pattern in &unused {
        let record = record::pattern(&group.id, pattern, None);
        group.write(ctx, record);
    }
}

/// Returns the task that runs the assignor.
pub(super) fn assignment_task(ctx: &Context<'_>, group: &ConsumerGroup) -> TaskSpec {
    let mut shared: Option<(&Subscription, Arc<BTreeSet<Uuid>>)> = None;
    let mut members = BTreeMap::new();
    for (member_id, member) in &group.members {
        let metadata = &member.metadata;
        let is_same = |existing: &&Subscription| {
            Arc::ptr_eq(&existing.topics, &metadata.topics) && existing.pattern == metadata.pattern
        };
        let ids = match &shared {
            Some((existing, ids)) if is_same(existing) => Arc::clone(ids),
            _ => {
                let topics = topics::existing(ctx.image, group.topics_of(metadata));
                let ids: Arc<BTreeSet<Uuid>> = Arc::new(topics.map(|topic| topic.id).collect());
                shared = Some((metadata, Arc::clone(&ids)));
                ids
            }
        };
        let member = assignor::MemberSpec {
            instance_id: metadata.instance_id.clone(),
            rack: metadata.rack_id.clone(),
            topics: ids,
            assigned: group.target(member_id),
        };
        members.insert(member_id.clone(), member);
    }
    let topics = topics::for_assignor(ctx.image, group.topics(), group.has_racks());
    let assignor = group.preferred_assignor().unwrap_or(ctx.config.consumer.default_assignor());
    TaskSpec::Partitions(assignor, Box::new(assignor::GroupSpec { members, topics }))
}

/// Responds to a heartbeat with the member's epoch and assignment.
pub(super) fn respond(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    member_id: &StrBytes,
    token: Token,
    sends_assignment: bool,
) {
    let Some(member) = group.members.get(member_id) else { return };
    let assigned = &member.assignment.assigned;
    let response = Response {
        member_id: Some(member_id.clone()),
        member_epoch: member.assignment.epochs.current,
        heartbeat_interval_ms: Consumer::heartbeat_interval_ms(ctx, &group.id),
        assignment: sends_assignment.then(|| assignment(assigned)),
        ..Response::default()
    };
    ctx.out.reply(token, GroupResponse::ConsumerHeartbeat(response));
}

fn assignment(assigned: &PartitionEpochs<Uuid>) -> Assignment {
    let topics = assigned.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
    });
    Assignment { topic_partitions: topics.collect() }
}

/// Fails a heartbeat.
pub(crate) fn reject(ctx: &mut Context<'_>, token: Token, error: &ApiError) {
    ctx.out.reply(token, GroupResponse::ConsumerHeartbeat(error_response(error)));
}

/// Builds an error response.
pub(crate) fn error_response(error: &ApiError) -> Response {
    Response {
        error_code: error.code.into(),
        error_message: error.message.as_deref().map(StrBytes::from),
        ..Response::default()
    }
}
