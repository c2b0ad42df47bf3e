//! Assignor input, regex resolution and heartbeat responses for consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::messages::consumer_group_heartbeat::{Assignment, Response, TopicPartitions};
use protocol_codec::{StrBytes, Uuid};
use tracing::{error, info};

use super::classic::joined;
use super::group::{Asks, ConsumerGroup, Matches, Waiting};
use super::heartbeat::refusal;
use super::member::Subscription;
use super::record;
use crate::group::assignor;
use crate::group::context::Context;
use crate::group::event::Answer;
use crate::group::metrics::GroupEvent;
use crate::group::modern::assigning::ask;
use crate::group::modern::progress::Held;
use crate::group::modern::refusal::Refusal;
use crate::group::modern::topics;
use crate::group::order::{self, Question};
use crate::group::{settings, size};
use crate::runtime::Token;
use crate::runtime::machine::MachineRecord as _;

/// Bumps the group epoch, which triggers a new target assignment.
pub(super) fn raise_epoch(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    let hash = group.hash_of(ctx.image);
    let record = record::epoch(&group.id, group.epochs.next(), hash);
    group.write(ctx, record);
    if !group.members.is_empty() {
        ctx.count(GroupEvent::ConsumerRebalance, 1);
    }
}

/// Bumps the epoch if the subscribed topics changed, and schedules any outstanding background task.
pub(crate) fn refresh(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    group.live.own.unmatched.extend(group.own.patterns.keys().cloned());
    if !group.members.is_empty() && group.hash_of(ctx.image) != group.own.metadata_hash {
        info!("[GroupId {}] The subscribed topics changed; computing a new assignment", group.id);
        raise_epoch(ctx, group);
    }
    ask(ctx, group);
}

/// Returns a task that resolves new or outdated patterns. After a failover, a pattern first needs a heartbeat from one
/// of its members, whose principal is used for authorization.
pub(super) fn question_of_topics(ctx: &Context<'_>, group: &mut ConsumerGroup) -> Option<Question> {
    let live = &mut group.live.own;
    let members = &group.members;
    live.unmatched
        .retain(|pattern| members.values().any(|member| member.said.matches_by() == Some(pattern)));
    let viewers = &live.viewers;
    let expressions =
        live.unmatched.iter().filter_map(|one| Some((one.clone(), viewers.get(one)?.clone())));
    let expressions: Vec<_> = expressions.collect();
    for (expression, _) in &expressions {
        live.unmatched.remove(expression);
    }
    let image = Arc::clone(ctx.image);
    (!expressions.is_empty()).then_some(Question::Topics { expressions, image })
}

pub(super) fn matched(
    ctx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    matches: order::Matches,
    version: i64,
) {
    let mut has_changed = false;
    for (pattern, topics) in matches {
        if group.own.patterns.get(&pattern).is_some_and(|known| *known.topics == topics) {
            continue;
        }
        let before = group.own.patterns.get(&pattern).map(|known| size::topic_names(&known.topics));
        let growth = size::topic_names(&topics).saturating_sub(before.unwrap_or_default());
        if ctx.charges.admit(&group.id, growth).is_err() {
            group.live.own.over_limit.insert(pattern);
            continue;
        }
        let timestamp_ms = ctx.now.wall_ms;
        let matches = Matches { topics: Arc::new(topics), version, timestamp_ms };
        let record = record::pattern(&group.id, &pattern, Some(&matches));
        if record.batch_size() > ctx.config.record_bytes_max {
            error!(
                "[GroupId {}] The topics that match {pattern} do not fit into a record",
                group.id
            );
            continue;
        }
        group.write(ctx, record);
        has_changed = true;
    }
    // Members may have dropped patterns while the task was running.
    forget_patterns(ctx, group);
    // The hash can be unchanged if another member subscribes to the same topics by name.
    let is_outdated = has_changed && !group.epochs.lacks_assignment();
    if is_outdated || group.hash_of(ctx.image) != group.own.metadata_hash {
        raise_epoch(ctx, group);
    }
}

