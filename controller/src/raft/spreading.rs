//! Delays the replies to ACL, SCRAM and delegation token changes until all brokers have applied them, because the
//! client may connect to any broker next.
//!
//! Brokers send a heartbeat immediately after they apply such a change (`broker/src/run/lifecycle.rs`).

use super::node::{Node, Proposal};
use crate::command::Outcome;
use crate::publisher::Reply;

/// The maximum delay of a reply. A broker may have just died, and the change is committed regardless.
const WAIT_MS_MAX: i64 = 1000;

/// The replies that the leader is delaying.
#[derive(Default)]
pub(super) struct Spreading {
    /// The index of this leader's last entry that grants or revokes access.
    changed_at: u64,
    waiting: Vec<Waiting>,
}

struct Waiting {
    /// The index of the entry that all brokers must apply.
    index: u64,
    deadline_ms: i64,
    outcome: Outcome,
    reply: Reply,
}

impl Spreading {
    /// Records the index of a new access change, if any, and returns the index that a reply must wait for. A command
    /// that changes nothing waits too, because an identical change may have been made just before.
    pub(super) fn note(&mut self, new: Option<u64>) -> u64 {
        self.changed_at = new.unwrap_or(self.changed_at);
        self.changed_at
    }
}

impl Node {
    /// Releases the reply of an applied proposal, or delays it if it changes access.
    pub(super) fn let_go(&mut self, Proposal { outcome, reply, spreads, .. }: Proposal) {
        match spreads {
            None => self.answered.push((reply, outcome)),
            Some(index) => {
                let deadline_ms = self.contacts.now_ms() + WAIT_MS_MAX;
                self.spreading.waiting.push(Waiting { index, deadline_ms, outcome, reply });
            }
        }
    }

    /// Releases the delayed replies that have propagated or timed out. A node that is no longer the leader does not
    /// track brokers, so it releases all of them.
    pub(super) fn let_go_what_has_spread(&mut self) {
        let me = self.me().node_id;
        let applied =
            |sessions: &crate::sessions::Sessions| sessions.applied_by_all(&self.image.brokers, me);
        let (applied, now_ms) =
            (self.sessions.as_ref().map_or(u64::MAX, applied), self.contacts.now_ms());
        let may_go = |one: &mut Waiting| one.index <= applied || one.deadline_ms <= now_ms;
        let gone = self.spreading.waiting.extract_if(.., may_go);
        self.answered.extend(gone.map(|one| (one.reply, one.outcome)));
    }
}
