//! Adapts the group commit to the disk and the load. It does no I/O and reads no clock, and no choice affects
//! durability.
//!
//! - **The path.** The journal costs one fsync and a second copy of each byte. The segments cost an fsync each, with
//!   file metadata. The path that occupies the disk for less time is used.
//! - **The commit delay.** A producer with five requests in flight sends the next ones as soon as a commit responds. A
//!   commit that starts at once misses most of them, so each request waits for two fsyncs. With the delay, a commit
//!   waits until as many requests have arrived as were in flight before. It is used while it raises the throughput.
//!
//! Both depend on the device, the file system and the clients, so they are measured (`experiment.rs`).

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::experiment::Experiment;

/// The segments are tried only if a commit has this many bytes per log on average. On ext4, an fsync writes about
/// 12 KiB besides the records, so smaller ones save too little.
const SEGMENT_BYTES_MIN: f64 = 24_576.0;
/// A commit of more logs uses the journal.
pub(super) const SEGMENTS_MAX: usize = 64;
/// The segments win a near tie, because they leave bandwidth for reads and wear the disk less.
const SEGMENTS_DISCOUNT: f64 = 0.8;
/// The weights of the time without a delay. At equal throughput, the delay wins only if the disk is otherwise busy for
/// two thirds of the time. On a less busy disk, the saved fsyncs do not justify the added latency.
const BUSY_WEIGHT: f64 = 1.25;
const IDLE_WEIGHT: f64 = 0.5;
/// Producers that do not wait for responses keep sending during a commit, so the delay grows until it expires.
const EXPIRY_PENALTY: f64 = 2.0;
/// The delay lasts at most as long as this many commits, and at most [`DELAY_MAX`].
const DELAY_COMMITS: f64 = 4.0;
const DELAY_MAX: Duration = Duration::from_millis(10);
/// The delay ends after this percentage of the expected requests, because their number varies.
const AWAITED_PERCENT: usize = 90;
/// The flush step is this size for each millisecond that a commit takes. A slower disk needs larger steps to amortize
/// its fsyncs.
pub(in crate::log) const FLUSH_STEP_BYTES: u64 = 1 << 20;
const FLUSH_STEP_FACTOR_MAX: u64 = 4;
/// The weight of the latest value in a moving average.
const SMOOTHING: f64 = 0.125;

/// The way in which a group commit makes the new bytes of its logs durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitPath {
    /// One fsync of a copy in the journal.
    #[default]
    Journal,
    /// Concurrent fsyncs of the active segments.
    Segments,
}

/// The contents of a commit.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::log) struct CommitSummary {
    pub(in crate::log) bytes: u64,
    pub(in crate::log) journaled_bytes: u64,
    pub(in crate::log) logs: usize,
    pub(in crate::log) path: CommitPath,
    /// Logs were still leaving the journal, or it was full, so the cost is typical of neither path.
    pub(in crate::log) is_mixed: bool,
}

/// The measurements of a commit.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::log) struct CommitSample {
    pub(in crate::log) summary: CommitSummary,
    /// The time from the end of the previous commit to the start of this one.
    pub(in crate::log) gap: Duration,
    pub(in crate::log) duration: Duration,
    pub(in crate::log) has_delay_expired: bool,
    /// The fsync requests of this commit, and those that arrived before it ended.
    pub(in crate::log) requests: usize,
}

/// The choices of one log directory.
#[derive(Debug, Default)]
pub(in crate::log) struct CommitPolicy {
    segments: Experiment,
    delay: Experiment,
    requests: usize,
    /// Moving averages per commit.
    seconds: f64,
    bytes: f64,
    logs: f64,
    /// Moving averages per background flush.
    flush_seconds: f64,
    flush_bytes: f64,
}

impl CommitPolicy {
    pub(in crate::log) fn path(&self) -> CommitPath {
        if self.has_choice() && self.segments.is_on() {
            CommitPath::Segments
        } else {
            CommitPath::Journal
        }
    }

    fn has_choice(&self) -> bool {
        self.logs <= SEGMENTS_MAX as f64 && self.bytes >= self.logs * SEGMENT_BYTES_MIN
    }

    /// Returns the number of requests that the next commit waits for, and the timeout from the end of the previous one.
    pub(in crate::log) fn delay(&self) -> Option<(usize, Duration)> {
        let awaited = self.requests.saturating_mul(AWAITED_PERCENT).div_ceil(100);
        let timeout = Duration::from_secs_f64(DELAY_COMMITS * self.seconds).min(DELAY_MAX);
        (self.delay.is_on() && awaited > 1).then_some((awaited, timeout))
    }

    /// Returns the journaled bytes between two background flushes.
    pub(in crate::log) fn flush_step(&self) -> u64 {
        FLUSH_STEP_BYTES * ((self.seconds * 1000.0) as u64).clamp(1, FLUSH_STEP_FACTOR_MAX)
    }

    /// Records a background flush of `bytes` journaled bytes.
    pub(in crate::log) fn record_flush(&mut self, bytes: u64, duration: Duration) {
        smooth(&mut self.flush_bytes, bytes as f64);
        smooth(&mut self.flush_seconds, duration.as_secs_f64());
    }

    pub(in crate::log) fn record_commit(&mut self, sample: CommitSample) {
        let CommitSummary { bytes, logs, path, is_mixed, .. } = sample.summary;
        self.requests = if logs == 0 { 0 } else { sample.requests };
        if logs == 0 || is_mixed {
            return;
        }
        let (bytes, seconds) = (bytes as f64, sample.duration.as_secs_f64());
        // Each choice changes the cost of the other, so only one is on trial at a time.
        let measures_path = self.has_choice() && path == self.path() && !self.delay.is_trial();
        if !(measures_path && self.segments.is_trial()) {
            let gap = sample.gap.as_secs_f64();
            let cost = match (self.delay.is_on(), sample.has_delay_expired) {
                (false, _) => IDLE_WEIGHT * gap + BUSY_WEIGHT * seconds,
                (true, false) => gap + seconds,
                (true, true) => EXPIRY_PENALTY * gap + seconds,
            };
            self.delay.record(cost, bytes, seconds);
        }
        if measures_path && !self.delay.is_trial() {
            // The limit keeps one stalled flush from ruling the journal out.
            let copy = (bytes * self.flush_seconds / self.flush_bytes.max(1.0)).min(2.0 * seconds);
            let cost = match path {
                CommitPath::Journal => seconds + copy,
                CommitPath::Segments => seconds * SEGMENTS_DISCOUNT,
            };
            self.segments.record(cost, bytes, seconds);
        }
        smooth(&mut self.seconds, seconds);
        smooth(&mut self.bytes, bytes);
        smooth(&mut self.logs, logs as f64);
    }
}

fn smooth(average: &mut f64, value: f64) {
    *average += SMOOTHING * (value - *average);
}
