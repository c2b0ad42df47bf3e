//! A model of the rebalance timeout for the randomized tests.
//!
//! As in Kafka, the coordinator evicts a member that does not acknowledge a revocation in time, even if its session is
//! alive. The client learns this only from its next heartbeat, so until then its partitions may have a second owner.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;

use crate::group::modern::group::{ModernGroup, Protocol};
use crate::group::modern::reconciliation::MemberState;

/// The rebalance timeout of all test clients.
pub(super) const REBALANCE_MS: i32 = 60_000;

/// The unacknowledged revocations. A new coordinator restarts their timeouts, so it needs a new model.
#[derive(Default)]
pub(super) struct Revocations {
    /// The deadline for each member ID and member epoch.
    deadlines_ms: BTreeMap<(StrBytes, i32), i64>,
}

impl Revocations {
    /// Follows `group` after an event and asserts that no member has outlived its deadline.
    ///
    /// Returns the indexes of the members that were removed at their deadline. A member that was removed earlier is not
    /// included, so the caller still requires its partitions to be exclusive.
    pub(super) fn follow<P: Protocol>(
        &mut self,
        group: &ModernGroup<P>,
        now_ms: i64,
    ) -> Vec<usize> {
        let before = std::mem::take(&mut self.deadlines_ms);
        for (id, member) in &group.members {
            if member.assignment.state == MemberState::UnrevokedPartitions {
                let key = (id.clone(), member.assignment.epochs.current);
                let new_deadline_ms = now_ms + i64::from(REBALANCE_MS);
                self.deadlines_ms
                    .insert(key.clone(), *before.get(&key).unwrap_or(&new_deadline_ms));
            }
        }
        let mut evicted = Vec::new();
        for ((id, _), deadline_ms) in before {
            assert!(now_ms <= deadline_ms, "{id} has outlived its rebalance timeout");
            if now_ms == deadline_ms && !group.members.contains_key(&id) {
                evicted.push(id.strip_prefix('m').unwrap().parse().unwrap());
            }
        }
        evicted
    }
}
