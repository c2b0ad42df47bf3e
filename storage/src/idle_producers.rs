//! Applies the expiry and the [eviction](crate::producer_state::eviction) of idle producers to logs. Eviction skips a hung log.

use std::slice;
use std::sync::Arc;

use crate::clock_reading::ClockReading;
use crate::log::Log;
use crate::producer_state::PRODUCERS_TARGET;
use crate::producer_state::eviction::IdleHistogram;

/// Removes idle producers whose last record is `expiration_ms` old, by its timestamp. A producer is idle if all its records
/// were committed at the previous call.
pub(crate) fn remove_expired_producers(log: &Log, now: ClockReading, expiration_ms: i64) {
    log.update_producers(true, |it| it.remove_expired(now, expiration_ms, log.high_watermark()));
}

/// Counts one idle check for all producers.
pub(crate) fn check_idle_producers(log: &Log) {
    if let Some(snapshot) = log.snapshot_unless_hung().filter(|it| it.producers > 0) {
        let is_leader = snapshot.commit.leader_epoch().is_some();
        log.update_producers(false, |it| it.check_idle(log.high_watermark(), is_leader));
    }
}

/// Evicts the producers that are idle according to their timestamps.
pub(crate) fn evict_stale_producers(log: &Log, now: ClockReading) {
    if producer_count(log) > 0 {
        log.update_producers(false, |it| it.evict_stale(now, &log.context().producer_count));
    }
}

/// Evicts idle producers if this log has more than [`PRODUCERS_TARGET`].
pub(crate) fn limit_producers(log: &Arc<Log>) {
    if log.context().producer_count.get() > PRODUCERS_TARGET {
        evict_longest_idle(slice::from_ref(log), producer_count(log), PRODUCERS_TARGET);
    }
}

fn producer_count(log: &Log) -> usize {
    log.snapshot_unless_hung().map_or(0, |snapshot| snapshot.producers)
}

/// Evicts the producers of `logs` that have been idle longest, if their `count` exceeds `target`.
pub(crate) fn evict_longest_idle(logs: &[Arc<Log>], count: usize, target: usize) {
    if count <= target {
        return;
    }
    let mut histogram = IdleHistogram::new();
    let has_idle = |log: &&Arc<Log>| {
        let mut idle = 0;
        log.update_producers(false, |it| idle = it.count_idle(&mut histogram));
        idle > 0
    };
    let logs: Vec<&Arc<Log>> = logs.iter().filter(has_idle).collect();
    // The extra sixteenth amortizes the scan.
    let mut excess = count - target + target / 16;
    let mut cutoff = u16::MAX;
    for (checks, producers) in histogram.into_iter().rev() {
        cutoff = checks;
        excess = excess.saturating_sub(producers);
        if excess == 0 {
            break;
        }
    }
    for log in logs {
        log.update_producers(false, |it| {
            log.context().producer_count.add_evicted(it.evict_idle(cutoff))
        });
    }
}
