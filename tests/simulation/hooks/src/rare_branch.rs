//! The rare branches that the simulation must reach.

#[cfg(feature = "enabled")]
use std::sync::atomic::{AtomicU64, Ordering};

listed_enum! {
    /// A branch of the product that only faults or unusual timing lead to.
    RareBranch:

    /// A follower finds that its log has diverged from the leader's.
    FollowerDiverged,
}

#[cfg(feature = "enabled")]
static COUNTS: [AtomicU64; RareBranch::ALL.len()] =
    [const { AtomicU64::new(0) }; RareBranch::ALL.len()];

impl RareBranch {
    /// Counts one execution of the branch. Does nothing without the feature `enabled`.
    #[inline(always)]
    pub fn reach(self) {
        #[cfg(feature = "enabled")]
        COUNTS[self as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how often the nodes of this process have reached the branch.
    #[cfg(feature = "enabled")]
    pub fn count(self) -> u64 {
        COUNTS[self as usize].load(Ordering::Relaxed)
    }
}
