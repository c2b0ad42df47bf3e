//! Releases records whose acquisition lock expired or whose member's session ended, and tracks retry backoffs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ArchiveReason, DeliveryState, InFlightState, SharePartition};
use crate::share::offset_ranges::OffsetRange;

impl SharePartition {
    /// Returns the members whose locks [`SharePartition::on_time`] would expire.
    pub fn late_members(&self, now_ms: i64) -> BTreeSet<Arc<str>> {
        let late = self.records.iter().filter_map(|range| match &range.value.state {
            DeliveryState::Acquired(lock) if lock.until_ms <= now_ms => Some(&lock.member),
            _ => None,
        });
        late.cloned().collect()
    }

    /// Expires locks and backoffs. Returns whether records may have become available.
    pub fn on_time(&mut self, now_ms: i64) -> bool {
        if self.deadline_ms > now_ms {
            return false;
        }
        let is_expired = |state: &DeliveryState| matches!(state, DeliveryState::Acquired(lock) if lock.until_ms <= now_ms);
        for range in self.ranges_where(is_expired) {
            self.unlock(&range);
        }
        if let Some(order) = &mut self.order {
            order.offer(&self.records, (i64::MIN, i64::MAX), now_ms);
        }
        self.deadline_ms = self.earliest_deadline(now_ms);
        self.advance_start();
        true
    }

    /// Releases all records of a member. Returns whether it had any.
    pub fn release(&mut self, member: &str) -> bool {
        if let Some(order) = &mut self.order {
            order.members.remove(member);
        }
        self.slow_members.remove(member);
        let held = self.ranges_where(|state| state.is_held_by(member));
        for range in &held {
            self.unlock(range);
        }
        self.advance_start();
        !held.is_empty()
    }

    /// Makes the locks of a member expire after `drain_ms` at the latest, but not before one more lock duration.
    pub fn shorten_locks(&mut self, now_ms: i64, member: &str, drain_ms: i64) {
        let until_ms = now_ms.saturating_add(drain_ms.max(self.config.lock_ms));
        for range in self.ranges_where(|state| state.is_held_by(member)) {
            let DeliveryState::Acquired(mut lock) = range.value.state.clone() else { continue };
            lock.until_ms = lock.until_ms.min(until_ms);
            self.wake_at(lock.until_ms);
            let record = range.value.with_state(DeliveryState::Acquired(lock));
            self.records.set(range.first, range.last, record);
        }
    }

    /// Returns the ranges in a retry backoff with its end time. Kafka's record format cannot store this.
    pub fn backoffs(&self, now_ms: i64) -> Vec<OffsetRange<i64>> {
        let backoffs = self.records.iter().filter_map(|OffsetRange { first, last, value }| {
            match value.state {
                DeliveryState::Available { from_ms } if from_ms > now_ms => {
                    Some(OffsetRange { first, last, value: from_ms })
                }
                _ => None,
            }
        });
        backoffs.collect()
    }

    /// Restores the backoffs of an earlier instance. After an offset reset, no range matches them.
    pub fn restore_backoffs(&mut self, backoffs: &[OffsetRange<i64>]) {
        for &OffsetRange { first, last, value: from_ms } in backoffs {
            for range in self
                .ranges(first, last)
                .into_iter()
                .filter(|range| range.value.state == DeliveryState::FREE)
            {
                let state = DeliveryState::Available { from_ms };
                self.records.set(range.first, range.last, InFlightState { state, ..range.value });
                self.wake_at(from_ms);
            }
        }
    }

    /// Ends a lock without waiting for the state write. If that is lost, the record gets one extra delivery.
    fn unlock(&mut self, range: &OffsetRange<InFlightState>) {
        let deliveries = range.value.deliveries;
        if deliveries < self.config.deliveries_max {
            return self.make_available(range);
        }
        let state = self.archive_outcome(ArchiveReason::Exhausted).into();
        self.note_archived(range, ArchiveReason::Exhausted, self.config.has_dead_letters);
        self.records.set(range.first, range.last, range.value.with_state(state));
        self.writes.add(range.first, range.last);
    }

    fn make_available(&mut self, range: &OffsetRange<InFlightState>) {
        self.records.set(
            range.first,
            range.last,
            InFlightState { state: DeliveryState::FREE, ..range.value },
        );
        self.writes.add(range.first, range.last);
    }

    fn ranges_where(
        &self,
        predicate: impl Fn(&DeliveryState) -> bool,
    ) -> Vec<OffsetRange<InFlightState>> {
        let ranges = self.records.iter().filter(|range| predicate(&range.value.state));
        ranges
            .map(|OffsetRange { first, last, value }| OffsetRange {
                first,
                last,
                value: value.clone(),
            })
            .collect()
    }
}
