//! ConsumerGroupHeartbeat: joins, renews or ends a membership.
//!
//! The request carries the member's subscription and owned partitions, and the response carries its assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_common::pattern::Pattern;
use protocol_codec::messages::consumer_group_heartbeat::{Request, Response};
use protocol_codec::{ErrorCode, StrBytes};
use tracing::info;

use super::assigning::{forget_patterns, raise_epoch};
use super::group::{Asks, Consumer, ConsumerGroup, Waiting};
use super::member::Subscription;
use crate::group::assignor::Partitions;
use crate::group::context::Context;
use crate::group::event::Client;
use crate::group::modern::assigning::answer_in_time;
use crate::group::modern::epochs::{JOINS, LEAVES_FOR_NOW};
use crate::group::modern::joining::{Sender, Speaker, hear, identify, replace};
use crate::group::modern::leaving;
use crate::group::modern::protocol::Records;
use crate::group::modern::refusal::Refusal;
use crate::group::order::Viewer;
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;
use crate::runtime::owned::owned_str;

/// The value of a timeout field that has not changed.
const UNCHANGED: i32 = -1;

/// A heartbeat request and its sender.
#[derive(Debug, Clone, PartialEq)]
pub struct Beat {
    pub request: Request,
    pub client: Client,
    /// The principal that is authorized for the topics that a pattern matches.
    pub viewer: Viewer,
    /// The partitions that the member owns, or `None` if they are unchanged.
    pub owned: Option<Partitions>,
}

impl Beat {
    /// Wraps a request and indexes its owned partitions.
    pub fn new(request: Request, client: Client, viewer: Viewer) -> Self {
        let owned = request.topic_partitions.as_ref().map(|topics| {
            let mut owned = Partitions::new();
            for topic in topics {
                let partitions = topic.partitions.iter().copied();
                owned.entry(topic.topic_id).or_default().extend(partitions);
            }
            owned
        });
        Self { request, client, viewer, owned }
    }

