//! Offset expiration (`offsets.retention.minutes`, KIP-211).
//!
//! Retention starts when the group becomes empty. For simple groups, and for topics that a stable consumer group no
//! longer subscribes to, it starts at the commit. An explicit expiry from an old client takes precedence. A running
//! group that never commits loses its [initial offsets](super::new_partitions) early. All other offsets are kept, as are
//! those with a pending transactional commit.

use super::{CommittedOffset, Offsets};
use crate::group::context::Context;
use crate::group::kind::Group;
use crate::group::metrics::GroupEvent;
use crate::group::record::{GroupRecord, NO_EXPIRY};

/// How long a running group without any commit keeps an initial offset. Each new owner of the partition would otherwise
/// read it from the beginning, for ever. Clients notice a partition within `metadata.max.age.ms`, five minutes by default.
const INITIAL_OFFSET_RETENTION_MS: i64 = 3_600_000;

/// Writes tombstones for expired offsets. Returns `true` if the group has no committed or pending offsets left.
pub(crate) fn expire(ctx: &mut Context<'_>, group: &Group, offsets: &Offsets) -> bool {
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
    // After a failback, a group may be empty here for a long time while it is active in the other cluster.
    let empty_since_ms = group
        .empty_since_ms()
        .filter(|since_ms| !offset.is_copied || *since_ms > offset.commit_timestamp_ms);
    let retention_start_ms = empty_since_ms.unwrap_or(offset.commit_timestamp_ms);
    ctx.now.age_ms(retention_start_ms) >= ctx.config.offsets_retention_ms
}
