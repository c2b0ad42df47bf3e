//! The join phase of a classic rebalance, up to the new generation.
//!
//! A new group waits `group.initial.rebalance.delay.ms` for more members. An existing group waits until all members
//! rejoin, for at most the largest rebalance timeout. Missing dynamic members are then removed, while static members
//! stay until their session expires. The generation is bumped, and all members wait for the leader's assignment.

use bytes::Bytes;
use protocol_codec::messages::join_group;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::info;

use super::group::{ClassicGroup, JoinPhase};
use super::member::ClassicMember;
use super::state::GroupState;
use crate::group::context::Context;
use crate::group::timer::TimerKey;

/// Handles a membership change: starts a rebalance, or completes the join phase if all members have joined.
pub(crate) fn prepare_or_complete(ctx: &mut Context<'_>, group: &mut ClassicGroup, reason: &str) {
    if group.state.can_rebalance() {
        prepare(ctx, group, reason);
    } else {
        maybe_complete(ctx, group);
    }
}

/// Starts a rebalance, in which all members must rejoin.
pub(crate) fn prepare(ctx: &mut Context<'_>, group: &mut ClassicGroup, reason: &str) {
    if group.is_in(GroupState::CompletingRebalance) {
        // The current generation will never get an assignment.
        cancel_syncs(ctx, group, ErrorCode::RebalanceInProgress);
    }
    group.pending_sync.clear();
    ctx.timers.cancel(&TimerKey::Sync { group: group.id.clone() });

    let is_initial = group.is_in(GroupState::Empty);
    info!(
        "Preparing to rebalance group {} in state {} with old generation {} (reason: {reason})",
        group.id, group.state, group.generation
    );
    group.rebalances.record(reason);
    group.transition_to(GroupState::PreparingRebalance, ctx.now);
    if is_initial {
        let delay_ms = ctx.config.initial_rebalance_delay_ms;
        let remaining_ms = group.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
        group.join_phase = JoinPhase::Initial { delay_ms, remaining_ms };
        ctx.set_timer(TimerKey::Join { group: group.id.clone() }, delay_ms);
    } else if group.has_all_members_joined() {
        complete(ctx, group);
    } else {
        wait_for_members(ctx, group);
    }
}

/// Ends the join phase if all members have joined, except during a new group's initial delay.
pub(crate) fn maybe_complete(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    let is_rejoin = group.previous_state != GroupState::Empty;
    if group.is_in(GroupState::PreparingRebalance) && is_rejoin && group.has_all_members_joined() {
        complete(ctx, group);
    }
}

/// Extends the initial delay or ends the join phase.
pub(crate) fn on_join_timer(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    if !group.is_in(GroupState::PreparingRebalance) {
        return;
    }
    match group.join_phase {
        JoinPhase::Initial { delay_ms, remaining_ms }
            if group.new_member_added && remaining_ms != 0 =>
        {
            group.new_member_added = false;
            let next_delay_ms = ctx.config.initial_rebalance_delay_ms.min(remaining_ms);
            let remaining_ms = (remaining_ms - delay_ms).max(0);
            group.join_phase = JoinPhase::Initial { delay_ms: next_delay_ms, remaining_ms };
            ctx.set_timer(TimerKey::Join { group: group.id.clone() }, next_delay_ms);
        }
        JoinPhase::Initial { .. } | JoinPhase::Rejoin => complete(ctx, group),
    }
}

/// Ends the join phase and starts the next generation.
pub(crate) fn complete(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    assert!(group.is_in(GroupState::PreparingRebalance));
    ctx.timers.cancel(&TimerKey::Join { group: group.id.clone() });
    drop_missing_members(ctx, group);

    if !group.elect_joined_leader() && !group.members.is_empty() {
        // Only static members remain and none has rejoined. Wait until they do or their sessions expire.
        info!("Group {} could not complete rebalance because no members rejoined", group.id);
        wait_for_members(ctx, group);
        return;
    }
    group.new_member_added = false;
    group.start_next_generation(ctx.now);
    if group.is_in(GroupState::Empty) {
        info!("Group {} with generation {} is now empty", group.id, group.generation);
        group.rebalances.record_empty();
        ctx.out.records.push(group.current_record());
    } else {
        send_join_responses(ctx, group);
    }
}

fn wait_for_members(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    group.join_phase = JoinPhase::Rejoin;
    let timeout_ms = group.rebalance_timeout_ms();
    ctx.set_timer(TimerKey::Join { group: group.id.clone() }, timeout_ms);
}

fn drop_missing_members(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    let is_missing = |m: &&ClassicMember| m.awaiting_join.is_none() && m.instance_id.is_none();
    let missing: Vec<StrBytes> =
        group.members.values().filter(is_missing).map(|m| m.id.clone()).collect();
    if !missing.is_empty() {
        let count = missing.len();
        group.rebalances.record_departure(true);
        info!("Group {} removed {count} dynamic members who have not rejoined", group.id);
    }
    for member_id in missing {
        if let Some(member) = group.remove(&member_id) {
            member.on_removed(ctx, &group.id);
        }
    }
}

/// Completes the pending JoinGroup requests and starts the sync timer.
fn send_join_responses(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    info!(
        "Stabilized group {} generation {} with {} members",
        group.id,
        group.generation,
        group.members.len()
    );
    let mut members_for_leader = Some(group.members_for_leader());
    let member_ids: Vec<StrBytes> = group.members.keys().cloned().collect();
    for member_id in member_ids {
        let is_leader = group.is_leader(&member_id);
        let response = join_group::Response {
            members: members_for_leader.take_if(|_| is_leader).unwrap_or_default(),
            ..current_generation(group, &member_id)
        };
        let Some(member) = group.members.get_mut(&member_id) else { continue };
        member.is_new = false;
        if let Some(token) = member.awaiting_join.take() {
            ctx.reply_join(token, response);
        }
        member.renew_session(ctx, &group.id);
        group.pending_sync.insert(member_id);
    }
    let timeout_ms = group.rebalance_timeout_ms();
    ctx.set_timer(TimerKey::Sync { group: group.id.clone() }, timeout_ms);
}

/// Builds a follower's successful JoinGroup response for the current generation.
pub(crate) fn current_generation(
    group: &ClassicGroup,
    member_id: &StrBytes,
) -> join_group::Response {
    join_group::Response {
        generation_id: group.generation,
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol.clone(),
        leader: group.leader.clone().unwrap_or_default(),
        member_id: member_id.clone(),
        ..Default::default()
    }
}

/// Clears the assignments and fails all pending SyncGroup requests.
pub(crate) fn cancel_syncs(ctx: &mut Context<'_>, group: &mut ClassicGroup, error: ErrorCode) {
    for member in group.members.values_mut() {
        member.assignment = Bytes::new();
        if let Some(token) = member.awaiting_sync.take() {
            ctx.reply_sync_error(token, error);
            member.renew_session(ctx, &group.id);
        }
    }
}
