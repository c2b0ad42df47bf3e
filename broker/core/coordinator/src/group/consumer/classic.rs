//! Classic-protocol members of a consumer group (KIP-848 online migration).
//!
//! To these members the group looks like a classic group whose assignment is always ready. They join, sync, and get
//! `REBALANCE_IN_PROGRESS` when their assignment changes.

use std::sync::Arc;

use broker_config::groups::MigrationPolicy;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_with_version,
};
use protocol_codec::messages::{heartbeat, join_group, leave_group, sync_group};
use protocol_codec::{ErrorCode, StrBytes};

use super::group::{ConsumerGroup, Member, PendingRequest, RequestKind};
use super::heartbeat::write_subscription;
use super::member::{ClassicMetadata, Subscription};
use crate::group::assignor::Partitions;
use crate::group::classic::group::CONSUMER_PROTOCOL_TYPE;
use crate::group::classic::join::VERSION_MEMBER_ID_REQUIRED;
use crate::group::classic::leave::{leave_reason, member_response};
use crate::group::context::Context;
use crate::group::event::JoinRequest;
use crate::group::modern::assigning::respond_when_ready;
use crate::group::modern::epochs::EpochMatch;
use crate::group::modern::joining::{SenderKind, is_full};
use crate::group::modern::leaving::remove;
use crate::group::modern::reconciliation::{self, MemberState};
use crate::group::timer::TimerKey;
use crate::runtime::Token;
use crate::runtime::owned::{owned_bytes, owned_str};

pub(crate) fn join(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    token: Token,
    join: &JoinRequest,
) {
    if let Err((member_id, error)) = try_join(ctx, group, token, join) {
        ctx.reply_join_error(token, &member_id, error);
    }
}

fn try_join(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    token: Token,
    join: &JoinRequest,
) -> Result<(), (StrBytes, ErrorCode)> {
    let request = &join.request;
    let with_member_id = |error| (request.member_id.clone(), error);
    if ctx.config.consumer.migration == MigrationPolicy::Disabled {
        return Err(with_member_id(ErrorCode::InconsistentGroupProtocol));
    }
    let read = read_subscription(group, request);
    let subscription = read.ok_or_else(|| with_member_id(ErrorCode::InconsistentGroupProtocol))?;
    let has_no_id = request.member_id.is_empty();
    let member_id = if has_no_id {
        let prefix = request.group_instance_id.as_ref().unwrap_or(&join.client.id);
        StrBytes::from(format!("{prefix}-{}", join.member_id_suffix))
    } else {
        owned_str(&request.member_id)
    };
    let owner = request.group_instance_id.as_ref().and_then(|id| group.static_members.get(id));
    let kind = match owner {
        Some(owner) if has_no_id => SenderKind::Replacing(owner.clone()),
        Some(owner) if *owner != member_id => {
            return Err(with_member_id(ErrorCode::FencedInstanceId));
        }
        _ if group.members.contains_key(&member_id) => SenderKind::Existing(EpochMatch::Current),
        _ => SenderKind::New,
    };
    if kind == SenderKind::New && is_full(ctx, group).is_some() {
        return Err((StrBytes::default(), ErrorCode::GroupMaxSizeReached));
    }
    let needs_member_id = has_no_id
        && request.group_instance_id.is_none()
        && join.version >= VERSION_MEMBER_ID_REQUIRED;
    if needs_member_id {
        return Err((member_id, ErrorCode::MemberIdRequired));
    }
    let owned = owned_partitions(ctx, &subscription);
    let metadata = member_metadata(join, &subscription);
    let new_epoch = group.epochs.next();
    write_subscription(ctx, group, &member_id, &kind, metadata, new_epoch)
        .map_err(|error| (member_id.clone(), error.code))?;
    ctx.set_session(&group.id, &member_id, request.session_timeout_ms);
    let epoch = group.epochs.group;
    let owned = Some(owned);
    let pending = PendingRequest { token, epoch, owned, kind: RequestKind::Join };
    respond_when_ready(ctx, group, &member_id, pending);
    Ok(())
}

