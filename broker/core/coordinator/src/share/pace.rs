//! Adaptive acquisition (`barnabas.share.adaptive.acquisition.enable`): limits a member to the records that it can
//! process well before their locks expire.
//!
//! By default, a group without key order is served as in Kafka until one of its locks expires. That limits the holder,
//! and the members that have not shown that they can process a full fetch in time. A member's limit ends once it has
//! been fast enough for [`LOCK_FACTOR_MAX`] lock durations.
//!
//! Each share session measures one acquisition at a time, from the fetch to its last acknowledgement. The first one has
//! a single record. Its duration includes the fixed cost of a poll, such as the round trip or a bulk write, and so
//! determines how long an acquisition must be to hide that cost. Shorter ones are safer if the records become slower.
//!
//! Invariant: a member may always acquire one record, and no lock is shorter than the group's lock duration.

use broker_config::share_group::{Pacing, SharePartitionConfig};

use super::key::TopicIdPartition;
use super::partition::acknowledge::{Ack, AckType};
use super::partition::acquire::Allowance;

/// An acquisition may take this many times as long as a single record, so that the fixed cost is at most 5 %.
const TARGET_FACTOR: i64 = 20;

/// An acquisition may always take this long, unless the locks are too short for it.
const TARGET_MS_MIN: i64 = 1_000;

/// The records after the first may use one in this many parts of the remaining lock duration.
const LOCK_PARTS: i64 = 4;

/// A single record is measured again after this many times its duration, and at most once in `RESTART_MS_MIN` and in
/// `RESTART_ACQUISITIONS_MIN` acquisitions. The limit needs a few acquisitions to recover from that.
const RESTART_FACTOR: i64 = 200;
const RESTART_MS_MIN: i64 = 10_000;
const RESTART_ACQUISITIONS_MIN: u8 = 20;

/// The weight of an acquisition relative to the next one. The average keeps a few fast records from raising the limit.
const DECAY: f64 = 0.9;

/// An extended lock lasts this many times as long as the member is expected to need.
const LOCK_MARGIN: i64 = 3;

/// The maximum duration of an extended lock, in lock durations.
const LOCK_FACTOR_MAX: i64 = 5;

/// The number of partitions whose acknowledgements a measurement waits for. It bounds the memory of a session.
const MEASURED_PARTITIONS_MAX: usize = 8;

/// The measured speed of one member.
#[derive(Debug, Default)]
pub struct Pace {
    /// Whether the member is limited under [`Pacing::AfterExpiry`].
    is_on: bool,
    /// Whether one of the member's own locks has expired since its last fetch.
    is_late: bool,
    /// The time until which the group is known to have a slow member.
    slow_until_ms: Option<i64>,
    /// The shortest duration since the last acquisition of a single record. `None` before the first measurement.
    single_ms: Option<i64>,
    /// The time from which the next acquisition has a single record again.
    restart_at_ms: i64,
    /// The number of acquisitions that must finish before that.
    restart_after: u8,
    /// The duration per record in the last acquisition, or in the recent ones if that is longer.
    record_ms: f64,
    /// The duration and the records of the recent acquisitions, weighted by age.
    recent_ms: f64,
    recent_records: f64,
    /// A size to try even if it exceeds the target, because the member may process its records concurrently.
    trial_records: i64,
    /// The time before which a member that has failed a trial gets no other.
    next_trial_ms: i64,
    /// Whether the member has renewed the locks of its last acquisition, so that its acquisitions may outlast the lock duration.
    renews: bool,
    measuring: Option<Measurement>,
}

#[derive(Debug)]
struct Measurement {
    since_ms: i64,
    /// When the locks expire. A client may never acknowledge the records, for example after a leader change.
    until_ms: i64,
    records: i64,
    is_renewed: bool,
    /// The last acquired offset of each partition, until it is acknowledged.
    awaited: Vec<(TopicIdPartition, i64)>,
}

