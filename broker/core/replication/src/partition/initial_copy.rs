//! The fsync with which a follower completes its first copy of a log.
//!
//! A new replica replaces one that had the old records on stable storage. If it joined the ISR with those records only
//! in its page cache, a series of reassignments or disk replacements could leave no fsynced copy at all. The follower
//! therefore withholds the first fetch at the leader's high watermark until its log is durable. It does so only once,
//! because a follower that waits for a slow disk before every fetch would never catch up with a busy leader.
//!
//! A restart may have interrupted the first copy, so every replica that starts outside the ISR counts as copying.

use std::sync::atomic::Ordering;

use protocol_codec::Offset;
use storage::Log;

use super::Partition;

impl Partition {
    /// Records the start of a first copy if `log` is empty. Call it before an append as follower.
    pub(crate) fn note_initial_copy(&self, log: &Log) {
        if !self.replication().is_in_sync_here && log.size() == 0 {
            self.is_initial_copy.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the next fetch must wait for the fsync that completes the first copy, and requests that fsync.
    pub(crate) fn awaits_initial_fsync(&self) -> bool {
        let is_copying =
            self.is_initial_copy.load(Ordering::Relaxed) && !self.replication().is_in_sync_here;
        let Some(log) = self.log().filter(|_| is_copying) else { return false };
        let committed = Offset(self.leader_high_watermark.load(Ordering::Relaxed));
        let end = log.log_end_offset();
        if end < committed {
            return false;
        }
        if log.durable_end() < end {
            log.sync_queue().push(log);
            return true;
        }
        // Before the leader's first response, the follower does not know how much it lacks.
        self.is_initial_copy.store(committed == Offset::ZERO, Ordering::Relaxed);
        false
    }
}
