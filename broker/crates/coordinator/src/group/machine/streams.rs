//! Routes heartbeats to streams groups and rejects classic members.

use protocol_codec::messages::join_group;
use protocol_codec::{ErrorCode, StrBytes};

use super::Machine;
use crate::group::event::{Answer, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::modern::epochs::JOINS;
use crate::group::streams::assigning::refuse;
use crate::group::streams::heartbeat::{Beat, heartbeat, leave};
use crate::group::streams::record::tombstones;
use crate::runtime::StateMachine;

impl Machine {
    /// Handles StreamsGroupHeartbeat. Its records are replayed as they are written.
    pub(super) fn streams_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &Beat,
    ) {
        let (group_id, member_epoch) = (&beat.request.group_id, beat.request.member_epoch);
        let taken = self.beat(now, out, (group_id, member_epoch), |ctx, group| {
            if member_epoch >= JOINS {
                return heartbeat(ctx, group, token, beat);
            }
            let answer = leave(ctx, group, beat)?;
            ctx.out.reply(token, Answer::StreamsHeartbeat(Box::new(answer)));
            Ok(())
        });
        if let Err(refusal) = taken {
            refuse(&mut context!(self, now, out), token, &refusal);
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
