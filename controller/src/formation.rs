//! How a node without metadata finds its cluster, or founds one with the others that are listed.
//!
//! It votes for nothing before it knows. Whoever has metadata is right: a node that comes back empty,
//! or one that is new, becomes a new member there and is filled. Only when all listed voters have
//! answered and none knows a cluster is there a new one; the lowest of them founds it, so that there
//! is one founder, and the others find its cluster as they would find any. No cluster is founded
//! while a node has partition logs: they show that a cluster existed and that its metadata is missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::image::voters::Voter;
use crate::raft::node::NodeError;
use crate::raft::start;
use crate::raft::store::RaftStore;

/// What a controller says of itself to every other one that it meets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Greeting {
    pub from: Voter,
    /// The cluster that it has joined, or that its directories or its configuration name.
    pub belongs_to: Option<Arc<str>>,
    /// What its metadata say of that cluster, if it has any.
    pub member_of: Option<Membership>,
    /// Whether its log directories held partitions when it started.
    pub has_logs: bool,
}

/// A cluster with its voters, as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    pub cluster_id: Arc<str>,
    pub voters: Vec<Voter>,
}

/// A node without metadata.
#[derive(Clone, Debug)]
pub struct Newcomer {
    pub me: Voter,
    /// The node ids of all who shall vote first. Whoever is not among them founds nothing.
    pub listed: Vec<i32>,
    /// The cluster that it must be, if its configuration or its directories say so.
    pub cluster_id: Option<Arc<str>>,
    /// The id for a cluster that nobody has named: fresh randomness.
    pub new_cluster_id: Arc<str>,
    /// Whether its log directories hold partitions.
    pub has_logs: bool,
}

/// What a newcomer does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formation {
    /// Greets these again, and those who have answered too.
    Wait { missing: Vec<i32> },
    /// All have answered and are new: waits for this one to found the cluster.
    WaitForFounder { founder: i32 },
    /// Founds a cluster: starts with these as [`crate::ControllerConfig::voters`].
    Found(Membership),
    /// Starts without voters; the members of this cluster fill it and take it in.
    Join(Membership),
}

/// Why a newcomer must not go on by itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormationError {
    #[error(
        "node {node_id} belongs to the cluster {theirs}, but this node is configured for {ours}"
    )]
    ClusterId { node_id: i32, theirs: Arc<str>, ours: Arc<str> },
    #[error(
        "nodes {first} and {second} have no voter in common, so they appear to belong to different \
         clusters. Compare `barnabas cluster status` on both, and list only the nodes of one cluster \
         in the controller quorum configuration"
    )]
    TwoClusters { first: i32, second: i32 },
    #[error("another running node also has the node ID {0}")]
    Twin(i32),
    #[error(
        "node {0} has partition logs, but no controller has the cluster metadata. Mount or restore the \
         metadata log directory of a controller, or empty all log directories to create a new cluster"
    )]
    MetadataMissing(i32),
}

impl Newcomer {
    /// Decides by the newest greeting of each node that has answered.
    ///
    /// # Errors
    /// [`FormationError`]. The answer may change when the others do.
    pub fn decide(&self, greetings: &BTreeMap<i32, Greeting>) -> Result<Formation, FormationError> {
        let others = greetings.values().filter(|greeting| greeting.from != self.me);
        if others.clone().any(|greeting| greeting.from.node_id == self.me.node_id) {
            return Err(FormationError::Twin(self.me.node_id));
        }
        let mut members =
            others.filter_map(|greeting| Some((greeting, greeting.member_of.as_ref()?)));
        if let Some((first, cluster)) = members.next() {
            self.check(first.from.node_id, cluster)?;
            for (other, theirs) in members {
                self.check(other.from.node_id, theirs)?;
                if other.is_from_other_cluster_than(first) {
                    let (first, second) = (first.from.node_id, other.from.node_id);
                    return Err(FormationError::TwoClusters { first, second });
                }
            }
            return Ok(Formation::Join(cluster.clone()));
        }
        let formation = self.found(greetings);
        let with_logs = greetings.values().find(|greeting| greeting.has_logs).map(|one| one.from);
        match (with_logs.or(self.has_logs.then_some(self.me)), formation) {
            (Some(node), Formation::Found(_) | Formation::WaitForFounder { .. }) => {
                Err(FormationError::MetadataMissing(node.node_id))
            }
            (_, formation) => Ok(formation),
        }
    }

    fn found(&self, greetings: &BTreeMap<i32, Greeting>) -> Formation {
        let mut voters = Vec::new();
        let mut missing = Vec::new();
        for node_id in &self.listed {
            match greetings.get(node_id) {
                _ if *node_id == self.me.node_id => voters.push(self.me),
                Some(greeting) => voters.push(greeting.from),
                None => missing.push(*node_id),
            }
        }
        voters.sort_unstable();
        voters.dedup();
        match voters.first() {
            Some(founder) if missing.is_empty() && *founder == self.me => {
                Formation::Found(Membership { cluster_id: self.id_to_found(greetings), voters })
            }
            Some(founder) if missing.is_empty() => {
                Formation::WaitForFounder { founder: founder.node_id }
            }
            Some(_) | None => Formation::Wait { missing },
        }
    }

    /// The others may have joined a founder that was lost before it had filled anybody: its successor
    /// takes up the same cluster, since they are bound to that.
    fn id_to_found(&self, greetings: &BTreeMap<i32, Greeting>) -> Arc<str> {
        let joined = || greetings.values().find_map(|greeting| greeting.belongs_to.clone());
        self.cluster_id.clone().or_else(joined).unwrap_or_else(|| self.new_cluster_id.clone())
    }

    fn check(&self, node_id: i32, theirs: &Membership) -> Result<(), FormationError> {
        match &self.cluster_id {
            Some(ours) if *ours != theirs.cluster_id => Err(FormationError::ClusterId {
                node_id,
                theirs: theirs.cluster_id.clone(),
                ours: ours.clone(),
            }),
            Some(_) | None => Ok(()),
        }
    }
}

impl Greeting {
    /// Returns true if both nodes have metadata, and that metadata belongs to two different clusters.
    ///
    /// The cluster ID alone does not decide this, because users copy it from examples. Nodes of one cluster have a
    /// voter in common. Each node counts as part of its own cluster, because a starting node reports the voters of
    /// its last snapshot, and all of them may have been replaced since.
    pub fn is_from_other_cluster_than(&self, other: &Self) -> bool {
        let (Some(ours), Some(theirs)) = (&self.member_of, &other.member_of) else { return false };
        let is_theirs = |voter: &Voter| *voter == other.from || theirs.voters.contains(voter);
        ours.cluster_id != theirs.cluster_id
            || !ours.voters.iter().chain([&self.from]).any(is_theirs)
    }
}

/// What the metadata of a node say, before it is started: what it answers to greetings until then.
/// `None`: it has none, and must find its cluster first.
///
/// # Errors
/// The metadata cannot be read.
pub fn membership(store: &dyn RaftStore, me: Voter) -> Result<Option<Membership>, NodeError> {
    let Some(image) = start::newest_with_cluster(store)? else { return Ok(None) };
    let voters = if image.voters.is_empty() { vec![me] } else { image.voters.voters.clone() };
    Ok(image.cluster_id.map(|cluster_id| Membership { cluster_id, voters }))
}

#[cfg(test)]
mod tests;
