//! Routes requests to consumer groups, and triggers their online upgrade and downgrade.

use protocol_codec::messages::leave_group;
use protocol_codec::{ErrorCode, StrBytes};

use super::Machine;
use crate::group::classic::state::GroupState;
use crate::group::consumer::assigning::refuse;
use crate::group::consumer::classic;
use crate::group::consumer::conversion::{downgrade, is_to_go_back, send_back, upgrade};
use crate::group::consumer::heartbeat::{Beat, heartbeat, leave};
use crate::group::consumer::record::tombstones;
use crate::group::context::Context;
use crate::group::event::{Answer, Join, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::modern::assigning::give_up;
use crate::group::modern::epochs::JOINS;
use crate::group::modern::joining::identify;
use crate::group::modern::leaving::watch;
use crate::group::modern::refusal::Refusal;
use crate::group::size;
use crate::runtime::StateMachine;

impl Machine {
    /// Handles ConsumerGroupHeartbeat. Its records are replayed as they are written.
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &Beat,
    ) {
        if let Err(refusal) = self.take_beat(now, out, token, beat) {
            let mut ctx = context!(self, now, out);
            refuse(&mut ctx, token, &refusal);
        }
    }

    fn take_beat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &Beat,
    ) -> Result<(), Refusal> {
        let (group_id, member_epoch) = (&beat.request.group_id, beat.request.member_epoch);
        if member_epoch >= JOINS {
            if member_epoch == JOINS {
                self.upgrade(now, out, beat)?;
            }
            let take = |ctx: &mut Context<'_>, group: &mut _| heartbeat(ctx, group, token, beat);
            return self.beat(now, out, (group_id, member_epoch), take);
        }
        self.beat(now, out, (group_id, member_epoch), |ctx, group| {
            let response = leave(ctx, group, beat)?;
            ctx.out.reply(token, Answer::ConsumerHeartbeat(response));
            Ok(())
        })?;
        self.downgrade(now, out, group_id);
        Ok(())
    }

    /// Upgrades a non-empty classic group when a consumer-protocol member joins. A rejected join changes nothing.
    fn upgrade(&mut self, now: Now, out: &mut Outcome, beat: &Beat) -> Result<(), Refusal> {
        let group_id = &beat.request.group_id;
        let Some(Group::Classic(group)) = self.groups.get(group_id) else { return Ok(()) };
        if group.is_in(GroupState::Empty) {
            return Ok(());
        }
        let written = out.records.len();
        let mut ctx = context!(self, now, out);
        let upgraded = upgrade(&mut ctx, group).map_err(|reason| {
            let message = format!(
                "Cannot upgrade classic group {group_id} to consumer group because {reason}"
            );
            Refusal::new(ErrorCode::GroupIdNotFound, message)
        })?;
        let growth = size::upgrade_growth(group, &upgraded);
        let admitted = identify(&ctx, &upgraded, &beat.sender())
            .and_then(|_| ctx.charges.admit(group_id, growth).map_err(Refusal::from));
        if let Err(refusal) = admitted {
            out.records.truncate(written);
            return Err(refusal);
        }
        send_back(&mut ctx, group);
        if let Some(Group::Classic(group)) = self.groups.remove(group_id) {
            self.forget_classic(&group);
        }
        watch(&mut context!(self, now, out), &upgraded);
        self.groups.insert(upgraded.id.clone(), Group::Consumer(upgraded));
        Ok(())
    }

    /// Downgrades a consumer group that has only classic members left.
    pub(super) fn downgrade(&mut self, now: Now, out: &mut Outcome, group_id: &StrBytes) {
        let mut ctx = context!(self, now, out);
        let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) else { return };
        if !is_to_go_back(&ctx, group) {
            return;
        }
        give_up(&mut ctx, group, &ErrorCode::RebalanceInProgress.into());
        let group = group.clone();
        self.forget_members(&group.id, group.members.keys());
        if let Some(classic) = downgrade(&mut context!(self, now, out), &group) {
            self.groups.insert(classic.id.clone(), Group::Classic(classic));
        } else {
            watch(&mut context!(self, now, out), &group);
        }
    }

    /// Handles JoinGroup for a consumer group. Returns `false` if there is none, or if it was empty and has been
    /// deleted.
    pub(super) fn join_consumers(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        join: &Join,
    ) -> bool {
        let group_id = &join.request.group_id;
        let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) else { return false };
        if group.members.is_empty() {
            for record in tombstones(group) {
                self.replay(&record);
                out.records.push(record);
            }
            return false;
        }
        classic::join(&mut context!(self, now, out), group, token, join);
        self.downgrade(now, out, group_id);
        true
    }

    pub(super) fn leave_consumers(
        &mut self,
        now: Now,
        out: &mut Outcome,
        request: &leave_group::Request,
    ) -> Option<Vec<leave_group::MemberResponse>> {
        let Some(Group::Consumer(group)) = self.groups.get_mut(&request.group_id) else {
            return None;
        };
        let responses = classic::leave(&mut context!(self, now, out), group, request);
        self.downgrade(now, out, &request.group_id);
        Some(responses)
    }
}
