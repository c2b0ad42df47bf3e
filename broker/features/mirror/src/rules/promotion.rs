//! Decides whether a promotion can begin and complete, and what a failover changes.
//!
//! Once its topics drain, clients move and their records can expire. Everything that would make a promotion wait
//! indefinitely must therefore refuse its start.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_client::json_api::mirror::groups::GroupState;
use broker_client::json_api::mirror::snapshot::Producer;
use broker_client::json_api::mirror::status::SourceUse;
use broker_client::json_api::mirror::{
    CutoverPlan, Obstacles, PartitionProgress, PromotionOptions,
};
use controller::command::{MirrorChange, MirrorTopicChange};
use controller::features::mirror::image::{FenceState, Mirror, MirrorState, Promotion};
use node_common::names::abbreviate;
use node_common::shell;
use node_common::units::age;

use super::{ACTIVE_MS, Facts, PAUSE_FACTOR, Reasons, TopicFacts, describe_all, status};
use crate::selection::Matcher;

/// The default time without a write for a source that has had no recent producer.
const IDLE_UNUSED_MS: i64 = 5_000;

/// The shortest default otherwise. A fast producer can hide a slow one that has no idempotence.
const IDLE_MIN_MS: i64 = 30_000;

/// The longest default. A producer that has moved waits for at least this long, and Java's gives up after 2 minutes.
const IDLE_MAX_MS: i64 = 60_000;

/// The most groups in one message.
const NAMED_MAX: usize = 100;

/// Returns the plan of a promotion, and the changes that begin it.
///
/// # Errors
/// The reasons to refuse it. The transient ones may end if the caller repeats the call with the same end offsets.
pub(crate) fn begin(
    facts: &Facts,
    matcher: &Matcher,
    options: &PromotionOptions,
) -> Result<(CutoverPlan, Vec<MirrorChange>), Obstacles> {
    let (done, topics): (Vec<&TopicFacts>, Vec<_>) = (facts.selected(matcher).into_iter())
        .partition(|topic| {
            matches!(topic.mirrored.state, MirrorState::CuttingOver | MirrorState::Writable)
        });
    let mut permanent = refusals(facts, &topics, if options.no_fence { &[] } else { &done });
    permanent.extend(facts.sync_errors(matcher).into_iter().filter(|_| !facts.mirror.is_paused));
    let mut plan = plan(facts, matcher);
    if options.no_fence && topics.iter().any(|topic| topic.wants_fence()) {
        permanent.push("a promotion with a fence has begun; run `barnabas mirror cancel` before you pass --no-fence".to_owned());
    }
    let Some(first) = topics.first().filter(|_| permanent.is_empty()) else {
        return if permanent.is_empty() {
            Ok((plan, Vec::new()))
        } else {
            Err(Obstacles { permanent, transient: Vec::new() })
        };
    };
    // Promotions that share a topic become one.
    let joined: BTreeSet<_> =
        topics.iter().filter_map(|it| Some(it.mirrored.promotion?.id)).collect();
    let id = joined.first().copied().unwrap_or((first.id, first.mirrored.state_epoch));
    let members = facts.topics.values().filter(|topic| {
        !matcher.matches(&topic.name)
            && topic.mirrored.promotion.is_some_and(|it| joined.contains(&it.id))
    });
    let mut obstacles = Obstacles::default();
    if topics.iter().any(|topic| topic.mirrored.promotion.is_none()) {
        let all = topics.iter().copied().chain(members.clone());
        obstacles = group_obstacles(facts, Some(&options.moved));
        obstacles.transient.extend(all.filter_map(|topic| first_reason(topic, &lacks_old_records)));
    }
    plan.idle_ms =
        options.idle_ms.unwrap_or_else(|| default_idle_ms(&topics, &mut obstacles.permanent));
    let fences = facts.answer.fences.as_ref();
    if let Some(Err(reason)) = fences {
        let advice = "correct that, or stop all producers and pass --no-fence";
        obstacles.permanent.push(format!("cannot fence the source: {reason}; {advice}"));
    }
    // A delayed change of the mirror, such as a pause, must not take effect after the promotion has begun.
    let mirror = Arc::new(Mirror { version: facts.mirror.version + 1, ..facts.mirror.clone() });
    let mut changes =
        vec![MirrorChange::SetMirror { expected: Some(Arc::new(facts.mirror.clone())), mirror }];
    for topic in members {
        let promotion = topic.mirrored.promotion.map(|it| Promotion { id, ..it });
        changes.extend(promotion.map(|it| topic.change(MirrorTopicChange::Drain(it, None))));
    }
    let promotion =
        Promotion { id, idle_ms: plan.idle_ms, is_idle_estimated: options.idle_ms.is_none() };
    for topic in &topics {
        let configs = fences.and_then(|it| it.as_ref().ok()?.get(&topic.name)).cloned();
        if configs.is_none() && !options.no_fence && obstacles == Obstacles::default() {
            obstacles
                .transient
                .push(format!("the configs of topic {} have not been read yet", topic.name));
        }
        changes.push(topic.change(MirrorTopicChange::Drain(promotion, configs)));
    }
    plan.warnings = warnings(facts, &topics, options.no_fence);
    if obstacles == Obstacles::default() { Ok((plan, changes)) } else { Err(obstacles) }
}

