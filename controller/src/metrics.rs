//! The role of this node in the quorum and the activity of its metadata log, for `/metrics`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use protocol_codec::BrokerId;

/// The maximum number of appends whose commit is timed at once. Further appends are not timed.
const TIMED_APPENDS_MAX: usize = 1024;

/// A node's position in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftPosition {
    /// KRaft's name of the role: `leader`, `follower`, `candidate`, `prospective`, `unattached` or `observer`.
    pub role: &'static str,
    /// The node that received this node's vote in the current epoch.
    pub vote: Option<BrokerId>,
    /// The index of the next log entry.
    pub log_end_offset: i64,
}

impl RaftPosition {
    pub(crate) const LEADER: &str = "leader";
    pub(crate) const OBSERVER: &str = "observer";
}

/// The current position and the totals since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftMetrics {
    /// `None` until the node has read its log or fetched from a voter.
    pub position: Option<RaftPosition>,
    /// The entries that this node appended as the leader.
    pub appended_entries: u64,
    /// The entries that this node received from a leader, including those in a snapshot.
    pub fetched_entries: u64,
    /// The appends of this leader that were committed.
    pub commits: u64,
    /// The total time from those appends to their commits.
    pub commit_time: Duration,
}

/// Derives [`RaftMetrics`] from the node's position after each round.
#[derive(Debug, Default)]
pub(crate) struct RaftMetricsRecorder {
    pub(crate) metrics: RaftMetrics,
    /// The end offset and the start time of each uncommitted append.
    uncommitted: VecDeque<(i64, Instant)>,
}

impl RaftMetricsRecorder {
    /// Records a round of work that ran from `started` until `now`.
    pub(crate) fn record(
        &mut self,
        position: RaftPosition,
        high_watermark: i64,
        started: Instant,
        now: Instant,
    ) {
        let end = position.log_end_offset;
        let before = self.metrics.position.replace(position).unwrap_or(position);
        // A truncation adds no entries.
        let added = u64::try_from(end - before.log_end_offset).unwrap_or(0);
        if position.role != RaftPosition::LEADER {
            self.metrics.fetched_entries += added;
            self.uncommitted.clear();
            return;
        }
        self.metrics.appended_entries += added;
        if added > 0 && self.uncommitted.len() < TIMED_APPENDS_MAX {
            self.uncommitted.push_back((end, started));
        }
        while let Some((_, since)) = self.uncommitted.pop_front_if(|next| next.0 <= high_watermark)
        {
            self.metrics.commits += 1;
            self.metrics.commit_time += now.saturating_duration_since(since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_entries_by_role_and_times_only_own_commits() {
        let mut recorder = RaftMetricsRecorder::default();
        let start = Instant::now();
        for (role, log_end_offset, high_watermark, ms) in [
            ("follower", 10, 10, 0),
            ("follower", 14, 12, 10),
            ("leader", 15, 14, 20),
            ("leader", 17, 15, 30),
            ("follower", 16, 15, 40),
            ("leader", 17, 17, 50),
        ] {
            let at = |ms| start + Duration::from_millis(ms);
            let position = RaftPosition { role, vote: None, log_end_offset };
            recorder.record(position, high_watermark, at(ms), at(ms + 1));
        }
        let RaftMetrics { appended_entries, fetched_entries, commits, commit_time, .. } =
            recorder.metrics;
        assert_eq!((appended_entries, fetched_entries, commits), (4, 4, 2));
        assert_eq!(commit_time, Duration::from_millis(11 + 1));
    }
}
