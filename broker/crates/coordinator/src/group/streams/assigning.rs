//! Assignor input and heartbeat responses for streams groups.

use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_heartbeat::{Response, Status, TaskIds};

use super::assignor::{self, Role};
use super::endpoints;
use super::group::{StreamsGroup, Waiting};
use super::heartbeat::refusal;
use super::member::{Said, TaskKey};
use super::record;
use super::topology::Problem;
use crate::group::context::Context;
use crate::group::event::{Answer, StreamsAnswer};
use crate::group::metrics::GroupEvent;
use crate::group::modern::assigning::ask;
use crate::group::modern::progress::Held;
use crate::group::modern::refusal::Refusal;
use crate::group::order::Question;
use crate::group::settings::streams as settings;
use crate::group::timer::TimerKey;
use crate::runtime::Token;

/// The status codes of a heartbeat response.
const STALE_TOPOLOGY: i8 = 0;
const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
pub const MISSING_INTERNAL_TOPICS: i8 = 3;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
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
pub(super) fn raise_epoch(ctx: &mut Context<'_>, group: &mut StreamsGroup, is_other: bool) {
    let configs = settings::for_assignor(ctx, &group.id);
    let basis = group.look(ctx.image, configs);
    if is_other || basis != group.own.basis {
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
        raise_epoch(ctx, group, false);
    }
    ask(ctx, group);
}

/// Returns the task that runs the assignor.
pub(super) fn question(ctx: &Context<'_>, group: &StreamsGroup) -> Question {
    let members = group.members.iter().map(|(member_id, member)| {
        let process_id = member.said.process_id.clone();
        (member_id.clone(), assignor::Member { process_id, assigned: group.target(member_id) })
    });
    Question::Tasks(Box::new(assignor::Group {
        members: members.collect(),
        // No tasks are assigned while topics are missing.
        parts: group.ready().map(|configured| configured.parts.clone()).unwrap_or_default(),
        standby_replicas: settings::standby_replicas(ctx, &group.id),
    }))
}

/// Responds to a member with its epoch, tasks and status.
pub(super) fn answer(
    ctx: &mut Context<'_>,
    group: &mut StreamsGroup,
    member_id: &StrBytes,
    waiting: &Waiting,
    has_changed: bool,
) {
    let Some(member) = group.members.get(member_id) else { return };
    if has_changed && member.said.endpoint.is_some() {
        group.live.own.endpoint_epoch += 1;
    }
    let assigned = &member.progress.assigned;
    let tasks =
        |role| (waiting.asks.wants_assignment || has_changed).then(|| tasks(assigned, role));
    let recovery_lag = settings::ACCEPTABLE_RECOVERY_LAG;
    let endpoint_epoch = group.live.own.endpoint_epoch;
    let response = Response {
        member_id: member_id.clone(),
        member_epoch: member.progress.epochs.current,
        heartbeat_interval_ms: settings::heartbeat_interval_ms(ctx, &group.id),
        acceptable_recovery_lag_legacy: recovery_lag,
        acceptable_recovery_lag: recovery_lag.into(),
        task_offset_interval_ms: settings::TASK_OFFSET_INTERVAL_MS,
        status: Some(status(ctx, group, &member.said)),
        active_tasks: tasks(Role::Active),
        standby_tasks: tasks(Role::Standby),
        warmup_tasks: tasks(Role::Warmup),
        endpoint_information_epoch: endpoint_epoch,
        partitions_by_user_endpoint: (waiting.asks.endpoint_epoch != endpoint_epoch)
            .then(|| endpoints::of(group, ctx.image)),
        ..Response::default()
    };
    let configured = group.live.own.configured.as_ref().and_then(|one| one.as_ref().ok());
    let missing = configured.map(|configured| configured.missing.clone()).unwrap_or_default();
    let answer = Answer::StreamsHeartbeat(Box::new(StreamsAnswer { response, missing }));
    ctx.out.reply(waiting.token, answer);
}

fn tasks(assigned: &Held<TaskKey>, role: Role) -> Vec<TaskIds> {
    let tasks = assigned.iter().filter(|((one, _), _)| *one == role);
    let tasks = tasks.map(|((_, part), numbers)| TaskIds {
        subtopology_id: part.clone(),
        partitions: numbers.keys().copied().collect(),
    });
    tasks.collect()
}

/// Returns the conditions that prevent the group or this member from running.
fn status(ctx: &Context<'_>, group: &StreamsGroup, member: &Said) -> Vec<Status> {
    let topology_epoch = member.topology_epoch;
    let mut status = Vec::new();
    let mut say = |status_code, detail: String| {
        status.push(Status { status_code, status_detail: StrBytes::from(detail) });
    };
    let current = group.own.topology.as_ref().map_or(topology_epoch, |topology| topology.epoch);
    if topology_epoch < current {
        let message = format!(
            "The member's topology epoch {topology_epoch} is behind the group's topology epoch {current}."
        );
        say(STALE_TOPOLOGY, message);
    }
    if let Some(cause) = delay_cause(ctx, group) {
        say(ASSIGNMENT_DELAYED, format!("Assignment delayed due to the configured {cause}."));
    }
    match &group.live.own.configured {
        Some(Ok(configured)) if !configured.missing.is_empty() => {
            let names: Vec<&str> = configured.missing.iter().map(|topic| &*topic.name).collect();
            let message = format!("Internal topics are missing: [{}]", names.join(", "));
            say(MISSING_INTERNAL_TOPICS, message);
        }
        Some(Err(Problem::MissingSourceTopics(message))) => {
            say(MISSING_SOURCE_TOPICS, message.clone());
        }
        Some(Err(Problem::IncorrectlyPartitioned(message) | Problem::Invalid(message))) => {
            say(INCORRECTLY_PARTITIONED_TOPICS, message.clone());
        }
        Some(Ok(_)) | None => {}
    }
    if let Some(member_id) = &group.live.own.shutdown {
        let message = format!(
            "Streams group member {member_id} encountered a fatal error and requested a shutdown for the entire \
             application."
        );
        say(SHUTDOWN_APPLICATION, message);
    }
    let mut missing_tags = settings::rack_aware_tags(ctx, &group.id);
    missing_tags.retain(|tag| !member.tags.contains_key(tag.as_str()));
    if !missing_tags.is_empty() {
        let message = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
             'client.tag.<tagKey>' in your Streams config.",
            missing_tags.join(", ")
        );
        say(MISSING_CLIENT_TAGS, message);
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
pub(crate) fn refuse(ctx: &mut Context<'_>, token: Token, refused: &Refusal) {
    ctx.out.reply(token, Answer::StreamsHeartbeat(Box::new(refusal(refused))));
}
