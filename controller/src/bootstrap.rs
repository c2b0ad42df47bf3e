//! Cluster bootstrap: how a node without metadata joins its cluster or creates one with the configured voters.
//!
//! The node does not vote until it has decided. Existing metadata always wins: a new or wiped node joins as a new
//! member and replicates the metadata. A new cluster is created only when all configured voters have responded and none
//! has metadata. The voter with the lowest ID creates it, provided that the others expect it to. They then join it like
//! any existing cluster. No cluster is created while a node has partition logs, because they show that a cluster existed
//! and that its metadata is missing.
//!
//! A voter whose metadata is corrupt or missing joins with an empty log, so it waits until other voters have every
//! committed entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::BrokerId;

use crate::image::MetadataImage;
use crate::image::voters::Voter;
use crate::raft::node::RaftNodeError;
use crate::raft::start;
use crate::raft::store::RaftStore;

/// The identity and cluster state that a controller sends to every peer that it connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    pub from: Voter,
    /// The ID of the cluster that the node has joined, or that its directories or configuration specify.
    pub cluster_id: Option<Arc<str>>,
    /// The cluster according to the node's metadata, or `None` if it has no metadata.
    pub membership: Option<ClusterMembership>,
    /// Whether the node knows of partition logs, from its log directories at startup or from its metadata.
    pub has_logs: bool,
    /// The node's [`BootstrapNode::initial_voters`], with -1 for an ID that it does not know yet. Empty if the node
    /// expects no particular creator.
    pub initial_voters: Vec<BrokerId>,
}

/// A cluster ID and its voters, as known to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMembership {
    pub cluster_id: Arc<str>,
    pub voters: Vec<Voter>,
}

/// A node without metadata.
#[derive(Clone, Debug)]
pub struct BootstrapNode {
    pub local: Voter,
    /// The node IDs of the initial voters. A node that is not listed never creates a cluster.
    pub initial_voters: Vec<BrokerId>,
    /// The required cluster ID, if the configuration or the directories specify one.
    pub cluster_id: Option<Arc<str>>,
    /// A random ID, used if no node specifies a cluster ID.
    pub new_cluster_id: Arc<str>,
    /// Whether the node's log directories hold partitions.
    pub has_logs: bool,
    /// Whether the node has metadata that it cannot read.
    pub is_corrupt: bool,
    /// Whether the metadata directory is formatted. Otherwise the node has never voted with its directory ID.
    pub is_formatted: bool,
}

/// The next action of a [`BootstrapNode`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapAction {
    /// Retry the handshake with the missing nodes, and with those that have already responded.
    Wait { missing: Vec<BrokerId> },
    /// All voters have responded and none has metadata. Wait for `creator` to create the cluster.
    WaitForCreator { creator: BrokerId },
    /// Create a cluster by starting with these voters as [`crate::ControllerConfig::voters`].
    Create(ClusterMembership),
    /// Start without voters. The members of this cluster replicate the metadata to the node and add it.
    Join(ClusterMembership),
}

/// A conflict that prevents a node from joining or creating a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    #[error(
        "node {node_id} belongs to the cluster {theirs}, but this node is configured for {ours}"
    )]
    ClusterId { node_id: BrokerId, theirs: Arc<str>, ours: Arc<str> },
    #[error(
        "nodes {first} and {second} have no voter in common, so they appear to belong to different \
         clusters. Compare `barnabas cluster status` on both, and list only the nodes of one cluster \
         in the controller quorum configuration"
    )]
    TwoClusters { first: BrokerId, second: BrokerId },
    #[error("another running node also has the node ID {0}")]
    DuplicateNodeId(BrokerId),
    #[error(
        "node {0} has partition logs, but no controller has the cluster metadata. Mount or restore the \
         metadata log directory of a controller, or empty all log directories and restart all nodes to create a \
         new cluster"
    )]
    MetadataMissing(BrokerId),
    #[error(
        "node {0} belongs to a cluster in which this node was the only voter, but this node has no \
         metadata. Mount or restore its metadata log directory. To create a new cluster instead, stop \
         all nodes and empty their directories"
    )]
    SoleVoterLost(BrokerId),
    #[error(
        "the directory IDs of nodes {0} and {1} start with the same 8 bytes, but voters need random \
         IDs. Format the nodes again with IDs from `kafka-storage random-uuid`"
    )]
    SimilarDirectoryIds(BrokerId, BrokerId),
    #[error(
        "its metadata is corrupt or missing, and only the voters {intact:?} have reported intact metadata. They \
         may lack committed changes, so this node keeps its files. Start the other controllers. If they \
         have lost their metadata too, see \"Corrupt metadata\" in docs/reference/file-formats.md"
    )]
    TooFewCopies { intact: Vec<BrokerId> },
}

