//! Unsafe recovery from the permanent loss of a majority: an operator makes a surviving node the sole voter.
//!
//! This node cannot know whether the other voters had more entries or are still running. Their disks must never return,
//! because the former voters could form their own majority. Broker-only nodes may still be running, with records and
//! metadata that this node lacks. The recovery therefore starts a new history ([`LogPosition::history`]), which no node
//! mistakes for a continuation of the old log.

use std::sync::Arc;

use protocol_codec::{BrokerId, LeaderEpoch};
use raft::eraftpb::HardState;

use super::node::RaftNodeError;
use super::start;
use super::store::{RaftStore, StoreOrigin};
use crate::features::mirror::image::{MirrorRecord, MirrorState, MirrorTopic};
use crate::image::controllers::ControllersImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::PartitionRegistration;
use crate::image::voters::{Voter, VoterSet};
use crate::image::{LogPosition, MetadataImage};

/// The number of partition and leader epochs to skip. Running brokers may have seen later epochs than this node, and no
/// epoch may be used twice.
const EPOCH_GAP: i32 = 1000;

/// The number of leader epochs to skip in a cluster with mirrors. One lost entry can have raised an epoch above the
/// source's, which each restore of the source advances by a million.
const MIRROR_EPOCH_GAP: i32 = 10_000_000;

/// The reason that a stopped node cannot become the sole voter.
#[derive(Debug, thiserror::Error)]
pub enum UnsafeRecoveryError {
    #[error("{0}")]
    Node(#[from] RaftNodeError),
    #[error("it has no cluster metadata to recover from")]
    Empty,
    #[error("it is already the only voter")]
    AlreadySoleVoter,
}

/// A planned unsafe recovery: the metadata of a stopped node and the voters that are lost.
#[derive(Debug)]
pub struct UnsafeRecovery {
    local: Voter,
    image: MetadataImage,
    /// The node IDs of the other voters.
    lost_voters: Vec<BrokerId>,
}

/// The records that a partition loses along with the former voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLoss {
    /// A remaining replica has all committed records.
    Nothing,
    /// The remaining replicas were not in sync, so the newest records may be lost.
    Newest,
    /// No replica is left.
    Everything,
}

impl UnsafeRecovery {
    /// Reads the metadata of a stopped node. Entries not known to be committed are included, because they may be.
    ///
    /// # Errors
    /// The store cannot be read, the node has no metadata, or it is already the sole voter.
    pub fn prepare(store: &dyn RaftStore, local: Voter) -> Result<Self, UnsafeRecoveryError> {
        let image = start::replay_all(store)?;
        if image.cluster_id.is_none() {
            return Err(UnsafeRecoveryError::Empty);
        }
        if image.voters.is_sole_voter(&local) {
            return Err(UnsafeRecoveryError::AlreadySoleVoter);
        }
        let voters = image.voters.voters.iter().chain(&image.voters.outgoing);
        let mut lost_voters: Vec<BrokerId> =
            voters.map(|voter| voter.node_id).filter(|id| *id != local.node_id).collect();
        lost_voters.sort_unstable();
        lost_voters.dedup();
        Ok(UnsafeRecovery { local, image, lost_voters })
    }

    /// Returns the node's metadata.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Returns the node IDs of the former voters.
    pub fn lost_voters(&self) -> &[BrokerId] {
        &self.lost_voters
    }

    /// Returns the data loss that the recovery causes for a partition.
    pub fn loss(&self, partition: &PartitionRegistration) -> DataLoss {
        let remaining = self.remaining(&partition.replicas);
        if remaining.iter().any(|id| partition.is_in_isr_or_elr(*id) && !partition.is_slow(*id)) {
            DataLoss::Nothing
        } else if remaining.is_empty() {
            DataLoss::Everything
        } else {
            DataLoss::Newest
        }
    }

