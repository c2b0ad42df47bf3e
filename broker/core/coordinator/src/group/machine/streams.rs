//! Routes heartbeats to streams groups and rejects classic members.

use protocol_codec::messages::join_group;
use protocol_codec::{ErrorCode, StrBytes};

use super::GroupMachine;
use crate::group::event::{GroupResponse, Now, Outcome, StreamsHeartbeat, Token};
use crate::group::kind::Group;
use crate::group::modern::epochs::JOIN_EPOCH;
use crate::group::streams::assigning::reject;
use crate::group::streams::heartbeat::{heartbeat, leave};
use crate::group::streams::record::tombstones;
use crate::runtime::StateMachine;

impl GroupMachine {
    /// Handles StreamsGroupHeartbeat. Its records are replayed as they are written.
    pub(super) fn streams_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &StreamsHeartbeat,
    ) {
        let group_id = &beat.request.group_id;
        let member_epoch = beat.request.member_epoch;
        let result = self.with_heartbeat_group(now, out, (group_id, member_epoch), |ctx, group| {
            if member_epoch >= JOIN_EPOCH {
                return heartbeat(ctx, group, token, beat);
            }
            let response = leave(ctx, group, beat)?;
            ctx.out.reply(token, GroupResponse::StreamsHeartbeat(Box::new(response)));
            Ok(())
        });
        if let Err(error) = result {
            reject(&mut context!(self, now, out), token, &error);
        }
    }

    /// Rejects JoinGroup for a streams group. Returns `false` if there is none, or if it was empty and has been
    /// deleted.
    pub(super) fn join_streams(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        request: &join_group::Request,
    ) -> bool {
        let Some(Group::Streams(group)) = self.groups.get(&request.group_id) else { return false };
        if !group.members.is_empty() {
            let error = ErrorCode::InconsistentGroupProtocol;
            context!(self, now, out).reply_join_error(token, &StrBytes::default(), error);
            return true;
        }
        for record in tombstones(group) {
            self.replay(&record);
            out.records.push(record);
        }
        false
    }
}