fn plan(facts: &Facts, matcher: &Matcher) -> CutoverPlan {
    let topics = facts.selected(matcher).into_iter().map(|topic| status::of_topic(facts, topic));
    CutoverPlan { topics: topics.collect(), ..CutoverPlan::default() }
}

/// Returns the reasons in the metadata against the promotion of `topics`. Those that are `done` must still be fenced,
/// because only a promotion sets a fence.
fn refusals(facts: &Facts, topics: &[&TopicFacts], done: &[&TopicFacts]) -> Vec<String> {
    let mut reasons = Reasons::default();
    for topic in done.iter().filter(|it| it.mirrored.is_forced || !it.is_fenced()) {
        if !topic.view().is_some_and(|view| view.is_gone) {
            let reason = "the cutover is over, and the source is not fenced or cannot confirm that; stop its \
                          producers, and omit the topic with --exclude";
            reasons.add("topic", &topic.name, reason);
        }
    }
    for topic in topics.iter().filter(|topic| !topic.mirrored.state.is_fetching()) {
        let state = topic.mirrored.state.name();
        reasons.add(
            "topic",
            &topic.name,
            format!("the state is {state}, but must be mirroring; select other topics"),
        );
    }
    reasons
        .into_messages()
        .into_iter()
        .chain(facts.paused_reason().filter(|_| !topics.is_empty()))
        .collect()
}

/// Returns for how long the source must receive no write to show that its producers have stopped. It adds a refusal for
/// those whose pauses are too long for that.
fn default_idle_ms(topics: &[&TopicFacts], refusals: &mut Vec<String>) -> u64 {
    let mut idle_ms = 0;
    for topic in topics {
        if let Some(promotion) = topic.mirrored.promotion {
            idle_ms = idle_ms.max(i64::try_from(promotion.idle_ms).unwrap_or(i64::MAX));
            continue;
        }
        let is_unused = topic.source_use(ACTIVE_MS) == SourceUse::Idle;
        idle_ms = idle_ms.max(if is_unused { IDLE_UNUSED_MS } else { IDLE_MIN_MS });
        let (slow, others): (Vec<_>, Vec<_>) = (topic.active_producers(0).into_iter())
            .partition(|producer| producer.writes.pause_ms * PAUSE_FACTOR > IDLE_MAX_MS);
        idle_ms = others
            .iter()
            .map(|producer| producer.writes.pause_ms * PAUSE_FACTOR)
            .fold(idle_ms, i64::max);
        if !slow.is_empty() {
            refusals.push(format!(
                "topic {} has producers that pause for more than {}, so the promotion cannot verify that they have \
                 stopped: {}; stop them, pass --idle 30s, and start them against this cluster afterwards",
                topic.name,
                age(IDLE_MAX_MS / PAUSE_FACTOR),
                describe_all(&slow)
            ));
        }
    }
    idle_ms.unsigned_abs()
}

/// Returns the risks that the operator accepts with the promotion of `topics`.
fn warnings(facts: &Facts, topics: &[&TopicFacts], no_fence: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    let unseen = topics
        .iter()
        .filter(|it| it.source.observed_ms < ACTIVE_MS && it.mirrored.promotion.is_none());
    if let Some(observed_ms) = unseen.map(|topic| topic.source.observed_ms).min() {
        warnings.push(format!(
            "The source has been observed for only {}, so it may have other producers, and their pauses may be longer than the idle time.",
            age(observed_ms)
        ));
    }
    if topics.iter().any(|topic| {
        topic.source_use(ACTIVE_MS) != SourceUse::Idle || !topic.source.producers.is_empty()
    }) {
        warnings.push(String::from(match no_fence {
            true => "The records that a producer writes to the source after the cutover are not copied.",
            false => "A producer that writes to the source after the fence gets an error, and can lose those records.",
        }));
    }
    if facts.answer.hides_groups {
        warnings.push("The mirror's user lacks Describe on the source cluster, so groups that it may not describe are \
                       invisible, and their offsets are not synced.".to_owned());
    }
    if !facts.answer.moved.is_empty() {
        warnings.push(format!(
            "These groups count as moved, and keep their offsets in this cluster: {}. If one of them is a rehearsal, \
             stop it and run `barnabas group delete` before its application moves.",
            list(facts.answer.moved.iter().map(|it| shell::quote(it)).collect(), ", ")
        ));
    }
    warnings
}

