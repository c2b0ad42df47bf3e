//! Who gets what: the assignor is asked whenever the group's epoch has risen, one question at a time. What comes
//! meanwhile is in the next one, so a thousand members that join at once cost a few assignments.
//!
//! A heartbeat that finds the assignment outdated waits for the new one, which takes milliseconds: its answer then
//! has what the member gets, and not the news that there will be some.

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

/// How much larger the record of what a member has can be than that of what it is to get.
const PROGRESS_TO_TARGET_MAX: usize = 4;

/// The backoff before an assignment that exceeded the memory limit is computed again without a heartbeat.
const ASSIGNMENT_RETRY_MS: i32 = 5_000;

/// Has somebody work on the assignment, if it is outdated and nobody does.
pub(crate) fn ask<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    if group.live.asked.is_some() {
        return;
    }
    let question = match P::question_before(ctx, group) {
        Some(question) => question,
        None if !group.epochs.lacks_assignment() => return,
        None if group.members.is_empty() => {
            // Nothing to ask. From this time on the offsets of the group grow old.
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

/// Whether the group is to keep its assignment for longer. Its time comes by a timer.
fn is_too_soon<P: Protocol>(ctx: &mut Context<'_>, group: &ModernGroup<P>) -> bool {
    let interval_ms = assignment_interval_ms::<P>(ctx, &group.id);
    let age_ms = ctx.now.wall_ms.saturating_sub(group.epochs.assigned_at_ms);
    // Nobody waits for longer because a clock was set back.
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

/// Somebody has answered, or failed. Members that have come since get theirs with the next answer.
pub(crate) fn solved<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    solution: Option<Solution>,
) {
    if group.live.asked != Some(epoch) {
        // Of a group that had the same id before.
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
        // Without an answer to wait for there is none: the group keeps its assignment for a while.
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

/// Writes down who is to get what, as far as that has changed; false if it does not fit into records.
fn take<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    epoch: i32,
    assignment: &Assignment<P::Place>,
) -> bool {
    let targets = assignment.iter().map(|(member_id, target)| {
        (group.live.renamed.get(member_id).unwrap_or(member_id), target)
    });
    // One who is no member has come back twice since, or was in a group that had the same id before.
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
        // What they would have got goes to those who are here.
        P::shrink(ctx, group);
    }
    true
}

/// Who waits is told why, and asks again.
pub(crate) fn give_up<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    refusal: &Refusal,
) {
    for (member_id, waiting) in &std::mem::take(&mut group.live.waiting) {
        P::refuse(ctx, member_id, waiting, refusal);
    }
}

/// Answers a request, at once if the assignment is that of the group as it is now.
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
        // Nobody listens there any more: a member has one heartbeat at a time.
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

/// Takes a member one step further, if there is one; whether it is told to have other things than before.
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
        // Who speaks the classic protocol has a time for each of its steps instead.
        ctx.timers.cancel(&key);
    } else if member.progress.step != Step::Revoking || next.epochs != member.progress.epochs {
        ctx.set_timer(key, P::rebalance_timeout_ms(&member.said));
    }
    let has_changed = progress::parts(&next.assigned) != progress::parts(&member.progress.assigned);
    let record = P::progress_record(&group.id, member_id, &next);
    group.write(ctx, record);
    Some(has_changed)
}
