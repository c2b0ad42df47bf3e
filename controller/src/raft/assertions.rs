//! Asserts in debug builds that raft, the store and the images agree once a node has processed all its events.
//!
//! These do not hold between a message and the next [`RaftNode::process`]: raft may have stepped down by then, while the
//! node still has the state of a leader.

use raft::StateRole;

use super::node::RaftNode;
use super::start::FIRST;

impl RaftNode {
    /// Asserts the invariants of a node for which raft has nothing ready.
    pub(super) fn assert_settled(&self) {
        if cfg!(debug_assertions) {
            self.assert_stored();
            self.assert_leader_state();
        }
    }

    fn assert_stored(&self) {
        let raft = &self.raw.raft;
        let log = &raft.raft_log;
        let store = &raft.store().store;
        let stored = store.hard_state();
        let applied = self.image.last_applied;
        debug_assert_eq!(
            (stored.term, stored.vote),
            (raft.term, raft.vote),
            "the term and the vote must be stored before any message is sent"
        );
        debug_assert_eq!(
            log.persisted,
            store.last().index,
            "the store must have exactly the entries that raft acknowledges"
        );
        debug_assert!(
            stored.commit <= log.committed && log.committed <= store.last().index,
            "the stored commit index {} must not exceed raft's {}, which must be in the log",
            stored.commit,
            log.committed
        );
        debug_assert_eq!(
            (log.committed, log.applied),
            (applied.index, applied.index),
            "the image must have exactly the committed entries"
        );
        debug_assert_eq!(
            store.term(applied.index),
            Some(applied.term),
            "the log must continue the image at {applied:?}"
        );
    }

    fn assert_leader_state(&self) {
        let raft = &self.raw.raft;
        debug_assert_eq!(
            self.sessions.is_some(),
            self.is_ready(),
            "exactly the active controller must track broker sessions"
        );
        debug_assert!(
            self.waiting.is_empty() || raft.state == StateRole::Leader && !self.is_ready(),
            "commands may wait only for a leader that is not ready yet"
        );
        let Some(speculative) = &self.speculative else {
            debug_assert!(self.proposals.is_empty(), "only the active controller has proposals");
            return;
        };
        debug_assert_eq!(raft.state, StateRole::Leader, "the active controller must be the leader");
        debug_assert_eq!(
            self.image.last_applied.term, raft.term,
            "the active controller must have applied an entry of its own term"
        );
        let proposed = speculative.last_applied;
        // The initial snapshot has the first leader's term, so that leader is ready before its empty entry is applied.
        debug_assert!(
            proposed.index == raft.raft_log.last_index() || raft.term == FIRST.term,
            "the speculative image at {proposed:?} must include the whole log"
        );
        for proposal in self.proposals.front().into_iter().chain(self.proposals.back()) {
            debug_assert!(
                proposal.at.term == raft.term && proposal.at.index <= proposed.index,
                "a reply must wait for an entry of this leader up to {proposed:?}, not for {:?}",
                proposal.at
            );
        }
    }
}
