//! Decides the next step of the sync task for each topic: to set, lift or forget its fence, or to complete its promotion.

use std::collections::BTreeSet;

use controller::command::{MirrorChange, MirrorTopicChange};
use controller::features::mirror::image::{FenceState, SourceFence};
use protocol_codec::{BrokerId, Uuid};

use super::promotion::waiting_for;
use super::{Facts, TopicFacts};

/// The longest time for which Kafka tries to forward a request to its controller (KIP-590).
const LATE_REQUEST_S: u8 = 60;

/// The interval at which the time of a late request is counted down in the metadata.
const COUNTDOWN_MS: i64 = 5_000;

/// The time in which the replicas of the source apply a confirmed request. It is repeated afterwards.
const RESEND_MS: i64 = 1_000;

/// A fence that is not there for this long after its last change has been removed, and is not just delayed.
const REMOVED_MS: i64 = 5_000;

/// A step for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Replaces or removes the fence in the metadata.
    Record(Option<SourceFence>),
    /// Sends the source the configs that the state of the fence requires.
    Send,
    /// Performs the final sync of the promotion with this ID, together with its other topics.
    Promote((Uuid, u64)),
}

/// Returns the topics that have a step now.
pub(crate) fn next(facts: &Facts) -> Vec<(&TopicFacts, Step)> {
    let unready = |is_ready: &dyn Fn(&TopicFacts) -> bool| -> BTreeSet<_> {
        let topics = facts.topics.values().filter(|topic| !is_ready(topic));
        topics.filter_map(|topic| Some(topic.mirrored.promotion?.id)).collect()
    };
    let waiting = unready(&|topic| waiting_for(facts, topic).is_none());
    let unfenced = unready(&|topic| topic.is_fenced() || !topic.wants_fence());
    let step = |topic: &TopicFacts| match topic.mirrored.promotion {
        Some(it) if !waiting.contains(&it.id) && !unfenced.contains(&it.id) => {
            Some(Step::Promote(it.id))
        }
        // The source keeps accepting writes until nothing else delays the promotion, unless the idle time is zero.
        Some(it) => fence_step(
            topic,
            !facts.mirror.is_paused && (it.idle_ms == 0 || !waiting.contains(&it.id)),
        ),
        None => fence_step(topic, false),
    };
    facts.topics.values().filter_map(|topic| Some((topic, step(topic)?))).collect()
}

fn fence_step(topic: &TopicFacts, may_set: bool) -> Option<Step> {
    let fence = topic.fence()?;
    let view = topic.view()?;
    let is_settled = fence.late_set_s == 0 && fence.late_lift_s == 0;
    if !is_settled && view.version_ms >= COUNTDOWN_MS {
        let seconds = u8::try_from(view.version_ms / 1_000).unwrap_or(u8::MAX);
        let late_set_s = fence.late_set_s.saturating_sub(seconds);
        let late_lift_s = fence.late_lift_s.saturating_sub(seconds);
        return Some(Step::Record(Some(SourceFence {
            late_set_s,
            late_lift_s,
            ..fence.with_state(fence.state)
        })));
    }
    // No request was ever sent, and an operator may have changed the configs since they were read.
    if fence.state == FenceState::Lifting && fence.sender.is_none() && !view.remains {
        return Some(Step::Record(None));
    }
    if view.error.is_some() {
        return None;
    }
    let is_repeatable = view.version_ms >= RESEND_MS;
    let send = (fence.sender.is_none() || is_repeatable).then_some(Step::Send);
    match fence.state {
        // Configs are changed by name, so a recreated topic must be left alone.
        FenceState::Wanted if view.is_gone => None,
        _ if view.is_gone => Some(Step::Record(None)),
        FenceState::Wanted if topic.mirrored.promotion.is_some() => {
            send.filter(|_| may_set && !view.is_set && fence.late_lift_s == 0)
        }
        // A resync of the source, or an operator, has removed the fence.
        FenceState::Wanted => (is_settled && !view.remains && view.version_ms >= REMOVED_MS)
            .then_some(Step::Record(None)),
        // An operator may have restored the configs after the mirror's user had lost the permission.
        FenceState::Lifting
            if topic.source.step_error.is_some() && !view.remains && is_repeatable =>
        {
            Some(Step::Record(Some(fence.with_state(FenceState::Lifted))))
        }
        FenceState::Lifting => send,
        // An operator may have changed the configs since they were restored, so only a new fence is reverted.
        FenceState::Lifted if view.rejects => send,
        FenceState::Lifted => is_settled.then_some(Step::Record(None)),
    }
}

/// Returns the record that must precede [`Step::Send`]. It assumes that the request will be late.
pub(crate) fn before_request(topic: &TopicFacts, sender: BrokerId) -> Option<MirrorChange> {
    let fence = topic.fence()?;
    let mut next = SourceFence { sender: Some(sender), ..fence.with_state(fence.state) };
    match fence.state {
        FenceState::Wanted => next.late_set_s = LATE_REQUEST_S,
        FenceState::Lifting | FenceState::Lifted => next.late_lift_s = LATE_REQUEST_S,
    }
    topic.replace_fence(Some(next))
}

/// Returns the record that follows [`before_request`] once the source has applied or rejected the request.
pub(crate) fn after_request(
    topic: &TopicFacts,
    sender: BrokerId,
    is_applied: bool,
) -> Option<MirrorChange> {
    let fence = topic.fence()?;
    let state = if is_applied && fence.state == FenceState::Lifting {
        FenceState::Lifted
    } else {
        fence.state
    };
    let next =
        SourceFence { state, sender: Some(sender), version: fence.version + 2, ..fence.clone() };
    Some(topic.change(MirrorTopicChange::ReplaceSourceFence(fence.version + 1, Some(next))))
}
