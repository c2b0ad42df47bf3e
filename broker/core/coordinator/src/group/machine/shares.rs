//! Routes heartbeats and admin operations to share groups.

use std::collections::{BTreeMap, BTreeSet};

use controller::ApiError;
use protocol_codec::messages::share_group_heartbeat::Response;
use protocol_codec::{ErrorCode, StrBytes, Uuid};

use super::GroupMachine;
use crate::group::event::{GroupResponse, Now, Outcome, ShareHeartbeat, Token};
use crate::group::kind::Group;
use crate::group::modern::assigning::schedule_assignment;
use crate::group::modern::epochs::JOIN_EPOCH;
use crate::group::record::STRING_BYTES_MAX;
use crate::group::share::assigning::{bump_epoch, reject};
use crate::group::share::group::ShareGroup;
use crate::group::share::heartbeat::{heartbeat, leave};
use crate::group::share::{failing, states};
use crate::group::share_states::{Deletion, InitializedPartition, StatePartitions, StatesError};
use crate::group::size;
use crate::runtime::owned::owned_str;

impl GroupMachine {
    /// Handles ShareGroupHeartbeat. Its records are replayed as they are written.
    pub(super) fn share_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &ShareHeartbeat,
    ) {
        if let Err(error) = self.try_share_heartbeat(now, out, token, beat) {
            reject(&mut context!(self, now, out), token, &error);
        }
    }

    fn try_share_heartbeat(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        beat: &ShareHeartbeat,
    ) -> Result<(), ApiError> {
        let group_id = &beat.request.group_id;
        let member_epoch = beat.request.member_epoch;
        // As in Kafka, a share group never replaces another group, even an empty one.
        if self.groups.get(group_id).is_some_and(|group| !matches!(group, Group::Share(_))) {
            let message = format!("Group {group_id} is not a share group.");
            return Err(ApiError::new(ErrorCode::GroupIdNotFound, message));
        }
        self.with_heartbeat_group(now, out, (group_id, member_epoch), |ctx, group| {
            if member_epoch >= JOIN_EPOCH {
                return heartbeat(ctx, group, token, beat);
            }
            let response = leave(ctx, group, beat)?;
            ctx.out.reply(token, GroupResponse::ShareHeartbeat(response));
            Ok(())
        })
    }

    /// Handles a leader's report of failing partitions.
    pub(super) fn shares_failing(
        &mut self,
        now: Now,
        out: &mut Outcome,
        token: Token,
        group_id: &StrBytes,
        partitions: &[(Uuid, i32)],
    ) {
        let mut ctx = context!(self, now, out);
        let mut response = Response::default();
        if let Some(Group::Share(group)) = self.groups.get_mut(group_id) {
            let counts = partitions.iter().map(|key| failing::report(&mut ctx, group, *key));
            response.barnabas_members = counts.collect();
            schedule_assignment(&mut ctx, group);
        }
        ctx.out.reply(token, GroupResponse::ShareHeartbeat(response));
    }

    /// Returns the group's next epoch and its share partitions. With `is_change`, the group must be empty.
    pub(super) fn share_states(
        &self,
        group_id: &StrBytes,
        is_change: bool,
    ) -> Result<(i32, StatePartitions), StatesError> {
        match self.groups.get(group_id) {
            Some(Group::Share(group)) if is_change && !group.members.is_empty() => {
                Err(ErrorCode::NonEmptyGroup.into())
            }
            Some(Group::Share(group)) => Ok((group.epochs.next(), group.specific.states.clone())),
            Some(_) => Err(StatesError::NotShareGroup),
            None if is_change && group_id.is_empty() => Err(ErrorCode::InvalidGroupId.into()),
            None => Err(StatesError::NotFound),
        }
    }

    pub(super) fn delete_shares(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        topics: &[Uuid],
        deletion: Deletion,
    ) -> Result<(i32, StatePartitions), StatesError> {
        let mut ctx = context!(self, now, out);
        let Some(Group::Share(group)) = self.groups.get_mut(group_id) else {
            return Err(StatesError::NotFound);
        };
        states::delete(&mut ctx, group, topics, deletion);
        if !group.members.is_empty() {
            // Members have joined in the meantime, so their partitions must be initialized again.
            bump_epoch(&mut ctx, group);
            schedule_assignment(&mut ctx, group);
        }
        Ok((group.epochs.group, group.specific.states.clone()))
    }

    /// Bumps the epoch of an empty group before an offset reset, which fences the state that partition leaders have
    /// cached.
    pub(super) fn bump_share_epoch(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        partitions: &BTreeSet<(Uuid, i32)>,
    ) -> Result<(i32, StatePartitions), StatesError> {
        let growth = match self.groups.get(group_id) {
            Some(Group::Share(group)) => {
                let states = &group.specific.states;
                let added = partitions.iter().filter(|(id, index)| !states.contains(*id, *index));
                size::share_partitions(group_id, added.count())
            }
            Some(_) => return Err(StatesError::NotShareGroup),
            None => {
                size::empty_group(group_id) + size::share_partitions(group_id, partitions.len())
            }
        };
        self.charges.admit(group_id, growth).map_err(|_| ErrorCode::PolicyViolation)?;
        let mut ctx = context!(self, now, out);
        let group = entry(&mut self.groups, group_id)?;
        if !group.members.is_empty() {
            return Err(ErrorCode::NonEmptyGroup.into());
        }
        states::prepare(&mut ctx, group, partitions);
        bump_epoch(&mut ctx, group);
        schedule_assignment(&mut ctx, group);
        Ok((group.epochs.group, group.specific.states.clone()))
    }

    /// Marks partitions as initialized after an offset reset.
    pub(super) fn initialize_shares(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        partitions: &[InitializedPartition],
    ) -> Result<(i32, StatePartitions), StatesError> {
        let mut ctx = context!(self, now, out);
        let group = entry(&mut self.groups, group_id)?;
        states::set_initialized(&mut ctx, group, partitions);
        Ok((group.epochs.group, group.specific.states.clone()))
    }
}

/// Returns the share group of an admin operation. As in Kafka, a missing group is created.
fn entry<'g>(
    groups: &'g mut BTreeMap<StrBytes, Group>,
    group_id: &StrBytes,
) -> Result<&'g mut ShareGroup, StatesError> {
    if group_id.is_empty() || group_id.len() > STRING_BYTES_MAX {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let new = |group_id: &StrBytes| Group::Share(ShareGroup::new(group_id));
    match groups.entry(owned_str(group_id)).or_insert_with_key(new) {
        Group::Share(group) => Ok(group),
        _ => Err(StatesError::NotShareGroup),
    }
}
