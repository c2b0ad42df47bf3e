//! Online upgrade of a classic group to a consumer group, and the reverse (KIP-848).
//!
//! The first consumer-protocol member upgrades the group, and the last one to leave downgrades it. Offsets are kept,
//! and so are assignments until the members rejoin.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::coordinator_records::consumer_offsets::GroupMetadataValue;
use protocol_codec::coordinator_records::consumer_offsets::group_metadata::MemberMetadata;
use protocol_codec::data::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, decode_with_version,
};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tracing::info;

use super::classic::assignment;
use super::group::{Consumer, ConsumerGroup, Member};
use super::member::{ClassicMetadata, Subscription};
use super::record;
use crate::group::assignor::Partitions;
use crate::group::classic::group::{CONSUMER_PROTOCOL_TYPE, ClassicGroup};
use crate::group::classic::member::ClassicMember;
use crate::group::classic::rebalance;
use crate::group::context::Context;
use crate::group::modern::epochs::{Epochs, MemberEpochs};
use crate::group::modern::group::Records;
use crate::group::modern::reconciliation::{CurrentAssignment, PartitionEpochs, without_epochs};
use crate::group::record::GroupRecord;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

/// Assignors whose members do not need the assignment's user data, although librdkafka sets it.
const STOCK_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// A classic member, converted for the consumer group.
struct ConvertedMember {
    id: StrBytes,
    metadata: Subscription,
    partitions: Partitions,
}

/// Why a classic group cannot be upgraded. The text completes Kafka's error message.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum UpgradeError {
    #[error("online upgrade is disabled.")]
    Disabled,
    #[error("the group does not use the consumer embedded protocol.")]
    OtherProtocol,
    #[error("the group size exceeds the consumer group maximum size.")]
    TooManyMembers,
    #[error("the embedded consumer protocol is malformed.")]
    Malformed,
    #[error(
        "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
         assignor before re-attempting the upgrade."
    )]
    CustomAssignor,
    #[error("the subscription of a member does not fit into a record.")]
    SubscriptionTooLarge,
}

/// Converts a classic group to a consumer group and writes its records. The new group needs a new assignment at once,
/// because the leader's assignment, if there is one, does not include the joining member.
///
/// # Errors
/// Returns why the group must remain a classic group. No record has been written in that case.
pub(crate) fn upgrade(
    ctx: &mut Context<'_>,
    classic: &ClassicGroup,
) -> Result<ConsumerGroup, UpgradeError> {
    let config = &ctx.config.consumer;
    if !config.migration.upgrades() {
        return Err(UpgradeError::Disabled);
    }
    if !classic.uses_consumer_protocol() {
        return Err(UpgradeError::OtherProtocol);
    }
    if classic.members.len() > config.members.max_size {
        return Err(UpgradeError::TooManyMembers);
    }
    let mut converted = Vec::with_capacity(classic.members.len());
    for member in classic.members.values() {
        converted.push(read_member(ctx, classic, member)?);
    }
    ctx.out.records.push(GroupRecord::group(&classic.id, None));
    let mut group = ConsumerGroup::new(&classic.id);
    let epoch = classic.generation.max(group.epochs.group);
    let next = Epochs { group: epoch, ..group.epochs }.next();
    for member in &converted {
        group.write(ctx, Consumer::member_record(&classic.id, &member.id, &member.metadata));
    }
    let hash = group.hash_of(ctx.image);
    group.write(ctx, record::epoch(&classic.id, next, hash));
    for member in &converted {
        group.write(ctx, Consumer::target_record(&classic.id, &member.id, &member.partitions));
    }
    group.write(ctx, Consumer::assignment_record(&classic.id, epoch, ctx.now.wall_ms));
    for ConvertedMember { id, partitions: owned, .. } in converted {
        // Give each partition one owner, even if the leader assigned it twice.
        let mut assigned = PartitionEpochs::<Uuid>::new();
        for (topic_id, partitions) in owned {
            let free = partitions.into_iter().filter(|item| group.has_no_owner(topic_id, *item));
            let free: BTreeMap<i32, i32> = free.map(|item| (item, epoch)).collect();
            if !free.is_empty() {
                assigned.insert(topic_id, free);
            }
        }
        let epochs = MemberEpochs { current: epoch, previous: epoch };
        let current = CurrentAssignment { epochs, assigned, ..CurrentAssignment::default() };
        group.write(ctx, Consumer::current_record(&classic.id, &id, &current));
    }
    Ok(group)
}

/// Fails the pending requests of an upgraded group, so that its members rejoin.
pub(crate) fn request_rejoin(ctx: &mut Context<'_>, classic: &ClassicGroup) {
    info!("[GroupId {}] Upgrading the group to the consumer protocol", classic.id);
    for (member_id, member) in &classic.members {
        if let Some(token) = member.awaiting_join {
            ctx.reply_join_error(token, member_id, ErrorCode::RebalanceInProgress);
        }
        if let Some(token) = member.awaiting_sync {
            ctx.reply_sync_error(token, ErrorCode::RebalanceInProgress);
        }
    }
}

