//! Decides whether a log directory is hung. This code performs no I/O and counts time in samples.
//!
//! A slow call proves nothing, because it may wait behind other requests. A directory is hung only if it makes no
//! progress: a call stays blocked, a minimal probe write does not complete, and the device completes nothing else.
//! Time in which the monitor itself does not run, for example because the process is short of CPU, does not count.

use std::mem;
use std::time::Duration;

use super::Stall;

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// A probe starts after this time without progress.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// After a stall of this length, the disk is probed until it is faster.
const SLOW_STALL: Duration = Duration::from_secs(2);

/// The monitor's observations at one sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskSample {
    pub(super) calls: Calls,
    pub(super) is_probing: bool,
    pub(super) is_hung: bool,
}

/// The state of the calls that were in flight at the previous sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Calls {
    Completed,
    /// A call is blocked, but the device completes other requests.
    Queued,
    Stalled,
}

/// The monitor's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MonitorAction {
    Probe,
    MarkHung,
    Resume,
}

/// The detector of one log directory.
#[derive(Debug, Default)]
pub(super) struct HangDetector {
    timeout: Duration,
    /// The wait since the blocked calls or a probe last completed.
    stall: Stall,
    /// The longest slow stall that ended during the previous probe, and since then.
    past_stalls: (Duration, Duration),
    has_probe: bool,
}

impl HangDetector {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, ..Self::default() }
    }

    pub(super) fn observe(&mut self, sample: DiskSample) -> Option<MonitorAction> {
        let DiskSample { calls, is_probing, is_hung } = sample;
        let has_probed = !is_probing && mem::take(&mut self.has_probe);
        let calls_or_probe = if has_probed { Calls::Completed } else { calls };
        // A stall of another directory also starts a probe.
        self.has_probe |= is_probing;
        self.advance(calls_or_probe);
        if has_probed {
            self.past_stalls = (self.past_stalls.1, Duration::ZERO);
        }
        if is_hung && calls == Calls::Completed {
            return Some(MonitorAction::Resume);
        }
        if is_probing {
            let has_failed = self.stall.is_hang(self.timeout, self.last_stall());
            return (has_failed && !is_hung).then_some(MonitorAction::MarkHung);
        }
        self.has_probe =
            self.longest_stall() >= PROBE_AFTER || self.stall.blocked() >= self.timeout;
        self.has_probe.then_some(MonitorAction::Probe)
    }

    /// Returns the longer of the current stall and the latest slow one.
    pub(super) fn longest_stall(&self) -> Duration {
        self.stall.without_progress().max(self.last_stall())
    }

    fn last_stall(&self) -> Duration {
        self.past_stalls.0.max(self.past_stalls.1)
    }

    fn advance(&mut self, calls: Calls) {
        let before = self.stall.without_progress();
        match calls {
            Calls::Completed => self.stall = Stall::default(),
            Calls::Queued | Calls::Stalled => {
                self.stall.extend(SAMPLE_INTERVAL, calls == Calls::Queued)
            }
        }
        if calls != Calls::Stalled && before >= SLOW_STALL {
            self.past_stalls.1 = self.past_stalls.1.max(before);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MonitorAction::{MarkHung, Probe, Resume};
    use super::*;

    /// Simulates 300 samples. `calls` and `probe_samples` give the disk's behaviour at each sample.
    fn transitions(
        calls: impl Fn(u32) -> Calls,
        probe_samples: impl Fn(u32) -> u32,
    ) -> Vec<(u32, MonitorAction)> {
        let mut detector = HangDetector::new(Duration::from_secs(6));
        let mut found = Vec::new();
        let mut probe_ends = 0;
        let mut is_hung = false;
        for now in 1..=300 {
            let sample = DiskSample { calls: calls(now), is_probing: now < probe_ends, is_hung };
            match detector.observe(sample) {
                Some(Probe) => probe_ends = now + probe_samples(now),
                Some(action) => {
                    is_hung = action == MarkHung;
                    found.push((now, action));
                }
                None => {}
            }
        }
        found
    }

    fn stalled_if(is_stalled: bool) -> Calls {
        if is_stalled { Calls::Stalled } else { Calls::Completed }
    }

    fn calls_take(samples: u32) -> impl Fn(u32) -> Calls {
        move |now| stalled_if(!now.is_multiple_of(samples))
    }

    #[test]
    fn a_healthy_disk_is_never_probed() {
        assert_eq!(transitions(calls_take(4), |_| panic!("no call takes a second")), []);
    }

    #[test]
    fn each_freeze_is_a_hang_after_six_seconds() {
        let probe = |now: u32| if now > 60 { 1_000 } else { 50_u32.saturating_sub(now) };
        let found = transitions(|now| stalled_if(!(50..=60).contains(&now)), probe);
        assert_eq!(found, [(24, MarkHung), (50, Resume), (84, MarkHung)]);
    }

    #[test]
    fn a_long_fsync_on_a_disk_that_completes_probes_is_not_a_hang() {
        assert_eq!(transitions(|_| Calls::Stalled, |_| 20), []);
    }

    #[test]
    fn a_probe_that_another_directory_has_caused_counts_as_progress() {
        let mut detector = HangDetector::new(Duration::from_secs(6));
        for now in 1..=32 {
            // Each of the two probes takes 4 s.
            let sample =
                DiskSample { calls: Calls::Stalled, is_probing: now != 16, is_hung: false };
            assert_ne!(detector.observe(sample), Some(MarkHung), "sample {now}");
        }
    }

    #[test]
    fn a_slow_probe_on_a_disk_that_completes_calls_is_not_a_hang() {
        assert_eq!(transitions(calls_take(20), |_| 1_000), []);
    }

    #[test]
    fn a_moving_queue_excuses_blocked_calls_for_a_minute() {
        assert_eq!(transitions(|_| Calls::Queued, |_| 1_000), [(240, MarkHung)]);
    }

    #[test]
    fn a_disk_that_stays_slower_than_the_timeout_is_hung_only_once() {
        let found = transitions(calls_take(40), |now| 40 - now % 40);
        assert_eq!(found, [(24, MarkHung), (40, Resume)]);
    }

    #[test]
    fn a_directory_stays_hung_while_a_call_is_stuck() {
        let found = transitions(|_| Calls::Stalled, |now| 50_u32.saturating_sub(now));
        assert_eq!(found, [(24, MarkHung)]);
    }
}