impl BootstrapNode {
    /// Chooses the next action from the latest handshake of each node that has responded.
    ///
    /// # Errors
    /// [`BootstrapError`] on a conflict. The error can clear when the other nodes change.
    pub fn decide(
        &self,
        peers: &BTreeMap<BrokerId, PeerInfo>,
    ) -> Result<BootstrapAction, BootstrapError> {
        let others = peers.values().filter(|peer| peer.from != self.local);
        if others.clone().any(|peer| peer.from.node_id == self.local.node_id) {
            return Err(BootstrapError::DuplicateNodeId(self.local.node_id));
        }
        let mut members = others.filter_map(|peer| Some((peer, peer.membership.as_ref()?)));
        if let Some((first, cluster)) = members.next() {
            self.check_cluster_id(first.from.node_id, cluster)?;
            for (other, theirs) in members {
                self.check_cluster_id(other.from.node_id, theirs)?;
                if other.is_from_other_cluster_than(first) {
                    let first = first.from.node_id;
                    let second = other.from.node_id;
                    return Err(BootstrapError::TwoClusters { first, second });
                }
            }
            let mut reported = peers.values().filter_map(|peer| peer.membership.as_ref());
            let has_other_voter = |cluster: &&ClusterMembership| {
                cluster.voters.iter().any(|voter| voter.node_id != self.local.node_id)
            };
            let cluster = reported.find(has_other_voter).cloned();
            let lost = BootstrapError::SoleVoterLost(first.from.node_id);
            let cluster = cluster.ok_or(lost)?;
            self.check_copies(&cluster.voters, peers)?;
            return Ok(BootstrapAction::Join(cluster));
        }
        self.check_copies(&[], peers)?;
        let action = self.plan_new_cluster(peers);
        if let BootstrapAction::Create(cluster) = &action {
            check_raft_ids(&cluster.voters)?;
        }
        let with_logs = peers.values().find(|peer| peer.has_logs).map(|peer| peer.from);
        match (with_logs.or(self.has_logs.then_some(self.local)), action) {
            (Some(node), BootstrapAction::Create(_) | BootstrapAction::WaitForCreator { .. }) => {
                Err(BootstrapError::MetadataMissing(node.node_id))
            }
            (_, action) => Ok(action),
        }
    }

    /// Fails on a node that has lost its metadata, unless every majority of the `voters` includes an intact copy.
    fn check_copies(
        &self,
        voters: &[Voter],
        peers: &BTreeMap<BrokerId, PeerInfo>,
    ) -> Result<(), BootstrapError> {
        let has_copy = |peer: &&PeerInfo| peer.membership.is_some() && voters.contains(&peer.from);
        let intact: Vec<_> =
            peers.values().filter(has_copy).map(|peer| peer.from.node_id).collect();
        let majority = voters.len() / 2 + 1;
        // The voters of a new cluster have no metadata either, but no partition exists before a majority has it.
        let has_logs = self.has_logs || peers.values().any(|peer| peer.has_logs);
        let is_wiped = self.is_formatted && voters.contains(&self.local) && has_logs;
        if (self.is_corrupt || is_wiped)
            && (intact.is_empty() || intact.len() + majority <= voters.len())
        {
            return Err(BootstrapError::TooFewCopies { intact });
        }
        Ok(())
    }

    fn plan_new_cluster(&self, peers: &BTreeMap<BrokerId, PeerInfo>) -> BootstrapAction {
        let mut voters = Vec::new();
        let mut missing = Vec::new();
        // A voter that expects another creator could end up in two clusters.
        let agrees = |peer: &PeerInfo| {
            peer.initial_voters.is_empty()
                || peer.initial_voters.iter().min() == self.initial_voters.iter().min()
        };
        for node_id in &self.initial_voters {
            match peers.get(node_id) {
                _ if *node_id == self.local.node_id => voters.push(self.local),
                Some(peer) if agrees(peer) => voters.push(peer.from),
                Some(_) | None => missing.push(*node_id),
            }
        }
        voters.sort_unstable();
        voters.dedup();
        // Of several nodes that were formatted with `--standalone`, the one with the lowest ID creates the cluster.
        let is_standalone = |peer: &&PeerInfo| peer.initial_voters == [peer.from.node_id];
        if let Some(creator) = peers.values().find(is_standalone).map(|peer| peer.from.node_id)
            && creator < self.local.node_id
        {
            return BootstrapAction::WaitForCreator { creator };
        }
        match voters.first() {
            Some(creator) if missing.is_empty() && *creator == self.local => {
                BootstrapAction::Create(ClusterMembership {
                    cluster_id: self.choose_cluster_id(peers),
                    voters,
                })
            }
            Some(creator) if missing.is_empty() => {
                BootstrapAction::WaitForCreator { creator: creator.node_id }
            }
            Some(_) | None => BootstrapAction::Wait { missing },
        }
    }

