//! Routes the classic protocol's requests: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use protocol_codec::coordinator_records::consumer_offsets::GroupMetadataValue;
use protocol_codec::messages::{heartbeat, join_group, leave_group, sync_group};
use protocol_codec::{ErrorCode, StrBytes};

use super::GroupMachine;
use crate::group::classic::{heartbeat as beat, join, leave, sync};
use crate::group::event::{GroupResponse, JoinRequest, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::record::{GroupRecord, STRING_BYTES_MAX};
use crate::group::{GroupConfig, consumer, measure, size};
use crate::runtime::StateMachine;
use crate::runtime::machine::MachineRecord as _;

impl GroupMachine {
    pub(super) fn join(&mut self, now: Now, token: Token, join: &JoinRequest) -> Outcome {
        let mut out = Outcome::default();
        let request = &join.request;
        if let Err(error) = check_join(&self.config, now, join).and_then(|()| self.admit_join(join))
        {
            let member_id = request.member_id.clone();
            let response =
                join_group::Response { error_code: error.into(), member_id, ..Default::default() };
            out.reply(token, GroupResponse::Join(Box::new(response)));
            return out;
        }
        if self.join_consumers(now, &mut out, token, join)
            || self.join_streams(now, &mut out, token, request)
        {
            let replayed = out.records.len();
            return self.finish(now, out, replayed);
        }
        if request.member_id.is_empty() && !self.groups.contains_key(&request.group_id) {
            let record = new_group(&request.group_id, now);
            self.replay(&record);
            out.records.push(record);
        }
        let replayed = out.records.len();
        let mut ctx = context!(self, now, &mut out);
        match self.groups.get_mut(&request.group_id) {
            Some(Group::Classic(group)) => join::join(&mut ctx, group, token, join),
            Some(_) => ctx.reply_join_error(
                token,
                &StrBytes::default(),
                ErrorCode::InconsistentGroupProtocol,
            ),
            None => ctx.reply_join_error(token, &request.member_id, ErrorCode::UnknownMemberId),
        }
        self.finish(now, out, replayed)
    }

    /// Reserves memory for a member of a classic group, before the request can create that group.
    fn admit_join(&mut self, join: &JoinRequest) -> Result<(), ErrorCode> {
        let request = &join.request;
        let group = match self.groups.get(&request.group_id) {
            Some(Group::Classic(group)) => Some(group),
            // A consumer group admits its own members, and the other types reject the request.
            Some(group) if !group.is_idle() => return Ok(()),
            // A request that fails must not replace the empty group, which holds the start of the offset retention.
            Some(_) if !request.member_id.is_empty() => return Err(ErrorCode::UnknownMemberId),
            Some(_) | None => None,
        };
        let lacks_protocol = request.protocol_type.is_empty() || request.protocols.is_empty();
        if group.is_none() && request.member_id.is_empty() && lacks_protocol {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let mut growth = measure::join_growth(group, join);
        if request.member_id.is_empty() && !self.groups.contains_key(&request.group_id) {
            growth += size::empty_group(&request.group_id);
        }
        self.charges.admit(&request.group_id, growth).map_err(|_| ErrorCode::GroupMaxSizeReached)
    }

    pub(super) fn sync(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        request: &sync_group::Request,
    ) {
        let mut ctx = context!(self, now, out);
        match self.groups.get_mut(&request.group_id) {
            Some(Group::Classic(group)) => sync::sync(&mut ctx, group, token, request),
            Some(Group::Consumer(group)) => match consumer::classic::sync(&mut ctx, group, request)
            {
                Ok(response) => ctx.out.reply(token, GroupResponse::Sync(response)),
                Err(error) => ctx.reply_sync_error(token, error),
            },
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                ctx.reply_sync_error(token, ErrorCode::UnknownMemberId)
            }
        }
    }

    pub(super) fn heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        request: &heartbeat::Request,
    ) {
        let mut ctx = context!(self, now, out);
        let error = match self.groups.get_mut(&request.group_id) {
            Some(Group::Classic(group)) => beat::heartbeat(&mut ctx, group, request),
            Some(Group::Consumer(group)) => {
                let result = consumer::classic::heartbeat(&mut ctx, group, request);
                result.err().unwrap_or(ErrorCode::None)
            }
            Some(Group::Share(_) | Group::Streams(_)) | None => ErrorCode::UnknownMemberId,
        };
        let response = heartbeat::Response { error_code: error.into(), ..Default::default() };
        ctx.out.reply(token, GroupResponse::Heartbeat(response));
    }

    pub(super) fn leave(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        request: &leave_group::Request,
    ) {
        if let Some(members) = self.leave_consumers(now, out, request) {
            let response = leave_group::Response { members, ..Default::default() };
            return out.reply(token, GroupResponse::Leave(response));
        }
        let mut ctx = context!(self, now, out);
        let members = match self.groups.get_mut(&request.group_id).and_then(Group::classic_mut) {
            Some(group) => leave::leave(&mut ctx, group, request),
            None => {
                let unknown = |m| leave::member_response(m, ErrorCode::UnknownMemberId);
                request.members.iter().map(unknown).collect()
            }
        };
        let response = leave_group::Response { members, ..Default::default() };
        out.reply(token, GroupResponse::Leave(response));
    }
}

/// Returns the record of an empty group. The first valid JoinGroup request of a new member creates the group, even if the
/// member never completes the join. As in Kafka, the group stays on disk until a cleanup finds it empty.
fn new_group(group_id: &StrBytes, now: Now) -> GroupRecord {
    let value = GroupMetadataValue {
        protocol: None,
        leader: None,
        current_state_timestamp: now.wall_ms,
        ..GroupMetadataValue::default()
    };
    GroupRecord::group(group_id, Some(value))
}

/// Rejects a request that would not fit in the group's record.
fn check_join(config: &GroupConfig, now: Now, join: &JoinRequest) -> Result<(), ErrorCode> {
    let JoinRequest { request, client, .. } = join;
    if new_group(&request.group_id, now).batch_size() > config.record_bytes_max {
        return Err(ErrorCode::InvalidGroupId);
    }
    // A member id is made of the instance id (or the client id) and a UUID.
    const MEMBER_ID_SUFFIX_BYTES: usize = 37;
    let instance_id = request.group_instance_id.as_deref().unwrap_or_default();
    let names = request.protocols.iter().map(|p| &*p.name);
    let longest =
        names.chain([&*request.protocol_type, instance_id, &client.id]).map(str::len).max();
    let metadata_bytes: usize = request.protocols.iter().map(|p| p.metadata.len()).sum();
    let fits = longest.unwrap_or(0) + MEMBER_ID_SUFFIX_BYTES <= STRING_BYTES_MAX;
    if fits && metadata_bytes <= config.record_bytes_max {
        Ok(())
    } else {
        Err(ErrorCode::InvalidRequest)
    }
}
