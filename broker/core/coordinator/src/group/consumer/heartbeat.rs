//! ConsumerGroupHeartbeat: joins, renews or ends a membership.
//!
//! The request carries the member's subscription and owned partitions, and the response carries its assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::ApiError;
use node_common::pattern::Pattern;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes};
use tracing::info;

use super::assigning::{remove_unused_patterns, write_epoch};
use super::group::{Consumer, ConsumerGroup, PendingRequest, RequestKind};
use super::member::Subscription;
use crate::group::context::Context;
use crate::group::event::ConsumerHeartbeat;
use crate::group::modern::assigning::respond_when_ready;
use crate::group::modern::epochs::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::modern::group::Records;
use crate::group::modern::joining::{
    HeartbeatSender, SenderKind, identify, record_heartbeat, replace,
};
use crate::group::modern::leaving;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

/// The value of a timeout field that has not changed.
const UNCHANGED: i32 = -1;

impl ConsumerHeartbeat {
    pub(crate) fn sender(&self) -> HeartbeatSender<'_, Consumer> {
        HeartbeatSender {
            member_id: &self.request.member_id,
            member_epoch: self.request.member_epoch,
            instance_id: self.request.instance_id.as_ref(),
            connection: self.viewer.connection(),
            owned: self.owned.as_ref(),
        }
    }

    /// Returns whether all fields are set, which a client does when it is unsure of the coordinator's state.
    fn is_full(&self) -> bool {
        let request = &self.request;
        request.rebalance_timeout_ms != UNCHANGED
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && self.owned.is_some()
    }
}

/// Handles a heartbeat that joins or renews. `has_upgraded` is whether it has just converted a classic group.
pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    token: Token,
    beat: &ConsumerHeartbeat,
    has_upgraded: bool,
) -> Result<(), ApiError> {
    let member_id = owned_str(&beat.request.member_id);
    let sender = beat.sender();
    let kind = identify(ctx, group, &sender)?;
    // A static member with a new ID has restarted, so its null fields are unset and not unchanged.
    let subscription = updated(group.members.get(&member_id).map(|member| &member.metadata), beat);
    // As in Kafka, an upgrade and the join that causes it share one new epoch.
    let new_epoch = if has_upgraded { group.epochs.group } else { group.epochs.next() };
    write_subscription(ctx, group, &member_id, &kind, subscription, new_epoch)?;
    if let Some(pattern) = group.members.get(&member_id).and_then(|m| m.metadata.active_pattern()) {
        let pattern = pattern.clone();
        if group.live.specific.over_limit.remove(&pattern)
            || !group.specific.patterns.contains_key(&pattern)
        {
            group.live.specific.unmatched.insert(pattern.clone());
        }
        group.live.specific.viewers.insert(pattern, beat.viewer.clone());
    }
    let may_be_stale = record_heartbeat(ctx, group, &member_id, &kind, sender.connection);
    let wants_assignment = may_be_stale || beat.is_full();
    let pending = PendingRequest {
        token,
        epoch: group.epochs.group,
        owned: beat.owned.clone(),
        kind: RequestKind::Heartbeat { wants_assignment },
    };
    respond_when_ready(ctx, group, &member_id, pending);
    Ok(())
}

/// Handles a heartbeat with a leave epoch.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    beat: &ConsumerHeartbeat,
) -> Result<Response, ApiError> {
    leaving::leave(ctx, group, &beat.sender())?;
    let member_id = beat.request.member_id.clone();
    let member_epoch = beat.request.member_epoch;
    Ok(Response { member_id: Some(member_id), member_epoch, ..Response::default() })
}

