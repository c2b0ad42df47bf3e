//! The facts about its partition that a log needs but cannot observe. Replication passes them in as one value.

use std::sync::atomic::{AtomicU64, Ordering};

use protocol_codec::LeaderEpoch;

/// The state of a partition's replicas. The default describes the only replica of an ordinary partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationView {
    /// Whether the partition has other replicas.
    pub is_replicated: bool,
    /// Whether all replicas are in the ISR. If not, the cleaner retains tombstones and transaction markers, because a
    /// lagging replica could otherwise resurrect deleted or aborted records.
    pub are_replicas_in_sync: bool,
    /// Whether a replica that could become the leader has yet to report to this leader whether it was compacted.
    pub awaits_followers: bool,
    /// [`crate::Log::become_leader`] starts a copying leader in the epochs below this one. Followers need the value too, to
    /// compare their logs with the bucket.
    pub first_local_epoch: LeaderEpoch,
}

impl Default for ReplicationView {
    fn default() -> Self {
        Self {
            is_replicated: false,
            are_replicas_in_sync: true,
            awaits_followers: false,
            first_local_epoch: LeaderEpoch(0),
        }
    }
}

/// A [`ReplicationView`] in one word, so that a reader needs no lock and never sees parts of two views.
#[derive(Debug)]
pub(crate) struct AtomicView(AtomicU64);

impl AtomicView {
    pub(crate) fn new(view: ReplicationView) -> Self {
        Self(AtomicU64::new(view.pack()))
    }

    #[inline]
    pub(crate) fn load(&self) -> ReplicationView {
        ReplicationView::unpack(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn store(&self, view: ReplicationView) {
        self.0.store(view.pack(), Ordering::Release);
    }
}

impl ReplicationView {
    fn pack(self) -> u64 {
        u64::from(self.is_replicated)
            | (u64::from(self.are_replicas_in_sync) << 1)
            | (u64::from(self.awaits_followers) << 2)
            | (u64::from(self.first_local_epoch.0.cast_unsigned()) << 32)
    }

    #[inline]
    fn unpack(bits: u64) -> Self {
        Self {
            is_replicated: bits & 1 != 0,
            are_replicas_in_sync: bits & (1 << 1) != 0,
            awaits_followers: bits & (1 << 2) != 0,
            first_local_epoch: LeaderEpoch(((bits >> 32) as u32).cast_signed()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_preserves_each_field() {
        let default = ReplicationView::default();
        for view in [
            default,
            ReplicationView { is_replicated: true, ..default },
            ReplicationView { are_replicas_in_sync: false, ..default },
            ReplicationView { awaits_followers: true, ..default },
            ReplicationView { first_local_epoch: LeaderEpoch(i32::MAX), ..default },
        ] {
            assert_eq!(ReplicationView::unpack(view.pack()), view);
        }
    }
}
