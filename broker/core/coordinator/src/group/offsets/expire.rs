//! Offset expiration (`offsets.retention.minutes`, KIP-211).
//!
//! Retention starts when the group becomes empty. For simple groups, and for topics that a stable consumer group no
//! longer subscribes to, it starts at the commit. An explicit expiry from an old client takes precedence. A running
//! group that never commits loses its [initial offsets](super::new_partitions) early. All other offsets are kept, as are
//! those with a pending transactional commit.
//!
//! Unless the retention is configured, an offset that has exceeded it is only *overdue*. A group keeps its overdue offsets
//! until the partition leaders report that none of them has unread records. On a compacted or unlimited topic that never
//! happens, so [`OVERDUE_MS_MAX`] and the memory budget bound the groups that nobody will use again.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;

use super::{CommittedOffset, Offsets};
use crate::group::context::Context;
use crate::group::kind::Group;
use crate::group::measure;
use crate::group::metrics::GroupEvent;
use crate::group::record::{GroupRecord, NO_EXPIRY};

/// How long a running group without any commit keeps an initial offset. Each new owner of the partition would otherwise
/// read it from the beginning, for ever. Clients notice a partition within `metadata.max.age.ms`, five minutes by default.
const INITIAL_OFFSET_RETENTION_MS: i64 = 3_600_000;

/// The longest pause after which a group still has its offsets: a year, with a margin for a job that runs annually.
const OVERDUE_MS_MAX: i64 = 400 * 86_400_000;

/// Once the retained state exceeds the memory budget divided by this, the overdue groups may use only half as much.
const BUDGET_DIVISOR: usize = 4;

/// Returns the topic, the partition and the value of each overdue offset of `group`.
pub(crate) fn overdue<'a>(
    ctx: &Context<'_>,
    group: &Group,
    offsets: &'a Offsets,
) -> Vec<(&'a StrBytes, i32, &'a CommittedOffset)> {
    let topics = offsets.group(group.id()).filter(|_| group.may_expire_offsets());
    let topics = topics.into_iter().flatten().filter(|(topic, _)| !group.is_subscribed_to(topic));
    let all =
        topics.flat_map(|(topic, it)| it.iter().map(move |(index, it)| (topic, *index, &**it)));
    all.filter(|(.., it)| is_expired(ctx, group, it) && may_outlive(ctx, group, it)).collect()
}

/// Returns the IDs of the groups that may keep their overdue offsets. If memory is short, the longest pauses end first.
pub(crate) fn select_overdue<'a>(
    ctx: &Context<'_>,
    groups: impl Iterator<Item = &'a Group>,
    offsets: &Offsets,
) -> BTreeSet<StrBytes> {
    let paused_at = |group: &'a Group| {
        let starts = overdue(ctx, group, offsets).into_iter().map(|it| start_ms(group, it.2));
        Some((starts.max()?, group))
    };
    let mut paused: Vec<_> = groups.filter_map(paused_at).collect();
    paused.order_by_key(|(since_ms, _)| Reverse(*since_ms));
    let usage = ctx.config.budget.usage();
    let [(_, retained), ..] = usage.by_kind;
    let threshold = usage.limit / BUDGET_DIVISOR;
    let shards = usize::try_from(ctx.config.offsets_topic_partitions).unwrap_or(1).max(1);
    let mut room = if retained > threshold { threshold / 2 / shards } else { usize::MAX };
    let count = paused.len();
    paused.retain(|(_, group)| {
        let size = measure::of_group(group).state + offsets.size(group.id());
        room.checked_sub(size.retained).map(|left| room = left).is_some()
    });
    if paused.len() < count {
        tracing::warn!(
            groups = count - paused.len(),
            "Expiring the offsets of paused groups that may have unread records, because memory is short. Delete \
             unused groups, or raise barnabas.state.max.bytes"
        );
    }
    paused.into_iter().map(|(_, group)| group.id().clone()).collect()
}

/// Writes tombstones for expired offsets, except for the overdue ones if `keeps_overdue`. Returns `true` if the group has no
/// committed or pending offsets left.
pub(crate) fn expire(
    ctx: &mut Context<'_>,
    group: &Group,
    offsets: &Offsets,
    keeps_overdue: bool,
) -> bool {
    let nothing_pending = offsets.pending_of(group.id()).next().is_none();
    let Some(by_topic) = offsets.group(group.id()) else { return nothing_pending };
    if !group.may_expire_offsets() {
        return false;
    }
    let never_commits = nothing_pending
        && !group.is_rebalancing()
        && by_topic.values().flatten().all(|(_, offset)| offset.is_initial);
    let mut nothing_left = nothing_pending;
    for (topic, partitions) in by_topic {
        let is_subscribed = group.is_subscribed_to(topic);
        for (index, offset) in partitions {
            // A tombstone would also delete the pending offset.
            let is_pending = || {
                !nothing_pending && offsets.is_pending(&(group.id().clone(), topic.clone(), *index))
            };
            let has_expired = if is_subscribed {
                never_commits
                    && ctx.now.age_ms(offset.commit_timestamp_ms) >= INITIAL_OFFSET_RETENTION_MS
            } else {
                is_expired(ctx, group, offset)
                    && !(keeps_overdue && may_outlive(ctx, group, offset))
            };
            if has_expired && !is_pending() {
                ctx.out.records.push(GroupRecord::offset(group.id(), topic, *index, None));
                ctx.count(GroupEvent::OffsetExpiration, 1);
            } else {
                nothing_left = false;
            }
        }
    }
    nothing_left
}

fn is_expired(ctx: &Context<'_>, group: &Group, offset: &CommittedOffset) -> bool {
    if offset.expire_timestamp_ms != NO_EXPIRY {
        let retention_ms = offset.expire_timestamp_ms.saturating_sub(offset.commit_timestamp_ms);
        return ctx.now.age_ms(offset.commit_timestamp_ms) >= retention_ms;
    }
    ctx.now.age_ms(start_ms(group, offset)) >= ctx.config.offsets_retention_ms
}

/// Returns whether unread records can keep `offset` beyond its retention.
fn may_outlive(ctx: &Context<'_>, group: &Group, offset: &CommittedOffset) -> bool {
    ctx.config.keeps_unread_offsets
        && offset.offset >= 0
        && offset.expire_timestamp_ms == NO_EXPIRY
        && ctx.now.age_ms(start_ms(group, offset)) < OVERDUE_MS_MAX
}

/// Returns the time at which the retention of `offset` starts.
fn start_ms(group: &Group, offset: &CommittedOffset) -> i64 {
    // After a failback, a group may be empty here for a long time while it is active in the other cluster.
    let empty_since_ms = group
        .empty_since_ms()
        .filter(|since_ms| !offset.is_copied || *since_ms > offset.commit_timestamp_ms);
    empty_since_ms.unwrap_or(offset.commit_timestamp_ms)
}
