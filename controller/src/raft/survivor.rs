//! Most voters are gone for good: by an operator's word one that is left decides alone from now on.
//!
//! Nothing here can know whether the others had more, or live and go on without this one. Their disks
//! must never come back: with them the former voters would have a majority of their own. Brokers that
//! did not vote may live, and have records that this node lacks. They know metadata that it lacks, too: so a
//! new history begins ([`LogPosition::history`]), which nobody takes for the rest of the old one.

use std::sync::Arc;

use raft::eraftpb::HardState;

use super::node::NodeError;
use super::start;
use super::store::RaftStore;
use crate::image::controllers::ControllersImage;
use crate::image::producer_ids::ProducerIdsImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::{NO_LEADER, PartitionRegistration};
use crate::image::voters::{Voter, VoterSet};
use crate::image::{LogPosition, MetadataImage};

/// Living brokers may have heard of later epochs of their partitions than this node: so many are left
/// out, that none is begun twice.
const EPOCHS_LEFT_OUT: i32 = 1000;

/// And they may have been given producer ids of which this node has not heard: a thousand blocks.
const PRODUCER_IDS_LEFT_OUT: i64 = 1_000_000;

/// Why a stopped node cannot decide alone.
#[derive(Debug, thiserror::Error)]
pub enum SurvivorError {
    #[error("{0}")]
    Node(#[from] NodeError),
    #[error("it has no cluster metadata to recover from")]
    Empty,
    #[error("it is already the only voter")]
    Alone,
}

/// All that a stopped node knows, and who is gone.
#[derive(Debug)]
pub struct Survivor {
    me: Voter,
    known: MetadataImage,
    /// The node ids of the other voters.
    gone: Vec<i32>,
}

/// What a partition loses with the former voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A replica is left that has everything that was committed.
    Nothing,
    /// Those that are left were not in sync.
    Newest,
    /// No replica is left.
    Everything,
}

impl Survivor {
    /// Looks at a stopped node. What it has not heard to be committed counts too: some of it may be.
    ///
    /// # Errors
    /// It has nothing to go on with, or nobody to do without.
    pub fn look(store: &dyn RaftStore, me: Voter) -> Result<Self, SurvivorError> {
        let known = start::replay_all(store)?;
        if known.cluster_id.is_none() {
            return Err(SurvivorError::Empty);
        }
        if known.voters.is_sole_voter(&me) {
            return Err(SurvivorError::Alone);
        }
        let voters = known.voters.voters.iter().chain(&known.voters.outgoing);
        let mut gone: Vec<i32> =
            voters.map(|voter| voter.node_id).filter(|id| *id != me.node_id).collect();
        gone.sort_unstable();
        gone.dedup();
        Ok(Survivor { me, known, gone })
    }

    pub fn known(&self) -> &MetadataImage {
        &self.known
    }

    /// The node ids of the former voters.
    pub fn gone(&self) -> &[i32] {
        &self.gone
    }

    pub fn loss(&self, partition: &PartitionRegistration) -> Loss {
        let left = self.left(&partition.replicas);
        if left.iter().any(|id| partition.is_safe(*id)) {
            Loss::Nothing
        } else if left.is_empty() {
            Loss::Everything
        } else {
            Loss::Newest
        }
    }

    /// Makes the node the only voter, with all that it knows. Partitions count on the former voters no
    /// more.
    ///
    /// # Errors
    /// The store fails.
    pub fn decide_alone(self, store: &mut dyn RaftStore) -> Result<(), SurvivorError> {
        let hard_state = store.hard_state();
        let last = self.known.last_applied;
        let at = LogPosition { term: last.term.max(hard_state.term), ..last }.next_history();
        let partitions = self.partitions();
        let voters = Arc::new(VoterSet::of(vec![self.me]));
        // What was said about the votes of others belongs to those who are gone.
        let controllers = ControllersImage::default();
        let given = self.known.producer_ids;
        let next_producer_id = given.next_producer_id.saturating_add(PRODUCER_IDS_LEFT_OUT);
        let producer_ids = ProducerIdsImage { next_producer_id, ..given };
        let mut image = MetadataImage { voters, controllers, producer_ids, ..self.known };
        for partition in partitions {
            let replayed = image.replay(&partition);
            replayed.map_err(|source| NodeError::Apply { index: at.index, source })?;
        }
        // First the term: no log may be ahead of it.
        let hard_state = HardState { term: at.term, vote: 0, ..hard_state };
        store.append(&[], Some(&hard_state)).map_err(NodeError::from)?;
        start::install(store, image, at)?;
        store.set_restored(false).map_err(NodeError::from)?;
        Ok(())
    }

    fn partitions(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.known.topics.iter() {
            for (partition_id, partition) in topic.numbered_partitions() {
                let registration = self.without_the_gone(partition);
                let topic_id = topic.id;
                records.push(MetadataRecord::Partition { topic_id, partition_id, registration });
            }
        }
        records
    }

    fn without_the_gone(&self, partition: &PartitionRegistration) -> PartitionRegistration {
        let mut next = partition.clone();
        next.leader_epoch = next.leader_epoch.saturating_add(EPOCHS_LEFT_OUT);
        next.partition_epoch = next.partition_epoch.saturating_add(EPOCHS_LEFT_OUT);
        let in_sync = self.left(&partition.isr);
        let eligible = self.left(&partition.eligible_leader_replicas);
        let heirs = [&in_sync, &eligible, &self.left(&partition.replicas)];
        let heirs = heirs.into_iter().find(|heirs| !heirs.is_empty());
        let Some(leader) = heirs.and_then(|heirs| self.best(heirs, partition)) else {
            // It waits for a replica that is gone, until somebody gives it another one or deletes it.
            return next;
        };
        next.leader = leader;
        next.isr = if in_sync.is_empty() { vec![leader] } else { in_sync };
        next.eligible_leader_replicas = eligible;
        next.eligible_leader_replicas.retain(|id| *id != leader);
        next.last_known_elr.clear();
        next
    }

    /// Who led last goes on; otherwise this node is sure to be there, and others are as far as it knows.
    fn best(&self, heirs: &[i32], partition: &PartitionRegistration) -> Option<i32> {
        let led_last = |id| match partition.leader {
            NO_LEADER => partition.last_known_elr.first() == Some(&id),
            leader => leader == id,
        };
        let is_active = |id| self.known.brokers.is_active(id);
        let rank = |id: &i32| (!led_last(*id), *id != self.me.node_id, !is_active(*id));
        heirs.iter().copied().min_by_key(rank)
    }

    fn left(&self, replicas: &[i32]) -> Vec<i32> {
        replicas.iter().copied().filter(|id| !self.gone.contains(id)).collect()
    }
}

#[cfg(test)]
mod tests;