/// Decodes the member's subscription, or returns `None` if it is incompatible with the other classic members.
fn read_subscription(
    group: &ConsumerGroup,
    request: &join_group::Request,
) -> Option<ConsumerProtocolSubscription> {
    let is_offered_by_all = |name: &StrBytes| {
        let mut others = group.members.values().filter_map(|m| m.metadata.classic.as_ref());
        others.all(|other| other.protocols.iter().any(|(offered, _)| offered == name))
    };
    if *request.protocol_type != *CONSUMER_PROTOCOL_TYPE
        || !request.protocols.iter().any(|protocol| is_offered_by_all(&protocol.name))
    {
        return None;
    }
    // All protocols of a member have the same subscription.
    let metadata = request.protocols.first()?.metadata.clone();
    decode_with_version(metadata).ok().map(|(subscription, _)| subscription)
}

fn owned_partitions(ctx: &Context<'_>, subscription: &ConsumerProtocolSubscription) -> Partitions {
    let topics = subscription.owned_partitions.iter().filter_map(|topic| {
        let id = ctx.image.topics.by_name(&topic.topic)?.id;
        Some((id, topic.partitions.iter().copied().collect()))
    });
    topics.collect()
}

fn member_metadata(
    join: &JoinRequest,
    subscription: &ConsumerProtocolSubscription,
) -> Subscription {
    let request = &join.request;
    let protocols = request.protocols.iter();
    let protocols = protocols.map(|p| (owned_str(&p.name), owned_bytes(&p.metadata)));
    let classic = ClassicMetadata {
        session_timeout_ms: request.session_timeout_ms,
        protocols: protocols.collect(),
    };
    Subscription {
        instance_id: request.group_instance_id.as_ref().map(owned_str),
        rack_id: subscription.rack_id.as_ref().map(owned_str),
        client_id: owned_str(&join.client.id),
        client_host: owned_str(&join.client.host),
        topics: Arc::new(subscription.topics.iter().map(owned_str).collect()),
        pattern: None,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        assignor: None,
        classic: Some(classic),
    }
}

/// Responds to JoinGroup after a reconciliation step, and starts the timer for the member's SyncGroup.
pub(super) fn respond_to_join(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    member_id: &StrBytes,
    token: Token,
) {
    let Some(member) = group.members.get(member_id) else { return };
    let Some(classic) = &member.metadata.classic else { return };
    ctx.set_timer(rebalance_timer(group, member_id), member.metadata.rebalance_timeout_ms);
    let response = join_group::Response {
        generation_id: member.assignment.epochs.current,
        protocol_type: Some(StrBytes::from_static(CONSUMER_PROTOCOL_TYPE)),
        protocol_name: classic.protocols.first().map(|(name, _)| name.clone()),
        member_id: member_id.clone(),
        ..Default::default()
    };
    ctx.reply_join(token, response);
}

/// Returns the key of the timer for the member's next JoinGroup or SyncGroup.
fn rebalance_timer(group: &ConsumerGroup, member_id: &StrBytes) -> TimerKey {
    TimerKey::Revocation { group: group.id.clone(), member: member_id.clone() }
}

fn validate_member<'g>(
    group: &'g ConsumerGroup,
    member_id: &StrBytes,
    instance_id: &Option<StrBytes>,
    generation: i32,
) -> Result<(&'g Member, &'g ClassicMetadata), ErrorCode> {
    if let Some(instance_id) = instance_id {
        match group.static_members.get(instance_id) {
            None => return Err(ErrorCode::UnknownMemberId),
            Some(owner) if owner != member_id => return Err(ErrorCode::FencedInstanceId),
            Some(_) => {}
        }
    }
    let member = group.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
    let classic = member.metadata.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
    if generation == member.assignment.epochs.current {
        Ok((member, classic))
    } else {
        Err(ErrorCode::IllegalGeneration)
    }
}

