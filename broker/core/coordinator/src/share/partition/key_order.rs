//! Delivery in key order (`barnabas.share.key.order.enable`).
//!
//! The leader reads the log ahead of the members and passes in the hashes of the keys. They are never persisted. A
//! fetch then selects records without reading the log, reads only their batches, and acquires them.
//!
//! Invariants: every unfinished record before the scanned offset is in the queues, and only a ready record is acquired.
//! A record leaves its queue only when a successful state write lists it as finished, so no later leader delivers
//! it after the next record of its key.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_config::share_group::SharePartitionConfig;

use super::acquire::{AcquireRequest, Acquired, RANGES_MAX, throttle_threshold};
pub use super::key_queues::KeyHash;
use super::key_queues::KeyQueues;
use super::{AcquisitionLock, DeliveryState, InFlightState, SharePartition};
use crate::share::offset_ranges::OffsetRanges;
use crate::share::state::PersistedState;

/// The number of unfinished records at which the leader stops reading ahead. Finished records do not count. One scan
/// adds at most as many, so that an ordinary batch is read only once.
pub const WINDOW_RECORDS: usize = 16_384;

/// The window while the broker lacks the memory for a full one.
const SMALL_WINDOW_RECORDS: usize = 128;

/// The shortest queue that counts as a hot key.
const HOT_RECORDS_MIN: usize = 16;

/// The time for which a member that has acquired a record of a hot key is expected to take the next one.
const RESERVATION_MS: i64 = 1_000;

/// The wait of a member that has just acquired records. It is the lowest fetch wait that franz-go allows.
const WAIT_MS_MIN: i64 = 10;

/// The keys of a part of the log.
#[derive(Debug, Default)]
pub struct KeyScan {
    /// The offset that [`SharePartition::next_scan`] has returned.
    pub from: i64,
    /// The offset after the scanned part.
    pub end: i64,
    /// The offset and key of each deliverable record in `from..end`, by increasing offset.
    pub keys: Vec<(i64, Option<KeyHash>)>,
    /// The last offset of the batch at `end`, if its keys cannot be read.
    pub unreadable_last: Option<i64>,
}

/// The use of a share partition's window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WindowUsage {
    /// The records that wait for an earlier record with their key.
    pub blocked: usize,
    /// Whether the leader has stopped reading ahead, so that later records wait even if their keys are free.
    pub is_full: bool,
}

#[derive(Debug)]
pub(super) struct KeyOrder {
    queues: KeyQueues,
    /// The first offset whose key has not been read.
    scanned: i64,
    window: usize,
    /// Whether records that were acquired without order may still be locked, or their outcomes not be written.
    awaits_unordered: bool,
    /// Whether no keys are read until the queues are empty. This surrounds a batch with unknown keys.
    awaits_empty: bool,
    /// The state write in flight.
    pub(super) writing: Option<PersistedState>,
    /// The members that share the ready records.
    pub(super) members: BTreeMap<Arc<str>, Member>,
}

#[derive(Debug, Default)]
pub(super) struct Member {
    fetched_ms: i64,
    /// The time of its last acquisition, and the offset in it that had the longest queue.
    acquired: Option<(i64, i64)>,
    /// The time until which busy members leave hot keys to this one, because its last acquisition had one.
    reserved_until_ms: i64,
}

impl KeyOrder {
    /// Returns the size of the largest fetch that may contain the record at `offset`. The members need `len / members`
    /// record times for all records, and a queue takes no longer if each of its records is in a fetch of this size.
    fn fetch_size(&self, offset: i64) -> usize {
        (self.queues.len() / self.members.len().max(1) / self.queues.queue_len(offset)).max(1)
    }

    fn is_hot(&self, offset: i64) -> bool {
        self.queues.queue_len(offset) >= HOT_RECORDS_MIN && self.fetch_size(offset) == 1
    }

    /// Makes the held records in `first..=last` ready if they are available at `now_ms`.
    pub(super) fn offer(
        &mut self,
        records: &OffsetRanges<InFlightState>,
        (first, last): (i64, i64),
        now_ms: i64,
    ) {
        self.queues.offer(first, last, |offset| is_free(records, offset, now_ms));
    }
}

fn is_free(records: &OffsetRanges<InFlightState>, offset: i64, now_ms: i64) -> bool {
    records.get(offset).is_some_and(|record| record.state.is_free(now_ms))
}

impl SharePartition {
    /// Applies a config. If it enables key order, no record is acquired until the current locks have ended.
    pub fn set_config(&mut self, config: SharePartitionConfig) {
        self.config = config;
        if !config.is_key_ordered {
            self.order = None;
        } else if self.order.is_none() {
            self.order = Some(Box::new(KeyOrder {
                queues: KeyQueues::default(),
                scanned: self.start,
                window: WINDOW_RECORDS,
                awaits_unordered: !self.is_settled(),
                awaits_empty: false,
                writing: None,
                members: BTreeMap::new(),
            }));
        }
    }

