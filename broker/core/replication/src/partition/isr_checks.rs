//! The periodic check for lagging followers.
//!
//! A follower that has all records is never removed from the ISR, so idle partitions need no check. An append or an
//! unfinished update schedules a check, which repeats until all records are committed and no ISR change is pending.

use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;

use crate::Partition;

/// How often leaders check for lagging followers.
const INTERVAL: Duration = Duration::from_millis(500);

/// The partitions to check next, with at most one entry each.
#[derive(Debug, Default)]
pub struct IsrChecks {
    scheduled: Mutex<Vec<Weak<Partition>>>,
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
