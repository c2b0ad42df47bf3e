//! Tracks contact with peers: maps raft IDs to node IDs and records which members are alive.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::BrokerId;

use super::liveness::TICK_MS;
use crate::image::voters::{Voter, VoterSet};

/// The maximum number of tracked senders. There are normally few: the leader, candidates and learners.
const CONTACTS_MAX: usize = 64;

/// A member that sends nothing for this many ticks may be replaced. That is four heartbeats, and followers respond to
/// each one.
const LIVENESS_TIMEOUT_TICKS: u64 = 8;

/// All recent senders, including those that the local metadata does not list yet. An empty node must be able to respond
/// to the leader that replicates to it.
#[derive(Debug, Default)]
pub(super) struct PeerContacts {
    now: u64,
    by_raft_id: BTreeMap<u64, Contact>,
    /// The unreachable nodes.
    lost: BTreeSet<BrokerId>,
    /// The nodes that have returned with a new metadata directory.
    replaced: BTreeSet<BrokerId>,
}

#[derive(Clone, Copy, Debug)]
struct Contact {
    node_id: BrokerId,
    last_seen: u64,
}

impl PeerContacts {
    pub(super) fn tick(&mut self) {
        self.now += 1;
    }

    /// Returns the number of ticks that this node has processed.
    pub(super) fn now(&self) -> u64 {
        self.now
    }

    /// Returns the processed ticks in milliseconds.
    pub(super) fn now_ms(&self) -> i64 {
        i64::try_from(self.now).unwrap_or(i64::MAX).saturating_mul(TICK_MS)
    }

    /// Marks a node as unreachable.
    pub(super) fn mark_lost(&mut self, node_id: BrokerId) {
        self.lost.insert(node_id);
    }

    /// Records that a node has returned as a different member, so its previous incarnation is dead.
    pub(super) fn mark_replaced(&mut self, node_id: BrokerId) {
        self.replaced.insert(node_id);
    }

    /// Returns the nodes that were replaced since the last call.
    pub(super) fn take_replaced(&mut self) -> BTreeSet<BrokerId> {
        std::mem::take(&mut self.replaced)
    }

    /// Marks a node as reachable.
    pub(super) fn mark_reachable(&mut self, node_id: BrokerId) {
        self.lost.remove(&node_id);
    }

    /// Returns whether a node is unreachable.
    pub(super) fn is_lost(&self, node_id: BrokerId) -> bool {
        self.lost.contains(&node_id)
    }

    /// Records a message from `node_id` with this raft ID.
    pub(super) fn record_message(&mut self, raft_id: u64, node_id: BrokerId) {
        if self.by_raft_id.len() == CONTACTS_MAX && !self.by_raft_id.contains_key(&raft_id) {
            let oldest = self.by_raft_id.iter().min_by_key(|(_, contact)| contact.last_seen);
            if let Some(oldest) = oldest.map(|(raft_id, _)| *raft_id) {
                self.by_raft_id.remove(&oldest);
            }
        }
        self.by_raft_id.insert(raft_id, Contact { node_id, last_seen: self.now });
    }

    pub(super) fn node_id(&self, raft_id: u64, members: &VoterSet) -> Option<BrokerId> {
        let member = members.members().find(|voter| voter.raft_id() == raft_id);
        let from_contacts = || self.by_raft_id.get(&raft_id).map(|contact| contact.node_id);
        member.map(|voter| voter.node_id).or_else(from_contacts)
    }

    /// Returns the time since the last message from a member.
    pub(super) fn ms_since_contact(&self, voter: &Voter) -> Option<i64> {
        let contact = self.by_raft_id.get(&voter.raft_id())?;
        i64::try_from(self.now - contact.last_seen).ok()?.checked_mul(TICK_MS)
    }

    pub(super) fn is_alive(&self, voter: &Voter) -> bool {
        let contact = self.by_raft_id.get(&voter.raft_id());
        contact.is_some_and(|contact| self.now - contact.last_seen < LIVENESS_TIMEOUT_TICKS)
    }
}
