//! Unsafe recovery from the permanent loss of a majority: an operator makes a surviving node the sole voter.
//!
//! This node cannot know whether the other voters had more entries or are still running. Their disks must never return,
//! because the former voters could form their own majority. Broker-only nodes may still be running, with records and
//! metadata that this node lacks. The recovery therefore starts a new history ([`LogPosition::history`]), which no node
//! mistakes for a continuation of the old log.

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

/// The number of partition and leader epochs to skip. Running brokers may have seen later epochs than this node, and no
/// epoch may be used twice.
const EPOCHS_LEFT_OUT: i32 = 1000;

/// The number of producer IDs to skip (1,000 blocks), because brokers may hold blocks that this node has not seen.
const PRODUCER_IDS_LEFT_OUT: i64 = 1_000_000;

/// The reason that a stopped node cannot become the sole voter.
#[derive(Debug, thiserror::Error)]
pub enum SurvivorError {
    #[error("{0}")]
    Node(#[from] NodeError),
    #[error("it has no cluster metadata to recover from")]
    Empty,
    #[error("it is already the only voter")]
    Alone,
}

/// A planned unsafe recovery: the metadata of a stopped node and the voters that are lost.
#[derive(Debug)]
pub struct Survivor {
    me: Voter,
    known: MetadataImage,
    /// The node IDs of the other voters.
    gone: Vec<i32>,
}

/// The records that a partition loses along with the former voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A remaining replica has all committed records.
    Nothing,
    /// The remaining replicas were not in sync, so the newest records may be lost.
    Newest,
    /// No replica is left.
    Everything,
}

impl Survivor {
    /// Reads the metadata of a stopped node. Entries not known to be committed are included, because they may be.
    ///
    /// # Errors
    /// The store cannot be read, the node has no metadata, or it is already the sole voter.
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

    /// Returns the node's metadata.
    pub fn known(&self) -> &MetadataImage {
        &self.known
    }

    /// Returns the node IDs of the former voters.
    pub fn gone(&self) -> &[i32] {
        &self.gone
    }

    /// Returns the data loss that the recovery causes for a partition.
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

    /// Makes the node the sole voter, and removes the former voters from the leadership and ISR of all partitions.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn decide_alone(self, store: &mut dyn RaftStore) -> Result<(), SurvivorError> {
        let hard_state = store.hard_state();
        let last = self.known.last_applied;
        let at = LogPosition { term: last.term.max(hard_state.term), ..last }.next_history();
        let partitions = self.partitions();
        let voters = Arc::new(VoterSet::of(vec![self.me]));
        // The controller registrations and voter overrides belong to the old quorum.
        let controllers = ControllersImage::default();
        let given = self.known.producer_ids;
        let next_producer_id = given.next_producer_id.saturating_add(PRODUCER_IDS_LEFT_OUT);
        let producer_ids = ProducerIdsImage { next_producer_id, ..given };
        let mut image = MetadataImage { voters, controllers, producer_ids, ..self.known };
        for partition in partitions {
            let replayed = image.replay(&partition);
            replayed.map_err(|source| NodeError::Apply { index: at.index, source })?;
        }
        // Persist the term first, because the log must never be ahead of it.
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
            // The partition stays offline until an operator reassigns or deletes it.
            return next;
        };
        next.leader = leader;
        next.isr = if in_sync.is_empty() { vec![leader] } else { in_sync };
        next.eligible_leader_replicas = eligible;
        next.eligible_leader_replicas.retain(|id| *id != leader);
        next.last_known_elr.clear();
        next
    }

    /// Prefers the last leader, then this node, which is certain to be running, and then brokers that were last active.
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
