//! Assignor input and heartbeat responses for share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_config::groups::Assignor;
use controller::ApiError;
use protocol_codec::messages::share_group_heartbeat::{Assignment, Response, TopicPartitions};
use protocol_codec::{StrBytes, Uuid};
use tracing::info;

use super::group::{PendingRequest, Share, ShareGroup};
use super::record;
use crate::group::assignor;
use crate::group::background_task::TaskSpec;
use crate::group::context::Context;
use crate::group::event::GroupResponse;
use crate::group::metrics::GroupEvent;
use crate::group::modern::assigning::schedule_assignment;
use crate::group::modern::group::Protocol;
use crate::group::modern::reconciliation::PartitionEpochs;
use crate::group::modern::topics;
use crate::runtime::Token;

/// Bumps the group epoch, which triggers a new target assignment.
pub(crate) fn bump_epoch(ctx: &mut Context<'_>, group: &mut ShareGroup) {
    let hash = group.hash_of(ctx.image);
    let record = record::epoch(&group.id, group.epochs.next(), hash);
    group.write(ctx, record);
    if !group.members.is_empty() {
        ctx.count(GroupEvent::ShareRebalance, 1);
    }
}

/// Bumps the epoch if the subscribed topics changed, and schedules any outstanding background task.
pub(crate) fn refresh(ctx: &mut Context<'_>, group: &mut ShareGroup) {
    if !group.members.is_empty() && group.hash_of(ctx.image) != group.specific.metadata_hash {
        info!("[GroupId {}] The share group's subscribed topics changed", group.id);
        bump_epoch(ctx, group);
    }
    schedule_assignment(ctx, group);
}

/// Returns the task that runs the assignor.
pub(super) fn assignment_task(ctx: &Context<'_>, group: &ShareGroup) -> TaskSpec {
    let mut shared: BTreeMap<&BTreeSet<StrBytes>, Arc<BTreeSet<Uuid>>> = BTreeMap::new();
    let members = group.members.iter().map(|(member_id, member)| {
        let ids = || {
            Arc::new(topics::existing(ctx.image, &*member.metadata.topics).map(|t| t.id).collect())
        };
        let topics = Arc::clone(shared.entry(&member.metadata.topics).or_insert_with(ids));
        let rack = member.metadata.rack_id.clone();
        let assigned = group.target(member_id);
        (member_id.clone(), assignor::MemberSpec { instance_id: None, rack, topics, assigned })
    });
    let members = members.collect();
    let mut topics = topics::for_assignor(ctx.image, group.topics(), false);
    for (topic_id, topic) in &mut topics {
        // Withhold the partitions whose share state is not initialized yet.
        let initialized = group.specific.states.initialized.get(topic_id);
        let is_initialized =
            |partition: &i32| initialized.is_some_and(|item| item.partitions.contains(partition));
        topic.withheld = (0..topic.partition_count).filter(|item| !is_initialized(item)).collect();
    }
    TaskSpec::Partitions(Assignor::Simple, Box::new(assignor::GroupSpec { members, topics }))
}

/// Responds to a member with its epoch and assignment.
pub(super) fn respond(
    ctx: &mut Context<'_>,
    group: &ShareGroup,
    member_id: &StrBytes,
    pending: &PendingRequest,
    has_changed: bool,
) {
    let Some(member) = group.members.get(member_id) else { return };
    let sends_assignment = has_changed || pending.kind.wants_assignment;
    let response = Response {
        member_id: Some(member_id.clone()),
        member_epoch: member.assignment.epochs.current,
        heartbeat_interval_ms: Share::heartbeat_interval_ms(ctx, &group.id),
        assignment: sends_assignment.then(|| assignment(&member.assignment.assigned)),
        ..Response::default()
    };
    ctx.out.reply(pending.token, GroupResponse::ShareHeartbeat(response));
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
    ctx.out.reply(token, GroupResponse::ShareHeartbeat(error_response(error)));
}

/// Builds an error response.
pub(crate) fn error_response(error: &ApiError) -> Response {
    Response {
        error_code: error.code.into(),
        error_message: error.message.as_deref().map(StrBytes::from),
        ..Response::default()
    }
}