    pub(crate) fn sender(&self) -> Sender<'_, Consumer> {
        Sender {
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

pub(crate) fn heartbeat(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    token: Token,
    beat: &Beat,
) -> Result<(), Refusal> {
    let member_id = owned_str(&beat.request.member_id);
    let sender = beat.sender();
    let speaker = identify(ctx, group, &sender)?;
    let subscription = updated(speaker.known(group, &member_id).map(|member| &member.said), beat);
    write_subscription(ctx, group, &member_id, &speaker, subscription)?;
    if let Some(pattern) = group.members.get(&member_id).and_then(|m| m.said.matches_by()) {
        let pattern = pattern.clone();
        if group.live.own.over_limit.remove(&pattern) || !group.own.patterns.contains_key(&pattern)
        {
            group.live.own.unmatched.insert(pattern.clone());
        }
        group.live.own.viewers.insert(pattern, beat.viewer.clone());
    }
    let may_lack_some = hear(ctx, group, &member_id, &speaker, sender.connection);
    let wants_assignment = may_lack_some || beat.is_full();
    let waiting = Waiting {
        token,
        epoch: group.epochs.group,
        owned: beat.owned.clone(),
        asks: Asks::Progress { wants_assignment },
    };
    answer_in_time(ctx, group, &member_id, waiting);
    Ok(())
}

/// Handles a heartbeat with a leave epoch.
pub(crate) fn leave(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    beat: &Beat,
) -> Result<Response, Refusal> {
    leaving::leave(ctx, group, &beat.sender())?;
    let (member_id, member_epoch) = (beat.request.member_id.clone(), beat.request.member_epoch);
    Ok(Response { member_id: Some(member_id), member_epoch, ..Response::default() })
}

/// Builds an error response.
pub(super) fn refusal(refused: &Refusal) -> Response {
    Response {
        error_code: refused.code.into(),
        error_message: refused.message(),
        ..Response::default()
    }
}

/// Writes the member's metadata if it has changed.
pub(super) fn write_subscription(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    member_id: &StrBytes,
    speaker: &Speaker,
    subscription: Subscription,
) -> Result<(), Refusal> {
    ctx.charges.admit(&group.id, speaker.growth(group, member_id, &subscription))?;
    let before = speaker.known(group, member_id).map(|member| member.said.clone());
    let has_changed = before.as_ref() != Some(&subscription);
    let record = has_changed.then(|| Consumer::member_record(&group.id, member_id, &subscription));
    if record.as_ref().is_some_and(|one| one.batch_size() > ctx.config.record_bytes_max) {
        return Err(Refusal::invalid("The subscription does not fit into a record."));
    }
    if let Speaker::Instead(old_id) = speaker {
        replace(ctx, group, old_id, member_id);
    }
    let Some(record) = record else { return Ok(()) };
    if before.is_none() {
        info!("[GroupId {}] Member {member_id} joins the consumer group", group.id);
    }
    group.write(ctx, record);
    if before.as_ref().is_some_and(|before| before.pattern != subscription.pattern) {
        forget_patterns(ctx, group);
    }
    if before.is_none_or(|before| subscription.concerns_others(&before)) {
        raise_epoch(ctx, group);
    }
    Ok(())
}

/// Returns the member's subscription after this heartbeat. A null field keeps its previous value, even when the member
/// rejoins with epoch 0.
fn updated(before: Option<&Subscription>, beat: &Beat) -> Subscription {
    let request = &beat.request;
    let mut said = before.cloned().unwrap_or_default();
    let update = |field: &mut Option<StrBytes>, new: &Option<StrBytes>| {
        if let Some(new) = new {
            *field = Some(owned_str(new));
        }
    };
    update(&mut said.instance_id, &request.instance_id);
    update(&mut said.rack_id, &request.rack_id);
    update(&mut said.pattern, &request.subscribed_topic_regex);
    update(&mut said.assignor, &request.server_assignor);
    if request.rebalance_timeout_ms != UNCHANGED {
        said.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topics) = &request.subscribed_topic_names {
        let topics: BTreeSet<StrBytes> = topics.iter().map(owned_str).collect();
        if *said.topics != topics {
            said.topics = Arc::new(topics);
        }
    }
    said.client_id = owned_str(&beat.client.id);
    said.client_host = owned_str(&beat.client.host);
    // The member now uses the consumer protocol.
    said.classic = None;
    said
}

/// Validates a request, with the same order of checks and the same messages as Kafka.
pub(crate) fn check(request: &Request, assignors: &[&str]) -> Result<(), Refusal> {
    let is_blank =
        |text: &Option<StrBytes>| text.as_ref().is_some_and(|text| text.trim().is_empty());
    if request.group_id.trim().is_empty() {
        return Err(Refusal::invalid("GroupId can't be empty."));
    }
    if request.member_id.trim().is_empty() {
        return Err(Refusal::invalid("MemberId can't be empty."));
    }
    if is_blank(&request.instance_id) {
        return Err(Refusal::invalid("InstanceId can't be empty."));
    }
    if is_blank(&request.rack_id) {
        return Err(Refusal::invalid("RackId can't be empty."));
    }
    match request.member_epoch {
        JOINS => {
            if request.rebalance_timeout_ms == UNCHANGED {
                return Err(Refusal::invalid(
                    "RebalanceTimeoutMs must be provided in first request.",
                ));
            }
            if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
                return Err(Refusal::invalid("TopicPartitions must be empty when (re-)joining."));
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none()
            {
                let message = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                               (re-)joining.";
                return Err(Refusal::invalid(message));
            }
        }
        LEAVES_FOR_NOW if request.instance_id.is_none() => {
            return Err(Refusal::invalid("InstanceId can't be null."));
        }
        epoch if epoch < LEAVES_FOR_NOW => return Err(Refusal::invalid("MemberEpoch is invalid.")),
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
        return Err(Refusal::new(ErrorCode::InvalidRegularExpression, message));
    }
    match request.server_assignor.as_deref() {
        Some(name) if !assignors.contains(&name) => {
            let message = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                assignors.join(", ")
            );
            Err(Refusal::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}