/// Handles SyncGroup by returning the member's current assignment.
pub(crate) fn sync(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    request: &sync_group::Request,
) -> Result<sync_group::Response, ErrorCode> {
    let id = &owned_str(&request.member_id);
    let instance_id = &request.group_instance_id;
    let (member, classic) = validate_member(group, id, instance_id, request.generation_id)?;
    let protocol = classic.protocols.first();
    let is_other_type =
        request.protocol_type.as_deref().is_some_and(|name| name != CONSUMER_PROTOCOL_TYPE);
    let is_other_name = request
        .protocol_name
        .as_ref()
        .is_some_and(|name| protocol.is_none_or(|(offered, _)| offered != name));
    if is_other_type || is_other_name {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    let is_outdated = group.epochs.group > member.assignment.epochs.current;
    if is_outdated && member.assignment.state != MemberState::UnrevokedPartitions {
        start_rejoin_timer(ctx, group, id, member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    ctx.timers.cancel(&rebalance_timer(group, id));
    ctx.set_session(&group.id, id, classic.session_timeout_ms);
    let version = protocol.and_then(|(_, metadata)| metadata.first_chunk::<2>());
    let version = version.map_or(0, |version| i16::from_be_bytes(*version));
    Ok(sync_group::Response {
        protocol_type: request.protocol_type.clone(),
        protocol_name: request.protocol_name.clone(),
        assignment: assignment(
            ctx,
            &reconciliation::without_epochs(&member.assignment.assigned),
            version,
        ),
        ..Default::default()
    })
}

/// Encodes partitions as a classic consumer assignment.
pub(super) fn assignment(ctx: &Context<'_>, partitions: &Partitions, version: i16) -> bytes::Bytes {
    let topics = partitions.iter().filter_map(|(topic_id, partitions)| {
        let topic = StrBytes::from(&*ctx.image.topics.by_id(topic_id)?.name);
        Some(TopicPartition { topic, partitions: partitions.iter().copied().collect() })
    });
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() };
    const NEWEST: i16 = 3;
    crate::group::subscription::encode(&assignment, version.clamp(0, NEWEST))
}

pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    request: &heartbeat::Request,
) -> Result<(), ErrorCode> {
    // Timers keep the ID, and a slice would keep the whole request in memory.
    let id = &owned_str(&request.member_id);
    let instance_id = &request.group_instance_id;
    let (member, classic) = validate_member(group, id, instance_id, request.generation_id)?;
    ctx.set_session(&group.id, id, classic.session_timeout_ms);
    let current = &member.assignment;
    let can_acquire_rest = || {
        let target = group.target(id);
        let missing = target.iter().flat_map(|(topic_id, partitions)| {
            partitions.iter().map(|partition| (*topic_id, *partition))
        });
        let mut missing =
            missing.filter(|(topic_id, partition)| !current.holds(topic_id, *partition));
        missing.all(|(topic_id, partition)| group.has_no_owner(topic_id, partition))
    };
    let must_rejoin = group.epochs.group > current.epochs.current
        || current.state == MemberState::UnrevokedPartitions
        || (current.state == MemberState::UnreleasedPartitions && can_acquire_rest());
    if must_rejoin {
        start_rejoin_timer(ctx, group, id, member);
        return Err(ErrorCode::RebalanceInProgress);
    }
    Ok(())
}

fn start_rejoin_timer(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    id: &StrBytes,
    member: &Member,
) {
    let key = rebalance_timer(group, id);
    if !ctx.timers.is_set(&key) {
        ctx.set_timer(key, member.metadata.rebalance_timeout_ms);
    }
}

/// Handles LeaveGroup and returns the results in request order. Admin clients use it for members of either protocol.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    request: &leave_group::Request,
) -> Vec<leave_group::MemberResponse> {
    let mut leaving = Vec::new();
    let mut responses = Vec::with_capacity(request.members.len());
    for identity in &request.members {
        let owner =
            identity.group_instance_id.as_ref().map(|id| group.static_members.get(id).cloned());
        let found = match owner {
            None => Ok(identity.member_id.clone()),
            Some(None) => Err(ErrorCode::UnknownMemberId),
            // Admin clients send only the instance ID.
            Some(Some(owner)) if identity.member_id.is_empty() || identity.member_id == owner => {
                Ok(owner)
            }
            Some(Some(_)) => Err(ErrorCode::FencedInstanceId),
        };
        let is_member = |id: &StrBytes| group.members.contains_key(id);
        let found =
            found.and_then(|id| is_member(&id).then_some(id).ok_or(ErrorCode::UnknownMemberId));
        responses.push(member_response(
            identity,
            found.as_ref().err().copied().unwrap_or(ErrorCode::None),
        ));
        if found.is_ok() {
            group.live.rebalances.record(&leave_reason(identity));
            group.live.rebalances.record_departure(false);
        }
        leaving.extend(found.ok().filter(|id| !leaving.contains(id)));
    }
    if !leaving.is_empty() {
        remove(ctx, group, &leaving);
    }
    responses
}