    /// Returns whether no member holds a record and every outcome is written.
    fn is_settled(&self) -> bool {
        let is_locked = |state: &DeliveryState| {
            matches!(state, DeliveryState::Acquired(_) | DeliveryState::Committing(..))
        };
        self.is_written() && !self.records.iter().any(|range| is_locked(&range.value.state))
    }

    /// Returns the estimated memory of the keys in bytes, which is 0 without key order.
    pub fn key_bytes(&self) -> usize {
        self.order.as_ref().map_or(0, |order| order.queues.bytes())
    }

    /// Returns the use of the window, or `None` without key order.
    pub fn window_usage(&self) -> Option<WindowUsage> {
        let order = self.order.as_deref()?;
        let queues = &order.queues;
        let blocked = queues.len() - queues.ready().len() - queues.held().len();
        Some(WindowUsage { blocked, is_full: self.is_window_full(order) })
    }

    fn is_window_full(&self, order: &KeyOrder) -> bool {
        // Offsets before the end offset have a state already, and a new leader needs their keys to finish them.
        let may_grow = order.scanned < self.end || self.records.count() < RANGES_MAX;
        let len = order.queues.len();
        len > 0 && (len >= order.window || order.awaits_empty || !may_grow)
    }

    /// Counts a member among those that share the records, until its session ends or it has not fetched for one lock
    /// duration. `has_memory` is whether the broker has the memory for a full window.
    pub fn begin_fetch(&mut self, now_ms: i64, member: &Arc<str>, has_memory: bool) {
        let Some(order) = &mut self.order else { return };
        let since_ms = now_ms.saturating_sub(self.config.lock_ms);
        order.members.retain(|_, member| member.fetched_ms >= since_ms);
        order.members.entry(Arc::clone(member)).or_default().fetched_ms = now_ms;
        order.window = if has_memory { WINDOW_RECORDS } else { SMALL_WINDOW_RECORDS };
    }

    /// Returns the offset from which keys are needed and the maximum number of them. Returns `None` if enough records
    /// are ready, or the window is full.
    pub fn next_scan(&self) -> Option<(i64, usize)> {
        let order = self.order.as_deref().filter(|order| !order.awaits_unordered)?;
        if self.is_window_full(order) || order.queues.ready().len() >= self.free_locks(order) {
            return None;
        }
        let mut unscanned = self.records.between(order.scanned, self.end - 1);
        let unfinished = unscanned.find(|range| !range.value.state.is_final());
        Some((unfinished.map_or(self.end, |range| range.first), order.window))
    }

    fn free_locks(&self, order: &KeyOrder) -> usize {
        let locks = usize::try_from(self.config.in_flight_max).unwrap_or(0);
        locks.saturating_sub(order.queues.held().len())
    }

    /// Queues the scanned records, and completes the offsets between them. Ignores a scan that is no longer needed.
    ///
    /// The records of an unreadable batch could have any key. They are delivered one at a time, after all earlier
    /// records and before all later ones.
    pub fn add_keys(&mut self, scan: &KeyScan) {
        let Some((_, records_max)) = self.next_scan().filter(|next| next.0 == scan.from) else {
            return;
        };
        let Some(mut order) = self.order.take() else { return };
        order.scanned = scan.from;
        for &(offset, key) in &scan.keys {
            self.enqueue(&mut order, offset, key);
        }
        self.skip(order.scanned, scan.end - 1);
        order.scanned = order.scanned.max(scan.end);
        order.awaits_empty = scan.unreadable_last.is_some();
        if let Some(last) = scan.unreadable_last.filter(|_| order.queues.len() == 0) {
            for offset in (order.scanned..=last).take(records_max) {
                self.enqueue(&mut order, offset, Some(0));
            }
        }
        self.order = Some(order);
        self.advance_start();
    }

    fn enqueue(&mut self, order: &mut KeyOrder, offset: i64, key: Option<KeyHash>) {
        self.skip(order.scanned, offset - 1);
        order.scanned = offset + 1;
        if offset == self.end {
            self.records.set(offset, offset, InFlightState::UNDELIVERED);
            self.end += 1;
        }
        if self.records.get(offset).is_some_and(|record| !record.state.is_final()) {
            order.queues.push(offset, key);
        }
    }

    /// Returns the offsets that a member could acquire now, in increasing order.
    pub(super) fn acquirable(
        &self,
        order: &KeyOrder,
        now_ms: i64,
        deliveries_max: i16,
    ) -> impl Iterator<Item = i64> {
        let is_paused = self.writes.confirming.is_some();
        let last = if self.is_memory_short { self.start } else { i64::MAX };
        let ready = order.queues.ready().range(..=last).copied();
        let free = ready.filter(move |offset| {
            self.records.get(*offset).is_some_and(|it| it.is_offered(now_ms, deliveries_max))
        });
        free.take(if is_paused { 0 } else { self.free_locks(order) })
    }

    /// Returns the time and an offset of a member's last acquisition, unless it has acknowledged that record.
    fn held_by(&self, member: &str) -> Option<(i64, i64)> {
        let acquired = self.order.as_ref()?.members.get(member)?.acquired?;
        self.records.get(acquired.1)?.state.is_held_by(member).then_some(acquired)
    }

