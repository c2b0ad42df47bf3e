//! Computes the target assignment after each group epoch bump.
//!
//! Only one background task runs per group, and changes in the meantime are batched into the next, so a thousand
//! concurrent joins cost a few assignments. A heartbeat waits for a running task, which takes milliseconds, so that its
//! response already carries the new assignment.

use std::sync::Arc;

use controller::ApiError;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::error;

use super::errors::unknown_member;
use super::group::{Assignment, ModernGroup, PendingRequest, Protocol, TaskOutcome};
use super::reconciliation::{self, MemberState, PartitionSet};
use crate::group::background_task::{BackgroundTask, TaskResult};
use crate::group::context::Context;
use crate::group::record::GroupRecord;
use crate::group::size;
use crate::group::timer::TimerKey;
use crate::runtime::machine::MachineRecord as _;

/// The backoff before an assignment that exceeded the memory limit is computed again without a heartbeat.
const ASSIGNMENT_RETRY_MS: i32 = 5_000;

/// Schedules a background task if the target assignment is outdated and none is running.
pub(crate) fn schedule_assignment<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    if group.live.task_epoch.is_some() {
        return;
    }
    let spec = match P::prerequisite_task(ctx, group) {
        Some(spec) => spec,
        None if !group.epochs.lacks_assignment() => return,
        None if group.members.is_empty() => {
            // An empty group needs no assignor. This record's timestamp starts the offset retention period.
            let record = P::assignment_record(&group.id, group.epochs.group, ctx.now.wall_ms);
            return group.write(ctx, record);
        }
        None if P::is_assignment_delayed(ctx, group) || is_too_soon(ctx, group) => return,
        None => P::assignment_task(ctx, group),
    };
    let epoch = group.epochs.group;
    group.live.task_epoch = Some(epoch);
    let owner = ctx.charges.payer(&group.id);
    ctx.out.tasks.push(BackgroundTask { group_id: group.id.clone(), epoch, spec, owner });
}

/// Returns whether the assignment interval has not elapsed yet. If so, sets a timer for its end.
fn is_too_soon<P: Protocol>(ctx: &mut Context<'_>, group: &ModernGroup<P>) -> bool {
    let interval_ms = P::assignment_interval_ms(ctx, &group.id);
    let age_ms = ctx.now.wall_ms.saturating_sub(group.epochs.assigned_at_ms);
    let left_ms = i64::from(interval_ms).saturating_sub(age_ms);
    // An assignment from a clock that was ahead must not delay the next one until its timestamp is reached.
    if left_ms <= 0 || age_ms < 0 || group.epochs.assigned_at_ms == 0 {
        return false;
    }
    ctx.set_timer(
        TimerKey::Assignment { group: group.id.clone() },
        i32::try_from(left_ms).unwrap_or(0),
    );
    true
}

/// Applies a task's result, which is `None` if it failed. Members that joined since wait for the next task.
pub(crate) fn on_task_result<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    result: Option<TaskResult>,
) {
    if group.live.task_epoch != Some(epoch) {
        // The result belongs to an earlier group with the same ID.
        return;
    }
    group.live.task_epoch = None;
    let is_done = match P::on_task_result(ctx, group, result) {
        TaskOutcome::Assignment(assignment) => {
            let bytes = size::target_assignment(assignment.values());
            if ctx.charges.admit_assignment(&group.id, bytes).is_err() {
                return postpone(ctx, group);
            }
            write_targets(ctx, group, epoch, &assignment)
        }
        TaskOutcome::PrerequisiteDone => true,
        TaskOutcome::Unavailable => {
            return reject_all_pending(ctx, group, &ErrorCode::CoordinatorNotAvailable.into());
        }
        TaskOutcome::Failed => false,
    };
    group.live.renamed.clear();
    if !is_done {
        let message = format!("Failed to compute a new target assignment for epoch {epoch}");
        error!("[GroupId {}] {message}", group.id);
        return reject_all_pending(
            ctx,
            group,
            &ApiError::new(ErrorCode::UnknownServerError, message),
        );
    }
    schedule_assignment(ctx, group);
    for (member_id, pending) in std::mem::take(&mut group.live.pending) {
        // If no task is running, the next assignment is delayed, so respond with the current one.
        if pending.epoch <= group.epochs.assignment || group.live.task_epoch.is_none() {
            respond(ctx, group, &member_id, &pending);
        } else {
            group.live.pending.insert(member_id, pending);
        }
    }
}

