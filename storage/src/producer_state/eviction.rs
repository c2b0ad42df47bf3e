//! Eviction of idle producers, which bounds the memory of producer state before `producer.id.expiration.ms` has passed.
//!
//! A producer is *recent* until `barnabas.producer.id.min.idle.ms` after its last batch was committed, because it may
//! still retry that batch. It is also recent during a transaction and for that time after it. All other producers are
//! *idle*, and each replica evicts its own.
//!
//! Clients choose their timestamps and clocks can jump, so idle time is the number of periodic checks since the last
//! batch. A replay or a follower that catches up therefore makes every producer look recent, including evicted ones. If
//! that exceeds the broker's limit, timestamps decide instead: see [`ProducerStateManager::evict_stale`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use protocol_codec::{Offset, ProducerId};

use super::{ProducerStateEntry, ProducerStateManager};
use crate::clock_reading::ClockReading;

/// The number of idle checks within `barnabas.producer.id.min.idle.ms`.
pub(crate) const CHECKS_PER_MIN_IDLE_TIME: u16 = 3;

/// The number of checks after which a producer is idle. The first one can follow its batch immediately.
const IDLE_FROM: u16 = CHECKS_PER_MIN_IDLE_TIME + 1;

/// The number of producers that wrote last to a partition, and stay regardless of their timestamps. They include a producer
/// that is backfilling old records.
const LATEST_KEPT: usize = 64;

/// The number of idle producers, by the number of checks since their last batch.
pub(crate) type IdleHistogram = BTreeMap<u16, usize>;

/// The number of producer state entries in all logs of a broker, and its limits. A producer counts once for each
/// partition. The default has no limits.
#[derive(Debug)]
pub struct ProducerCount {
    count: AtomicUsize,
    target: AtomicUsize,
    max: AtomicUsize,
    is_full: AtomicBool,
    evicted: AtomicU64,
    /// `barnabas.producer.id.min.idle.ms`.
    min_idle_ms: i64,
}

impl Default for ProducerCount {
    fn default() -> Self {
        Self::new(usize::MAX, i64::MAX)
    }
}

impl ProducerCount {
    pub(crate) fn new(max: usize, min_idle_ms: i64) -> Self {
        Self {
            count: AtomicUsize::new(0),
            target: AtomicUsize::new(max),
            max: AtomicUsize::new(max),
            is_full: AtomicBool::new(false),
            evicted: AtomicU64::new(0),
            min_idle_ms,
        }
    }

    /// Returns the number of entries.
    pub fn get(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Sets the number of entries above which idle ones are evicted, and the number above which the broker
    /// [is full](Self::is_full).
    pub fn set_limits(&self, target: usize, max: usize) {
        self.target.store(target, Ordering::Relaxed);
        self.max.store(max, Ordering::Relaxed);
    }

    /// Returns whether the broker had more entries than its memory limit allows after the last eviction.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns whether the entries would exceed the limit with `added` more.
    pub(crate) fn exceeds_max(&self, added: usize) -> bool {
        self.get() + added > self.max.load(Ordering::Relaxed)
    }

    /// Updates [`Self::is_full`].
    pub(crate) fn finish_eviction(&self) {
        self.is_full.store(self.exceeds_max(0), Ordering::Relaxed);
    }

    /// Returns the number of entries that have been evicted since the broker started.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    pub(crate) fn target(&self) -> usize {
        self.target.load(Ordering::Relaxed)
    }

    /// Replaces one log's part of the count.
    pub(crate) fn replace(&self, before: usize, after: usize) {
        // The addition wraps, so it also subtracts.
        self.count.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
    }

    pub(crate) fn add_evicted(&self, count: usize) {
        self.evicted.fetch_add(count as u64, Ordering::Relaxed);
    }
}

impl ProducerStateEntry {
    /// Creates the state of a producer that has written no batch, and therefore cannot retry one.
    pub(super) fn idle(producer_id: ProducerId) -> Self {
        let mut entry = Self::empty(producer_id);
        entry.idle_checks = IDLE_FROM;
        entry
    }

    /// Returns whether the time for a retry has passed, so that the producer may be evicted. No wall clock affects this.
    pub fn is_idle(&self) -> bool {
        self.idle_checks >= IDLE_FROM && self.current_txn_first_offset.is_none()
    }
}