    /// Returns the longest time in ms for which a member's fetch should wait, or `None` if there is no limit.
    ///
    /// A client that fetches while it processes records cannot acknowledge them until it has the response, and their
    /// keys stay blocked. The limit grows with the processing time, so that slow records cause few empty fetches.
    pub fn wait_limit_ms(&self, now_ms: i64, member: &str) -> Option<i64> {
        let (acquired_ms, _) = self.held_by(member)?;
        Some(((now_ms - acquired_ms) / 4).max(WAIT_MS_MIN))
    }

    /// Returns the offsets that a member should acquire, in increasing order. The oldest records come first, which
    /// favors the keys that are furthest behind.
    ///
    /// A member acknowledges its records together, so each of them blocks its key until the last one is processed.
    /// The member therefore gets only its share of the ready records, and fewer if one of them has a long queue.
    pub fn select(&self, now_ms: i64, request: &AcquireRequest) -> Vec<i64> {
        let Some(order) = self.order.as_deref() else { return Vec::new() };
        let queues = &order.queues;
        let members = order.members.len().max(1);
        // A client that prefetches would process a record of a hot key only after the records that it holds.
        let held = self.held_by(&request.member);
        if members > 1 && held.is_some_and(|(_, offset)| order.is_hot(offset)) {
            return Vec::new();
        }
        let leaves_hot = held.is_some()
            && order.members.iter().any(|(id, member)| {
                now_ms < member.reserved_until_ms && self.held_by(id).is_none()
            });
        let share = queues.ready().len().min(self.free_locks(order)).div_ceil(members);
        let mut limit = share.min(usize::try_from(request.records_wanted()).unwrap_or(0));
        let mut selected = Vec::new();
        for offset in self.acquirable(order, now_ms, request.deliveries_max) {
            if leaves_hot && order.is_hot(offset) {
                continue;
            }
            let deliveries = self.records.get(offset).map_or(0, |record| record.deliveries);
            if request.has_others && self.config.isolates(deliveries.saturating_add(1)) {
                break;
            }
            let may_be_poison = deliveries >= throttle_threshold(&self.config);
            limit = limit.min(if may_be_poison { 1 } else { order.fetch_size(offset) });
            if selected.len() >= limit {
                break;
            }
            selected.push(offset);
        }
        selected
    }

    /// Acquires those of the selected offsets `found` that are still ready, and completes the selected offsets
    /// `missing`, whose records have been compacted or aborted since the scan.
    pub fn acquire_selected(
        &mut self,
        now_ms: i64,
        request: &AcquireRequest,
        found: &[i64],
        missing: &[i64],
    ) -> Vec<Acquired> {
        for &offset in missing {
            self.skip(offset, offset);
        }
        let member = &request.member;
        let until_ms = self.lock_deadline(now_ms, request);
        let mut acquired: Vec<Acquired> = Vec::new();
        for &offset in found {
            let record = self.records.get(offset).filter(|record| record.state.is_free(now_ms));
            let Some(deliveries) = record.map(|record| record.deliveries.saturating_add(1)) else {
                continue;
            };
            if !self.order.as_mut().is_some_and(|order| order.queues.hold(offset)) {
                continue;
            }
            let lock = AcquisitionLock { member: Arc::clone(member), until_ms };
            let state = DeliveryState::Acquired(lock);
            self.records.set(offset, offset, InFlightState { deliveries, state, batch: None });
            self.wake_at(until_ms);
            match acquired.last_mut() {
                Some(before) if (before.last + 1, before.deliveries) == (offset, deliveries) => {
                    before.last = offset;
                }
                _ => acquired.push(Acquired { first: offset, last: offset, deliveries }),
            }
        }
        if let Some(order) = self.order.as_deref_mut()
            && let Some(&offset) = found.iter().max_by_key(|at| order.queues.queue_len(**at))
        {
            let reserved_until_ms = now_ms + if order.is_hot(offset) { RESERVATION_MS } else { 0 };
            let acquired = Some((now_ms, offset));
            let state = Member { fetched_ms: now_ms, acquired, reserved_until_ms };
            order.members.insert(Arc::clone(member), state);
        }
        self.advance_start();
        acquired
    }

    /// Frees the keys of the records that the write has finished, and offers its released records again.
    pub(super) fn free_keys(&mut self, is_written: bool) {
        let Some(mut order) = self.order.take() else { return };
        if let Some(write) = order.writing.take().filter(|_| is_written) {
            order.queues.finish(i64::MIN, write.start_offset - 1);
            for batch in &write.batches {
                if batch.state.is_final() {
                    order.queues.finish(batch.first, batch.last);
                } else {
                    // The timer offers the records that have a retry backoff.
                    order.offer(&self.records, (batch.first, batch.last), i64::MIN);
                }
            }
        }
        order.awaits_unordered = order.awaits_unordered && !self.is_settled();
        self.order = Some(order);
    }
}
