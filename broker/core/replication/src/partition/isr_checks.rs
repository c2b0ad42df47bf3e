//! The periodic check for lagging followers.
//!
//! A follower that has all records is never removed from the ISR, so idle partitions need no check. An append or an
//! unfinished update schedules a check, which repeats until all records are committed and no ISR change is pending.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::time::Duration;

use crate::Partition;
use crate::lock::Mutex;

/// How often leaders check for lagging followers.
const INTERVAL: Duration = Duration::from_millis(500);

/// The partitions to check next, with at most one entry each.
#[derive(Debug, Default)]
pub struct IsrChecks {
    scheduled: Mutex<Vec<Weak<Partition>>>,
}

/// Whether one partition is in [`IsrChecks`].
///
/// Invariant: after a change and a call of `schedule`, a check sees that change. The two fences ensure that either the
/// running check sees it, or `schedule` finds the flag cleared.
#[derive(Debug, Default)]
pub(super) struct ScheduledCheck(AtomicBool);

impl ScheduledCheck {
    /// Returns whether the caller must push the partition, because a check `is_needed` and none is scheduled.
    #[inline]
    pub(super) fn schedule(&self, is_needed: impl FnOnce() -> bool) -> bool {
        fence(Ordering::SeqCst);
        !self.0.load(Ordering::Relaxed) && is_needed() && !self.0.swap(true, Ordering::Relaxed)
    }

    /// Marks the start of the check, so that a later change schedules another one.
    pub(super) fn begin(&self) {
        self.0.store(false, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }
}

impl IsrChecks {
    pub(crate) fn push(&self, partition: Weak<Partition>) {
        self.scheduled.lock().push(partition);
    }

    /// Checks the scheduled partitions periodically, until the process ends.
    pub async fn run(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.take().iter().filter_map(Weak::upgrade).for_each(|replica| replica.check_isr());
        }
    }

    /// Removes and returns the scheduled partitions. The caller must call [`Partition::check_isr`] on each.
    pub(crate) fn take(&self) -> Vec<Weak<Partition>> {
        std::mem::take(&mut *self.scheduled.lock())
    }
}