    /// Makes the node the sole voter, and removes the former voters from the leadership and ISR of every partition that
    /// has another replica. A partition without one keeps its leader and ISR, and stays offline.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn execute(self, store: &mut dyn RaftStore) -> Result<(), UnsafeRecoveryError> {
        let hard_state = store.hard_state();
        let last = self.image.last_applied;
        let at = LogPosition { term: last.term.max(hard_state.term), ..last }.next_history();
        debug_assert!(
            at.history() > last.history() && at.term > hard_state.term,
            "the recovered log at {at:?} must supersede {last:?} and {hard_state:?}"
        );
        let records = [self.partitions(), self.cancelled_truncations()].concat();
        let voters = Arc::new(VoterSet::new(vec![self.local]));
        // The controller registrations and voter overrides belong to the old quorum.
        let controllers = ControllersImage::default();
        let mut image = MetadataImage { voters, controllers, ..self.image };
        for record in records {
            let replayed = image.replay(&record);
            replayed.map_err(|source| RaftNodeError::Apply { index: at.index, source })?;
        }
        // Persist the term first, because the log must never be ahead of it.
        let hard_state = HardState { term: at.term, vote: 0, ..hard_state };
        store.append(&[], Some(&hard_state)).map_err(RaftNodeError::from)?;
        start::install(store, image, at)?;
        store.set_origin(StoreOrigin::Original).map_err(RaftNodeError::from)?;
        Ok(())
    }

    fn partitions(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.image.topics.iter() {
            for (partition_id, partition) in topic.numbered_partitions() {
                let registration = self.without_lost_voters(partition);
                let topic_id = topic.id;
                records.push(MetadataRecord::Partition { topic_id, partition_id, registration });
            }
        }
        records
    }

    /// Cancels the pending resyncs. They may have completed, and would then remove the records written since.
    fn cancelled_truncations(&self) -> Vec<MetadataRecord> {
        let mirrors = &self.image.mirrors;
        let mut records = Vec::new();
        for (id, topic) in mirrors.topics.iter().filter(|(_, it)| it.state.is_copying()) {
            let pending = mirrors.partitions_of(*id).map(|(index, _)| (*id, index));
            records.extend(pending.map(|it| MirrorRecord::Partition(it, Default::default())));
            if topic.state == MirrorState::Truncating {
                let reason = "the quorum was lost during a resync; fail the topic over, or delete it to mirror it again";
                let state = MirrorState::Failed { reason: reason.into() };
                let failed =
                    MirrorTopic { state, state_epoch: topic.state_epoch + 1, ..topic.clone() };
                records.push(MirrorRecord::Topic(*id, failed));
            }
        }
        records.into_iter().map(MetadataRecord::Mirror).collect()
    }

    fn without_lost_voters(&self, partition: &PartitionRegistration) -> PartitionRegistration {
        let mut next = partition.clone();
        let gap = if self.image.mirrors.by_name.is_empty() { EPOCH_GAP } else { MIRROR_EPOCH_GAP };
        next.leader_epoch = LeaderEpoch(next.leader_epoch.0.saturating_add(gap));
        next.partition_epoch = next.partition_epoch.saturating_add(EPOCH_GAP);
        let in_sync = self.remaining(&partition.isr);
        let eligible = self.remaining(&partition.eligible_leader_replicas);
        let candidates = [&in_sync, &eligible, &self.remaining(&partition.replicas)];
        let candidates = candidates.into_iter().find(|candidates| !candidates.is_empty());
        let Some(leader) =
            candidates.and_then(|candidates| self.choose_leader(candidates, partition))
        else {
            // The partition stays offline until an operator reassigns or deletes it.
            return next;
        };
        next.leader = Some(leader);
        next.isr = if in_sync.is_empty() { vec![leader] } else { in_sync };
        next.eligible_leader_replicas = eligible;
        next.eligible_leader_replicas.retain(|id| *id != leader);
        next.last_known_elr.clear();
        // The slow replica has still not fsynced. But without another holder, unclean recovery would wait for the lost voters.
        let holders = next.isr.len() + next.eligible_leader_replicas.len();
        next.slow_replica =
            partition.slow_replica.filter(|id| holders > 1 && next.is_in_isr_or_elr(*id));
        next
    }

    /// Prefers the replicas that have fsynced in place of a slow one, then the last leader, then this node, which is certain
    /// to be running, and then brokers that were last active.
    fn choose_leader(
        &self,
        candidates: &[BrokerId],
        partition: &PartitionRegistration,
    ) -> Option<BrokerId> {
        let led_last = |id| match partition.leader {
            None => partition.last_known_elr.first() == Some(&id),
            Some(leader) => leader == id,
        };
        let is_active = |id| self.image.brokers.is_active(id);
        let stands_in = |id: BrokerId| {
            partition.slow_replica.is_some_and(|slow| slow != id) && partition.is_holder(id)
        };
        let rank = |&id: &BrokerId| {
            (!stands_in(id), !led_last(id), id != self.local.node_id, !is_active(id))
        };
        candidates.iter().copied().min_by_key(rank)
    }

    fn remaining(&self, replicas: &[BrokerId]) -> Vec<BrokerId> {
        replicas.iter().copied().filter(|id| !self.lost_voters.contains(id)).collect()
    }
}

#[cfg(test)]
mod tests;