impl Pace {
    /// Returns the pace of a new member, which is likely to be as slow as the `others` of its group.
    pub fn joining<'a>(others: impl Iterator<Item = &'a Self>) -> Self {
        Self {
            slow_until_ms: others.filter_map(|pace| pace.slow_until_ms).max(),
            ..Self::default()
        }
    }

    /// Records that a lock of this member (`is_own`) or of another member of its group has expired.
    pub fn lock_expired(&mut self, now_ms: i64, config: &SharePartitionConfig, is_own: bool) {
        self.is_late |= is_own;
        self.note_slow(now_ms, config);
    }

    fn note_slow(&mut self, now_ms: i64, config: &SharePartitionConfig) {
        self.slow_until_ms = Some(now_ms + config.lock_ms * LOCK_FACTOR_MAX);
    }

    /// Returns the allowance of a fetch for `requested` records, in a cluster of this many `brokers`.
    ///
    /// A client fetches from all its leaders at once, and each grants at least one record without knowing of the others.
    /// The locks are therefore extended if the member is limited, or could not process a fetch from every broker in time.
    pub fn allowance(
        &mut self,
        now_ms: i64,
        config: &SharePartitionConfig,
        requested: i64,
        brokers: usize,
    ) -> Allowance {
        if let Some(expired) = self.measuring.take_if(|it| it.until_ms <= now_ms) {
            self.finish(&expired, expired.until_ms);
        }
        let brokers = i64::try_from(brokers).unwrap_or(i64::MAX).min(LOCK_FACTOR_MAX);
        let is_paced = match config.pacing {
            Pacing::Never => false,
            Pacing::AfterExpiry => self.switch(now_ms, config, requested, brokers),
            Pacing::Always => true,
        };
        if !is_paced {
            return Allowance::UNLIMITED;
        }
        let records = self.records(now_ms, config);
        if !config.may_extend_locks || self.renews {
            return Allowance { records, extra_lock_ms: 0 };
        }
        let needed_ms = match self.duration_ms(requested * LOCK_MARGIN * brokers) {
            Some(needed_ms) if records >= requested => needed_ms,
            // A few records are a poor sample of the durations.
            _ => i64::MAX,
        };
        let lock_ms = needed_ms.clamp(config.lock_ms, config.lock_ms * LOCK_FACTOR_MAX);
        Allowance { records, extra_lock_ms: lock_ms - config.lock_ms }
    }

    /// Returns the time that the member needs for this many records, or `None` before a measurement.
    fn duration_ms(&self, records: i64) -> Option<i64> {
        self.single_ms.map(|_| (self.record_ms * records as f64) as i64)
    }

    /// Turns the limit on or off under [`Pacing::AfterExpiry`], and returns whether it is on.
    fn switch(
        &mut self,
        now_ms: i64,
        config: &SharePartitionConfig,
        requested: i64,
        brokers: i64,
    ) -> bool {
        let is_late = std::mem::take(&mut self.is_late);
        let fits = |records| self.duration_ms(records).map(|ms| ms <= config.lock_ms);
        let keeps_up = !is_late && (self.renews || fits(requested) == Some(true));
        // The limit ends only with a margin, so that it does not alternate with expired locks.
        if is_late || self.is_on && fits(requested * LOCK_MARGIN * brokers) == Some(false) {
            self.note_slow(now_ms, config);
        }
        let slow_until_ms = self.slow_until_ms;
        if slow_until_ms.is_none_or(|until_ms| until_ms <= now_ms) {
            self.is_on = false;
        } else if !self.is_on && !keeps_up {
            // The measurements so far lack a single record, and an expired one understates the duration.
            *self = Self { is_on: true, slow_until_ms, ..Self::default() };
        }
        self.is_on
    }

    fn records(&self, now_ms: i64, config: &SharePartitionConfig) -> i64 {
        let is_measured_next = self.measuring.is_none();
        let Some(single_ms) = self.single_ms else { return 1 };
        if is_measured_next && now_ms >= self.restart_at_ms && self.restart_after == 0 {
            return 1;
        }
        let mut target_ms = (single_ms * TARGET_FACTOR).max(TARGET_MS_MIN);
        if !self.renews {
            target_ms = target_ms.min(single_ms + (config.lock_ms - single_ms) / LOCK_PARTS);
        }
        // Without an extended lock, a failed trial would repeat records.
        let is_harmless =
            config.may_extend_locks || 5 * single_ms < 2 * config.lock_ms && !config.is_key_ordered;
        let may_try = is_measured_next && is_harmless && single_ms < config.lock_ms;
        // The limit grows with the evidence, because the first records may be the fast ones of a mix.
        let records = (target_ms as f64 / self.record_ms).min(2.0 * self.recent_records) as i64;
        records.max(if may_try { self.trial_records } else { 0 }).max(1)
    }

    /// Returns the time in which the member finishes a limited fetch from each broker, or `None` before a measurement.
    pub fn drain_ms(&self) -> Option<i64> {
        Some((self.single_ms? * TARGET_FACTOR).max(TARGET_MS_MIN) * LOCK_FACTOR_MAX)
    }

    /// Records that a fetch has acquired `records` records with locks of `lock_ms`, up to these offsets.
    pub fn acquired(
        &mut self,
        now_ms: i64,
        lock_ms: i64,
        records: i64,
        last_offsets: impl Iterator<Item = (TopicIdPartition, i64)>,
    ) {
        self.measuring.get_or_insert_with(|| Measurement {
            since_ms: now_ms,
            until_ms: now_ms + lock_ms,
            records,
            is_renewed: false,
            awaited: last_offsets.take(MEASURED_PARTITIONS_MAX).collect(),
        });
    }

    /// Records the acknowledgements for a partition. Those that fail also show how long the member has needed.
    pub fn acknowledged(&mut self, now_ms: i64, partition: TopicIdPartition, acks: &[Ack]) {
        let Some(measuring) = &mut self.measuring else { return };
        measuring.awaited.retain(|(awaited, offset)| {
            let finishes =
                |ack: &Ack| ack.kind != AckType::Renew && (ack.first..=ack.last).contains(offset);
            *awaited != partition || !acks.iter().any(finishes)
        });
        if let Some(finished) = self.measuring.take_if(|it| it.awaited.is_empty()) {
            self.finish(&finished, now_ms);
        }
    }

    /// Records that the member has renewed locks until `until_ms`.
    pub fn renewed(&mut self, until_ms: i64) {
        if let Some(measuring) = &mut self.measuring {
            measuring.is_renewed = true;
            measuring.until_ms = measuring.until_ms.max(until_ms);
        }
    }

    fn finish(&mut self, measurement: &Measurement, now_ms: i64) {
        let Measurement { since_ms, records, is_renewed, .. } = *measurement;
        self.renews = is_renewed;
        self.restart_after = self.restart_after.saturating_sub(1);
        let took_ms = (now_ms - since_ms).max(1);
        self.recent_ms = self.recent_ms * DECAY + took_ms as f64;
        self.recent_records = self.recent_records * DECAY + records as f64;
        self.record_ms =
            (took_ms as f64 / records as f64).max(self.recent_ms / self.recent_records);
        match self.single_ms.filter(|_| records > 1) {
            None => {
                // A first or much longer duration is measured again, because it may include a start or a pause.
                let is_confirmed = self.single_ms.is_some_and(|before_ms| took_ms <= 2 * before_ms);
                let valid_ms = (took_ms * RESTART_FACTOR).max(RESTART_MS_MIN);
                self.single_ms = Some(took_ms);
                self.restart_at_ms = now_ms + if is_confirmed { valid_ms } else { 0 };
                self.restart_after = if is_confirmed { RESTART_ACQUISITIONS_MIN } else { 0 };
                self.trial_records = if now_ms >= self.next_trial_ms { 2 } else { 0 };
            }
            Some(single_ms) if took_ms <= single_ms + single_ms / 4 => {
                self.single_ms = Some(single_ms.min(took_ms));
                self.trial_records = 2 * records;
            }
            Some(single_ms) => {
                self.trial_records = 0;
                self.next_trial_ms = now_ms + 2 * single_ms * TARGET_FACTOR;
            }
        }
    }
}

#[cfg(test)]
mod tests;
