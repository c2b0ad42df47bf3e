//! The rules that adapt the group commit to the load. This module does no I/O and reads no clock, and no rule affects
//! durability. `docs/internals/optimizations.md` has the measurements of other rules.
//!
//! - **The path.** The journal costs one fsync and a second copy of each byte. The segments cost an fsync each, with
//!   file metadata. They are used while few logs have many bytes in flight.
//! - **The overlap.** A request that arrives during a commit would wait for two fsyncs. Small commits through a slow journal
//!   therefore overlap, at even intervals. Large ones wait for the disk's bandwidth, so an overlap would only cost CPU time.
//! - **The commit delay.** A producer with five requests in flight sends the next ones as soon as a commit responds. A
//!   commit that starts at once misses most of them, so each request waits for two fsyncs. While the segments are used
//!   and each log has several requests in flight, a commit therefore waits until as many have arrived again. Under any
//!   other load, the producers do not wait for the responses, and a delay would only add to their latency.
//!
//! A request is in flight during a commit if the commit covers it, or if it arrives before the commit ends.

use std::time::Duration;

use crate::journal::OVERLAPPING_FRAMES_MAX;

/// A log with more new bytes is flushed on its own. Cloud volumes count up to 256 KiB as one operation, so from about
/// half of that on, a second copy costs more than an fsync.
pub(super) const LOG_BYTES_MAX: u64 = 128 << 10;
/// The segments are used if each log has more bytes in flight on average. These are 2.5 full batches of a Java producer.
const SEGMENT_BYTES_MIN: f64 = 40_960.0;
/// A commit of up to this size waits for the disk's latency rather than for its bandwidth.
const SMALL_BYTES_MAX: f64 = LOG_BYTES_MAX as f64;
/// Commits overlap only if they take this long on average. On a faster disk, the additional fsyncs cost more than they save.
const OVERLAP_SECONDS_MIN: f64 = 0.000_4;
/// A commit of more logs uses the journal.
pub(crate) const SEGMENTS_MAX: usize = 64;
/// A commit is delayed only if each log has at least this many requests in flight on average.
const DELAY_REQUESTS_MIN: f64 = 3.0;
/// The delay lasts at most as long as this many commits, and at most [`DELAY_MAX`].
const DELAY_COMMITS: f64 = 2.0;
const DELAY_MAX: Duration = Duration::from_millis(10);
/// The delay ends after this percentage of the expected requests, because their number varies.
const AWAITED_PERCENT: usize = 90;
/// The flush step is this size for each millisecond that a commit takes. A slower disk needs larger steps to amortize
/// its fsyncs.
pub(crate) const FLUSH_STEP_BYTES: u64 = 1 << 20;
const FLUSH_STEP_FACTOR_MAX: u64 = 4;
/// The weight of the latest value in a moving average.
const SMOOTHING: f64 = 0.125;

/// The way in which a group commit makes the new bytes of its logs durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitPath {
    /// One fsync of a copy in the journal.
    Journal,
    /// Concurrent fsyncs of the active segments.
    Segments,
}

/// The contents of a commit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommitSummary {
    pub(crate) bytes: u64,
    pub(crate) journaled_bytes: u64,
    pub(crate) logs: usize,
}

/// The measurements of a commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitSample {
    pub(crate) summary: CommitSummary,
    pub(crate) duration: Duration,
    /// The fsync requests that the commit covers.
    pub(crate) requests: usize,
    /// The fsync requests that arrived before it ended.
    pub(crate) new_requests: usize,
}

/// The recent commits of one log directory.
#[derive(Debug, Default)]
pub(crate) struct CommitPolicy {
    /// Whether the format of the journal and the operating system let frames overlap.
    pub(crate) may_overlap: bool,
    /// The requests that were in flight during the last commit.
    last_requests: usize,
    // These are moving averages per commit.
    seconds: f64,
    logs: f64,
    bytes: f64,
    requests: f64,
    requests_in_flight: f64,
}

impl CommitPolicy {
    pub(crate) fn path(&self) -> CommitPath {
        // The size of a new request is not known yet, so it counts as an average one.
        let bytes_in_flight = self.bytes * self.requests_in_flight / self.requests.max(1.0);
        let is_overlap_faster = self.may_overlap && bytes_in_flight <= SMALL_BYTES_MAX;
        let has_few_large_logs =
            self.logs <= SEGMENTS_MAX as f64 && bytes_in_flight > self.logs * SEGMENT_BYTES_MIN;
        if has_few_large_logs && !is_overlap_faster {
            CommitPath::Segments
        } else {
            CommitPath::Journal
        }
    }

    /// Returns the number of requests that the next commit waits for, and the timeout from the end of the previous one.
    /// A request that finds the disk idle for longer does not wait.
    pub(crate) fn delay(&self) -> Option<(usize, Duration)> {
        let is_pipelined = self.requests_in_flight >= self.logs * DELAY_REQUESTS_MIN;
        let awaited = self.last_requests.saturating_mul(AWAITED_PERCENT).div_ceil(100);
        let timeout = Duration::from_secs_f64(DELAY_COMMITS * self.seconds).min(DELAY_MAX);
        (self.path() == CommitPath::Segments && is_pipelined && awaited > 1)
            .then_some((awaited, timeout))
    }

