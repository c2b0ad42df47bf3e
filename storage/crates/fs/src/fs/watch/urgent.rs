//! Lets the fsync of a small commit overtake the reads that miss the page cache.
//!
//! A disk serves its queue in order, and the kernel's read-ahead keeps megabytes in it while a consumer catches up. A commit
//! would wait for them twice, for its write and for the flush. A cold read therefore pauses while such an fsync is running.
//! The end of any one of them releases all reads, so that continuous commits cannot starve the readers.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::IoWatch;

/// The longest pause of one read.
const PAUSE_MAX: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(super) struct UrgentSyncs {
    running: Mutex<usize>,
    ended: Condvar,
}

/// Pauses the cold reads of a log directory until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct UrgentSync<'a>(&'a UrgentSyncs);

impl IoWatch {
    /// Announces an fsync of few bytes for which a client waits.
    pub fn start_urgent_sync(&self) -> UrgentSync<'_> {
        *self.urgent.running.lock() += 1;
        UrgentSync(&self.urgent)
    }

    /// Waits briefly if an urgent fsync is running, and returns whether one was.
    pub(in crate::fs) fn yield_to_urgent_sync(&self) -> bool {
        let mut running = self.urgent.running.lock();
        let must_yield = *running > 0;
        if must_yield {
            self.urgent.ended.wait_for(&mut running, PAUSE_MAX);
        }
        must_yield
    }
}

impl Drop for UrgentSync<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_pauses_only_during_an_urgent_fsync_and_outlasts_a_hung_one() {
        let watch = IoWatch::default();
        assert!(!watch.yield_to_urgent_sync());
        let [first, second] = [(); 2].map(|()| watch.start_urgent_sync());
        drop(first);
        assert!(watch.yield_to_urgent_sync());
        drop(second);
        assert!(!watch.yield_to_urgent_sync());
    }
}
