//! Removes members that leave or time out, and handles the temporary leave of static members.

use controller::ApiError;
use protocol_codec::{ErrorCode, StrBytes};
use tracing::{info, warn};

use super::assigning::schedule_assignment;
use super::epochs::{MemberEpochs, STATIC_LEAVE_EPOCH};
use super::errors::{fenced_instance, unknown_instance, unknown_member};
use super::group::{ModernGroup, Protocol};
use super::joining::{HeartbeatSender, clean_up_member, is_superseded};
use super::reconciliation::{MemberState, PartitionEpochs};
use crate::group::context::Context;
use crate::group::timer::TimerKey;

/// Handles a heartbeat with a leave epoch.
pub(crate) fn leave<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    sender: &HeartbeatSender<'_, P>,
) -> Result<(), ApiError> {
    let member_id = sender.member_id;
    match sender.instance_id {
        None if group.members.contains_key(member_id) => {}
        None => return Err(unknown_member(member_id, &group.id)),
        Some(instance_id) => match group.static_members.get(instance_id) {
            Some(owner) if owner == member_id => {}
            Some(owner) => return Err(fenced_instance(member_id, instance_id, owner)),
            None => return Err(unknown_instance(instance_id)),
        },
    }
    if is_superseded(group, sender) {
        return Err(ErrorCode::CoordinatorLoadInProgress.into());
    }
    if sender.member_epoch == STATIC_LEAVE_EPOCH {
        info!("[GroupId {}] Static member {member_id} temporarily left the group", group.id);
        leave_temporarily(ctx, group, member_id);
    } else {
        info!("[GroupId {}] Member {member_id} has left the {} group", group.id, P::NAME);
        group.live.rebalances.record(&format!("member {member_id} left"));
        group.live.rebalances.record_departure(false);
        remove(ctx, group, std::slice::from_ref(member_id));
    }
    Ok(())
}

/// Keeps a static member's assignment until it rejoins or its session expires.
fn leave_temporarily<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
) {
    let Some(member) = group.members.get(member_id) else { return };
    // Leaving completes any pending revocation.
    let revocation = TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() };
    ctx.timers.cancel(&revocation);
    let mut current = member.assignment.clone();
    current.epochs = MemberEpochs { current: STATIC_LEAVE_EPOCH, previous: current.epochs.current };
    current.revoking = PartitionEpochs::new();
    if current.state == MemberState::UnrevokedPartitions {
        current.state = MemberState::Stable;
    }
    let record = P::current_record(&group.id, member_id, &current);
    group.write(ctx, record);
}

/// Fences a member whose session or rebalance timeout expired.
pub(crate) fn expire<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_id: &StrBytes,
    reason: &str,
) {
    // A static member that has closed cleanly also stays until its session expires.
    let epoch = group.members.get(member_id).map(|member| member.assignment.epochs.current);
    if group.members.contains_key(member_id) {
        info!("[GroupId {}] Member {member_id} fenced from the group because {reason}", group.id);
        let reason = reason.trim_end_matches('.');
        group.live.rebalances.record(&format!("member {member_id} was removed because {reason}"));
        group.live.rebalances.record_departure(epoch != Some(STATIC_LEAVE_EPOCH));
        remove(ctx, group, std::slice::from_ref(member_id));
    }
}

/// Removes members and schedules the reassignment of their partitions.
pub(crate) fn remove<P: Protocol>(
    ctx: &mut Context<'_>,
    group: &mut ModernGroup<P>,
    member_ids: &[StrBytes],
) {
    for member_id in member_ids {
        clean_up_member(ctx, group, member_id, &unknown_member(member_id, &group.id));
        for record in P::member_tombstones(&group.id, member_id) {
            group.write(ctx, record);
        }
    }
    if group.members.is_empty() {
        group.live.rebalances.record_empty();
    }
    P::on_members_removed(ctx, group);
    schedule_assignment(ctx, group);
}

/// Resumes a loaded group, or removes all its members if its records contradict each other.
///
/// An unclean election can select a replica that has copied only the start of a compacted log. It lacks the records
/// that the lost ones had superseded, so the group may be in a state that never existed.
pub(crate) fn resume<P: Protocol>(ctx: &mut Context<'_>, group: &mut ModernGroup<P>) {
    let Some(reason) = group.inconsistency() else { return start_timers(ctx, group) };
    warn!(
        "[GroupId {}] The loaded group is inconsistent: {reason}. An unclean leader election may have lost some of \
         its records. Removing all members, which rejoin automatically",
        group.id
    );
    // The removal writes the next group epoch, which must exceed all known epochs.
    let epochs = group.members.values().map(|member| member.assignment.epochs.current);
    group.epochs.group = epochs.fold(group.epochs.group.max(group.epochs.assignment), i32::max);
    let member_ids: Vec<StrBytes> = group.members.keys().cloned().collect();
    remove(ctx, group, &member_ids);
}

/// Starts the session and revocation timers of a newly loaded group.
pub(crate) fn start_timers<P: Protocol>(ctx: &mut Context<'_>, group: &ModernGroup<P>) {
    let session_timeout_ms = P::session_timeout_ms(ctx, &group.id);
    for (member_id, member) in &group.members {
        let classic_timeout_ms = P::classic_session_timeout_ms(&member.metadata);
        ctx.set_session(&group.id, member_id, classic_timeout_ms.unwrap_or(session_timeout_ms));
        if member.assignment.state == MemberState::UnrevokedPartitions {
            let key = TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() };
            ctx.set_timer(key, P::rebalance_timeout_ms(&member.metadata));
        }
    }
}