/// Keeps the previous assignment because the new one exceeds the memory limit. Heartbeats still succeed.
fn postpone<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    group.live.renamed.clear();
    ctx.set_timer(TimerKey::Assignment { group: group.id.clone() }, ASSIGNMENT_RETRY_MS);
    for (member_id, pending) in std::mem::take(&mut group.live.pending) {
        respond(ctx, group, &member_id, &pending);
    }
}

/// Writes the changed target assignments. Returns `false` if one does not fit into a record.
fn write_targets<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    assignment: &Assignment<P::Resource>,
) -> bool {
    let targets = assignment.iter().map(|(member_id, target)| {
        (group.live.renamed.get(member_id).unwrap_or(member_id), target)
    });
    // An unknown member was replaced twice during the task, or belongs to an earlier group with the same ID.
    let has_non_members =
        targets.clone().any(|(member_id, _)| !group.members.contains_key(member_id));
    let changed = targets.filter(|(member_id, target)| {
        group.members.contains_key(*member_id) && group.target(member_id) != **target
    });
    let records = changed.map(|(id, target)| P::target_record(&group.id, id, target));
    let records: Vec<GroupRecord> = records.collect();
    if records.iter().any(|record| record.batch_size() > ctx.config.record_bytes_max) {
        return false;
    }
    for record in records {
        group.write(ctx, record);
    }
    let record = P::assignment_record(&group.id, epoch, ctx.now.wall_ms);
    group.write(ctx, record);
    if has_non_members && !group.epochs.lacks_assignment() {
        // Bump the epoch to reassign their partitions to the current members.
        P::on_members_removed(ctx, group);
    }
    true
}

/// Fails all pending requests. The clients retry.
pub(crate) fn reject_all_pending<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    error: &ApiError,
) {
    for (member_id, pending) in &std::mem::take(&mut group.live.pending) {
        P::reject(ctx, member_id, pending, error);
    }
}

/// Responds to a request immediately, or after the running background task if there is one.
pub(crate) fn respond_when_ready<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    pending: PendingRequest<P>,
) {
    schedule_assignment(ctx, group);
    if group.live.task_epoch.is_none() {
        return respond(ctx, group, member_id, &pending);
    }
    if let Some(older) = group.live.pending.insert(member_id.clone(), pending) {
        // A member has one heartbeat in flight, so the client has abandoned the older one.
        P::reject(ctx, member_id, &older, &ErrorCode::CoordinatorLoadInProgress.into());
    }
}

/// Advances the member's reconciliation by one step, if possible, and responds to its request.
fn respond<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    pending: &PendingRequest<P>,
) {
    if !group.members.contains_key(member_id) {
        let error = unknown_member(member_id, &group.id);
        return P::reject(ctx, member_id, pending, &error);
    }
    let has_changed = reconcile(ctx, group, member_id, pending.owned.as_ref()) == Some(true);
    P::respond(ctx, group, member_id, pending, has_changed);
}

/// Runs one reconciliation step. Returns whether the assigned partitions changed, or `None` if there is no step.
fn reconcile<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    owned: Option<&PartitionSet<P::Resource>>,
) -> Option<bool> {
    let member = group.members.get(member_id)?;
    let is_free = |resource: &P::Resource, part| P::is_free(group, member_id, resource, part);
    let epoch = group.epochs.assignment;
    let mut target = group.target(member_id);
    P::extend_target(group, &member.metadata, &mut target);
    if group.epochs.lacks_assignment() {
        // The next assignment may be delayed, but an unsubscription takes effect at once.
        Arc::make_mut(&mut target)
            .retain(|topic, _| !P::has_unsubscribed(ctx, group, &member.metadata, topic));
    }
    let next = member.assignment.next(epoch, &target, owned, is_free)?;
    let key = TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() };
    if next.state != MemberState::UnrevokedPartitions || member.is_classic() {
        // Classic members have a timer for each JoinGroup and SyncGroup instead.
        ctx.timers.cancel(&key);
    } else if member.assignment.state != MemberState::UnrevokedPartitions
        || next.epochs != member.assignment.epochs
    {
        ctx.set_timer(key, P::rebalance_timeout_ms(&member.metadata));
    }
    let has_changed = reconciliation::without_epochs(&next.assigned)
        != reconciliation::without_epochs(&member.assignment.assigned);
    let record = P::current_record(&group.id, member_id, &next);
    group.write(ctx, record);
    Some(has_changed)
}
