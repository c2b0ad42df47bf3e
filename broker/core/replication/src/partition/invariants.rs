//! Checks new metadata before a replica applies it. See docs/internals/invariants.md.
//!
//! A process never applies an older image after a newer one, and it exits when an unsafe recovery replaces its history.

use controller::image::topics::PartitionRegistration;
use storage::{Violation, ensure_invariant};

use super::{Leadership, Partition};

impl Partition {
    /// Returns whether `registration` may be applied. If not, it fails the log, which must then be kept.
    pub(crate) fn verify_update(&self, registration: &PartitionRegistration) -> bool {
        let Err(violation) = self.check_update(registration) else { return true };
        if let Some(log) = &self.log {
            log.stop(&violation);
        }
        false
    }

    fn check_update(&self, registration: &PartitionRegistration) -> Result<(), Violation> {
        let (before, now) = (self.leadership(), Leadership::from_registration(registration));
        ensure_invariant!(
            now.epoch > before.epoch || now == before,
            self.topic_partition,
            "expected {before:?} or a later leader epoch, but the metadata has {now:?}"
        );
        let PartitionRegistration { leader, isr, replicas, .. } = registration;
        ensure_invariant!(
            leader.is_none_or(|id| isr.contains(&id)) && isr.iter().all(|id| replicas.contains(id)),
            self.topic_partition,
            "expected an ISR with the leader {leader:?} and within the replicas {replicas:?}, but it is {isr:?}"
        );
        Ok(())
    }
}
