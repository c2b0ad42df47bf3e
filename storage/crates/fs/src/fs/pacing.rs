//! Splits a large flush into steps that each occupy the disk for about 10 ms.
//!
//! An fsync submits all dirty pages of its file at once. Every other request to the disk then waits behind them,
//! including the file system's journal and therefore the appends to other files. With steps, it waits for one step.
//!
//! Durability does not depend on this module, because the fsync that follows writes whatever the steps have missed.
//!
//! Flushes, the cleaner and moves are paced. The kernel's own writeback and `syncfs` are not.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const STEP_MICROS: u64 = 10_000;
const STEP_BYTES_MIN: u64 = 1 << 20;

/// This bounds the delay if a fast disk suddenly becomes slow.
const STEP_BYTES_MAX: u64 = 32 << 20;

/// A step that exceeds this rate (10 GB/s) has found clean pages, so the speed of the disk is unknown.
const BYTES_PER_MICRO_MAX: u64 = 10_000;

/// The step size for one disk. Concurrent flushes slow each other's steps, so together they keep the same target.
#[derive(Debug, Default)]
pub(super) struct StepSize(AtomicU64);

impl StepSize {
    fn bytes(&self) -> u64 {
        self.0.load(Relaxed).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX)
    }

    fn adapt(&self, bytes: u64, elapsed: Duration) {
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX).max(1);
        let was_clean = bytes / micros > BYTES_PER_MICRO_MAX;
        let next = if was_clean { STEP_BYTES_MIN } else { bytes * STEP_MICROS / micros };
        self.0.store(next.min(2 * bytes), Relaxed);
    }
}

/// The latest run of consecutive writes to a file that has not been written back.
#[derive(Debug, Default)]
pub(super) struct UnwrittenRange {
    start: AtomicU64,
    end: AtomicU64,
}

impl UnwrittenRange {
    pub(super) fn record_write(&self, position: u64, bytes: u64) {
        if position != self.end.load(Relaxed) {
            self.start.store(position, Relaxed);
        }
        self.end.store(position + bytes, Relaxed);
    }

    pub(super) fn clear(&self) {
        self.start.store(self.end.load(Relaxed), Relaxed);
    }

    /// Calls `write` for one step, unless at most one step remains. Returns whether it wrote.
    pub(super) fn write_back(
        &self,
        step: &StepSize,
        write: impl FnOnce(u64, u64) -> io::Result<Option<Duration>>,
    ) -> io::Result<bool> {
        let start = self.start.load(Relaxed);
        let bytes = step.bytes();
        if self.end.load(Relaxed).saturating_sub(start) <= bytes {
            return Ok(false);
        }
        let Some(elapsed) = write(start, bytes)? else { return Ok(false) };
        step.adapt(bytes, elapsed);
        // This fails if another thread has advanced or restarted the range.
        let _ = self.start.compare_exchange(start, start + bytes, Relaxed, Relaxed);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sizes of the steps for 200 MB on a disk with this rate.
    fn steps(step: &StepSize, megabytes_per_second: u64) -> Vec<u64> {
        let range = UnwrittenRange::default();
        let mut sizes = Vec::new();
        range.record_write(500, 100_000_000);
        range.record_write(100_000_500, 100_000_000);
        let mut write = |position: u64, bytes: u64| {
            assert_eq!(position, 500 + sizes.iter().sum::<u64>());
            sizes.push(bytes);
            Ok(Some(Duration::from_micros(bytes / megabytes_per_second)))
        };
        while range.write_back(step, &mut write).unwrap() {}
        assert!(200_000_000 - sizes.iter().sum::<u64>() <= step.bytes());
        sizes
    }

    #[test]
    fn the_step_follows_the_speed_of_the_disk_and_restarts_after_clean_pages() {
        let step = StepSize::default();
        assert_eq!(steps(&step, 5_000).last(), Some(&STEP_BYTES_MAX));
        assert!(steps(&step, 200)[1..].iter().all(|bytes| bytes / 1_000 == 2_000));
        assert!(steps(&step, 1_000_000)[1..].iter().all(|bytes| *bytes == STEP_BYTES_MIN));
    }

    #[test]
    fn only_a_large_flush_has_steps_and_their_errors_are_returned() {
        let range = UnwrittenRange::default();
        let step = StepSize::default();
        let fail = |_, _| Err(io::Error::other("lost pages"));
        range.record_write(0, STEP_BYTES_MIN);
        assert!(range.write_back(&step, fail).is_ok());
        range.record_write(STEP_BYTES_MIN, 1);
        assert!(range.write_back(&step, fail).is_err());
    }
}