    /// Returns the ID for a new cluster. Other nodes may have joined a creator that was lost before it replicated any
    /// metadata. They are bound to that cluster ID, so it is reused.
    fn choose_cluster_id(&self, peers: &BTreeMap<BrokerId, PeerInfo>) -> Arc<str> {
        let joined = || peers.values().find_map(|peer| peer.cluster_id.clone());
        self.cluster_id.clone().or_else(joined).unwrap_or_else(|| self.new_cluster_id.clone())
    }

    fn check_cluster_id(
        &self,
        node_id: BrokerId,
        theirs: &ClusterMembership,
    ) -> Result<(), BootstrapError> {
        match &self.cluster_id {
            Some(ours) if *ours != theirs.cluster_id => Err(BootstrapError::ClusterId {
                node_id,
                theirs: theirs.cluster_id.clone(),
                ours: ours.clone(),
            }),
            Some(_) | None => Ok(()),
        }
    }
}

fn check_raft_ids(voters: &[Voter]) -> Result<(), BootstrapError> {
    let mut seen = BTreeMap::new();
    for voter in voters {
        if let Some(other) = seen.insert(voter.raft_id(), voter.node_id) {
            return Err(BootstrapError::SimilarDirectoryIds(other, voter.node_id));
        }
    }
    Ok(())
}

impl PeerInfo {
    /// Returns true if the cluster of this peer has a voter with the node ID of `local` and another directory.
    pub fn has_predecessor_of(&self, local: Voter) -> bool {
        let mut voters = self.membership.iter().flat_map(|cluster| &cluster.voters);
        self.from.node_id != local.node_id
            && voters.any(|voter| voter.node_id == local.node_id && *voter != local)
    }

    /// Returns true if `local` lost its directory as a voter of this peer's cluster, and then created the cluster of
    /// `image` with the same ID.
    ///
    /// A peer with outdated metadata of the same cluster can report a former directory too. But such a peer is
    /// registered in `image`, unless an unsafe recovery has removed it.
    pub fn reveals_second_cluster(&self, local: Voter, image: &MetadataImage) -> bool {
        self.has_predecessor_of(local)
            && self.cluster_id == image.cluster_id
            && image.voters.is_sole_voter(&local)
            && image.last_applied.history() == 0
            && image.controllers.get(self.from.node_id).is_none()
            && image.brokers.get(self.from.node_id).is_none()
    }

    /// Returns true if both nodes have metadata, and that metadata belongs to two different clusters.
    ///
    /// The cluster ID alone does not decide this, because users copy it from examples. Nodes of one cluster have a
    /// voter in common. Each node counts as part of its own cluster, because a starting node reports the voters of
    /// its own log, and all of them may have been replaced since.
    pub fn is_from_other_cluster_than(&self, other: &Self) -> bool {
        let (Some(ours), Some(theirs)) = (&self.membership, &other.membership) else {
            return false;
        };
        let is_theirs = |voter: &Voter| *voter == other.from || theirs.voters.contains(voter);
        ours.cluster_id != theirs.cluster_id
            || !ours.voters.iter().chain([&self.from]).any(is_theirs)
    }
}

/// Reads the metadata in `store`, for finding the other nodes before the raft node has started. The image may include
/// entries that are not committed.
///
/// # Errors
/// [`RaftNodeError`] if the metadata cannot be read.
pub fn stored_image(store: &dyn RaftStore) -> Result<MetadataImage, RaftNodeError> {
    start::replay_all(store)
}

/// Returns the cluster of a [`stored_image`], or `None` if the node has no metadata and must bootstrap first.
pub fn membership(image: &MetadataImage, local: Voter) -> Option<ClusterMembership> {
    let voters = if image.voters.is_empty() { vec![local] } else { image.voters.voters.clone() };
    image.cluster_id.clone().map(|cluster_id| ClusterMembership { cluster_id, voters })
}

#[cfg(test)]
mod tests;
