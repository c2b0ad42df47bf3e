//! Fast leader failover without shorter election timeouts.

use raft::StateRole;

use super::node::{Node, NodeError};
use crate::image::voters::Voter;

/// A node with a full disk transfers leadership at most once in this many ticks (one minute).
const FULL_DISK_TICKS: u64 = 600;

/// The delay between the election attempts of consecutive voters.
const TICKS_BETWEEN_CANDIDATES: usize = 3;

impl Node {
    /// Starts a leadership transfer to the live voter with the longest log, and returns whether there is one. This node
    /// accepts no commands during the transfer, and remains the leader if it fails.
    pub fn hand_over(&mut self) -> bool {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return false;
        }
        let voters = self.image.voters.voters.iter();
        let others = voters.filter(|voter| *voter != self.me() && self.contacts.is_alive(voter));
        let matched =
            |voter: &Voter| raft.prs().get(voter.raft_id()).map(|progress| progress.matched);
        let heir = others.max_by_key(|voter| matched(voter)).map(Voter::raft_id);
        heir.inspect(|heir| self.raw.transfer_leader(*heir)).is_some()
    }

    /// Transfers leadership to a voter that may have free disk space, and returns whether a transfer started. It does
    /// not repeat a recent attempt, because all disks are then likely to be full.
    pub(super) fn leave_full_disk(&mut self) -> bool {
        let now = self.contacts.now();
        let was_lately = self.left_full_disk.is_some_and(|at| now - at < FULL_DISK_TICKS);
        if was_lately || !self.hand_over() {
            return false;
        }
        self.left_full_disk = Some(now);
        true
    }

    /// Handles an unreachable peer. If it is the leader, starts an election without waiting for the timeout.
    ///
    /// Raft ignores candidates while it knows a leader, so each remaining voter first forgets the leader. The one with
    /// the lowest ID campaigns immediately, and the others follow shortly if it fails. If the leader is alive after
    /// all, its next heartbeat or its other followers end the attempt, and the pre-vote causes no disruption.
    ///
    /// # Errors
    /// [`NodeError`] if raft cannot start the election.
    pub fn peer_lost(&mut self, now_ms: i64, node_id: i32) -> Result<(), NodeError> {
        self.contacts.lost(node_id);
        self.fence_silent(now_ms);
        if self.raw.raft.state == StateRole::Leader || self.leader() != Some(node_id) {
            return Ok(());
        }
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        let survivors = self.image.voters.voters.iter().filter(|voter| voter.node_id != node_id);
        let before_me = survivors.filter(|voter| voter.node_id < self.me().node_id).count();
        let mut ticks_left = before_me * TICKS_BETWEEN_CANDIDATES;
        if before_me == 0 {
            self.campaign()?;
            // The other voters may notice the loss slightly later and ignore this attempt, so retry soon.
            ticks_left = 1;
        }
        let raft = &mut self.raw.raft;
        let timeout = raft.randomized_election_timeout();
        raft.election_elapsed = timeout.saturating_sub(ticks_left);
        Ok(())
    }

    /// Marks a peer as reachable again. Followers do not exchange messages, so a new leader would otherwise consider a
    /// node dead that restarted long ago.
    pub fn peer_found(&mut self, node_id: i32) {
        self.contacts.found(node_id);
    }
}
