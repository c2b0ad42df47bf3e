//! Decides whether a log directory is hung. This code performs no I/O and counts time in samples.
//!
//! One slow call proves nothing, because an fsync of many dirty pages can take long on a healthy disk. A directory
//! is hung only if one call stays in flight and a minimal probe write does not complete either. Time in which the
//! monitor itself does not run, for example because the process is stopped or short of CPU, does not count.

use std::time::Duration;

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// A probe starts when a call has been in flight for this many samples: 1 s.
const SUSPECT_SAMPLES: u32 = 4;

/// A probe that takes this many samples has failed: 3 s. This leaves 6 s of the 10 s failover target for the
/// election and for the clients' retries.
const PROBE_SAMPLES: u32 = 12;

/// The monitor's observations at one sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskSample {
    /// A call that was in flight at the previous sample still is.
    pub(super) is_stalled: bool,
    pub(super) is_probing: bool,
    pub(super) is_hung: bool,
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
    stalled_samples: u32,
    /// The age of the latest probe, until its completion has been observed.
    probe_samples: Option<u32>,
}

impl HangDetector {
    pub(super) fn observe(&mut self, sample: DiskSample) -> Option<MonitorAction> {
        let DiskSample { is_stalled, is_probing, is_hung } = sample;
        self.stalled_samples = if is_stalled { self.stalled_samples.saturating_add(1) } else { 0 };
        if is_probing {
            let age = self.probe_samples.unwrap_or(0).saturating_add(1);
            self.probe_samples = Some(age);
            let has_failed = age >= PROBE_SAMPLES && self.stalled_samples >= PROBE_SAMPLES;
            return (has_failed && !is_hung).then_some(MonitorAction::MarkHung);
        }
        // Resuming takes a faster probe than staying in service, so that a borderline disk does not flap.
        let was_fast = self.probe_samples.take().is_some_and(|age| age < SUSPECT_SAMPLES);
        let is_suspect = self.stalled_samples >= SUSPECT_SAMPLES;
        if is_hung && was_fast && !is_suspect {
            return Some(MonitorAction::Resume);
        }
        (is_hung || is_suspect).then(|| {
            self.probe_samples = Some(0);
            MonitorAction::Probe
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates 100 samples. `is_stalled` and `probe_samples` give the disk's behaviour at each sample.
    fn transitions(
        is_stalled: impl Fn(u32) -> bool,
        probe_samples: impl Fn(u32) -> u32,
    ) -> Vec<(u32, MonitorAction)> {
        let (mut detector, mut found) = (HangDetector::default(), Vec::new());
        let (mut probe_ends, mut is_hung) = (0, false);
        for now in 1..=100 {
            let sample =
                DiskSample { is_stalled: is_stalled(now), is_probing: now < probe_ends, is_hung };
            match detector.observe(sample) {
                Some(MonitorAction::Probe) => probe_ends = now + probe_samples(now),
                Some(action) => {
                    is_hung = action == MonitorAction::MarkHung;
                    found.push((now, action));
                }
                None => {}
            }
        }
        found
    }

    #[test]
    fn a_healthy_disk_is_never_probed() {
        assert_eq!(
            transitions(|now| !now.is_multiple_of(4), |_| panic!("no call takes a second")),
            []
        );
    }

    #[test]
    fn a_frozen_disk_is_hung_after_four_seconds_and_resumes_after_a_fast_probe() {
        let found = transitions(|now| now < 50, |now| 50_u32.saturating_sub(now));
        assert_eq!(found, [(16, MonitorAction::MarkHung), (51, MonitorAction::Resume)]);
    }

    #[test]
    fn a_long_fsync_on_a_disk_that_completes_probes_is_not_a_hang() {
        assert_eq!(transitions(|_| true, |_| PROBE_SAMPLES - 1), []);
    }

    #[test]
    fn a_slow_probe_on_a_disk_that_completes_calls_is_not_a_hang() {
        assert_eq!(transitions(|now| !now.is_multiple_of(10), |_| 1_000), []);
    }

    #[test]
    fn a_directory_stays_hung_while_a_call_is_stuck_or_probes_are_slow() {
        let hung = [(16, MonitorAction::MarkHung)];
        assert_eq!(transitions(|_| true, |now| 50_u32.saturating_sub(now)), hung);
        assert_eq!(transitions(|now| now < 50, |now| 50_u32.saturating_sub(now).max(8)), hung);
    }
}
