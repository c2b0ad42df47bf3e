//! Heartbeat: renews the member's session and reports whether it has to rejoin.

use protocol_codec::ErrorCode;
use protocol_codec::messages::heartbeat;

use super::group::ClassicGroup;
use super::state::GroupState;
use super::static_members;
use crate::group::context::Context;

/// Handles a heartbeat and returns the response's error code.
pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &ClassicGroup,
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
    member.renew_session(ctx, &group.id);
    match group.state {
        GroupState::PreparingRebalance => ErrorCode::RebalanceInProgress,
        // A heartbeat may arrive while the member's SyncGroup is still pending.
        GroupState::CompletingRebalance | GroupState::Stable => ErrorCode::None,
        GroupState::Empty | GroupState::Dead => ErrorCode::UnknownMemberId,
    }
}
