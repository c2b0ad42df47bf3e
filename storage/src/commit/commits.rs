//! Tracks the running commits of a log directory, and decides when the next one begins. It does no I/O and reads no clock.
//!
//! A commit first *writes*, which only one does at a time, and then waits for the disk.

use std::time::{Duration, Instant};

use super::policy::{CommitPolicy, CommitSample, CommitSummary};

/// The delay before retrying logs that another thread was flushing or truncating.
const BUSY_RETRY: Duration = Duration::from_millis(1);

/// The totals of the group commits of a log directory since startup.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitTotals {
    pub commits: u64,
    /// The time from the start to the end of each commit.
    pub duration: Duration,
    /// The part of that time in which no other commit could begin.
    pub serial_duration: Duration,
    /// The bytes of records that the commits have made durable.
    pub bytes: u64,
    /// The bytes of records in the journal's frames. These are written twice.
    pub journaled_bytes: u64,
}

/// When the next commit may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextCommit {
    Now,
    /// The caller waits for this long or until it is woken, and then calls [`Commits::end_timer`].
    After(Duration),
}

/// The facts about the start of a commit that its end needs.
#[derive(Debug)]
pub(super) struct RunningCommit {
    start: Instant,
    /// The requests that it covers.
    requests: usize,
    /// [`Commits::arrived`] at its start.
    arrived: usize,
}

#[derive(Debug, Default)]
pub(super) struct Commits {
    pub(super) policy: CommitPolicy,
    totals: CommitTotals,
    /// The number of fsync requests since startup, which wraps around. A producer causes one per batch.
    arrived: usize,
    /// The number of them since the last commit began.
    requests: usize,
    /// While a thread waits for a timeout, no other is woken before this number of `requests`.
    awaited_requests: usize,
    running: usize,
    is_writing: bool,
    /// Whether all logs of the last commit were busy.
    is_blocked: bool,
    last_start: Option<Instant>,
    last_end: Option<Instant>,
}

impl Commits {
    pub(super) fn totals(&self) -> CommitTotals {
        self.totals
    }

    pub(super) fn running(&self) -> usize {
        self.running
    }

    pub(super) fn is_writing(&self) -> bool {
        self.is_writing
    }

    pub(super) fn add_request(&mut self, is_repeated: bool) {
        self.arrived = self.arrived.wrapping_add(usize::from(!is_repeated));
        self.requests = self.requests.saturating_add(usize::from(!is_repeated));
    }

    /// Returns whether a queued log needs a thread that calls [`Commits::next`]. Otherwise, a running commit or a timer
    /// leads to that call.
    pub(super) fn needs_thread(&self) -> bool {
        !self.is_writing
            && self.requests >= self.awaited_requests
            && (self.running == 0 || self.policy.overlap(self.running).is_some())
    }

    /// Returns when the next commit may begin, or `None` if it must wait for a running one.
    pub(super) fn next(&mut self, now: Instant) -> Option<NextCommit> {
        if self.is_writing {
            return None;
        }
        let (requests, since, timeout) = if self.is_blocked && self.requests == 0 {
            (1, self.last_start, BUSY_RETRY)
        } else if self.running > 0 {
            (usize::MAX, self.last_start, self.policy.overlap(self.running)?)
        } else {
            let (requests, timeout) = self.policy.delay().unwrap_or_default();
            (requests, self.last_end, timeout)
        };
        let left = since.map(|since| (since + timeout).saturating_duration_since(now));
        match left.filter(|left| !left.is_zero() && self.requests < requests) {
            Some(left) => {
                self.awaited_requests = requests;
                Some(NextCommit::After(left))
            }
            None => Some(NextCommit::Now),
        }
    }

    pub(super) fn end_timer(&mut self) {
        self.awaited_requests = 0;
    }

    pub(super) fn begin(&mut self, now: Instant) -> RunningCommit {
        assert!(!self.is_writing, "one commit writes at a time");
        self.is_writing = true;
        self.running += 1;
        self.awaited_requests = 0;
        self.last_start = Some(now);
        let requests = std::mem::take(&mut self.requests);
        RunningCommit { start: now, requests, arrived: self.arrived }
    }

    /// Lets the next commit write. `is_blocked` tells whether all queued logs are busy.
    pub(super) fn end_writing(&mut self, commit: &RunningCommit, is_blocked: bool, now: Instant) {
        self.is_writing = false;
        self.is_blocked = is_blocked;
        self.totals.serial_duration += now - commit.start;
    }

