//! SyncGroup: the leader supplies the assignment, and the followers wait for their part.
//!
//! The generation's record is written when the leader syncs. All responses wait until it is durable, so no member uses
//! an assignment that a failover could undo.

use std::collections::HashMap;

use bytes::Bytes;
use protocol_codec::coordinator_records::consumer_offsets::GroupMetadataValue;
use protocol_codec::messages::sync_group;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::warn;

use super::group::ClassicGroup;
use super::rebalance::{cancel_syncs, prepare_or_complete};
use super::state::GroupState;
use super::static_members;
use crate::group::context::Context;
use crate::group::event::{GroupResponse, Token};
use crate::group::metrics::GroupEvent;
use crate::group::record::GroupRecord;
use crate::group::size;
use crate::group::timer::TimerKey;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_bytes;

pub(crate) fn sync(
    ctx: &mut Context<'_>,
    group: &mut ClassicGroup,
    token: Token,
    request: &sync_group::Request,
) {
    if let Err(error) = validate(group, request) {
        return ctx.reply_sync_error(token, error);
    }
    match group.state {
        GroupState::PreparingRebalance => {
            ctx.reply_sync_error(token, ErrorCode::RebalanceInProgress);
        }
        GroupState::CompletingRebalance => {
            mark_synced(ctx, group, &request.member_id);
            let Some(member) = group.members.get_mut(&request.member_id) else { return };
            if let Some(old) = member.awaiting_sync.replace(token) {
                ctx.reply_sync_error(old, ErrorCode::RebalanceInProgress);
            }
            if group.is_leader(&request.member_id) {
                assign(ctx, group, request);
            }
        }
        GroupState::Stable => {
            mark_synced(ctx, group, &request.member_id);
            let member = group.members.get(&request.member_id);
            let assignment = member.map(|m| m.assignment.clone()).unwrap_or_default();
            reply_assignment(ctx, token, group, assignment);
        }
        GroupState::Empty | GroupState::Dead => {
            ctx.reply_sync_error(token, ErrorCode::UnknownMemberId);
        }
    }
}

fn validate(group: &ClassicGroup, request: &sync_group::Request) -> Result<(), ErrorCode> {
    static_members::validate(group, &request.member_id, &request.group_instance_id)?;
    if request.generation_id != group.generation {
        return Err(ErrorCode::IllegalGeneration);
    }
    // Versions before 5 do not send these fields.
    let contradicts = |theirs: &Option<StrBytes>, ours: &Option<StrBytes>| {
        theirs.is_some() && ours.is_some() && theirs != ours
    };
    if contradicts(&request.protocol_type, &group.protocol_type)
        || contradicts(&request.protocol_name, &group.protocol)
    {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    Ok(())
}

fn mark_synced(ctx: &mut Context<'_>, group: &mut ClassicGroup, member_id: &StrBytes) {
    group.pending_sync.remove(member_id);
    if group.pending_sync.is_empty() {
        ctx.timers.cancel(&TimerKey::Sync { group: group.id.clone() });
    }
}

/// Writes the leader's assignment and completes the pending SyncGroup requests. Omitted members get an empty one.
fn assign(ctx: &mut Context<'_>, group: &mut ClassicGroup, request: &sync_group::Request) {
    let assignments: HashMap<&StrBytes, &Bytes> =
        request.assignments.iter().map(|a| (&a.member_id, &a.assignment)).collect();
    let value = GroupMetadataValue {
        current_state_timestamp: ctx.now.wall_ms,
        ..group.to_record(|m| assignments.get(&m.id).map(|b| owned_bytes(b)).unwrap_or_default())
    };
    let record = GroupRecord::group(&group.id, Some(value.clone()));
    if !ctx.record_fits(&record) {
        warn!(
            "The assignment of group {} needs a record of {} bytes, but the limit is {}. Raise \
             max.message.bytes on the topic __consumer_offsets",
            group.id,
            record.batch_size(),
            ctx.config.record_bytes_max
        );
        cancel_syncs(ctx, group, ErrorCode::UnknownServerError);
        return prepare_or_complete(ctx, group, "the assignment does not fit into a record");
    }
    let bytes = size::classic_assignment(value.members.iter().map(|member| &member.assignment));
    if ctx.charges.admit_assignment(&group.id, bytes).is_err() {
        cancel_syncs(ctx, group, ErrorCode::GroupMaxSizeReached);
        return prepare_or_complete(ctx, group, "the assignment exceeds barnabas.state.max.bytes");
    }
    for assigned in value.members {
        let Some(member) = group.members.get_mut(&assigned.member_id) else { continue };
        if let Some(token) = member.awaiting_sync.take() {
            let member_id = member.id.clone();
            let session_timeout_ms = member.session_timeout_ms;
            reply_assignment(ctx, token, group, assigned.assignment);
            ctx.set_session(&group.id, &member_id, session_timeout_ms);
        }
    }
    // Replaying the record at the end of this event sets the assignments and makes the group stable.
    ctx.out.records.push(record);
    ctx.count(GroupEvent::ClassicRebalance, 1);
}

/// Completes a SyncGroup with the member's assignment.
fn reply_assignment(ctx: &mut Context<'_>, token: Token, group: &ClassicGroup, assignment: Bytes) {
    let response = sync_group::Response {
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol.clone(),
        assignment,
        ..Default::default()
    };
    ctx.out.reply(token, GroupResponse::Sync(response));
}
