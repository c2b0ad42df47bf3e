//! The members of the metadata quorum.

use std::fmt;

use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

/// A member of the quorum. A node that loses its metadata directory returns as a different member, because it no longer
/// knows how it voted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Voter {
    pub node_id: BrokerId,
    /// The unique ID of the node's metadata directory.
    pub directory_id: Uuid,
}

/// The voters and learners of the quorum. It is empty only before a node knows its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VoterSet {
    pub voters: Vec<Voter>,
    /// The previous voters during joint consensus. Commits also need a majority of them.
    pub outgoing: Vec<Voter>,
    /// The members that replicate the log but do not vote.
    pub learners: Vec<Voter>,
}

/// Uses the format of Kafka's `ReplicaKey`.
impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.node_id, self.directory_id)
    }
}

impl Voter {
    /// Returns the member's raft ID. It is never 0, which raft reserves as the invalid ID.
    pub(crate) fn raft_id(&self) -> u64 {
        const NEVER_ZERO: u64 = 1 << 63;
        let [a, b, c, d, e, f, g, h, ..] = *self.directory_id.as_bytes();
        u64::from_be_bytes([a, b, c, d, e, f, g, h]) | NEVER_ZERO
    }
}

impl VoterSet {
    /// Creates a quorum with these voters and no learners.
    pub fn new(voters: Vec<Voter>) -> Self {
        VoterSet { voters, ..VoterSet::default() }
    }

    /// Returns whether there are no voters.
    pub fn is_empty(&self) -> bool {
        self.voters.is_empty()
    }

    /// Returns the voters, outgoing voters and learners. During joint consensus a voter can appear twice.
    pub fn members(&self) -> impl Iterator<Item = &Voter> {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners)
    }

    /// Returns whether `voter` is a voter, an outgoing voter or a learner.
    pub fn is_member(&self, voter: &Voter) -> bool {
        self.members().any(|member| member == voter)
    }

    /// Returns whether `voter` is the only voter.
    pub fn is_sole_voter(&self, voter: &Voter) -> bool {
        self.voters == [*voter] && self.outgoing.is_empty()
    }
}
