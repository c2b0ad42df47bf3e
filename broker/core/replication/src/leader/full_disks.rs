//! The rules for followers whose disk is full.
//!
//! Such a follower keeps fetching, so that it learns which records it may delete. It receives records and belongs to
//! the ISR only if the partition would otherwise fall below `min.insync.replicas`. The leader then rejects producers,
//! which leaves the follower's reserved space to the coordinators.

use protocol_codec::BrokerId;

use super::LeaderState;

impl LeaderState {
    /// Returns whether the ISR has a follower with a full disk, and is too small without such followers.
    pub(crate) fn depends_on_full_disks(&self, min_isr: usize) -> bool {
        let full = self.followers.iter().filter(|follower| follower.is_disk_full);
        let full = full.filter(|follower| self.isr.contains(&follower.id)).count();
        full > 0 && self.isr.len() - full < self.effective_min_isr(min_isr)
    }

    /// Returns whether a follower with a full disk should receive records and be in the ISR.
    pub(crate) fn needs_full_follower(&self, id: BrokerId, min_isr: usize) -> bool {
        self.isr.len() < self.effective_min_isr(min_isr)
            || self.isr.contains(&id) && self.depends_on_full_disks(min_isr)
    }
}