    /// Records that the logs of `commit` are durable. Call it before their waiters cause new requests.
    pub(super) fn record(&mut self, commit: &RunningCommit, summary: CommitSummary, now: Instant) {
        let duration = now - commit.start;
        let new_requests = self.arrived.wrapping_sub(commit.arrived);
        let requests = commit.requests;
        self.policy.record_commit(CommitSample { summary, duration, requests, new_requests });
        self.last_end = Some(now);
        self.totals.commits += u64::from(summary.logs > 0);
        self.totals.duration += duration;
        self.totals.bytes += summary.bytes;
        self.totals.journaled_bytes += summary.journaled_bytes;
    }

    /// Records that the thread of a commit is free again.
    pub(super) fn end(&mut self, _commit: RunningCommit) {
        self.running -= 1;
        self.awaited_requests = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::NextCommit::{After, Now};
    use super::*;

    const FAST: Duration = Duration::from_micros(100);
    const SLOW: Duration = Duration::from_millis(4);

    /// Returns the state after many commits of one log, and the time at which the last one has ended.
    fn steady(duration: Duration, requests: usize, bytes: u64) -> (Commits, Instant) {
        let mut commits = Commits::default();
        commits.policy.may_overlap = true;
        let mut now = Instant::now();
        for _ in 0..100 {
            (0..requests).for_each(|_| commits.add_request(false));
            let commit = commits.begin(now);
            now += duration;
            commits.record(&commit, CommitSummary { bytes, journaled_bytes: 0, logs: 1 }, now);
            commits.end_writing(&commit, false, now);
            commits.end(commit);
        }
        (commits, now)
    }

    /// Begins a commit that has written, and waits for the disk.
    fn written(commits: &mut Commits, now: Instant) -> RunningCommit {
        let commit = commits.begin(now);
        commits.end_writing(&commit, false, now);
        commit
    }

    #[test]
    fn one_commit_writes_at_a_time() {
        let (mut commits, now) = steady(SLOW, 1, 100);
        assert_eq!((commits.needs_thread(), commits.next(now)), (true, Some(Now)));
        commits.begin(now);
        assert_eq!((commits.needs_thread(), commits.next(now + SLOW)), (false, None));
    }

    #[test]
    fn commits_do_not_overlap_on_a_fast_disk_or_in_the_segments() {
        for (duration, bytes) in [(FAST, 100), (SLOW, 200_000)] {
            let (mut commits, now) = steady(duration, 1, bytes);
            let commit = written(&mut commits, now);
            assert_eq!((commits.needs_thread(), commits.next(now + SLOW)), (false, None));
            commits.end(commit);
            assert_eq!((commits.needs_thread(), commits.next(now + SLOW)), (true, Some(Now)));
        }
    }

    #[test]
    fn commits_on_a_slow_disk_overlap_at_intervals_up_to_a_limit() {
        let (mut commits, mut now) = steady(SLOW, 1, 100);
        written(&mut commits, now);
        while let Some(next) = commits.next(now) {
            let After(interval) = next else { panic!("the commits have no interval") };
            commits.add_request(false);
            assert!(!commits.needs_thread(), "the timer leads to the next commit");
            commits.end_timer();
            now += interval;
            assert_eq!((commits.needs_thread(), commits.next(now)), (true, Some(Now)));
            written(&mut commits, now);
            assert!(commits.running() <= crate::journal::OVERLAPPING_FRAMES_MAX);
        }
        assert!(commits.running() > 1 && !commits.needs_thread());
    }

    #[test]
    fn a_delay_ends_with_the_awaited_requests_or_its_timeout() {
        let (mut commits, now) = steady(SLOW, 5, 160_000);
        let Some(After(timeout)) = commits.next(now) else { panic!("there is no delay") };
        assert_eq!(commits.next(now + timeout), Some(Now));
        for _ in 0..5 {
            commits.add_request(true);
            assert!(!commits.needs_thread(), "a repeated request does not count");
            commits.add_request(false);
        }
        assert_eq!((commits.needs_thread(), commits.next(now)), (true, Some(Now)));
    }

    #[test]
    fn busy_logs_are_retried_after_a_pause_or_with_the_next_request() {
        let (mut commits, now) = steady(FAST, 1, 100);
        let commit = commits.begin(now);
        commits.end_writing(&commit, true, now);
        commits.end(commit);
        assert_eq!(commits.next(now), Some(After(BUSY_RETRY)));
        assert_eq!(commits.next(now + BUSY_RETRY), Some(Now));
        commits.add_request(false);
        assert_eq!((commits.needs_thread(), commits.next(now)), (true, Some(Now)));
    }
}
