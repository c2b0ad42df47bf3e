//! Heartbeat: the member lives, and learns whether it has to join again: at once, or as soon as it has to.

use protocol_codec::messages::heartbeat;
use protocol_codec::{ErrorCode, StrBytes};

use super::group::ClassicGroup;
use super::state::GroupState;
use super::static_members;
use crate::group::context::Context;
use crate::group::event::Token;

/// The error to answer with; [`ErrorCode::None`] if all is well.
pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    request: &heartbeat::Request,
) -> ErrorCode {
    let member = static_members::validate(group, &request.member_id, &request.group_instance_id);
    let member = match member {
        Ok(member) => member,
        Err(error) => return error,
    };
    if request.generation_id != group.generation {
        return ErrorCode::IllegalGeneration;
    }
    ctx.renew_session(&group.id, member);
    match group.state {
        GroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
        // A member may beat before its SyncGroup is answered: it lives all the same.
        GroupState::CompletingRebalance | GroupState::Stable => ErrorCode::None,
        GroupState::Empty | GroupState::Dead => ErrorCode::UnknownMemberId,
    }
}

/// Keeps the answer to a heartbeat for when the member has to join again. One that waits for another answer has it
/// at once.
pub(crate) fn await_news(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    member_id: &StrBytes,
    token: Token,
) {
    let is_stable = group.is_in(GroupState::Stable);
    let Some(member) = group.members.get_mut(member_id).filter(|_| is_stable) else {
        return ctx.reply_heartbeat(token, ErrorCode::None);
    };
    if let Some(older) = member.awaiting_news.replace(token) {
        ctx.reply_heartbeat(older, ErrorCode::None);
    }
}

/// All members whose heartbeats wait have to join again.
pub(crate) fn tell_all(ctx: &mut Context<'_>, group: &mut ClassicGroup) {
    for member in group.members.values_mut() {
        if let Some(token) = member.awaiting_news.take() {
            ctx.reply_heartbeat(token, ErrorCode::RebalanceInProgress);
        }
    }
}
