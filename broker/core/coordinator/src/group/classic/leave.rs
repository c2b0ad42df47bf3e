//! LeaveGroup: removes members by member ID or, for admin clients, by instance ID.

use protocol_codec::messages::leave_group::{MemberIdentity, MemberResponse, Request};
use protocol_codec::{ErrorCode, StrBytes};
use tracing::debug;

use super::group::ClassicGroup;
use super::member::client_reason;
use super::rebalance::{maybe_complete, prepare_or_complete};
use super::state::GroupState;
use super::static_members;
use crate::group::context::Context;

/// Removes the members and returns one result for each, in request order.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    request: &Request,
) -> Vec<MemberResponse> {
    let mut responses = Vec::with_capacity(request.members.len());
    for identity in &request.members {
        let error = leave_member(ctx, group, identity).err().unwrap_or(ErrorCode::None);
        responses.push(member_response(identity, error));
    }
    let mut results = request.members.iter().zip(&responses);
    if let Some((left, _)) = results.find(|(_, r)| r.error_code == i16::from(ErrorCode::None)) {
        group.rebalances.record_departure(false);
        match group.state {
            GroupState::Stable | GroupState::CompletingRebalance => {
                prepare_or_complete(ctx, group, &leave_reason(left));
            }
            GroupState::PreparingRebalance => {
                group.rebalances.record(&leave_reason(left));
                maybe_complete(ctx, group);
            }
            GroupState::Empty | GroupState::Dead => {}
        }
    }
    responses
}

/// Returns the reason of the rebalance that follows when a member leaves.
pub(crate) fn leave_reason(identity: &MemberIdentity) -> String {
    let name = identity.group_instance_id.as_ref().unwrap_or(&identity.member_id);
    format!("member {name} left ({})", client_reason(identity.reason.as_deref()))
}

pub(crate) fn member_response(identity: &MemberIdentity, error: ErrorCode) -> MemberResponse {
    MemberResponse {
        member_id: identity.member_id.clone(),
        group_instance_id: identity.group_instance_id.clone(),
        error_code: error.into(),
    }
}

fn leave_member(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    identity: &MemberIdentity,
) -> Result<(), ErrorCode> {
    let member_id = if identity.member_id.is_empty() {
        let instance_id = identity.group_instance_id.as_ref();
        let known = instance_id.and_then(|id| group.static_members.get(id));
        known.cloned().ok_or(ErrorCode::UnknownMemberId)?
    } else if group.pending_join.contains(&identity.member_id) {
        identity.member_id.clone()
    } else {
        let id = &identity.member_id;
        static_members::validate(group, id, &identity.group_instance_id)?.id.clone()
    };
    debug!(group = %group.id, member = %member_id, reason = ?identity.reason, "Member is leaving the group");
    remove(ctx, group, &member_id);
    Ok(())
}

fn remove(ctx: &mut Context<'_>, group: &mut ClassicGroup, member_id: &StrBytes) {
    match group.remove(member_id) {
        Some(member) => member.on_removed(ctx, &group.id),
        // A pending member has only a session timer.
        None => ctx.cancel_session(&group.id, member_id),
    }
}
