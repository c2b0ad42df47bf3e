//! Routes heartbeats, timers, task results and records to KIP-848 style groups.

use controller::ApiError;
use protocol_codec::coordinator_records::consumer_offsets::{Key, Value};
use protocol_codec::{ErrorCode, StrBytes};

use super::GroupMachine;
use crate::group::background_task::TaskResult;
use crate::group::consumer::group::Consumer;
use crate::group::context::Context;
use crate::group::described::GroupDescription;
use crate::group::event::{Now, Outcome};
use crate::group::kind::{Group, Kind};
use crate::group::modern::assigning::{on_task_result, schedule_assignment};
use crate::group::modern::epochs::JOIN_EPOCH;
use crate::group::modern::group::{ModernGroup, Protocol};
use crate::group::modern::leaving::expire;
use crate::group::share::group::Share;
use crate::group::streams::group::Streams;
use crate::group::{consumer, share, size, streams};
use crate::runtime::owned::owned_str;

impl GroupMachine {
    /// Calls `handle` with the heartbeat's group, which a joining member creates if needed. Records are replayed as
    /// they are written.
    pub(super) fn with_heartbeat_group<P: Kind>(
        &mut self,
        now: Now,
        out: &mut Outcome,
        (group_id, member_epoch): (&StrBytes, i32),
        handle: impl FnOnce(&mut Context<'_>, &mut ModernGroup<P>) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let mut ctx = context!(self, now, out);
        let joins = member_epoch == JOIN_EPOCH;
        let not_found = |message: String| Err(ApiError::new(ErrorCode::GroupIdNotFound, message));
        match self.groups.get_mut(group_id) {
            Some(any) => {
                let is_replaceable = joins && any.is_replaceable();
                if let Some(group) = P::of_mut(any) {
                    return handle(&mut ctx, group);
                }
                if !is_replaceable {
                    return not_found(format!("Group {group_id} is not a {} group.", P::NAME));
                }
            }
            // Kafka uses different messages for these two cases.
            None if member_epoch > JOIN_EPOCH => {
                let (first, rest) = P::NAME.split_at(1);
                let first = first.to_uppercase();
                return not_found(format!("{first}{rest} group {group_id} not found."));
            }
            None if !joins => return not_found(format!("Group {group_id} not found.")),
            None => {}
        }
        if !self.groups.contains_key(group_id) {
            ctx.charges.admit(group_id, size::empty_group(group_id))?;
        }
        let mut group = ModernGroup::new(group_id);
        handle(&mut ctx, &mut group)?;
        let tombstones = self.groups.get(group_id).map(Group::tombstones).unwrap_or_default();
        ctx.out.records.splice(0..0, tombstones);
        self.groups.insert(group.id.clone(), P::into_group(group));
        Ok(())
    }

    /// Renews a member's session for a heartbeat that could not be handled.
    pub(super) fn renew_session(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        member_id: &StrBytes,
    ) {
        fn renew<P: Protocol>(ctx: &mut Context<'_>, group: &ModernGroup<P>, member_id: &StrBytes) {
            if let Some(member) = group.members.get(member_id) {
                let classic_timeout_ms = P::classic_session_timeout_ms(&member.metadata);
                let session_timeout_ms =
                    classic_timeout_ms.unwrap_or_else(|| P::session_timeout_ms(ctx, &group.id));
                ctx.set_session(&group.id, member_id, session_timeout_ms);
            }
        }
        let mut ctx = context!(self, now, out);
        match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => renew(&mut ctx, group, member_id),
            Some(Group::Streams(group)) => renew(&mut ctx, group, member_id),
            Some(Group::Share(group)) => renew(&mut ctx, group, member_id),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Schedules a group's assignment after a delay has ended.
    pub(super) fn assign(&mut self, now: Now, out: &mut Outcome, group_id: &StrBytes) {
        let mut ctx = context!(self, now, out);
        match self.groups.get_mut(group_id) {
            Some(Group::Consumer(group)) => schedule_assignment(&mut ctx, group),
            Some(Group::Streams(group)) => schedule_assignment(&mut ctx, group),
            Some(Group::Share(group)) => schedule_assignment(&mut ctx, group),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Passes a background task's result to its group.
    pub(super) fn on_task_result(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        epoch: i32,
        result: Option<TaskResult>,
    ) {
        let mut ctx = context!(self, now, out);
        match self.groups.get_mut(group_id) {
            Some(Group::Consumer(group)) => on_task_result(&mut ctx, group, epoch, result),
            Some(Group::Streams(group)) => on_task_result(&mut ctx, group, epoch, result),
            Some(Group::Share(group)) => on_task_result(&mut ctx, group, epoch, result),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Describes groups of protocol `P`, in the order of `group_ids`.
    pub(super) fn describe<P: Kind, D: GroupDescription>(
        &self,
        group_ids: &[StrBytes],
        describe: impl Fn(&ModernGroup<P>) -> D,
    ) -> Vec<D> {
        let describe = |group_id: &StrBytes| {
            let found = self.groups.get(group_id);
            if let Some(group) = found.and_then(P::of) {
                return describe(group);
            }
            let message = match found {
                Some(_) => format!("Group {group_id} is not a {} group.", P::NAME),
                None => format!("Group {group_id} not found."),
            };
            D::because(group_id.clone(), ErrorCode::GroupIdNotFound, &message)
        };
        group_ids.iter().map(describe).collect()
    }

    /// Re-evaluates the groups that a metadata change or a load concerns.
    pub(super) fn refresh(&mut self, now: Now, out: &mut Outcome) {
        let mut ctx = context!(self, now, out);
        for group_id in std::mem::take(&mut self.to_refresh) {
            match self.groups.get_mut(&group_id) {
                Some(Group::Consumer(group)) => consumer::assigning::refresh(&mut ctx, group),
                Some(Group::Streams(group)) => streams::assigning::refresh(&mut ctx, group),
                Some(Group::Share(group)) => share::assigning::refresh(&mut ctx, group),
                Some(Group::Classic(_)) | None => {}
            }
        }
    }

    /// Removes a member whose timer expired.
    pub(super) fn expire_member(
        &mut self,
        now: Now,
        out: &mut Outcome,
        group_id: &StrBytes,
        member_id: &StrBytes,
        reason: &str,
    ) {
        let mut ctx = context!(self, now, out);
        match self.groups.get_mut(group_id) {
            Some(Group::Consumer(group)) => {
                expire(&mut ctx, group, member_id, reason);
                self.downgrade(now, out, group_id);
            }
            Some(Group::Streams(group)) => expire(&mut ctx, group, member_id, reason),
            Some(Group::Share(group)) => expire(&mut ctx, group, member_id, reason),
            Some(Group::Classic(_)) | None => {}
        }
    }

    /// Replays a record of a KIP-848 style group. Unsupported record types are skipped.
    pub(super) fn replay_modern(&mut self, key: &Key, value: Option<&Value>) {
        let _is_known = self.replay_of::<Consumer>(key, value)
            || self.replay_of::<Streams>(key, value)
            || self.replay_of::<Share>(key, value);
    }

    /// Replays a record if it belongs to protocol `P`, and returns whether it does.
    fn replay_of<P: Kind>(&mut self, key: &Key, value: Option<&Value>) -> bool {
        let Some(group_id) = P::group_of(key) else { return false };
        let is_group_record = matches!(
            key,
            Key::ConsumerGroupMetadata(_)
                | Key::StreamsGroupMetadata(_)
                | Key::ShareGroupMetadata(_)
        );
        match self.groups.get_mut(group_id).and_then(P::of_mut) {
            Some(_) if is_group_record && value.is_none() => self.remove_group(group_id),
            Some(group) => P::replay(group, key, value),
            // A leftover tombstone of a deleted group.
            None if value.is_none() => {}
            None => {
                let mut group = ModernGroup::<P>::new(group_id);
                P::replay(&mut group, key, value);
                self.groups.insert(owned_str(group_id), P::into_group(group));
            }
        }
        true
    }
}