/// Removes the patterns that no member uses any more.
pub(super) fn forget_patterns(ctx: &mut Context<'_>, group: &mut ConsumerGroup) {
    let members = &group.members;
    let is_used = |pattern: &StrBytes| {
        members.values().any(|member| member.said.matches_by() == Some(pattern))
    };
    group.live.own.viewers.retain(|pattern, _| is_used(pattern));
    group.live.own.over_limit.retain(is_used);
    let unused: Vec<_> = group.own.patterns.keys().filter(|one| !is_used(one)).cloned().collect();
    for pattern in &unused {
        let record = record::pattern(&group.id, pattern, None);
        group.write(ctx, record);
    }
}

/// Returns the task that runs the assignor.
pub(super) fn question(ctx: &Context<'_>, group: &ConsumerGroup) -> Question {
    let mut shared: Option<(&Subscription, Arc<BTreeSet<Uuid>>)> = None;
    let mut members = BTreeMap::new();
    for (member_id, member) in &group.members {
        let said = &member.said;
        let is_same = |known: &&Subscription| {
            Arc::ptr_eq(&known.topics, &said.topics) && known.pattern == said.pattern
        };
        let ids = match &shared {
            Some((known, ids)) if is_same(known) => Arc::clone(ids),
            _ => {
                let topics = topics::existing(ctx.image, group.topics_of(said));
                let ids: Arc<BTreeSet<Uuid>> = Arc::new(topics.map(|topic| topic.id).collect());
                shared = Some((said, Arc::clone(&ids)));
                ids
            }
        };
        let member = assignor::Member {
            instance_id: said.instance_id.clone(),
            rack: said.rack_id.clone(),
            topics: ids,
            assigned: group.target(member_id),
        };
        members.insert(member_id.clone(), member);
    }
    let topics = topics::for_assignor(ctx.image, group.topics(), group.has_racks());
    let assignor = group.preferred_assignor().unwrap_or(ctx.config.consumer.default_assignor());
    Question::Partitions(assignor, Box::new(assignor::Group { members, topics }))
}

/// Responds to a member with its epoch and assignment.
pub(super) fn answer(
    ctx: &mut Context<'_>,
    group: &ConsumerGroup,
    member_id: &StrBytes,
    waiting: &Waiting,
    has_changed: bool,
) {
    let Asks::Progress { wants_assignment } = waiting.asks else {
        return joined(ctx, group, member_id, waiting.token);
    };
    let Some(member) = group.members.get(member_id) else { return };
    let assigned = &member.progress.assigned;
    let response = Response {
        member_id: Some(member_id.clone()),
        member_epoch: member.progress.epochs.current,
        heartbeat_interval_ms: settings::heartbeat_interval_ms(ctx, &group.id),
        assignment: (wants_assignment || has_changed).then(|| assignment(assigned)),
        ..Response::default()
    };
    ctx.out.reply(waiting.token, Answer::ConsumerHeartbeat(response));
}

fn assignment(assigned: &Held<Uuid>) -> Assignment {
    let topics = assigned.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
    });
    Assignment { topic_partitions: topics.collect() }
}

/// Fails a pending heartbeat or JoinGroup.
pub(super) fn refuse_waiting(
    ctx: &mut Context<'_>,
    member_id: &StrBytes,
    waiting: &Waiting,
    refusal: &Refusal,
) {
    match waiting.asks {
        Asks::Progress { .. } => refuse(ctx, waiting.token, refusal),
        Asks::ToJoin => ctx.reply_join_error(waiting.token, member_id, refusal.code),
    }
}

/// Fails a heartbeat.
pub(crate) fn refuse(ctx: &mut Context<'_>, token: Token, refused: &Refusal) {
    ctx.out.reply(token, Answer::ConsumerHeartbeat(refusal(refused)));
}
