//! Reports the state of the quorum, for DescribeQuorum and the metrics.

use raft::StateRole;

use super::node::RaftNode;
use crate::command::AnyOutcome;
use crate::error::ControllerError;
use crate::image::voters::Voter;
use crate::metrics::RaftPosition;
use crate::publisher::Reply;
use crate::status::{QuorumStatus, VoterStatus};

impl RaftNode {
    /// Returns this node's view of the quorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        let raft = &self.raw.raft;
        let members = &self.image.voters;
        let status = |voter: &Voter| VoterStatus {
            node_id: voter.node_id,
            directory_id: voter.directory_id,
            log_end_offset: self.log_end(voter),
            ms_since_contact: self.ms_since_contact(voter),
        };
        QuorumStatus {
            leader: self.leader(),
            leader_endpoint: self
                .config
                .endpoint
                .clone()
                .filter(|_| raft.state == StateRole::Leader),
            leader_epoch: i32::try_from(raft.term).unwrap_or(i32::MAX),
            high_watermark: end_offset(raft.raft_log.committed),
            voters: members.voters.iter().map(status).collect(),
            observers: members.learners.iter().map(status).collect(),
        }
    }

    pub(super) fn position(&self) -> RaftPosition {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Leader => RaftPosition::LEADER,
            StateRole::Candidate => "candidate",
            StateRole::PreCandidate => "prospective",
            StateRole::Follower if !raft.promotable() => RaftPosition::OBSERVER,
            StateRole::Follower if raft.leader_id == raft::INVALID_ID => "unattached",
            StateRole::Follower => "follower",
        };
        RaftPosition {
            role,
            vote: self.contacts.node_id(raft.vote, &self.image.voters),
            log_end_offset: end_offset(raft.raft_log.last_index()),
        }
    }

    fn ms_since_contact(&self, voter: &Voter) -> Option<i64> {
        if self.raw.raft.state != StateRole::Leader {
            return None;
        }
        // The leader is always in contact with itself.
        if voter == self.local_voter() { Some(0) } else { self.contacts.ms_since_contact(voter) }
    }

    /// Replies with the state of the quorum. Only the leader knows the progress of all members.
    pub(super) fn describe_quorum(&mut self, reply: Reply) {
        if !self.is_ready() {
            return reply(Err(ControllerError::NotController { leader: self.leader() }));
        }
        self.replies.push((reply, AnyOutcome::DescribeQuorum(self.quorum_status())));
    }

    fn log_end(&self, voter: &Voter) -> Option<i64> {
        let raft = &self.raw.raft;
        if voter == self.local_voter() {
            return Some(end_offset(raft.raft_log.last_index()));
        }
        let leads = raft.state == StateRole::Leader;
        let progress = leads.then(|| raft.prs().get(voter.raft_id())).flatten()?;
        Some(end_offset(progress.matched))
    }
}

fn end_offset(last_index: u64) -> i64 {
    i64::try_from(last_index + 1).unwrap_or(i64::MAX)
}
