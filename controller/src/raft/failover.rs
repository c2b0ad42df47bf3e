//! Fast leader failover without shorter election timeouts.

use protocol_codec::BrokerId;
use raft::StateRole;

use super::node::{RaftNode, RaftNodeError};
use crate::image::voters::Voter;

/// A node with a full disk transfers leadership at most once in this many ticks (one minute).
const FULL_DISK_TICKS: u64 = 600;

/// The delay between the election attempts of consecutive voters.
const TICKS_BETWEEN_CANDIDATES: usize = 3;

impl RaftNode {
    /// Starts a leadership transfer to the live voter with the longest log, and returns whether there is one. This node
    /// accepts no commands during the transfer, and remains the leader if it fails.
    pub fn transfer_leadership(&mut self) -> bool {
        self.successor().inspect(|successor| self.raw.transfer_leader(*successor)).is_some()
    }

    /// Returns the raft ID of the live voter with the longest log, if this node is the leader.
    pub(super) fn successor(&self) -> Option<u64> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return None;
        }
        let voters = self.image.voters.voters.iter();
        let others =
            voters.filter(|voter| *voter != self.local_voter() && self.contacts.is_alive(voter));
        let matched =
            |voter: &Voter| raft.prs().get(voter.raft_id()).map(|progress| progress.matched);
        others.max_by_key(|voter| matched(voter)).map(Voter::raft_id)
    }

    /// Transfers leadership to a voter that may have free disk space, and returns whether a transfer started. It does
    /// not repeat a recent attempt, because all disks are then likely to be full.
    pub(super) fn resign_on_full_disk(&mut self) -> bool {
        let now = self.contacts.now();
        let tried_recently =
            self.full_disk_resigned_at.is_some_and(|at| now - at < FULL_DISK_TICKS);
        if tried_recently || !self.transfer_leadership() {
            return false;
        }
        self.full_disk_resigned_at = Some(now);
        true
    }

    /// Handles an unreachable peer. If it is the leader, starts an election without waiting for the timeout.
    ///
    /// Raft ignores candidates while it knows a leader, so each remaining voter first forgets the leader. The one with
    /// the lowest ID campaigns immediately, and the others follow shortly if it fails. If the leader is alive after
    /// all, its next heartbeat or its other followers end the attempt, and the pre-vote causes no disruption.
    ///
    /// # Errors
    /// [`RaftNodeError`] if raft cannot start the election.
    pub fn peer_lost(&mut self, now_ms: i64, node_id: BrokerId) -> Result<(), RaftNodeError> {
        self.contacts.mark_lost(node_id);
        self.fence_dead_brokers(now_ms);
        if self.raw.raft.state == StateRole::Leader || self.leader() != Some(node_id) {
            return Ok(());
        }
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        let survivors = self.image.voters.voters.iter().filter(|voter| voter.node_id != node_id);
        let lower_ids =
            survivors.filter(|voter| voter.node_id < self.local_voter().node_id).count();
        let mut ticks_left = lower_ids * TICKS_BETWEEN_CANDIDATES;
        if lower_ids == 0 {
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
    pub fn peer_reconnected(&mut self, node_id: BrokerId) {
        self.contacts.mark_reachable(node_id);
    }
}
