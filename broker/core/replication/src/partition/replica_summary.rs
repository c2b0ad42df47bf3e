//! The replica and ISR counts of a partition, which requests read without a lock.

use controller::image::topics::{PartitionRegistration, effective_min_isr};
use protocol_codec::BrokerId;

/// A summary of a partition's replicas and ISR in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaSummary {
    /// The number of replicas, excluding those that a reassignment is adding. They do not count until they are in sync.
    pub replicas: usize,
    /// Whether another broker has or is adding a replica, and so could become the leader at any time.
    pub(super) has_others: bool,
    /// Whether the ELR or the last known ELR has members, which blocks commits.
    has_elr: bool,
    pub in_sync: usize,
    /// Whether this broker's replica is in the ISR.
    pub is_in_sync_here: bool,
    /// Whether this broker's replica is in the ISR or the ELR.
    pub(crate) is_electable_here: bool,
    /// Whether a reassignment is adding replicas.
    pub is_adding: bool,
    /// Whether the partition has a slow replica.
    has_slow: bool,
    /// Whether this broker's replica is the slow one.
    pub(crate) is_slow_here: bool,
}

impl ReplicaSummary {
    pub(super) fn new(registration: &PartitionRegistration, node_id: BrokerId) -> Self {
        let adding = registration.adding_replicas.len();
        let replicas = registration.replicas.len().saturating_sub(adding);
        let isr = &registration.isr;
        Self {
            replicas,
            has_others: registration.replicas.iter().any(|id| *id != node_id),
            has_elr: registration.has_elr(),
            in_sync: isr.len(),
            is_in_sync_here: isr.contains(&node_id),
            is_electable_here: isr.contains(&node_id)
                || registration.eligible_leader_replicas.contains(&node_id),
            is_adding: adding > 0,
            has_slow: registration.slow_replica.is_some(),
            is_slow_here: registration.is_slow(node_id),
        }
    }

    #[inline]
    pub(super) fn is_enough(self, min_insync_replicas: Option<usize>) -> bool {
        let required = effective_min_isr(min_insync_replicas, self.replicas);
        // A leader that may commit alone clears the ELR with one fsync, so writes wait instead of failing. So does
        // one that waits for the fsync of a slow replica.
        let clears_elr = self.in_sync == 1 && required <= 1 || self.has_slow;
        self.in_sync >= required && (!self.has_elr || clears_elr)
    }

    /// Encodes the summary in the lowest 40 bits. A replication factor is an `i16`, so the counts fit in 16 bits even
    /// during a reassignment.
    pub(super) fn pack(self) -> u64 {
        let count = |value: usize| u64::from(u16::try_from(value).unwrap_or(u16::MAX));
        count(self.replicas)
            | (count(self.in_sync) << 16)
            | (u64::from(self.has_others) << 32)
            | (u64::from(self.has_elr) << 33)
            | (u64::from(self.is_in_sync_here) << 34)
            | (u64::from(self.is_electable_here) << 35)
            | (u64::from(self.is_adding) << 36)
            | (u64::from(self.has_slow) << 37)
            | (u64::from(self.is_slow_here) << 38)
    }

    /// Decodes the result of `pack`, and ignores the higher bits.
    #[inline]
    pub(super) fn unpack(packed: u64) -> Self {
        let flag = |bit: u32| packed & (1 << bit) != 0;
        Self {
            replicas: usize::from(packed as u16),
            in_sync: usize::from((packed >> 16) as u16),
            has_others: flag(32),
            has_elr: flag(33),
            is_in_sync_here: flag(34),
            is_electable_here: flag(35),
            is_adding: flag(36),
            has_slow: flag(37),
            is_slow_here: flag(38),
        }
    }
}
