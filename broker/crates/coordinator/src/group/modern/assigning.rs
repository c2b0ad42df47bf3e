//! Computes the target assignment after each group epoch bump.
//!
//! Only one background task runs per group, and changes in the meantime are batched into the next, so a thousand
//! concurrent joins cost a few assignments. A heartbeat waits for a running task, which takes milliseconds, so that its
//! response already carries the new assignment.

use protocol_codec::{ErrorCode, StrBytes};
use tracing::error;

use super::group::{ModernGroup, Waiting};
use super::progress::{self, Parts, Step};
use super::protocol::{Assignment, Protocol, Solved};
use super::refusal::Refusal;
use crate::group::context::Context;
use crate::group::order::{Order, Solution};
use crate::group::record::Record;
use crate::group::settings::assignment_interval_ms;
use crate::group::size;
use crate::group::timer::TimerKey;
use crate::runtime::machine::MachineRecord as _;

/// The maximum size ratio of a current assignment record to its target assignment record.
const PROGRESS_TO_TARGET_MAX: usize = 4;

/// The backoff before an assignment that exceeded the memory limit is computed again without a heartbeat.
const ASSIGNMENT_RETRY_MS: i32 = 5_000;

/// Schedules a background task if the target assignment is outdated and none is running.
pub(crate) fn ask<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    if group.live.asked.is_some() {
        return;
    }
    let question = match P::question_before(ctx, group) {
        Some(question) => question,
        None if !group.epochs.lacks_assignment() => return,
        None if group.members.is_empty() => {
            // An empty group needs no assignor. This record's timestamp starts the offset retention period.
            let record = P::assignment_record(&group.id, group.epochs.group, ctx.now.wall_ms);
            return group.write(ctx, record);
        }
        None if P::is_assignment_delayed(ctx, group) || is_too_soon(ctx, group) => return,
        None => P::question(ctx, group),
    };
    let epoch = group.epochs.group;
    group.live.asked = Some(epoch);
    ctx.out.orders.push(Order { group_id: group.id.clone(), epoch, question });
}

/// Returns whether the assignment interval has not elapsed yet. If so, sets a timer for its end.
fn is_too_soon<P: Protocol>(ctx: &mut Context<'_>, group: &ModernGroup<P>) -> bool {
    let interval_ms = assignment_interval_ms::<P>(ctx, &group.id);
    let age_ms = ctx.now.wall_ms.saturating_sub(group.epochs.assigned_at_ms);
    // Clamp the age, so that a clock that was set back does not extend the wait.
    let left_ms = i64::from(interval_ms).saturating_sub(age_ms.max(0));
    if left_ms <= 0 || group.epochs.assigned_at_ms == 0 {
        return false;
    }
    ctx.set_timer(
        TimerKey::Assignment { group: group.id.clone() },
        i32::try_from(left_ms).unwrap_or(0),
    );
    true
}

/// Applies a task's result, which is `None` if it failed. Members that joined since wait for the next task.
pub(crate) fn solved<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    solution: Option<Solution>,
) {
    if group.live.asked != Some(epoch) {
        // The result belongs to an earlier group with the same ID.
        return;
    }
    group.live.asked = None;
    let is_done = match P::solved(ctx, group, solution) {
        Solved::Assignment(assignment) => {
            let bytes = size::target_assignment(assignment.values());
            if ctx.charges.admit_assignment(&group.id, bytes).is_err() {
                return postpone(ctx, group);
            }
            take(ctx, group, epoch, &assignment)
        }
        Solved::Before => true,
        Solved::NotNow => {
            return give_up(ctx, group, &ErrorCode::CoordinatorNotAvailable.into());
        }
        Solved::Failed => false,
    };
    group.live.renamed.clear();
    if !is_done {
        let message = format!("Failed to compute a new target assignment for epoch {epoch}");
        error!("[GroupId {}] {message}", group.id);
        return give_up(ctx, group, &Refusal::new(ErrorCode::UnknownServerError, message));
    }
    ask(ctx, group);
    for (member_id, waiting) in std::mem::take(&mut group.live.waiting) {
        // If no task is running, the next assignment is delayed, so respond with the current one.
        if waiting.epoch <= group.epochs.assignment || group.live.asked.is_none() {
            answer(ctx, group, &member_id, &waiting);
        } else {
            group.live.waiting.insert(member_id, waiting);
        }
    }
}

