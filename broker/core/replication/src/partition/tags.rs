//! The health of a replica, its new copies, and the tagged fields of Fetch that report them and the removed tombstones.

use std::sync::atomic::Ordering;

use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::Log;

use super::Partition;
use crate::fetch_tags::LeaderTags;
use crate::leader::{FollowerFetch, LeaderState};
use crate::repair::{Health, RepairKind};

impl Partition {
    /// Returns the damage of this replica's open log.
    #[inline]
    pub(crate) fn health(&self) -> Health {
        Health::from_wire(self.health.load(Ordering::Acquire))
    }

    /// Sets the result of [`Partition::health`], and returns the previous one.
    pub(crate) fn set_health(&self, health: Health) -> Health {
        Health::from_wire(self.health.swap(health as i8, Ordering::AcqRel))
    }

    /// Records that this follower has discarded its log in order to repair it.
    pub(crate) fn note_recopy(&self) {
        self.set_health(Health::Intact);
        self.shared.repairs.record(RepairKind::Log);
    }

    /// Returns whether this process has copied the whole log from the leader of `epoch`.
    pub(crate) fn is_copy_of(&self, epoch: LeaderEpoch) -> bool {
        *self.copy_epoch.lock() == Some(epoch)
    }

    /// Records that the log is empty, and is about to copy the leader of `epoch`.
    pub(crate) fn begin_copy(&self, epoch: LeaderEpoch) {
        *self.copy_epoch.lock() = Some(epoch);
    }

    /// Returns the tagged fields for the response to a follower. Call it after reading the records.
    pub fn leader_tags(&self, follower: BrokerId, fetch_offset: Offset) -> LeaderTags {
        let Some(log) = self.log() else { return LeaderTags::default() };
        LeaderTags {
            removal_offset: Some(log.removal_offset()).filter(|end| *end > fetch_offset),
            is_tiered: log.config().remote_storage_enable,
            local_start: Some(log.local_log_start_offset()).filter(|start| *start > fetch_offset),
            // Only a follower outside the ISR discards its log, so a healthy partition needs no lock here.
            must_recopy: !log.view().are_replicas_in_sync
                && fetch_offset > first_copied_offset(log)
                && self.followers.lock().as_ref().is_some_and(|state| state.must_discard(follower)),
        }
    }
}

/// Applies the tagged fields of a fetch that `state` has recorded.
pub(super) fn apply_follower_tags(log: &Log, state: &mut LeaderState, fetch: &FollowerFetch) {
    if fetch.tags.removal_offset.is_some() && log.first_dirty_offset().is_none() {
        log.mark_compacted();
    }
    if state.must_discard(fetch.broker_id) && fetch.offset <= first_copied_offset(log) {
        state.discarded(fetch.broker_id);
    }
}

/// Returns whether a follower may lack the tombstone of an uploaded record. It must then stay outside the ISR until the
/// bucket has that tombstone.
pub(super) fn lacks_remote_tombstones(log: &Log, fetch: &FollowerFetch) -> bool {
    fetch.tags.removal_offset.is_some_and(|offset| {
        log.remote()
            .is_some_and(|range| range.start_offset < range.end_offset && range.end_offset < offset)
    })
}

/// Returns the highest offset from which a follower with an empty log fetches.
fn first_copied_offset(log: &Log) -> Offset {
    log.log_start_offset().max(log.remote().map_or(Offset::ZERO, |range| range.end_offset))
}
