//! ShareGroupHeartbeat: joins, renews or ends a membership and returns the member's assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::ApiError;
use protocol_codec::StrBytes;
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use tracing::info;

use super::assigning::bump_epoch;
use super::failing;
use super::group::{PendingRequest, RequestKind, Share, ShareGroup, ShareMemberMetadata};
use super::states::needs_verification;
use crate::group::assignor::Partitions;
use crate::group::context::Context;
use crate::group::event::ShareHeartbeat;
use crate::group::modern::assigning::respond_when_ready;
use crate::group::modern::epochs::{EpochMatch, JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::modern::group::{Protocol, Records};
use crate::group::modern::joining::{HeartbeatSender, SenderKind, identify};
use crate::group::modern::leaving;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

impl ShareHeartbeat {
    /// Share group members have no instance ID, and their connections are not tracked.
    fn sender(&self) -> HeartbeatSender<'_, Share> {
        HeartbeatSender {
            member_id: &self.request.member_id,
            member_epoch: self.request.member_epoch,
            instance_id: None,
            connection: 0,
            owned: None,
        }
    }
}

/// Validates a request, with the same order of checks and the same messages as Kafka.
pub(crate) fn check(request: &Request) -> Result<(), ApiError> {
    let topics = request.subscribed_topic_names.as_ref();
    let rejected = if request.member_id.trim().is_empty() {
        "MemberId can't be empty."
    } else if request.group_id.trim().is_empty() {
        "GroupId can't be empty."
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        "RackId can't be empty."
    } else if request.member_epoch == JOIN_EPOCH && topics.is_none_or(Vec::is_empty) {
        "SubscribedTopicNames must be set in first request."
    } else if request.member_epoch < LEAVE_EPOCH {
        "MemberEpoch is invalid."
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(rejected))
}

pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    token: Token,
    beat: &ShareHeartbeat,
) -> Result<(), ApiError> {
    let member_id = owned_str(&beat.request.member_id);
    let kind = identify(ctx, group, &beat.sender())?;
    let existing = kind.existing(group, &member_id).map(|member| &member.metadata);
    let metadata = updated(existing, beat);
    if existing != Some(&metadata) {
        let record = Share::member_record(&group.id, &member_id, &metadata);
        if record.batch_size() > ctx.config.record_bytes_max {
            return Err(ApiError::invalid("The subscription does not fit into a record."));
        }
        ctx.charges.admit(&group.id, kind.growth(group, &member_id, &metadata))?;
        let affects_assignment = existing.is_none_or(|existing| existing.topics != metadata.topics);
        if existing.is_none() {
            info!("[GroupId {}] Member {member_id} joins the share group", group.id);
        }
        group.write(ctx, record);
        if affects_assignment {
            bump_epoch(ctx, group);
        }
    }
    let is_incomplete = needs_verification(ctx, group)
        || group.live.specific.is_over_limit
        || group
            .specific
            .states
            .initializing
            .values()
            .any(|topic| group.is_subscribed_to(&topic.name));
    let has_surplus = failing::expire(ctx.now.ms, group, &member_id);
    // If the group is incomplete, a share coordinator may be reachable again, or memory may have been freed.
    if (is_incomplete || has_surplus) && !group.epochs.lacks_assignment() {
        bump_epoch(ctx, group);
    }
    let session_timeout_ms = Share::session_timeout_ms(ctx, &group.id);
    ctx.set_session(&group.id, &member_id, session_timeout_ms);
    let wants_assignment = kind != SenderKind::Existing(EpochMatch::Current)
        || beat.request.subscribed_topic_names.is_some();
    let pending = PendingRequest {
        token,
        epoch: group.epochs.group,
        // Partitions are shared, so no revocation has to be acknowledged.
        owned: Some(Partitions::new()),
        kind: RequestKind { wants_assignment },
    };
    respond_when_ready(ctx, group, &member_id, pending);
    Ok(())
}

/// Returns the member's metadata after this heartbeat. Null fields keep their previous value.
fn updated(before: Option<&ShareMemberMetadata>, beat: &ShareHeartbeat) -> ShareMemberMetadata {
    let request = &beat.request;
    let mut metadata = before.cloned().unwrap_or_default();
    if let Some(rack_id) = &request.rack_id {
        metadata.rack_id = Some(owned_str(rack_id));
    }
    if let Some(topics) = &request.subscribed_topic_names {
        let topics: BTreeSet<StrBytes> = topics.iter().map(owned_str).collect();
        if *metadata.topics != topics {
            metadata.topics = Arc::new(topics);
        }
    }
    metadata.client_id = owned_str(&beat.client.id);
    metadata.client_host = owned_str(&beat.client.host);
    metadata
}

/// Handles a heartbeat with the leave epoch.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    beat: &ShareHeartbeat,
) -> Result<Response, ApiError> {
    leaving::leave(ctx, group, &beat.sender())?;
    let member_id = Some(beat.request.member_id.clone());
    Ok(Response { member_id, member_epoch: LEAVE_EPOCH, ..Response::default() })
}