impl ProducerStateManager {
    /// Counts one idle check. It releases the charges of idle producers, and all charges unless this replica leads.
    pub(crate) fn check_idle(&mut self, high_watermark: Offset, is_leader: bool) {
        for entry in self.producers.values_mut() {
            let is_committed = entry.last_data_offset() < Some(high_watermark);
            if is_committed && entry.current_txn_first_offset.is_none() {
                entry.idle_checks = entry.idle_checks.saturating_add(1);
            }
            if entry.is_idle() || !is_leader {
                entry.charge = None;
            }
        }
    }

    /// Takes over the idle times from the state before a truncation, whose replay also restores evicted producers.
    pub(crate) fn inherit_idle_times(&mut self, earlier: &Self) {
        for (producer_id, entry) in &mut self.producers {
            if entry.current_txn_first_offset.is_none() {
                let earlier = earlier.entry(*producer_id);
                entry.idle_checks = earlier.map_or(u16::MAX, |earlier| earlier.idle_checks);
            }
        }
    }

    /// Adds the idle producers to `histogram`, and returns their number.
    pub(crate) fn count_idle(&self, histogram: &mut IdleHistogram) -> usize {
        let mut count = 0;
        for entry in self.producers.values().filter(|entry| entry.is_idle()) {
            *histogram.entry(entry.idle_checks).or_default() += 1;
            count += 1;
        }
        count
    }

    /// Removes the producers whose last timestamp is older than the minimum idle time, and counts them in `count`. It keeps
    /// those with an open transaction or a charge, and the [`LATEST_KEPT`] with the highest offsets.
    pub(crate) fn evict_stale(&mut self, now: ClockReading, count: &ProducerCount) {
        let Some(rank) = self.len().checked_sub(LATEST_KEPT) else { return };
        let offsets = self.producers.values().map(ProducerStateEntry::last_data_offset);
        let mut offsets: Vec<Option<Offset>> = offsets.collect();
        let (_, &mut kept_from, _) = offsets.select_nth_unstable(rank);
        self.producers.retain(|_, entry| {
            entry.current_txn_first_offset.is_some()
                || entry.charge.is_some()
                || entry.last_data_offset() >= kept_from.max(Some(Offset::ZERO))
                || now.age_ms(entry.last_timestamp()) < count.min_idle_ms
        });
        self.shrink();
        count.add_evicted(offsets.len() - self.len());
    }

    /// Removes the producers that are idle and have been for at least `checks`, and returns their number.
    pub(crate) fn evict_idle(&mut self, checks: u16) -> usize {
        let before = self.len();
        self.producers.retain(|_, entry| !entry.is_idle() || entry.idle_checks < checks);
        self.shrink();
        before - self.len()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::producer_state::ProducerBatch;
    use crate::producer_state::ProducerCharge;

    #[test]
    fn the_broker_is_full_only_above_its_limit() {
        let count = ProducerCount::new(10, 0);
        count.replace(0, 7);
        assert_eq!([2, 3, 4, 5].map(|added| count.exceeds_max(added)), [false, false, true, true]);
        for (entries, is_full) in [(11, true), (10, false)] {
            count.replace(count.get(), entries);
            count.finish_eviction();
            assert_eq!(count.is_full(), is_full);
        }
    }

    #[test]
    fn eviction_by_timestamp_keeps_the_producers_that_may_still_be_active() {
        let in_transaction = 1;
        let charged = 2;
        let recent = 3;
        let first_latest = 6;
        let end = first_latest + LATEST_KEPT as i64;
        let mut state = ProducerStateManager::new();
        for id in 0..end {
            let batch = ProducerBatch {
                max_timestamp: if id == recent { 901 } else { 900 },
                is_transactional: id == in_transaction,
                base_sequence: 0,
                ..ProducerBatch::of_coordinator(ProducerId(id), 0)
            };
            state.update(&batch, Offset(id));
        }
        state.set_charge(ProducerId(charged), ProducerCharge(Arc::new(())));
        let count = ProducerCount::new(0, 100);
        state.evict_stale(ClockReading::from(1_000), &count);
        let evicted: Vec<_> =
            (0..end).filter(|id| state.entry(ProducerId(*id)).is_none()).collect();
        assert_eq!((evicted, count.evicted()), (vec![0, 4, 5], 3));
    }
}
