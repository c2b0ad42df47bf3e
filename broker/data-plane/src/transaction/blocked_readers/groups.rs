//! Logs groups whose offsets an open transaction blocks.
//!
//! After a crash, a new process with another transactional ID waits for the old transaction to time out and sees only
//! empty polls. The log names that transaction and its remaining time.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::{Duration, Instant};

use broker_coordinator::runtime::owned::owned_str;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::StrBytes;

use super::{Coordinators, coordinators, seconds_left, transaction_of};
use crate::transaction::context::TransactionContext;

/// Shorter waits are normal whenever another process takes over, and are not logged.
const LOG_AFTER: Duration = Duration::from_secs(1);
/// A group that has not retried for this long is no longer waiting.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The table is cleared when it reaches this size.
const GROUPS_MAX: usize = 1000;

/// The groups that wait, by the hash of the group ID, because an ID can have 32,767 bytes.
#[derive(Debug, Default)]
pub(crate) struct BlockedGroups(Mutex<HashMap<u64, BlockedGroup>>);

#[derive(Debug, Clone, Copy)]
struct BlockedGroup {
    since: Instant,
    last_request: Instant,
    is_logged: bool,
}

impl BlockedGroups {
    /// Records a rejected offset fetch. Returns whether to log the wait now, which happens once.
    fn on_blocked(&self, group: &StrBytes, now: Instant) -> bool {
        let mut groups = self.0.lock();
        let hash = groups.hasher().hash_one(group);
        let entry = groups.get_mut(&hash);
        let Some(entry) = entry.filter(|entry| now - entry.last_request < IDLE_TIMEOUT) else {
            if groups.len() >= GROUPS_MAX {
                groups.clear();
            }
            groups.insert(hash, BlockedGroup { since: now, last_request: now, is_logged: false });
            return false;
        };
        entry.last_request = now;
        let is_due = !entry.is_logged && now - entry.since >= LOG_AFTER;
        entry.is_logged |= is_due;
        is_due
    }
}

/// Logs the transaction that blocks a group, if the wait has lasted long enough. Call it for each unstable offset
/// fetch.
pub(crate) fn report(
    context: &TransactionContext,
    group: &StrBytes,
    topic: &StrBytes,
    partition: i32,
) {
    if !context.held_back.groups.on_blocked(group, Instant::now()) {
        return;
    }
    let Some(producer_id) = context.groups.pending_producer(group, topic, partition) else {
        return;
    };
    let offset = format!("{topic}-{partition}");
    let now_ms = context.node.clock.wall_ms();
    let grace_ms = context.node.config().transactions.abort_grace_ms;
    let report =
        BlockedGroupReport { group: owned_str(group), offset, producer_id, now_ms, grace_ms };
    spawn(report.log(coordinators(context)));
}

/// The details for logging a blocked group.
struct BlockedGroupReport {
    group: StrBytes,
    /// Topic and partition.
    offset: String,
    /// The producer of the open transaction.
    producer_id: i64,
    now_ms: i64,
    grace_ms: i64,
}

impl BlockedGroupReport {
    async fn log(self, coordinators: Coordinators) {
        let Self { group, offset, producer_id, now_ms, grace_ms } = self;
        let Ok(open) = transaction_of(&coordinators, producer_id).await else { return };
        let Some(open) = open else {
            return tracing::warn!(
                %group, offset, producer_id,
                "A group's offsets are blocked by an open transaction that no coordinator knows. \
                 Run `barnabas txn open`"
            );
        };
        tracing::warn!(
            %group, offset, transactional_id = %open.transactional_id, producer_id,
            state = %open.transaction_state, aborted_in_s = seconds_left(&open, now_ms, grace_ms),
            "A group's offsets are blocked by an open transaction"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_wait_is_logged_once() {
        let blocked = BlockedGroups::default();
        let group = "g".into();
        let start = Instant::now();
        let mut logged = Vec::new();
        for ms in [0, 900, 1000, 1100, 20_000, 60_000, 60_500, 61_000] {
            if blocked.on_blocked(&group, start + Duration::from_millis(ms)) {
                logged.push(ms);
            }
        }
        assert_eq!(logged, [1000, 61_000]);
    }
}
