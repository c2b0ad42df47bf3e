//! Identifies the sender of a heartbeat: an existing member, a new member, or a static member with a new member ID.

use controller::ApiError;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::info;

use super::epochs::{EpochMatch, JOIN_EPOCH, MemberEpochs, STATIC_LEAVE_EPOCH};
use super::errors::{fenced_instance, unknown_instance, unknown_member, unreleased_instance};
use super::group::{Member, ModernGroup, Protocol};
use super::reconciliation::{CurrentAssignment, PartitionSet};
use crate::group::context::Context;
use crate::group::size;
use crate::group::timer::TimerKey;
use crate::runtime::budget::Size;

/// The sender fields that the heartbeats of all protocols have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeartbeatSender<'a, P: Protocol> {
    pub(crate) member_id: &'a StrBytes,
    pub(crate) member_epoch: i32,
    pub(crate) instance_id: Option<&'a StrBytes>,
    /// The connection number, which increases with each new connection.
    pub(crate) connection: u64,
    /// The partitions that the member owns, or `None` if they are unchanged.
    pub(crate) owned: Option<&'a PartitionSet<P::Resource>>,
}

/// How the sender of a heartbeat relates to the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SenderKind {
    New,
    Existing(EpochMatch),
    /// Replaces the member with this ID, which has the same instance ID.
    Replacing(StrBytes),
}

impl SenderKind {
    /// Returns the existing member, which may be stored under the old ID.
    pub(crate) fn existing<'g, P: Protocol>(
        &self,
        group: &'g ModernGroup<P>,
        member_id: &StrBytes,
    ) -> Option<&'g Member<P>> {
        match self {
            SenderKind::New => None,
            SenderKind::Existing(_) => group.members.get(member_id),
            SenderKind::Replacing(old_id) => group.members.get(old_id),
        }
    }

    /// Returns by how much the group grows if this member has `metadata` from now on.
    pub(crate) fn growth<P: Protocol>(
        &self,
        group: &ModernGroup<P>,
        member_id: &StrBytes,
        metadata: &P::MemberMetadata,
    ) -> Size {
        let existing_id = if let SenderKind::Replacing(old_id) = self { old_id } else { member_id };
        let before = self.existing(group, member_id).map(|member| (existing_id, &member.metadata));
        size::member_growth(before, (member_id, metadata))
    }
}

pub(crate) fn identify<P: Protocol>(
    ctx: &Context<'_>,
    group: &ModernGroup<P>,
    sender: &HeartbeatSender<'_, P>,
) -> Result<SenderKind, ApiError> {
    let member_id = sender.member_id;
    let joins = sender.member_epoch == JOIN_EPOCH;
    if let Some(instance_id) = sender.instance_id {
        match group.static_members.get(instance_id) {
            Some(owner) if owner == member_id => {}
            Some(owner) if joins => return check_replacement(group, member_id, instance_id, owner),
            Some(owner) => return Err(fenced_instance(member_id, instance_id, owner)),
            None if joins => {}
            None => return Err(unknown_instance(instance_id)),
        }
    }
    let Some(member) = group.members.get(member_id) else {
        if !joins {
            return Err(unknown_member(member_id, &group.id));
        }
        return is_full(ctx, group).map_or(Ok(SenderKind::New), Err);
    };
    if is_superseded(group, sender) {
        return Err(ErrorCode::CoordinatorLoadInProgress.into());
    }
    if joins {
        return Ok(SenderKind::Existing(EpochMatch::Stale));
    }
    let owns_subset = || sender.owned.is_none_or(|owned| member.assignment.covers(owned));
    let epochs = member.assignment.epochs;
    epochs.admit(P::NAME, sender.member_epoch, owns_subset).map(SenderKind::Existing)
}

/// Returns whether the member has since used a newer connection. The client has abandoned such a request, and its
/// contents may be outdated.
pub(super) fn is_superseded<P: Protocol>(
    group: &ModernGroup<P>,
    sender: &HeartbeatSender<'_, P>,
) -> bool {
    let newest = group.live.connections.get(sender.member_id);
    newest.is_some_and(|newest| *newest > sender.connection)
}

pub(crate) fn is_full<P: Protocol>(ctx: &Context<'_>, group: &ModernGroup<P>) -> Option<ApiError> {
    let max_size = P::membership(ctx.config).max_size;
    (group.members.len() >= max_size).then(|| {
        let name = P::NAME;
        let message =
            format!("The {name} group has reached its maximum capacity of {max_size} members.");
        ApiError::new(ErrorCode::GroupMaxSizeReached, message)
    })
}

/// Lets a static member replace its previous instance only if that instance has left. A closed connection is not enough,
/// because a disconnected client keeps consuming until its session expires.
fn check_replacement<P: Protocol>(
    group: &ModernGroup<P>,
    member_id: &StrBytes,
    instance_id: &StrBytes,
    owner: &StrBytes,
) -> Result<SenderKind, ApiError> {
    // A classic member is always replaced, as in a classic group.
    let is_replaceable =
        |old: &Member<P>| old.assignment.epochs.current == STATIC_LEAVE_EPOCH || old.is_classic();
    if group.members.get(owner).is_none_or(is_replaceable) {
        return Ok(SenderKind::Replacing(owner.clone()));
    }
    Err(unreleased_instance(member_id, instance_id, owner))
}

/// Moves a static member's metadata and assignments to its new ID, without a rebalance.
pub(crate) fn replace<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    old_id: &StrBytes,
    new_id: &StrBytes,
) {
    let Some(old) = group.members.get(old_id).cloned() else { return };
    info!("[GroupId {}] Static member {new_id} replaces {old_id}", group.id);
    let target = group.target(old_id);
    clean_up_member(ctx, group, old_id, &fenced_instance(old_id, "", new_id));
    for record in P::member_tombstones(&group.id, old_id) {
        group.write(ctx, record);
    }
    // The old instance has stopped consuming, so no revocation is pending.
    let epochs = MemberEpochs { current: JOIN_EPOCH, previous: JOIN_EPOCH };
    let current = CurrentAssignment {
        epochs,
        assigned: old.assignment.assigned,
        ..CurrentAssignment::default()
    };
    for record in [
        P::member_record(&group.id, new_id, &old.metadata),
        P::target_record(&group.id, new_id, &target),
        P::current_record(&group.id, new_id, &current),
    ] {
        group.write(ctx, record);
    }
    if group.live.task_epoch.is_some() {
        group.live.renamed.insert(old_id.clone(), new_id.clone());
    }
}

/// Cancels the timers and fails the pending request of a member that is about to be removed.
pub(super) fn clean_up_member<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    reason: &ApiError,
) {
    ctx.cancel_session(&group.id, member_id);
    let key = TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() };
    ctx.timers.cancel(&key);
    if let Some(pending) = group.live.pending.remove(member_id) {
        P::reject(ctx, member_id, &pending, reason);
    }
    group.live.connections.remove(member_id);
}

/// Renews the member's session and records its connection. Returns whether the member may not know its assignment,
/// because it is new, missed a response or reconnected.
pub(crate) fn record_heartbeat<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    kind: &SenderKind,
    connection: u64,
) -> bool {
    let session_timeout_ms = P::session_timeout_ms(ctx, &group.id);
    ctx.set_session(&group.id, member_id, session_timeout_ms);
    if *kind == SenderKind::New {
        group.live.rebalances.record(&format!("member {member_id} joined"));
    }
    let before = group.live.connections.insert(member_id.clone(), connection);
    before != Some(connection) || *kind != SenderKind::Existing(EpochMatch::Current)
}
