//! Assignor input and heartbeat responses for streams groups.

use controller::ApiError;
use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_heartbeat::{Response, Status, TaskIds};

use super::endpoints;
use super::group::{PendingRequest, Streams, StreamsGroup};
use super::member::{StreamsMemberMetadata, TaskKey};
use super::record;
use super::topology::TopologyError;
use crate::group::background_task::TaskSpec;
use crate::group::context::Context;
use crate::group::event::{GroupResponse, StreamsResponse};
use crate::group::metrics::GroupEvent;
use crate::group::modern::assigning::schedule_assignment;
use crate::group::modern::group::Protocol;
use crate::group::modern::reconciliation::PartitionEpochs;
use crate::group::settings::streams as settings;
use crate::group::task_assignor::{StreamsGroupSpec, StreamsMemberSpec, TaskRole};
use crate::group::timer::TimerKey;
use crate::runtime::Token;

// The status codes of a heartbeat response.
const STALE_TOPOLOGY: i8 = 0;
const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
/// The heartbeat status for internal topics of the topology that do not exist yet.
pub const MISSING_INTERNAL_TOPICS: i8 = 3;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
/// The heartbeat status for a member that lacks required client tags.
pub const MISSING_CLIENT_TAGS: i8 = 6;

/// Delays the first assignment of an empty group, so that members that start together are assigned together.
pub(super) fn start_initial_delay(ctx: &mut Context<'_>, group: &StreamsGroup) {
    let delay_ms = settings::initial_rebalance_delay_ms(ctx, &group.id);
    if delay_ms > 0 && !is_in_initial_delay(ctx, group) {
        ctx.set_timer(TimerKey::InitialRebalance { group: group.id.clone() }, delay_ms);
    }
}

pub(super) fn is_in_initial_delay(ctx: &Context<'_>, group: &StreamsGroup) -> bool {
    ctx.timers.is_set(&TimerKey::InitialRebalance { group: group.id.clone() })
}

/// Bumps the group epoch if `force` is set or the topics or configs have changed.
pub(super) fn bump_epoch(ctx: &mut Context<'_>, group: &mut StreamsGroup, force: bool) {
    let configs = settings::for_assignor(ctx, &group.id);
    let basis = group.resolve(ctx.image, configs);
    if force || basis != group.specific.basis {
        let record = record::epoch(&group.id, group.epochs.next(), &basis);
        group.write(ctx, record);
        if !group.members.is_empty() {
            ctx.count(GroupEvent::StreamsRebalance, 1);
        }
    }
}

/// Bumps the epoch if topics or configs changed, and schedules any outstanding background task.
pub(crate) fn refresh(ctx: &mut Context<'_>, group: &mut StreamsGroup) {
    if !group.members.is_empty() {
        bump_epoch(ctx, group, false);
    }
    schedule_assignment(ctx, group);
}

/// Returns the task that runs the assignor.
pub(super) fn assignment_task(ctx: &Context<'_>, group: &StreamsGroup) -> TaskSpec {
    let members = group.members.iter().map(|(member_id, member)| {
        let process_id = member.metadata.process_id.clone();
        (member_id.clone(), StreamsMemberSpec { process_id, assigned: group.target(member_id) })
    });
    TaskSpec::Tasks(Box::new(StreamsGroupSpec {
        members: members.collect(),
        // No tasks are assigned while topics are missing.
        subtopologies: group
            .ready()
            .map(|configured| configured.subtopologies.clone())
            .unwrap_or_default(),
        standby_replicas: settings::standby_replicas(ctx, &group.id),
    }))
}

/// Responds to a member with its epoch, tasks and status.
pub(super) fn respond(
    ctx: &mut Context<'_>,
    group: &mut StreamsGroup,
    member_id: &StrBytes,
    pending: &PendingRequest,
    has_changed: bool,
) {
    let Some(member) = group.members.get(member_id) else { return };
    if has_changed && member.metadata.endpoint.is_some() {
        group.live.specific.endpoint_epoch += 1;
    }
    let assigned = &member.assignment.assigned;
    let tasks =
        |role| (pending.kind.wants_assignment || has_changed).then(|| tasks(assigned, role));
    let recovery_lag = settings::acceptable_recovery_lag(ctx, &group.id);
    let endpoint_epoch = group.live.specific.endpoint_epoch;
    let response = Response {
        member_id: member_id.clone(),
        member_epoch: member.assignment.epochs.current,
        heartbeat_interval_ms: Streams::heartbeat_interval_ms(ctx, &group.id),
        acceptable_recovery_lag_legacy: i32::try_from(recovery_lag).unwrap_or(i32::MAX),
        acceptable_recovery_lag: recovery_lag,
        task_offset_interval_ms: settings::task_offset_interval_ms(ctx, &group.id),
        status: Some(status(ctx, group, &member.metadata)),
        active_tasks: tasks(TaskRole::Active),
        standby_tasks: tasks(TaskRole::Standby),
        warmup_tasks: tasks(TaskRole::Warmup),
        endpoint_information_epoch: endpoint_epoch,
        partitions_by_user_endpoint: (pending.kind.endpoint_epoch != endpoint_epoch)
            .then(|| endpoints::of(group, ctx.image)),
        ..Response::default()
    };
    let configured = group.live.specific.configured.as_ref().and_then(|item| item.as_ref().ok());
    let missing = configured.map(|configured| configured.missing.clone()).unwrap_or_default();
    let reply = GroupResponse::StreamsHeartbeat(Box::new(StreamsResponse { response, missing }));
    ctx.out.reply(pending.token, reply);
}

