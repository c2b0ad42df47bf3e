//! Routes requests to consumer groups, and triggers their online upgrade and downgrade.

use controller::ApiError;
use protocol_codec::messages::leave_group;
use protocol_codec::{ErrorCode, StrBytes};

use super::GroupMachine;
use crate::group::classic::state::GroupState;
use crate::group::consumer::assigning::reject;
use crate::group::consumer::classic;
use crate::group::consumer::conversion::{downgrade, request_rejoin, should_downgrade, upgrade};
use crate::group::consumer::heartbeat::{heartbeat, leave};
use crate::group::consumer::record::tombstones;
use crate::group::context::Context;
use crate::group::event::{ConsumerHeartbeat, GroupResponse, JoinRequest, Now, Outcome, Token};
use crate::group::kind::Group;
use crate::group::measure;
use crate::group::modern::assigning::reject_all_pending;
use crate::group::modern::epochs::JOIN_EPOCH;
use crate::group::modern::joining::identify;
use crate::group::modern::leaving::start_timers;
use crate::runtime::StateMachine;

impl GroupMachine {
    /// Handles ConsumerGroupHeartbeat. Its records are replayed as they are written.
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &ConsumerHeartbeat,
    ) {
        if let Err(error) = self.try_consumer_heartbeat(now, out, token, beat) {
            let mut ctx = context!(self, now, out);
            reject(&mut ctx, token, &error);
        }
    }

    fn try_consumer_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &ConsumerHeartbeat,
    ) -> Result<(), ApiError> {
        let group_id = &beat.request.group_id;
        let member_epoch = beat.request.member_epoch;
        if member_epoch >= JOIN_EPOCH {
            let has_upgraded = member_epoch == JOIN_EPOCH && self.upgrade(now, out, beat)?;
            let handle = |ctx: &mut Context<'_>, group: &mut _| {
                heartbeat(ctx, group, token, beat, has_upgraded)
            };
            return self.with_heartbeat_group(now, out, (group_id, member_epoch), handle);
        }
        self.with_heartbeat_group(now, out, (group_id, member_epoch), |ctx, group| {
            let response = leave(ctx, group, beat)?;
            ctx.out.reply(token, GroupResponse::ConsumerHeartbeat(response));
            Ok(())
        })?;
        self.downgrade(now, out, group_id);
        Ok(())
    }

    /// Upgrades a non-empty classic group when a consumer-protocol member joins, and returns whether it has done so. A
    /// rejected join changes nothing.
    fn upgrade(
        &mut self,
        now: Now,
        out: &mut Outcome,
        beat: &ConsumerHeartbeat,
    ) -> Result<bool, ApiError> {
        let group_id = &beat.request.group_id;
        let Some(Group::Classic(group)) = self.groups.get(group_id) else { return Ok(false) };
        if group.is_in(GroupState::Empty) {
            return Ok(false);
        }
        let written = out.records.len();
        let mut ctx = context!(self, now, out);
        let upgraded = upgrade(&mut ctx, group).map_err(|reason| {
            let message = format!(
                "Cannot upgrade classic group {group_id} to consumer group because {reason}"
            );
            ApiError::new(ErrorCode::GroupIdNotFound, message)
        })?;
        let growth = measure::upgrade_growth(group, &upgraded);
        let admitted = identify(&ctx, &upgraded, &beat.sender())
            .and_then(|_| ctx.charges.admit(group_id, growth).map_err(ApiError::from));
        if let Err(error) = admitted {
            out.records.truncate(written);
            return Err(error);
        }
        request_rejoin(&mut ctx, group);
        if let Some(Group::Classic(group)) = self.groups.remove(group_id) {
            self.cancel_classic_timers(&group);
        }
        start_timers(&mut context!(self, now, out), &upgraded);
        self.groups.insert(upgraded.id.clone(), Group::Consumer(upgraded));
        Ok(true)
    }

    /// Downgrades a consumer group that has only classic members left.
    pub(super) fn downgrade(&mut self, now: Now, out: &mut Outcome, group_id: &StrBytes) {
        let mut ctx = context!(self, now, out);
        let Some(Group::Consumer(group)) = self.groups.get_mut(group_id) else { return };
        if !should_downgrade(&ctx, group) {
            return;
        }
        reject_all_pending(&mut ctx, group, &ErrorCode::RebalanceInProgress.into());
        let group = group.clone();
        self.cancel_member_timers(&group.id, group.members.keys());
        if let Some(classic) = downgrade(&mut context!(self, now, out), &group) {
            self.groups.insert(classic.id.clone(), Group::Classic(classic));
        } else {
            start_timers(&mut context!(self, now, out), &group);
        }
    }

    /// Handles JoinGroup for a consumer group. Returns `false` if there is none, or if it was empty and has been
    /// deleted.
    pub(super) fn join_consumers(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        join: &JoinRequest,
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
