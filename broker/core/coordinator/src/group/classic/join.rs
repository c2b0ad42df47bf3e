//! JoinGroup: admits new members and handles rejoining ones.
//!
//! Since version 4, a new dynamic member first gets only an ID (`MEMBER_ID_REQUIRED`), so that client retries do not
//! leave dead members behind (KIP-394).

use protocol_codec::messages::join_group;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::debug;

use super::group::ClassicGroup;
use super::member::{ClassicMember, client_reason};
use super::rebalance::{current_generation, prepare_or_complete};
use super::state::GroupState;
use super::static_members;
use crate::group::context::Context;
use crate::group::event::{ClientInfo, JoinRequest, Token};
use crate::runtime::owned::owned_str;

/// The session timeout of a new member, which cannot send heartbeats while its JoinGroup is pending. It stops retrying
/// clients from filling the group. A live client rejoins.
pub(crate) const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// Limits the protocol metadata of all members to this multiple of the maximum record size. The record stores only the
/// selected protocol, and clients usually offer one or two.
const METADATA_RECORDS_MAX: usize = 8;

/// The first version in which a new dynamic member must rejoin with its assigned ID.
pub(crate) const VERSION_MEMBER_ID_REQUIRED: i16 = 4;

/// Handles a JoinGroup. [`super::super::machine`] has already created the group if it was missing.
pub(crate) fn join(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    join: &JoinRequest,
) {
    let request = &join.request;
    if !has_capacity(ctx, group, &request.member_id) || !metadata_fits(ctx, group, request) {
        if let Some(member) = group.remove(&request.member_id) {
            member.on_removed(ctx, &group.id);
            // The current generation includes the member, so its partitions need a new owner.
            if group.state.can_rebalance() {
                let reason = format!(
                    "removing member {} because its metadata is too large",
                    request.member_id
                );
                prepare_or_complete(ctx, group, &reason);
            }
        }
        ctx.reply_join_error(token, &StrBytes::default(), ErrorCode::GroupMaxSizeReached);
    } else if !group.supports(request) {
        ctx.reply_join_error(token, &request.member_id, ErrorCode::InconsistentGroupProtocol);
    } else if request.member_id.is_empty() {
        join_new(ctx, group, token, join);
    } else {
        join_existing(ctx, group, token, join);
    }
}

/// Returns whether `group.max.size` admits the member. During the join phase only rejoined members count, so a lowered
/// limit excludes the last to arrive.
fn has_capacity(ctx: &Context<'_>, group: &ClassicGroup, member_id: &str) -> bool {
    let member = group.members.get(member_id);
    match group.state {
        GroupState::Empty | GroupState::Dead => true,
        GroupState::PreparingRebalance => {
            member.is_some_and(|m| m.awaiting_join.is_some())
                || group.awaiting_join_count() < ctx.config.max_size
        }
        GroupState::CompletingRebalance | GroupState::Stable => {
            member.is_some() || group.members.len() < ctx.config.max_size
        }
    }
}

/// Returns whether the group can hold the member's protocol metadata. The selected protocol's metadata must fit in one
/// record, and new members stay after their clients disconnect, so more would only waste memory.
fn metadata_fits(ctx: &Context<'_>, group: &ClassicGroup, request: &join_group::Request) -> bool {
    let added = request.protocols.iter().map(|p| p.name.len() + p.metadata.len()).sum::<usize>();
    let others = group.members.values().filter(|member| member.id != request.member_id);
    let existing =
        others.flat_map(|member| &member.protocols).map(|p| p.name.len() + p.metadata.len());
    added + existing.sum::<usize>() <= METADATA_RECORDS_MAX * ctx.config.record_bytes_max
}