    /// Returns how long after the start of the last commit the next one may begin while `running` ones wait for the disk, or
    /// `None` if it must wait for one of them.
    pub(crate) fn overlap(&self, running: usize) -> Option<Duration> {
        let is_worthwhile = self.path() == CommitPath::Journal
            && self.seconds >= OVERLAP_SECONDS_MIN
            && self.bytes <= SMALL_BYTES_MAX;
        (self.may_overlap && is_worthwhile && running < OVERLAPPING_FRAMES_MAX)
            .then(|| Duration::from_secs_f64(self.seconds / OVERLAPPING_FRAMES_MAX as f64))
    }

    /// Returns the journaled bytes between two background flushes.
    pub(crate) fn flush_step(&self) -> u64 {
        FLUSH_STEP_BYTES * ((self.seconds * 1000.0) as u64).clamp(1, FLUSH_STEP_FACTOR_MAX)
    }

    pub(crate) fn record_commit(&mut self, sample: CommitSample) {
        let CommitSample { summary, duration, requests, new_requests } = sample;
        if summary.logs == 0 {
            self.last_requests = 0;
            return;
        }
        self.last_requests = requests.saturating_add(new_requests);
        smooth(&mut self.seconds, duration.as_secs_f64());
        smooth(&mut self.logs, summary.logs as f64);
        smooth(&mut self.bytes, summary.bytes as f64);
        smooth(&mut self.requests, requests as f64);
        smooth(&mut self.requests_in_flight, self.last_requests as f64);
    }
}

fn smooth(average: &mut f64, value: f64) {
    *average += SMOOTHING * (value - *average);
}

#[cfg(test)]
mod tests {
    use super::CommitPath::{Journal, Segments};
    use super::*;

    const FULL_BATCH: u64 = 16_000;

    /// Returns a commit of 2 ms. It covers `batches` of each log, and `new_batches` arrive during it.
    fn sample(logs: usize, batch_bytes: u64, batches: usize, new_batches: usize) -> CommitSample {
        let requests = logs * batches;
        let summary =
            CommitSummary { bytes: batch_bytes * requests as u64, journaled_bytes: 0, logs };
        let duration = Duration::from_millis(2);
        CommitSample { summary, duration, requests, new_requests: logs * new_batches }
    }

    fn steady(sample: CommitSample) -> CommitPolicy {
        let mut policy = CommitPolicy::default();
        (0..100).for_each(|_| policy.record_commit(sample));
        policy
    }

    #[test]
    fn the_path_and_the_delay_follow_the_requests_in_flight() {
        let policy = CommitPolicy::default();
        assert_eq!((policy.path(), policy.delay()), (Journal, None));
        for (load, sample, path, is_delayed) in [
            ("a full window", sample(12, FULL_BATCH, 5, 0), Segments, true),
            ("a window that two commits share", sample(12, FULL_BATCH, 2, 3), Segments, true),
            ("many logs", sample(100, FULL_BATCH, 5, 0), Journal, false),
            ("a moderate rate", sample(12, FULL_BATCH, 1, 1), Journal, false),
            ("many slow producers", sample(12, 1000, 8, 8), Journal, false),
            ("large batches", sample(1, 100_000, 1, 1), Segments, false),
        ] {
            let policy = steady(sample);
            assert_eq!((policy.path(), policy.delay().is_some()), (path, is_delayed), "{load}");
        }
    }

    #[test]
    fn only_small_commits_overlap_and_they_prefer_the_journal() {
        for (load, sample, path, overlaps) in [
            ("one full window", sample(1, FULL_BATCH, 2, 3), Journal, true),
            ("many slow producers", sample(12, 1000, 8, 8), Journal, true),
            ("twelve full windows", sample(12, FULL_BATCH, 2, 3), Segments, false),
            ("many logs", sample(100, FULL_BATCH, 1, 1), Journal, false),
        ] {
            let serial = steady(sample);
            assert_eq!(serial.overlap(1), None, "{load}");
            let policy = CommitPolicy { may_overlap: true, ..serial };
            assert_eq!((policy.path(), policy.overlap(1).is_some()), (path, overlaps), "{load}");
        }
    }

    #[test]
    fn one_unusual_commit_does_not_change_the_path() {
        let mut policy = steady(sample(12, FULL_BATCH, 5, 0));
        policy.record_commit(sample(12, FULL_BATCH, 1, 0));
        assert_eq!(policy.path(), Segments);
    }

    #[test]
    fn the_delay_follows_the_duration_of_the_commits_up_to_its_limit() {
        let full = sample(12, FULL_BATCH, 5, 0);
        let mut policy = steady(full);
        let (awaited, timeout) = policy.delay().unwrap();
        assert_eq!(awaited, 54);
        assert!(timeout.abs_diff(Duration::from_millis(4)) < Duration::from_micros(1));
        policy.record_commit(CommitSample { duration: Duration::from_secs(5), ..full });
        assert_eq!(policy.delay(), Some((54, DELAY_MAX)));
    }

    #[test]
    fn no_delay_follows_a_single_request_or_logs_outside_the_group() {
        let full = sample(12, FULL_BATCH, 5, 0);
        let outside = CommitSample { summary: CommitSummary::default(), ..full };
        for last in [sample(1, FULL_BATCH, 1, 0), outside] {
            let mut policy = steady(full);
            policy.record_commit(last);
            assert_eq!(policy.delay(), None);
        }
    }
}