/// Writes the member's metadata if it has changed, and `new_epoch` as the group epoch if that affects the assignment.
pub(super) fn write_subscription(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    member_id: &StrBytes,
    kind: &SenderKind,
    subscription: Subscription,
    new_epoch: i32,
) -> Result<(), ApiError> {
    ctx.charges.admit(&group.id, kind.growth(group, member_id, &subscription))?;
    let before = kind.existing(group, member_id).map(|member| member.metadata.clone());
    let has_changed = before.as_ref() != Some(&subscription);
    let record = has_changed.then(|| Consumer::member_record(&group.id, member_id, &subscription));
    if record.as_ref().is_some_and(|record| record.batch_size() > ctx.config.record_bytes_max) {
        return Err(ApiError::invalid("The subscription does not fit into a record."));
    }
    if let SenderKind::Replacing(old_id) = kind {
        replace(ctx, group, old_id, member_id);
    }
    let Some(record) = record else { return Ok(()) };
    if before.is_none() {
        info!("[GroupId {}] Member {member_id} joins the consumer group", group.id);
    }
    group.write(ctx, record);
    if before.as_ref().is_some_and(|before| before.pattern != subscription.pattern) {
        remove_unused_patterns(ctx, group);
    }
    if before.is_none_or(|before| subscription.affects_assignment(&before)) {
        write_epoch(ctx, group, new_epoch);
    }
    Ok(())
}

/// Returns the member's subscription after this heartbeat. A null field keeps its previous value, even when the member
/// rejoins with epoch 0.
fn updated(before: Option<&Subscription>, beat: &ConsumerHeartbeat) -> Subscription {
    let request = &beat.request;
    let mut metadata = before.cloned().unwrap_or_default();
    let update = |field: &mut Option<StrBytes>, new: &Option<StrBytes>| {
        if let Some(new) = new {
            *field = Some(owned_str(new));
        }
    };
    update(&mut metadata.instance_id, &request.instance_id);
    update(&mut metadata.rack_id, &request.rack_id);
    update(&mut metadata.pattern, &request.subscribed_topic_regex);
    update(&mut metadata.assignor, &request.server_assignor);
    if request.rebalance_timeout_ms != UNCHANGED {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topics) = &request.subscribed_topic_names {
        let topics: BTreeSet<StrBytes> = topics.iter().map(owned_str).collect();
        if *metadata.topics != topics {
            metadata.topics = Arc::new(topics);
        }
    }
    metadata.client_id = owned_str(&beat.client.id);
    metadata.client_host = owned_str(&beat.client.host);
    // The member now uses the consumer protocol.
    metadata.classic = None;
    metadata
}

/// Validates a request, with the same order of checks and the same messages as Kafka.
pub(crate) fn check(request: &Request, assignors: &[&str]) -> Result<(), ApiError> {
    let is_blank =
        |text: &Option<StrBytes>| text.as_ref().is_some_and(|text| text.trim().is_empty());
    if request.group_id.trim().is_empty() {
        return Err(ApiError::invalid("GroupId can't be empty."));
    }
    if request.member_id.trim().is_empty() {
        return Err(ApiError::invalid("MemberId can't be empty."));
    }
    if is_blank(&request.instance_id) {
        return Err(ApiError::invalid("InstanceId can't be empty."));
    }
    if is_blank(&request.rack_id) {
        return Err(ApiError::invalid("RackId can't be empty."));
    }
    match request.member_epoch {
        JOIN_EPOCH => {
            if request.rebalance_timeout_ms == UNCHANGED {
                return Err(ApiError::invalid(
                    "RebalanceTimeoutMs must be provided in first request.",
                ));
            }
            if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
                return Err(ApiError::invalid("TopicPartitions must be empty when (re-)joining."));
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none()
            {
                let message = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                               (re-)joining.";
                return Err(ApiError::invalid(message));
            }
        }
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            return Err(ApiError::invalid("InstanceId can't be null."));
        }
        epoch if epoch < STATIC_LEAVE_EPOCH => {
            return Err(ApiError::invalid("MemberEpoch is invalid."));
        }
        _ => {}
    }
    if let Some(expression) = request.subscribed_topic_regex.as_deref()
        && let Err(error) = Pattern::new(expression)
    {
        // The last line is the reason. The lines before it show the position.
        let error = error.to_string();
        let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        let message = format!(
            "SubscribedTopicRegex `{expression}` is not a valid regular expression: {reason}."
        );
        return Err(ApiError::new(ErrorCode::InvalidRegularExpression, message));
    }
    match request.server_assignor.as_deref() {
        Some(name) if !assignors.contains(&name) => {
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                assignors.join(", ")
            );
            Err(ApiError::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}
