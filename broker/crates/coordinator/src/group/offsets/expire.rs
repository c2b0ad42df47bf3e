//! Expiry of offsets (`offsets.retention.minutes`, KIP-211).
//!
//! The retention runs from when the group became empty; for a group that never had members (a
//! simple one), and for topics that a stable consumer group does not read any more, from the
//! commit. An expiry that an old client asked for counts instead. Everything else is kept, and so is what
//! an open transaction may replace.

use super::{CommittedOffset, NO_EXPIRY, Offsets};
use crate::group::context::Context;
use crate::group::kind::Group;
use crate::group::metrics::GroupEvent;
use crate::group::record::Record;

/// Writes tombstones for what has expired; true if the group has no offset left after that, not even in
/// an open transaction.
pub(crate) fn expire(ctx: &mut Context<'_>, group: &Group, offsets: &Offsets) -> bool {
    let nothing_pending = offsets.pending_of(group.id()).next().is_none();
    let Some(by_topic) = offsets.group(group.id()) else { return nothing_pending };
    if !group.may_expire_offsets() {
        return false;
    }
    let mut nothing_left = nothing_pending;
    for (topic, partitions) in by_topic {
        let is_read = group.is_subscribed_to(topic);
        for (index, offset) in partitions {
            // The tombstone would take the offset of an open transaction with it.
            let is_pending = || {
                !nothing_pending && offsets.is_pending(&(group.id().clone(), topic.clone(), *index))
            };
            if !is_read && is_expired(ctx, group, offset) && !is_pending() {
                ctx.out.records.push(Record::offset(group.id(), topic, *index, None));
                ctx.count(GroupEvent::OffsetExpiration, 1);
            } else {
                nothing_left = false;
            }
        }
    }
    nothing_left
}

fn is_expired(ctx: &Context<'_>, group: &Group, offset: &CommittedOffset) -> bool {
    let now_ms = ctx.now.wall_ms;
    if offset.expire_timestamp_ms != NO_EXPIRY {
        return now_ms >= offset.expire_timestamp_ms;
    }
    let retention_start_ms = group.empty_since_ms().unwrap_or(offset.commit_timestamp_ms);
    now_ms.saturating_sub(retention_start_ms) >= ctx.config.offsets_retention_ms
}