/// Keeps the previous assignment because the new one exceeds the memory limit. Heartbeats still succeed.
fn postpone<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    group.live.renamed.clear();
    ctx.set_timer(TimerKey::Assignment { group: group.id.clone() }, ASSIGNMENT_RETRY_MS);
    for (member_id, waiting) in std::mem::take(&mut group.live.waiting) {
        answer(ctx, group, &member_id, &waiting);
    }
}

/// Writes the changed target assignments. Returns `false` if one does not fit into a record.
fn take<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    assignment: &Assignment<P::Place>,
) -> bool {
    let targets = assignment.iter().map(|(member_id, target)| {
        (group.live.renamed.get(member_id).unwrap_or(member_id), target)
    });
    // An unknown member was replaced twice during the task, or belongs to an earlier group with the same ID.
    let is_for_others =
        targets.clone().any(|(member_id, _)| !group.members.contains_key(member_id));
    let changed = targets.filter(|(member_id, target)| {
        group.members.contains_key(*member_id) && group.target(member_id) != **target
    });
    let records = changed.map(|(id, target)| P::target_record(&group.id, id, target));
    let records: Vec<Record> = records.collect();
    let size_max = ctx.config.record_bytes_max / PROGRESS_TO_TARGET_MAX;
    if records.iter().any(|record| record.batch_size() > size_max) {
        return false;
    }
    for record in records {
        group.write(ctx, record);
    }
    let record = P::assignment_record(&group.id, epoch, ctx.now.wall_ms);
    group.write(ctx, record);
    if is_for_others && !group.epochs.lacks_assignment() {
        // Bump the epoch to reassign their partitions to the current members.
        P::shrink(ctx, group);
    }
    true
}

/// Fails all pending requests. The clients retry.
pub(crate) fn give_up<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    refusal: &Refusal,
) {
    for (member_id, waiting) in &std::mem::take(&mut group.live.waiting) {
        P::refuse(ctx, member_id, waiting, refusal);
    }
}

/// Responds to a request immediately, or after the running background task if there is one.
pub(crate) fn answer_in_time<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    waiting: Waiting<P>,
) {
    ask(ctx, group);
    if group.live.asked.is_none() {
        return answer(ctx, group, member_id, &waiting);
    }
    if let Some(older) = group.live.waiting.insert(member_id.clone(), waiting) {
        // A member has one heartbeat in flight, so the client has abandoned the older one.
        P::refuse(ctx, member_id, &older, &ErrorCode::CoordinatorLoadInProgress.into());
    }
}

/// Advances the member's reconciliation by one step, if possible, and responds to its request.
fn answer<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    waiting: &Waiting<P>,
) {
    if !group.members.contains_key(member_id) {
        let refusal = Refusal::unknown_member(member_id, &group.id);
        return P::refuse(ctx, member_id, waiting, &refusal);
    }
    let has_changed = lead_on(ctx, group, member_id, waiting.owned.as_ref()) == Some(true);
    P::answer(ctx, group, member_id, waiting, has_changed);
}

/// Runs one reconciliation step. Returns whether the assigned partitions changed, or `None` if there is no step.
fn lead_on<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    owned: Option<&Parts<P::Place>>,
) -> Option<bool> {
    let member = group.members.get(member_id)?;
    let is_free = |place: &P::Place, part| P::is_free(group, member_id, place, part);
    let (epoch, target) = (group.epochs.assignment, group.target(member_id));
    let next = member.progress.next(epoch, &target, owned, is_free)?;
    let key = TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() };
    if next.step != Step::Revoking || member.speaks_classic() {
        // Classic members have a timer for each JoinGroup and SyncGroup instead.
        ctx.timers.cancel(&key);
    } else if member.progress.step != Step::Revoking || next.epochs != member.progress.epochs {
        ctx.set_timer(key, P::rebalance_timeout_ms(&member.said));
    }
    let has_changed = progress::parts(&next.assigned) != progress::parts(&member.progress.assigned);
    let record = P::progress_record(&group.id, member_id, &next);
    group.write(ctx, record);
    Some(has_changed)
}
