//! Static membership (KIP-345): `group.instance.id` identifies a member across member IDs.
//!
//! A static member that rejoins without a member ID replaces its old entry, and the old ID is fenced. A stable group
//! does not rebalance unless its protocol or the member's topics change. Kafka ignores the topics (KAFKA-12759). The new
//! ID is written first, or a failover would restore the old one.

use std::collections::BTreeSet;

use protocol_codec::messages::join_group;
use protocol_codec::{ErrorCode, StrBytes};

use super::group::ClassicGroup;
use super::member::{ClassicMember, client_reason};
use super::rebalance::{current_generation, maybe_complete, prepare, prepare_or_complete};
use super::state::GroupState;
use crate::group::context::Context;
use crate::group::event::{JoinRequest, Token};
use crate::group::subscription;

/// The first JoinGroup version with `skip_assignment` (KIP-814).
const VERSION_SKIP_ASSIGNMENT: i16 = 9;

/// Looks up the member of a request. Fails with `FENCED_INSTANCE_ID` if it has been replaced.
pub(crate) fn validate<'g>(
    group: &'g ClassicGroup,
    member_id: &str,
    instance_id: &Option<StrBytes>,
) -> Result<&'g ClassicMember, ErrorCode> {
    if let Some(instance_id) = instance_id {
        match group.static_members.get(instance_id) {
            None => return Err(ErrorCode::UnknownMemberId),
            Some(id) if &**id != member_id => return Err(ErrorCode::FencedInstanceId),
            Some(_) => {}
        }
    }
    group.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)
}

/// Replaces a static member that rejoined without a member ID.
pub(crate) fn replace(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    join: &JoinRequest,
    old_id: &StrBytes,
    new_id: StrBytes,
) {
    let request = &join.request;
    let old_leader = group.leader.clone();
    let Some(mut member) = group.members.remove(old_id) else {
        return ctx.reply_join_error(token, &new_id, ErrorCode::UnknownMemberId);
    };
    let was_pending_sync = group.pending_sync.remove(old_id);
    fence(ctx, &group.id, &mut member);
    member.id = new_id.clone();
    member.is_new = false;
    let old_topics = topics(group, &member);
    member.update(request);
    let keeps_topics = old_topics.zip(topics(group, &member)).is_none_or(|(old, new)| old == new);
    ctx.set_session(&group.id, &new_id, member.session_timeout_ms);
    if group.is_leader(old_id) {
        group.leader = Some(new_id.clone());
    }
    if let Some(instance_id) = &member.instance_id {
        group.static_members.insert(instance_id.clone(), new_id.clone());
    }
    group.members.insert(new_id.clone(), member);

    match group.state {
        GroupState::Stable
            if keeps_topics
                && group.select_protocol() == group.protocol
                && ctx.record_fits(&group.current_record()) =>
        {
            if was_pending_sync {
                group.pending_sync.insert(new_id.clone());
            }
            ctx.out.records.push(group.current_record());
            reply_without_rebalance(ctx, group, token, join.version, &new_id, old_leader);
        }
        GroupState::Stable => {
            await_join(group, &new_id, token);
            let reason = format!(
                "static member {new_id} rejoined with other topics or protocols ({})",
                client_reason(request.reason.as_deref())
            );
            prepare_or_complete(ctx, group, &reason);
        }
        GroupState::CompletingRebalance => {
            // The leader may already have assigned partitions to the old ID, leaving the new ID with none.
            await_join(group, &new_id, token);
            let reason = format!(
                "static member {new_id} rejoined ({})",
                client_reason(request.reason.as_deref())
            );
            prepare(ctx, group, &reason);
        }
        GroupState::PreparingRebalance => {
            await_join(group, &new_id, token);
            maybe_complete(ctx, group);
        }
        GroupState::Empty | GroupState::Dead => {
            unreachable!("a group with a static member is not empty")
        }
    }
}

/// Returns a consumer's topics, or `None` if they are unknown. The rest of its metadata, such as the owned partitions,
/// changes with every restart.
fn topics(group: &ClassicGroup, member: &ClassicMember) -> Option<BTreeSet<StrBytes>> {
    let protocol = group.protocol.as_ref().filter(|_| group.uses_consumer_protocol())?;
    subscription::topics_of(std::iter::once(member.metadata(protocol)))
}

/// Cancels the old ID's session and fails its pending requests with `FENCED_INSTANCE_ID`.
fn fence(ctx: &mut Context<'_>, group_id: &StrBytes, member: &mut ClassicMember) {
    ctx.cancel_session(group_id, &member.id);
    if let Some(token) = member.awaiting_join.take() {
        ctx.reply_join_error(token, &member.id, ErrorCode::FencedInstanceId);
    }
    if let Some(token) = member.awaiting_sync.take() {
        ctx.reply_sync_error(token, ErrorCode::FencedInstanceId);
    }
}

fn await_join(group: &mut ClassicGroup, member_id: &StrBytes, token: Token) {
    if let Some(member) = group.members.get_mut(member_id) {
        member.awaiting_join = Some(token);
    }
}

/// Replies with the current generation, so that the member keeps its assignment. Before version 9 the response names
/// the old leader ID, so that a rejoining leader does not compute an unused assignment.
fn reply_without_rebalance(
    ctx: &mut Context<'_>,
    group: &ClassicGroup,
    token: Token,
    version: i16,
    member_id: &StrBytes,
    old_leader: Option<StrBytes>,
) {
    let present = current_generation(group, member_id);
    let response = if version >= VERSION_SKIP_ASSIGNMENT {
        let is_leader = group.is_leader(member_id);
        let members = if is_leader { group.members_for_leader() } else { Vec::new() };
        join_group::Response { members, skip_assignment: is_leader, ..present }
    } else {
        join_group::Response { leader: old_leader.unwrap_or_default(), ..present }
    };
    ctx.reply_join(token, response);
}
