//! Delays the replies to ACL, SCRAM and delegation token changes until all brokers have applied them, because the
//! client may connect to any broker next.
//!
//! Brokers send a heartbeat immediately after they apply such a change (`broker/server/src/run/lifecycle.rs`).

use super::node::{Proposal, RaftNode};
use crate::command::AnyOutcome;
use crate::publisher::Reply;

/// The maximum delay of a reply. A broker may have just died, and the change is committed regardless.
const PROPAGATION_TIMEOUT_MS: i64 = 1000;

/// The replies that the leader is delaying.
#[derive(Default)]
pub(super) struct AccessPropagation {
    /// The index of this leader's last entry that grants or revokes access.
    changed_at: u64,
    waiting: Vec<DelayedReply>,
}

struct DelayedReply {
    /// The index of the entry that all brokers must apply.
    index: u64,
    deadline_ms: i64,
    outcome: AnyOutcome,
    reply: Reply,
}

impl AccessPropagation {
    /// Records the index of a new access change, if any, and returns the index that a reply must wait for. A command
    /// that changes nothing waits too, because an identical change may have been made just before.
    pub(super) fn track(&mut self, new: Option<u64>) -> u64 {
        self.changed_at = new.unwrap_or(self.changed_at);
        self.changed_at
    }
}

impl RaftNode {
    /// Releases the reply of an applied proposal, or delays it if it changes access.
    pub(super) fn release_reply(
        &mut self,
        Proposal { outcome, reply, propagate_index, .. }: Proposal,
    ) {
        match propagate_index {
            None => self.replies.push((reply, outcome)),
            Some(index) => {
                let deadline_ms = self.contacts.now_ms() + PROPAGATION_TIMEOUT_MS;
                self.access_propagation.waiting.push(DelayedReply {
                    index,
                    deadline_ms,
                    outcome,
                    reply,
                });
            }
        }
    }

    /// Releases the delayed replies that have propagated or timed out. A node that is no longer the leader does not
    /// track brokers, so it releases all of them.
    pub(super) fn release_propagated_replies(&mut self) {
        let node_id = self.local_voter().node_id;
        let applied = |sessions: &crate::sessions::BrokerSessions| {
            sessions.applied_by_all(&self.image.brokers, node_id)
        };
        let applied = self.sessions.as_ref().map_or(u64::MAX, applied);
        let now_ms = self.contacts.now_ms();
        let is_ready =
            |delayed: &mut DelayedReply| delayed.index <= applied || delayed.deadline_ms <= now_ms;
        let ready = self.access_propagation.waiting.extract_if(.., is_ready);
        self.replies.extend(ready.map(|delayed| (delayed.reply, delayed.outcome)));
    }
}
