//! Prevents elections and fencing while the voters wait for slow disks.
//!
//! The raft thread sends nothing during a write, and one fsync can take longer than the election timeout. Before each
//! round, the node therefore prepares the messages that another task repeats while the thread is blocked. They carry no
//! commit index, acknowledgement, vote or read index, so they affect only the timers of their receivers.

use protocol_codec::BrokerId;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::liveness::TICK_MS;
use super::message;
use super::node::RaftNode;
use crate::image::voters::Voter;
use crate::shared::Keepalive;

impl RaftNode {
    /// Returns the messages to send if the next [`RaftNode::process`] blocks.
    pub(super) fn keepalive(&self) -> Keepalive {
        let raft = &self.raw.raft;
        let members = &self.image.voters;
        let addressed = |msg_type: MessageType, to: u64| {
            let node_id: BrokerId = self.contacts.node_id(to, members).filter(|_| to != raft.id)?;
            let empty =
                Message { msg_type, to, from: raft.id, term: raft.term, ..Message::default() };
            Some((node_id, message::encode(empty)))
        };
        let mut keepalive =
            Keepalive { last_index: raft.raft_log.last_index(), ..Keepalive::default() };
        match raft.state {
            // A sole voter leads before its term is durable.
            StateRole::Leader if self.raw.store().store.hard_state().term == raft.term => {
                let heartbeat = |to| addressed(MessageType::MsgHeartbeat, to);
                keepalive
                    .messages
                    .extend(members.members().map(Voter::raft_id).filter_map(heartbeat));
                keepalive.resignation =
                    self.successor().and_then(|to| addressed(MessageType::MsgTimeoutNow, to));
            }
            StateRole::Follower => {
                let to =
                    if raft.leader_id == raft::INVALID_ID { raft.vote } else { raft.leader_id };
                keepalive.messages.extend(addressed(MessageType::MsgHeartbeatResponse, to));
            }
            _ => {}
        }
        keepalive
    }

    /// Restarts a candidate's election timeout if `message` shows that a voter is still writing its vote.
    pub(super) fn await_slow_vote(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Candidate
            && message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == raft.term
        {
            raft.election_elapsed = 0;
        }
    }

    /// Extends the broker sessions while a commit is slow. Call it once per tick.
    pub(super) fn await_slow_commit(&mut self) {
        let log = &self.raw.raft.raft_log;
        let pending = (log.committed < log.last_index()).then_some(log.committed + 1);
        if let Some(sessions) = &mut self.sessions {
            sessions.await_commit(pending, TICK_MS);
        }
    }
}
