//! Assigns a partition whose records keep failing to all of its subscribers, so that a healthy member can take them.
//!
//! Only the members' current assignments grow. The target assignment stays Kafka's, so no member loses a partition, and
//! the group returns to it when the reports of the partition's leader end. The reports are not stored.

use std::sync::Arc;

use protocol_codec::StrBytes;
use tracing::warn;

use super::assigning::bump_epoch;
use super::group::{Member, ShareGroup, ShareMemberMetadata};
use crate::group::assignor::Partitions;
use crate::group::context::Context;
use crate::share::key::TopicIdPartition;
use crate::share::standing::SHARED_MS;

/// The maximum number of failing partitions per group, which bounds the growth of every member's assignment.
const PARTITIONS_MAX: usize = 1_000;

/// Applies a leader's report. Returns the number of members that are assigned the partition from now on, or 0 if the
/// report is ignored.
pub(crate) fn report(ctx: &mut Context<'_>, group: &mut ShareGroup, key: TopicIdPartition) -> i32 {
    let (topic_id, partition) = key;
    let topic = group.specific.states.initialized.get(&topic_id);
    let Some(topic) = topic.filter(|it| it.partitions.contains(&partition)) else { return 0 };
    let failing = &mut group.live.specific.failing;
    if failing.len() >= PARTITIONS_MAX && !failing.contains_key(&key) {
        return 0;
    }
    let is_new = failing.insert(key, ctx.now.ms + SHARED_MS).is_none();
    let subscribes = |member: &&Member| member.metadata.topics.contains(&topic.name);
    let mut subscribers = group.members.values().filter(subscribes);
    let count = subscribers.clone().count();
    if is_new && subscribers.any(|member| !member.assignment.holds(&topic_id, partition)) {
        warn!(
            "[GroupId {}] Records of {}-{partition} keep failing, so all {count} subscribers are assigned that partition",
            group.id, topic.name
        );
        bump_epoch(ctx, group);
    }
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// Adds the failing partitions of a member's topics to its target assignment.
pub(super) fn extend(group: &ShareGroup, of: &ShareMemberMetadata, target: &mut Arc<Partitions>) {
    for (topic_id, partition) in group.live.specific.failing.keys() {
        let topic = group.specific.states.initialized.get(topic_id);
        if topic.is_some_and(|it| of.topics.contains(&it.name) && it.partitions.contains(partition))
        {
            Arc::make_mut(target).entry(*topic_id).or_default().insert(*partition);
        }
    }
}

/// Forgets the old reports. Returns whether the member still has a partition because of one, which an earlier coordinator
/// may have received.
pub(super) fn expire(now_ms: i64, group: &mut ShareGroup, member_id: &StrBytes) -> bool {
    group.live.specific.failing.retain(|_, until_ms| now_ms < *until_ms);
    let Some(member) = group.members.get(member_id) else { return false };
    let mut target = group.target(member_id);
    extend(group, &member.metadata, &mut target);
    member.assignment.is_at(group.epochs.assignment)
        && member.assignment.assigned.iter().any(|(topic_id, held)| {
            target.get(topic_id).is_none_or(|wanted| held.keys().any(|it| !wanted.contains(it)))
        })
}