/// Returns the reasons why a group would not resume here where it is on the source.
///
/// A rehearsal leaves the same offsets as a move, but the real application would skip the records that it has consumed. Only
/// members are evidence, so at the start the operator must have `confirmed` each moved group that has none.
fn group_obstacles(facts: &Facts, confirmed: Option<&[String]>) -> Obstacles {
    let mut obstacles =
        Obstacles { permanent: Vec::new(), transient: Vec::from_iter(facts.answer.error.clone()) };
    let mut on_source = Vec::new();
    let mut unconfirmed = Vec::new();
    for group in &facts.answer.groups {
        match (group.state, confirmed) {
            (GroupState::Diverged, _) => obstacles.permanent.extend(group.reason.clone()),
            (GroupState::Moved, Some(confirmed)) if facts.answer.moved.contains(&group.group) => {
                if group.source.has_members {
                    on_source.push(shell::quote(&group.group));
                } else if !group.destination.has_members && !confirmed.contains(&group.group) {
                    unconfirmed.push(shell::option("--moved", &group.group));
                }
            }
            _ => obstacles.transient.extend(group.reason.clone()),
        }
    }
    if !on_source.is_empty() {
        obstacles.permanent.push(format!(
            "these groups have used this cluster, but still have members on the source: {}; after a rehearsal, stop \
             them here and run `barnabas group delete`, and otherwise stop their members on the source",
            list(on_source, ", ")
        ));
    }
    if !unconfirmed.is_empty() {
        obstacles.permanent.push(format!(
            "{} group(s) have consumed records in this cluster but have no members, so their applications would skip \
             those records if that was a rehearsal; run `barnabas group delete` here for each rehearsed group, and \
             confirm those that have moved: {}",
            unconfirmed.len(),
            list(unconfirmed, " ")
        ));
    }
    obstacles
}

fn list(mut words: Vec<String>, separator: &str) -> String {
    let omitted = words.split_off(words.len().min(NAMED_MAX)).len();
    words.extend((omitted > 0).then(|| format!("and {omitted} more")));
    words.join(separator)
}

/// Returns the first reason that `rule` gives for a partition and the source's end offset, or why it cannot be applied.
fn first_reason(
    topic: &TopicFacts,
    rule: &dyn Fn(i64, &PartitionProgress) -> Option<String>,
) -> Option<String> {
    let name = &topic.name;
    let source = &topic.source;
    if let Some(error) = &source.error {
        return Some(format!("topic {name} cannot be read: {error}"));
    }
    let theirs = source.ends.len();
    let ours = topic.partition_count;
    if theirs != ours {
        return Some(format!(
            "topic {name} has {theirs} partitions on the source, but {ours} here"
        ));
    }
    (0_i32..).zip(&source.ends).find_map(|(index, end)| {
        let position = topic.partitions.binary_search_by_key(&index, |it| it.partition).ok();
        let reason = match position.and_then(|at| topic.partitions.get(at)) {
            None => "has no available leader in this cluster".to_owned(),
            Some(PartitionProgress { error: Some(error), .. }) => {
                format!("is not being copied: {error}")
            }
            Some(progress) => rule(end.offset, progress)?,
        };
        Some(format!("partition {name}-{index} {reason}"))
    })
}

const NOT_COMPARED: &str = "has not been compared with the source by its current leader yet";

/// Checks that the records before `end` are copied and their transactions have ended. That one condition covers a large
/// lag, a stalled partition and an abandoned transaction, and it tolerates a later transaction.
fn lacks_old_records(end: i64, progress: &PartitionProgress) -> Option<String> {
    let copied = progress.high_watermark;
    let stable = progress.last_stable_offset;
    if copied < end {
        Some(format!(
            "is still {} offset(s) behind; run `barnabas mirror wait NAME --max-lag 10000`",
            end.saturating_sub(copied)
        ))
    } else if progress.source_end_offset.is_none() {
        Some(NOT_COMPARED.to_owned())
    } else {
        (stable < end).then(|| format!("has a transaction at offset {stable} that stays open; complete or abort it on the source"))
    }
}

