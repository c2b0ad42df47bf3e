//! The fsync with which a follower completes its first copy of a log.
//!
//! A new replica replaces one that had the old records on stable storage. If it joined the ISR with those records only
//! in its page cache, a series of reassignments or disk replacements could leave no fsynced copy at all. The follower
//! therefore withholds the first fetch at the leader's high watermark until its log is durable. It does so only once,
//! because a follower that waits for a slow disk before every fetch would never catch up with a busy leader.
//!
//! A restart may have interrupted the first copy, so every replica that starts outside the ISR counts as copying.

use protocol_codec::Offset;
use storage::Log;

use super::Partition;

/// A follower's progress towards its leader. This type performs no I/O.
///
/// Invariant: a first copy ends only with a durable log that has reached a high watermark of the leader.
#[derive(Debug)]
pub(super) struct FollowerProgress {
    /// The last high watermark received from a leader, or zero.
    leader_high_watermark: Offset,
    is_initial_copy: bool,
}

impl FollowerProgress {
    pub(super) fn new(is_in_sync: bool) -> Self {
        Self { leader_high_watermark: Offset::ZERO, is_initial_copy: !is_in_sync }
    }

    /// Returns whether a follower outside the ISR must make its log durable up to `end` before it fetches again.
    fn awaits_fsync(&mut self, end: Offset, durable_end: Offset) -> bool {
        if !self.is_initial_copy || end < self.leader_high_watermark {
            return false;
        }
        if durable_end < end {
            return true;
        }
        // Before the leader's first response, the follower does not know how much it lacks.
        self.is_initial_copy = self.leader_high_watermark == Offset::ZERO;
        false
    }
}

impl Partition {
    /// Returns how far this follower is behind the leader's last reported high watermark, or `None` on the leader.
    pub fn lag(&self) -> Option<i64> {
        let log = self.log().filter(|_| !self.is_leader())?;
        Some((self.progress.lock().leader_high_watermark - log.log_end_offset()).max(0))
    }

    /// Records the high watermark of a response from the leader.
    pub(crate) fn note_leader_high_watermark(&self, high_watermark: Offset) {
        self.progress.lock().leader_high_watermark = high_watermark;
    }

    /// Records the start of a first copy if `log` is empty. Call it before an append as follower.
    pub(crate) fn note_initial_copy(&self, log: &Log) {
        if !self.replication().is_in_sync_here && log.size() == 0 {
            self.progress.lock().is_initial_copy = true;
        }
    }

    /// Returns whether the next fetch must wait for the fsync that completes the first copy, and requests that fsync.
    pub(crate) fn awaits_initial_fsync(&self) -> bool {
        let Some(log) = self.log().filter(|_| !self.replication().is_in_sync_here) else {
            return false;
        };
        let awaits = self.progress.lock().awaits_fsync(log.log_end_offset(), log.durable_end());
        if awaits {
            log.sync_queue().push(log);
        }
        awaits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_follower_waits_for_one_fsync_when_it_has_caught_up() {
        let mut progress = FollowerProgress::new(false);
        assert!(!progress.awaits_fsync(Offset(0), Offset(0)));
        progress.leader_high_watermark = Offset(10);
        assert!(!progress.awaits_fsync(Offset(5), Offset(0)));
        assert!(progress.awaits_fsync(Offset(10), Offset(5)));
        assert!(!progress.awaits_fsync(Offset(10), Offset(10)));
        assert!(!progress.awaits_fsync(Offset(12), Offset(10)));
    }

    #[test]
    fn a_follower_that_starts_in_sync_never_waits() {
        assert!(!FollowerProgress::new(true).awaits_fsync(Offset(10), Offset(0)));
    }
}