/// Decodes the subscription and the assignment of a classic member.
fn read_member(
    ctx: &Context<'_>,
    group: &ClassicGroup,
    member: &ClassicMember,
) -> Result<ConvertedMember, UpgradeError> {
    let protocol = match &group.protocol {
        Some(protocol) if member.offers(protocol) => member.metadata(protocol),
        _ => member.protocols.first().ok_or(UpgradeError::Malformed)?.metadata.clone(),
    };
    let (subscription, _): (ConsumerProtocolSubscription, _) =
        decode_with_version(protocol).map_err(|_| UpgradeError::Malformed)?;
    let assignment: ConsumerProtocolAssignment = if member.assignment.is_empty() {
        ConsumerProtocolAssignment::default()
    } else {
        decode_with_version(member.assignment.clone()).map_err(|_| UpgradeError::Malformed)?.0
    };
    // Kafka Streams keeps its tasks in the user data.
    let is_stock = group.protocol.as_deref().is_some_and(|name| STOCK_ASSIGNORS.contains(&name));
    if !is_stock && assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
        return Err(UpgradeError::CustomAssignor);
    }
    let owned = assignment.assigned_partitions.iter().filter_map(|topic| {
        let id = ctx.image.topics.by_name(&topic.topic)?.id;
        Some((id, topic.partitions.iter().copied().collect()))
    });
    let protocols = member.protocols.iter();
    let classic = ClassicMetadata {
        session_timeout_ms: member.session_timeout_ms,
        protocols: protocols.map(|item| (item.name.clone(), item.metadata.clone())).collect(),
    };
    let metadata = Subscription {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id.as_ref().map(owned_str),
        client_id: member.client.id.clone(),
        client_host: member.client.host.clone(),
        topics: Arc::new(subscription.topics.iter().map(owned_str).collect()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(classic),
        ..Subscription::default()
    };
    let record = Consumer::member_record(&group.id, &member.id, &metadata);
    if record.batch_size() > ctx.config.record_bytes_max {
        return Err(UpgradeError::SubscriptionTooLarge);
    }
    Ok(ConvertedMember { id: member.id.clone(), metadata, partitions: owned.collect() })
}

/// Returns whether only classic members remain and the config allows a downgrade.
pub(crate) fn should_downgrade(ctx: &Context<'_>, group: &ConsumerGroup) -> bool {
    !group.members.is_empty()
        && group.members.values().all(Member::is_classic)
        && ctx.config.consumer.migration.downgrades()
        && group.members.len() <= ctx.config.max_size
}

/// Converts a consumer group to a classic group, writes its records and starts a rebalance. Returns `None` if the
/// members have no common protocol or the record is too large.
pub(crate) fn downgrade(ctx: &mut Context<'_>, group: &ConsumerGroup) -> Option<ClassicGroup> {
    let protocol = common_protocol(group)?;
    let members = group.members.iter().filter_map(|(id, member)| {
        let subscription = &member.metadata;
        let classic = subscription.classic.as_ref()?;
        let (_, metadata) = classic.protocols.iter().find(|(name, _)| *name == protocol)?;
        let version = metadata.first_chunk::<2>().map_or(0, |version| i16::from_be_bytes(*version));
        Some(MemberMetadata {
            member_id: id.clone(),
            group_instance_id: subscription.instance_id.clone(),
            client_id: subscription.client_id.clone(),
            client_host: subscription.client_host.clone(),
            rebalance_timeout: subscription.rebalance_timeout_ms,
            session_timeout: classic.session_timeout_ms,
            subscription: metadata.clone(),
            assignment: assignment(ctx, &held_partitions(&member.assignment), version),
        })
    });
    let value = GroupMetadataValue {
        protocol_type: StrBytes::from_static(CONSUMER_PROTOCOL_TYPE),
        // Members at this epoch only have to rejoin and are not fenced.
        generation: group.members.values().map(|item| item.assignment.epochs.current).max()?,
        protocol: Some(protocol.clone()),
        leader: group.members.keys().next().cloned(),
        // Marks the group as not yet stable, so that a reload also starts a rebalance.
        current_state_timestamp: -1,
        members: members.collect(),
    };
    let record = GroupRecord::group(&group.id, Some(value.clone()));
    if !ctx.record_fits(&record) {
        return None;
    }
    info!("[GroupId {}] Downgrading the group to the classic protocol", group.id);
    ctx.out.records.extend(record::tombstones(group));
    ctx.out.records.push(record);
    let mut classic = ClassicGroup::new(&group.id);
    classic.replay(&value);
    for member in classic.members.values() {
        member.renew_session(ctx, &classic.id);
    }
    let reason = "the last member of the consumer protocol has left";
    rebalance::prepare(ctx, &mut classic, reason);
    Some(classic)
}

/// Returns the partitions that a member may be consuming. A downgrade stores these instead of the target assignment,
/// because an upgrade before the end of its rebalance treats all other partitions as free.
fn held_partitions(current: &CurrentAssignment<Uuid>) -> Partitions {
    let mut held = without_epochs(&current.assigned);
    for (topic_id, partitions) in &current.revoking {
        held.entry(*topic_id).or_default().extend(partitions.keys());
    }
    held
}

/// Returns the first member's most preferred protocol that all members support.
fn common_protocol(group: &ConsumerGroup) -> Option<StrBytes> {
    let mut offers = group.members.values().filter_map(|item| item.metadata.classic.as_ref());
    let first = offers.next()?;
    let others: Vec<_> = offers.collect();
    let is_common = |name: &&StrBytes| {
        others.iter().all(|other| other.protocols.iter().any(|(offered, _)| offered == *name))
    };
    first.protocols.iter().map(|(name, _)| name).find(is_common).cloned()
}