/// Checks that a partition equals its source, and has no open transaction.
fn differs(end: i64, progress: &PartitionProgress) -> Option<String> {
    let copied = progress.high_watermark;
    let stable = progress.last_stable_offset;
    if copied != end {
        Some(format!("is copied up to offset {copied}, but ends at {end} on the source"))
    } else if progress.source_end_offset != Some(end) {
        Some(NOT_COMPARED.to_owned())
    } else if Some(progress.log_start_offset) < progress.source_start_offset {
        Some("still has records that the source has deleted".to_owned())
    } else {
        (stable < copied).then(|| {
            format!(
                "has an open transaction at offset {stable}; complete or abort it on the source"
            )
        })
    }
}

/// Returns the unmet condition of a draining topic, apart from its fence and the final sync.
pub(super) fn waiting_for(facts: &Facts, topic: &TopicFacts) -> Option<String> {
    let promotion = topic.mirrored.promotion?;
    let source = &topic.source;
    if let Some(reason) = facts.paused_reason() {
        return Some(reason);
    }
    if let Some(fence) = topic.fence() {
        // An operator may have stopped the producers with the configs of a fence, which the sync task would revert.
        let (action, seconds) = if topic.wants_fence() {
            ("lift", fence.late_lift_s)
        } else {
            ("set", fence.late_set_s)
        };
        if seconds > 0 {
            return Some(format!(
                "the source may still apply an unconfirmed request to {action} the previous fence; the promotion \
                 continues within {seconds} s"
            ));
        }
        if fence.state == FenceState::Lifting {
            return Some("the previous fence is still being lifted".to_owned());
        }
    }
    if topic.is_fenced() || source.error.is_some() {
        return first_reason(topic, &differs);
    }
    (not_idle(topic, promotion))
        .or_else(|| first_reason(topic, &differs))
        .or_else(|| predicted_failure(facts, topic).filter(|_| topic.wants_fence()))
}

/// Returns the reason why the source may still have a running producer.
fn not_idle(topic: &TopicFacts, promotion: Promotion) -> Option<String> {
    let source = &topic.source;
    // Idle time before the promotion does not count, because the producers only begin to move afterwards.
    let draining_ms =
        if source.state_epoch == topic.mirrored.state_epoch { source.state_ms } else { 0 };
    let quiet_ms = source.writes.map_or(draining_ms, |writes| writes.idle_ms.min(draining_ms));
    // A producer can need longer than the mirror to reconnect.
    let quiet_ms = quiet_ms.min(source.recovered_ms.unwrap_or(i64::MAX));
    let idle_ms = i64::try_from(promotion.idle_ms).unwrap_or(i64::MAX);
    let mut slow = topic.active_producers(0);
    slow.retain(|Producer { writes, has_open_transaction, .. }| {
        writes.idle_ms < draining_ms
            && writes.pause_ms.saturating_mul(PAUSE_FACTOR) > idle_ms
            && !has_open_transaction
    });
    if promotion.is_idle_estimated && !slow.is_empty() {
        return Some(format!(
            "these producers may write to the source again: {}; stop or move them, and the promotion continues when \
             each has been silent for twice its pause",
            describe_all(&slow)
        ));
    }
    if quiet_ms < idle_ms {
        let mut producers = source.producers.clone();
        producers.retain(|producer| producer.writes.idle_ms < idle_ms.min(draining_ms));
        let advice = if producers.is_empty() {
            String::new()
        } else {
            format!("; stop or move {}", describe_all(&producers))
        };
        return Some(format!("the source has not been idle for {} yet{advice}", age(idle_ms)));
    }
    None
}

/// Returns a reason for which the final sync is bound to fail. With a fence, neither cluster would then accept writes.
fn predicted_failure(facts: &Facts, topic: &TopicFacts) -> Option<String> {
    let id = |topic: &TopicFacts| topic.mirrored.promotion.map(|it| it.id);
    let is_member = |name: &String| facts.topics.get(name).is_some_and(|it| id(it) == id(topic));
    let groups = facts.sync.iter().flat_map(|sync| &sync.offsets.listed);
    let mut diverged =
        groups.filter(|it| it.state == GroupState::Diverged && it.topics.iter().all(is_member));
    let errors = facts.sync_errors(&Matcher::exactly(&[&topic.name]));
    errors.into_iter().next().or_else(|| diverged.find_map(|group| group.reason.clone()))
}

