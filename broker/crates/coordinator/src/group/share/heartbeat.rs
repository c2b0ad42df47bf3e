//! ShareGroupHeartbeat: joins, renews or ends a membership and returns the member's assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::StrBytes;
use protocol_codec::messages::share_group_heartbeat::{Request, Response};
use tracing::info;

use super::assigning::raise_epoch;
use super::group::{Asks, Said, Share, ShareGroup, Waiting};
use crate::group::assignor::Partitions;
use crate::group::context::Context;
use crate::group::event::Client;
use crate::group::modern::assigning::answer_in_time;
use crate::group::modern::epochs::{Heard, JOINS, LEAVES};
use crate::group::modern::joining::{Sender, Speaker, identify};
use crate::group::modern::leaving;
use crate::group::modern::protocol::{Protocol, Records};
use crate::group::modern::refusal::Refusal;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

/// A heartbeat request and its sender.
#[derive(Debug, Clone, PartialEq)]
pub struct Beat {
    pub request: Request,
    pub client: Client,
}

impl Beat {
    /// Share group members have no instance ID, and their connections are not tracked.
    fn sender(&self) -> Sender<'_, Share> {
        Sender {
            member_id: &self.request.member_id,
            member_epoch: self.request.member_epoch,
            instance_id: None,
            connection: 0,
            owned: None,
        }
    }
}

/// Validates a request, with the same order of checks and the same messages as Kafka.
pub(crate) fn check(request: &Request) -> Result<(), Refusal> {
    let topics = request.subscribed_topic_names.as_ref();
    let refused = if request.member_id.trim().is_empty() {
        "MemberId can't be empty."
    } else if request.group_id.trim().is_empty() {
        "GroupId can't be empty."
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        "RackId can't be empty."
    } else if request.member_epoch == JOINS && topics.is_none_or(Vec::is_empty) {
        "SubscribedTopicNames must be set in first request."
    } else if request.member_epoch < LEAVES {
        "MemberEpoch is invalid."
    } else {
        return Ok(());
    };
    Err(Refusal::invalid(refused))
}

pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    token: Token,
    beat: &Beat,
) -> Result<(), Refusal> {
    let member_id = owned_str(&beat.request.member_id);
    let speaker = identify(ctx, group, &beat.sender())?;
    let known = speaker.known(group, &member_id).map(|member| &member.said);
    let said = updated(known, beat);
    if known != Some(&said) {
        let record = Share::member_record(&group.id, &member_id, &said);
        if record.batch_size() > ctx.config.record_bytes_max {
            return Err(Refusal::invalid("The subscription does not fit into a record."));
        }
        ctx.charges.admit(&group.id, speaker.growth(group, &member_id, &said))?;
        let concerns_others = known.is_none_or(|known| known.topics != said.topics);
        if known.is_none() {
            info!("[GroupId {}] Member {member_id} joins the share group", group.id);
        }
        group.write(ctx, record);
        if concerns_others {
            raise_epoch(ctx, group);
        }
    }
    let is_incomplete = group.live.own.is_over_limit
        || group.own.states.beginning.values().any(|topic| group.is_subscribed_to(&topic.name));
    if is_incomplete && !group.epochs.lacks_assignment() {
        // A share coordinator may be reachable again, or memory may have been freed.
        raise_epoch(ctx, group);
    }
    let session_timeout_ms = Share::session_timeout_ms(ctx, &group.id);
    ctx.set_session(&group.id, &member_id, session_timeout_ms);
    let wants_assignment =
        speaker != Speaker::Known(Heard::All) || beat.request.subscribed_topic_names.is_some();
    let waiting = Waiting {
        token,
        epoch: group.epochs.group,
        // Partitions are shared, so no revocation has to be acknowledged.
        owned: Some(Partitions::new()),
        asks: Asks { wants_assignment },
    };
    answer_in_time(ctx, group, &member_id, waiting);
    Ok(())
}

/// Returns the member's metadata after this heartbeat. Null fields keep their previous value.
fn updated(before: Option<&Said>, beat: &Beat) -> Said {
    let request = &beat.request;
    let mut said = before.cloned().unwrap_or_default();
    if let Some(rack_id) = &request.rack_id {
        said.rack_id = Some(owned_str(rack_id));
    }
    if let Some(topics) = &request.subscribed_topic_names {
        let topics: BTreeSet<StrBytes> = topics.iter().map(owned_str).collect();
        if *said.topics != topics {
            said.topics = Arc::new(topics);
        }
    }
    said.client_id = owned_str(&beat.client.id);
    said.client_host = owned_str(&beat.client.host);
    said
}

/// Handles a heartbeat with the leave epoch.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ShareGroup,
    beat: &Beat,
) -> Result<Response, Refusal> {
    leaving::leave(ctx, group, &beat.sender())?;
    let member_id = Some(beat.request.member_id.clone());
    Ok(Response { member_id, member_epoch: LEAVES, ..Response::default() })
}

/// Builds an error response.
pub(super) fn refusal(refused: &Refusal) -> Response {
    Response {
        error_code: refused.code.into(),
        error_message: refused.message(),
        ..Response::default()
    }
}