fn tasks(assigned: &PartitionEpochs<TaskKey>, role: TaskRole) -> Vec<TaskIds> {
    let tasks = assigned.iter().filter(|((item, _), _)| *item == role);
    let tasks = tasks.map(|((_, subtopology), numbers)| TaskIds {
        subtopology_id: subtopology.clone(),
        partitions: numbers.keys().copied().collect(),
    });
    tasks.collect()
}

/// Returns the conditions that prevent the group or this member from running.
fn status(ctx: &Context<'_>, group: &StreamsGroup, member: &StreamsMemberMetadata) -> Vec<Status> {
    let topology_epoch = member.topology_epoch;
    let mut status = Vec::new();
    let mut add = |status_code, detail: String| {
        status.push(Status { status_code, status_detail: StrBytes::from(detail) });
    };
    let current =
        group.specific.topology.as_ref().map_or(topology_epoch, |topology| topology.epoch);
    if topology_epoch < current {
        let message = format!(
            "The member's topology epoch {topology_epoch} is behind the group's topology epoch {current}."
        );
        add(STALE_TOPOLOGY, message);
    }
    if let Some(cause) = delay_cause(ctx, group) {
        add(ASSIGNMENT_DELAYED, format!("Assignment delayed due to the configured {cause}."));
    }
    match &group.live.specific.configured {
        Some(Ok(configured)) if !configured.missing.is_empty() => {
            let names: Vec<&str> = configured.missing.iter().map(|topic| &*topic.name).collect();
            let message = format!("Internal topics are missing: [{}]", names.join(", "));
            add(MISSING_INTERNAL_TOPICS, message);
        }
        Some(Err(TopologyError::MissingSourceTopics(message))) => {
            add(MISSING_SOURCE_TOPICS, message.clone());
        }
        Some(Err(
            TopologyError::IncorrectlyPartitioned(message) | TopologyError::Invalid(message),
        )) => {
            add(INCORRECTLY_PARTITIONED_TOPICS, message.clone());
        }
        Some(Ok(_)) | None => {}
    }
    if let Some(member_id) = &group.live.specific.shutdown {
        let message = format!(
            "Streams group member {member_id} encountered a fatal error and requested a shutdown for the entire \
             application."
        );
        add(SHUTDOWN_APPLICATION, message);
    }
    let mut missing_tags = settings::rack_aware_tags(ctx, &group.id);
    missing_tags.retain(|tag| !member.tags.contains_key(tag.as_str()));
    if !missing_tags.is_empty() {
        let message = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
             'client.tag.<tagKey>' in your Streams config.",
            missing_tags.join(", ")
        );
        add(MISSING_CLIENT_TAGS, message);
    }
    status
}

/// Returns the config that delays the group's next assignment, if any.
fn delay_cause(ctx: &Context<'_>, group: &StreamsGroup) -> Option<&'static str> {
    if is_in_initial_delay(ctx, group) {
        return Some("initial rebalance delay");
    }
    let is_waiting = ctx.timers.is_set(&TimerKey::Assignment { group: group.id.clone() });
    (is_waiting && group.epochs.lacks_assignment()).then_some("assignment interval")
}

/// Fails a heartbeat.
pub(crate) fn reject(ctx: &mut Context<'_>, token: Token, error: &ApiError) {
    ctx.out.reply(token, GroupResponse::StreamsHeartbeat(Box::new(error_response(error))));
}

/// Builds an error response.
pub(crate) fn error_response(error: &ApiError) -> StreamsResponse {
    let response = Response {
        error_code: error.code.into(),
        error_message: error.message.as_deref().map(StrBytes::from),
        ..Response::default()
    };
    StreamsResponse { response, missing: Vec::new() }
}