/// Returns the changes that complete the promotion of `topics`, which were ready in `before`. A final sync has happened
/// between the two facts.
///
/// # Errors
/// The first reason why the final sync is incomplete or no longer final.
pub(crate) fn complete(
    before: &Facts,
    after: &Facts,
    topics: &[&TopicFacts],
    earliest_ms: i64,
) -> Result<Vec<MirrorChange>, String> {
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let Obstacles { permanent, transient } = group_obstacles(after, None);
    if let Some(reason) = [after.sync_errors(&Matcher::exactly(&names)), permanent, transient]
        .concat()
        .into_iter()
        .next()
    {
        return Err(reason);
    }
    for old in topics {
        let new = after
            .topics
            .get(&old.name)
            .filter(|it| it.id == old.id && before.mirror == after.mirror);
        let new = new.ok_or("the mirror has changed during the final sync")?;
        if let Some(reason) = waiting_for(after, new) {
            return Err(reason);
        }
        let offsets =
            |topic: &TopicFacts| Vec::from_iter(topic.source.ends.iter().map(|end| end.offset));
        // A producer may have written during the final sync, or a transaction may have committed offsets.
        if offsets(old) != offsets(new) || new.wants_fence() != new.is_fenced() {
            return Err(format!(
                "topic {} has changed on the source during the final sync",
                old.name
            ));
        }
    }
    Ok(topics.iter().map(|topic| topic.change(MirrorTopicChange::Promote(earliest_ms))).collect())
}

/// Returns the plan of a failover, and the changes that make the selected topics writable.
pub(crate) fn fail_over(
    facts: &Facts,
    matcher: &Matcher,
    earliest_ms: i64,
) -> (CutoverPlan, Vec<MirrorChange>) {
    let change = |topic: &&TopicFacts| match topic.mirrored.state {
        MirrorState::CuttingOver | MirrorState::Writable => None,
        MirrorState::Blocked => Some(topic.change(MirrorTopicChange::CancelResync)),
        ref state if state.is_copying() => {
            Some(topic.change(MirrorTopicChange::Failover(earliest_ms)))
        }
        _ => Some(topic.change(MirrorTopicChange::CancelTransfer)),
    };
    (plan(facts, matcher), facts.selected(matcher).iter().filter_map(change).collect())
}

/// Returns the changes that cancel the incomplete operations of the selected topics, with the names of those topics.
pub(crate) fn cancel(facts: &Facts, matcher: &Matcher) -> Vec<(String, MirrorChange)> {
    let cancel = |topic: &TopicFacts| {
        let change = match topic.mirrored.state {
            MirrorState::Draining => MirrorTopicChange::CancelDrain,
            MirrorState::Blocked => MirrorTopicChange::CancelResync,
            ref state if state.is_transfer() => MirrorTopicChange::CancelTransfer,
            _ => return None,
        };
        Some((topic.name.clone(), topic.change(change)))
    };
    facts.selected(matcher).into_iter().filter_map(cancel).collect()
}

/// Returns the changes that lift the fences of the selected topics, with the names of those topics.
///
/// # Errors
/// A promotion needs one of the fences.
pub(crate) fn unfence(
    facts: &Facts,
    matcher: &Matcher,
) -> Result<Vec<(String, MirrorChange)>, String> {
    let mut topics = facts.selected(matcher);
    topics.retain(|topic| topic.fence().is_some());
    let draining = topics.iter().filter(|topic| topic.mirrored.promotion.is_some());
    let draining: Vec<_> = draining.map(|topic| topic.name.clone()).collect();
    if !draining.is_empty() {
        return Err(format!(
            "these topics are being promoted: {}; run `barnabas mirror cancel`, which also lifts their source fences",
            abbreviate(&draining)
        ));
    }
    Ok(topics
        .iter()
        .map(|it| (it.name.clone(), it.change(MirrorTopicChange::LiftSourceFence)))
        .collect())
}

/// Returns a selected topic whose fence is no longer wanted, but has not been seen to be gone.
pub(crate) fn still_fenced<'a>(facts: &'a Facts, matcher: &Matcher) -> Option<&'a str> {
    let is_lifted = |topic: &TopicFacts| {
        !topic.may_reject()
            && topic.view().is_some_and(|view| view.error.is_none() && !view.rejects)
    };
    let mut topics = facts.selected(matcher).into_iter();
    topics
        .find(|topic| topic.fence().is_some() && !topic.wants_fence() && !is_lifted(topic))
        .map(|it| it.name.as_str())
}
