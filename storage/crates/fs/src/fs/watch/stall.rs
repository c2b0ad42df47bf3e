//! The definition of a hung disk, which the log directories and the metadata log share.

use std::time::Duration;

/// A busy device excuses a blocked call for at most this many thresholds, because a part of a device can hang while
/// the rest works.
const BLOCKED_THRESHOLDS_MAX: u32 = 10;

/// One wait for a disk. The default is a wait that has just begun.
///
/// Invariant: the time without progress is a part of the blocked time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stall {
    blocked: Duration,
    without_progress: Duration,
}

impl Stall {
    /// Extends the wait by `interval`. `has_progress` means that the device has completed other requests in that time.
    pub fn extend(&mut self, interval: Duration, has_progress: bool) {
        self.blocked += interval;
        self.without_progress =
            if has_progress { Duration::ZERO } else { self.without_progress + interval };
    }

    /// Returns the length of the wait.
    pub(super) fn blocked(self) -> Duration {
        self.blocked
    }

    /// Returns the time since the device last completed a request.
    pub fn without_progress(self) -> Duration {
        self.without_progress
    }

    /// Returns whether the disk counts as hung. It does after `timeout` without progress, unless it has just recovered
    /// from a similar `last_stall`, which shows that it is only slow. That raises the threshold to at most five timeouts.
    pub fn is_hang(self, timeout: Duration, last_stall: Duration) -> bool {
        let threshold = (last_stall * 3 / 2).clamp(timeout, timeout * 5);
        self.without_progress >= threshold || self.blocked >= threshold * BLOCKED_THRESHOLDS_MAX
    }
}
