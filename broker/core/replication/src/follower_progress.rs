//! The progress of a follower, and the fsync with which it completes its first copy of a log.
//!
//! A new replica replaces one that had the old records on stable storage. If it joined the ISR with those records only
//! in its page cache, a series of reassignments or disk replacements could leave no fsynced copy at all. The follower
//! therefore withholds the first fetch at the leader's high watermark until its log is durable. It does so only once,
//! because a follower that waits for a slow disk before every fetch would never catch up with a busy leader.
//!
//! A restart may have interrupted the first copy, so every replica that starts outside the ISR counts as copying.

use std::sync::Arc;

use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::Log;

use crate::lock::Mutex;

/// A follower's progress towards its leader.
#[derive(Debug)]
pub(crate) struct FollowerProgress(Mutex<Progress>);

/// Invariant: a first copy ends only with a durable log that has reached a high watermark of the leader.
#[derive(Debug)]
struct Progress {
    /// The last high watermark received from a leader, or zero.
    leader_high_watermark: Offset,
    is_initial_copy: bool,
    /// See [`FollowerProgress::is_copy_of`].
    copy_epoch: Option<LeaderEpoch>,
    fetcher: Option<FetcherAssignment>,
}

/// The place of a replica among the fetchers that copy one leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetcherAssignment {
    pub(crate) leader: BrokerId,
    /// The value of `num.replica.fetchers` when the replica was assigned.
    pub(crate) fetchers: u32,
    /// The replica's fetcher, which is below `fetchers`.
    pub(crate) number: u32,
}

impl Progress {
    fn new(is_in_sync: bool) -> Self {
        Self {
            leader_high_watermark: Offset::ZERO,
            is_initial_copy: !is_in_sync,
            copy_epoch: None,
            fetcher: None,
        }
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

impl FollowerProgress {
    pub(crate) fn new(is_in_sync: bool) -> Self {
        Self(Mutex::new(Progress::new(is_in_sync)))
    }

    /// Returns how far `log` is behind the leader's last reported high watermark.
    pub(crate) fn lag(&self, log: &Log) -> i64 {
        (self.0.lock().leader_high_watermark - log.log_end_offset()).max(0)
    }

    /// Records the high watermark of a response from the leader.
    pub(crate) fn note_leader_high_watermark(&self, high_watermark: Offset) {
        self.0.lock().leader_high_watermark = high_watermark;
    }

    /// Records that a follower outside the ISR is about to append to an empty log.
    pub(crate) fn note_initial_copy(&self) {
        self.0.lock().is_initial_copy = true;
    }

    /// Returns whether a follower outside the ISR must wait for the fsync that completes its first copy, and requests
    /// that fsync.
    pub(crate) fn awaits_initial_fsync(&self, log: &Arc<Log>) -> bool {
        let awaits = self.0.lock().awaits_fsync(log.log_end_offset(), log.durable_end());
        if awaits {
            log.request_sync();
        }
        awaits
    }

    /// Returns whether this process has copied the whole log from the leader of `epoch`.
    pub(crate) fn is_copy_of(&self, epoch: LeaderEpoch) -> bool {
        self.0.lock().copy_epoch == Some(epoch)
    }

    /// Records that the log is empty, and is about to copy the leader of `epoch`.
    pub(crate) fn begin_copy(&self, epoch: LeaderEpoch) {
        self.0.lock().copy_epoch = Some(epoch);
    }

    /// Returns the replica's latest assignment, which can be for an earlier leader.
    pub(crate) fn fetcher(&self) -> Option<FetcherAssignment> {
        self.0.lock().fetcher
    }

    /// Sets the result of [`FollowerProgress::fetcher`].
    pub(crate) fn assign_fetcher(&self, assignment: FetcherAssignment) {
        self.0.lock().fetcher = Some(assignment);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_follower_waits_for_one_fsync_when_it_has_caught_up() {
        let mut progress = Progress::new(false);
        assert!(!progress.awaits_fsync(Offset(0), Offset(0)));
        progress.leader_high_watermark = Offset(10);
        assert!(!progress.awaits_fsync(Offset(5), Offset(0)));
        assert!(progress.awaits_fsync(Offset(10), Offset(5)));
        assert!(!progress.awaits_fsync(Offset(10), Offset(10)));
        assert!(!progress.awaits_fsync(Offset(12), Offset(10)));
    }

    #[test]
    fn a_follower_that_starts_in_sync_never_waits() {
        assert!(!Progress::new(true).awaits_fsync(Offset(10), Offset(0)));
    }
}
