//! The replica and ISR counts of a partition, which requests read without a lock.

use controller::image::topics::PartitionRegistration;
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
        }
    }

    #[inline]
    pub(super) fn is_enough(self, min_insync_replicas: i32) -> bool {
        let required = usize::try_from(min_insync_replicas).unwrap_or(1).min(self.replicas);
        // A leader that may commit alone clears the ELR with one fsync, so writes wait instead of failing.
        let clears_elr = self.in_sync == 1 && required <= 1;
        self.in_sync >= required && (!self.has_elr || clears_elr)
    }

    /// Encodes the summary for an atomic variable. A replication factor is an `i16`, so the counts fit in 16 bits even
    /// during a reassignment.
    pub(super) fn pack(self) -> u64 {
        let count = |value: usize| u16::try_from(value).unwrap_or(u16::MAX).to_be_bytes();
        let ([r0, r1], [i0, i1]) = (count(self.replicas), count(self.in_sync));
        let [others, elr, here, adding] =
            [self.has_others, self.has_elr, self.is_in_sync_here, self.is_adding].map(u8::from);
        let here = here | u8::from(self.is_electable_here) << 1;
        u64::from_be_bytes([r0, r1, i0, i1, others, elr, here, adding])
    }

    #[inline]
    pub(super) fn unpack(packed: u64) -> Self {
        let [r0, r1, i0, i1, others, elr, here, adding] = packed.to_be_bytes();
        Self {
            replicas: usize::from(u16::from_be_bytes([r0, r1])),
            has_others: others != 0,
            has_elr: elr != 0,
            in_sync: usize::from(u16::from_be_bytes([i0, i1])),
            is_in_sync_here: here & 1 != 0,
            is_electable_here: here & 2 != 0,
            is_adding: adding != 0,
        }
    }
}
