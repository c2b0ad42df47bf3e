//! Applies the [eviction of idle producers](crate::producer_state::eviction) to logs. A hung log is skipped.

use std::slice;
use std::sync::Arc;

use super::{Log, ReplicaRole};
use crate::clock_reading::ClockReading;
use crate::producer_state::PRODUCERS_TARGET;
use crate::producer_state::eviction::IdleHistogram;

impl Log {
    /// Counts one idle check for all producers.
    pub(crate) fn check_idle_producers(&self) {
        let Some(mut writer) = self.writer_unless_hung() else { return };
        let is_leader = matches!(writer.commit.role(), ReplicaRole::Leader { .. });
        if let Some(producers) = writer.producers.allocated_mut() {
            producers.check_idle(self.high_watermark(), is_leader);
        }
    }

    /// Evicts the producers that are idle according to their timestamps.
    pub(crate) fn evict_stale_producers(&self, now: ClockReading) {
        let has_producers = self.writer_unless_hung().is_some_and(|it| !it.producers.is_empty());
        if has_producers && let Some(mut writer) = self.lock_unless_hung() {
            writer.producers.evict_stale(now, &self.context().producer_count);
        }
    }

    /// Evicts idle producers if this log has more than [`PRODUCERS_TARGET`].
    pub(crate) fn limit_producers(self: &Arc<Self>) {
        if self.context().producer_count.get() > PRODUCERS_TARGET {
            let count = self.writer_unless_hung().map_or(0, |writer| writer.producers.len());
            evict_longest_idle(slice::from_ref(self), count, PRODUCERS_TARGET);
        }
    }
}

/// Evicts the producers of `logs` that have been idle longest, if their `count` exceeds `target`.
pub(crate) fn evict_longest_idle(logs: &[Arc<Log>], count: usize, target: usize) {
    if count <= target {
        return;
    }
    let mut histogram = IdleHistogram::new();
    let has_idle = |log: &&Arc<Log>| {
        log.writer_unless_hung().is_some_and(|it| it.producers.count_idle(&mut histogram) > 0)
    };
    let logs: Vec<&Arc<Log>> = logs.iter().filter(has_idle).collect();
    // The extra sixteenth amortizes the scan.
    let mut excess = count - target + target / 16;
    let mut cutoff = u16::MAX;
    for (checks, producers) in histogram.into_iter().rev() {
        (cutoff, excess) = (checks, excess.saturating_sub(producers));
        if excess == 0 {
            break;
        }
    }
    for log in logs {
        if let Some(mut writer) = log.lock_unless_hung() {
            log.context().producer_count.add_evicted(writer.producers.evict_idle(cutoff));
        }
    }
}
