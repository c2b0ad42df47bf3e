//! Holds the reply to a barrier until a majority has confirmed that this node is still the leader.
//!
//! A barrier appends no entry, so a leader that was paused could otherwise answer it without the changes of its successor.

use std::collections::VecDeque;

use raft::ReadState;

use super::node::{Proposal, RaftNode};

/// The barriers that wait for their round of heartbeats.
#[derive(Default)]
pub(super) struct Barriers {
    last_round: u64,
    /// Oldest first.
    waiting: VecDeque<(u64, Proposal)>,
}

impl Barriers {
    /// Removes all of them.
    pub(super) fn take(&mut self) -> impl Iterator<Item = Proposal> + use<> {
        std::mem::take(&mut self.waiting).into_iter().map(|(_, proposal)| proposal)
    }
}

impl RaftNode {
    /// Starts the round of heartbeats for a barrier.
    pub(super) fn confirm_leadership(&mut self, barrier: Proposal) {
        self.barriers.last_round += 1;
        self.raw.read_index(self.barriers.last_round.to_be_bytes().to_vec());
        self.barriers.waiting.push_back((self.barriers.last_round, barrier));
    }

    /// Lets the confirmed barriers wait like other proposals. A round also confirms the earlier ones.
    pub(super) fn release_barriers(&mut self, confirmed: &[ReadState]) {
        let waiting = &mut self.barriers.waiting;
        let is_confirmed = |(round, _): &(u64, Proposal)| {
            confirmed.iter().any(|read| read.request_ctx == round.to_be_bytes())
        };
        if !confirmed.is_empty()
            && let Some(last) = waiting.iter().rposition(is_confirmed)
        {
            self.proposals.extend(waiting.drain(..=last).map(|(_, proposal)| proposal));
        }
    }
}