fn join_new(ctx: &mut Context<'_>, group: &mut ClassicGroup, token: Token, join: &JoinRequest) {
    let request = &join.request;
    let prefix = request.group_instance_id.as_ref().unwrap_or(&join.client.id);
    let new_id = StrBytes::from(format!("{prefix}-{}", join.member_id_suffix));
    if let Some(instance_id) = &request.group_instance_id {
        match group.static_members.get(instance_id).cloned() {
            Some(old_id) => static_members::replace(ctx, group, token, join, &old_id, new_id),
            None => add_member(ctx, group, token, join, new_id),
        }
    } else if join.version < VERSION_MEMBER_ID_REQUIRED {
        add_member(ctx, group, token, join, new_id);
    } else {
        debug!(group = %group.id, member = %new_id, "Assigned an ID to a new member");
        ctx.set_session(&group.id, &new_id, request.session_timeout_ms);
        ctx.reply_join_error(token, &new_id, ErrorCode::MemberIdRequired);
        group.pending_join.insert(new_id);
    }
}

fn join_existing(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    join: &JoinRequest,
) {
    let request = &join.request;
    let member_id = &request.member_id;
    if request.group_instance_id.is_none() && group.pending_join.contains(member_id) {
        let member_id = owned_str(member_id);
        return add_member(ctx, group, token, join, member_id);
    }
    let member = match static_members::validate(group, member_id, &request.group_instance_id) {
        Ok(member) => member,
        Err(error) => return ctx.reply_join_error(token, member_id, error),
    };
    match group.state {
        GroupState::PreparingRebalance => rejoin(ctx, group, token, request),
        GroupState::CompletingRebalance if member.matches(request) => {
            // The member may have missed the previous JoinGroup response, so resend it.
            let is_leader = group.is_leader(member_id);
            let members = if is_leader { group.members_for_leader() } else { Vec::new() };
            let response = join_group::Response { members, ..current_generation(group, member_id) };
            ctx.reply_join(token, response);
        }
        GroupState::Stable if member.matches(request) && !group.is_leader(member_id) => {
            ctx.reply_join(token, current_generation(group, member_id));
        }
        // The metadata changed, or the leader wants a rebalance for a change that only it watches, such as a topic's
        // partition count.
        GroupState::CompletingRebalance | GroupState::Stable => rejoin(ctx, group, token, request),
        GroupState::Empty | GroupState::Dead => {
            ctx.reply_join_error(token, member_id, ErrorCode::UnknownMemberId);
        }
    }
}

/// Adds a new member, whose JoinGroup waits for the join phase to end.
pub(crate) fn add_member(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    join: &JoinRequest,
    member_id: StrBytes,
) {
    let client: ClientInfo = join.client.clone();
    let mut member = ClassicMember::from_join(member_id.clone(), client, &join.request);
    member.awaiting_join = Some(token);
    if group.is_in(GroupState::PreparingRebalance) && group.previous_state == GroupState::Empty {
        group.new_member_added = true;
    }
    group.add(member, &join.request.protocol_type);
    ctx.set_session(&group.id, &member_id, NEW_MEMBER_JOIN_TIMEOUT_MS);
    let reason = format!(
        "adding new member {member_id} ({})",
        client_reason(join.request.reason.as_deref())
    );
    prepare_or_complete(ctx, group, &reason);
}

/// Handles a rejoin, possibly with new metadata.
fn rejoin(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    request: &join_group::Request,
) {
    if let Some(member) = group.members.get_mut(&request.member_id) {
        member.update(request);
        set_awaiting_join(ctx, member, token);
    }
    let reason = format!(
        "member {} rejoined ({})",
        request.member_id,
        client_reason(request.reason.as_deref())
    );
    prepare_or_complete(ctx, group, &reason);
}

/// Stores the member's pending JoinGroup. An older one, whose connection has probably closed, gets
/// `REBALANCE_IN_PROGRESS`.
pub(crate) fn set_awaiting_join(ctx: &mut Context<'_>, member: &mut ClassicMember, token: Token) {
    if let Some(old) = member.awaiting_join.replace(token) {
        ctx.reply_join_error(old, &member.id, ErrorCode::RebalanceInProgress);
    }
}
