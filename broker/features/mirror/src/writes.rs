//! Derives the producers of a source topic and their pauses from successive reads. It reads no clock.
//!
//! The growth of the end offsets reveals every write, and the producer state attributes it. A write is dated when it is
//! observed, because producers choose the timestamps of their records. Only earlier writes are dated by their timestamps.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use broker_client::json_api::mirror::snapshot::{End, Producer, SourceTopic, Writes};
use controller::features::mirror::image::{FenceState, MirrorState, MirrorTopic};
use node_common::sort::OrderBy as _;

/// A producer counts as stopped after this many times its longest pause.
pub(crate) const PAUSE_FACTOR: i64 = 2;

/// The writes to a topic with more producers are not attributed to them.
const TRACKED_MAX: usize = 10_000;

/// A snapshot has this many producers of a topic, if they have written within `LISTED_AGE_MAX_MS`.
const LISTED_MAX: usize = 20;

/// It includes a nightly job.
const LISTED_AGE_MAX_MS: i64 = 25 * 3_600_000;

/// The producer IDs of returns and repairs are at least this high ([`MirrorTopic::return_producer_id`]).
const RESERVED_IDS_START: i64 = 1 << 62;

/// The usual time between two reads.
const READ_INTERVAL_MS: i64 = 1_000;

/// At most this much of the time between two successful reads counts. Producers cannot write during an outage either.
const READ_GAP_MAX_MS: i64 = 5_000;

/// A longer time between two reads exceeds the default `request.timeout.ms`, so producers must reconnect afterwards.
const LONG_OUTAGE_MS: i64 = 30_000;

/// A pause is remembered for this many times its duration.
const MEMORY_FACTOR: i64 = 10;

/// The state of a producer in all partitions of a topic.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    /// A number that grows with each write. It shrinks when a partition expires the producer.
    pub(crate) position: i64,
    /// The timestamp of the last record, converted to the monotonic clock.
    pub(crate) dated_ms: i64,
    pub(crate) has_open_transaction: bool,
}

/// The times of the writes of one producer or topic.
#[derive(Clone, Copy, Debug, Default)]
struct Series {
    /// The time of the last observed write.
    last_ms: Option<i64>,
    pause_ms: i64,
    pause_ended_ms: i64,
}

impl Series {
    /// Records a write that was not there at `absent_ms`. The time after that may be an outage, so it is no pause.
    fn record(&mut self, absent_ms: i64, seen_ms: i64) {
        let Some(last_ms) = self.last_ms.replace(seen_ms) else { return };
        let pause_ms = (absent_ms - last_ms).max(0) + READ_INTERVAL_MS;
        if pause_ms >= self.pause_ms
            || seen_ms - self.pause_ended_ms > self.pause_ms * MEMORY_FACTOR
        {
            self.pause_ms = pause_ms;
            self.pause_ended_ms = seen_ms;
        }
    }

    fn until(self, now_ms: i64) -> Option<Writes> {
        Some(Writes { idle_ms: (now_ms - self.last_ms?).max(0), pause_ms: self.pause_ms })
    }
}

#[derive(Debug, Default)]
struct Tracked {
    sample: Sample,
    series: Series,
    /// The pause before the first observed write, according to the timestamp of the previous record. A producer can
    /// choose any timestamp, so it counts only until a pause has been observed.
    dated_pause_ms: i64,
    /// `None` until it has been looked up.
    name: Option<String>,
}

/// The observed writes to one topic.
#[derive(Debug, Default)]
pub(crate) struct History {
    error: Option<String>,
    ends: Vec<End>,
    /// The total duration of the outages. It is subtracted from the monotonic clock for all other times.
    outages_ms: i64,
    /// The end of the last outage of more than [`LONG_OUTAGE_MS`].
    recovered_at_ms: Option<i64>,
    /// When the last successful request was sent.
    read_ms: i64,
    unfenced_since_ms: i64,
    state: Option<(u64, i64)>,
    all: Series,
    unidentified: Series,
    /// By producer ID. `None` if there is no earlier state with which the producers can be compared.
    producers: Option<BTreeMap<i64, Tracked>>,
    /// The last time for which `producers` explains the end offsets.
    attributed_ms: Option<i64>,
    /// Whether the last read of the producers has found a write, which the end offsets may not have included yet.
    has_early_write: bool,
}

impl History {
    /// Records the result of a request for the end offsets. A write during an outage is dated at its end.
    pub(crate) fn observe_ends(
        &mut self,
        topic: &MirrorTopic,
        ends: Result<Vec<End>, String>,
        sent_ms: i64,
        received_ms: i64,
    ) {
        let has_failed = std::mem::replace(&mut self.error, ends.as_ref().err().cloned()).is_some();
        let Ok(ends) = ends else { return };
        if !self.ends.is_empty() {
            let gap_ms = sent_ms - self.outages_ms - self.read_ms;
            self.outages_ms += (gap_ms - READ_GAP_MAX_MS).max(0);
            // Without an error, the reads of other topics may have caused the gap.
            if has_failed && gap_ms > LONG_OUTAGE_MS {
                self.recovered_at_ms = Some(received_ms - self.outages_ms);
            }
        }
        let sent_ms = sent_ms - self.outages_ms;
        let received_ms = received_ms - self.outages_ms;
        let is_fenced =
            topic.source_fence.as_ref().is_some_and(|it| it.state != FenceState::Lifted);
        if is_fenced || self.ends.is_empty() {
            self.unfenced_since_ms = received_ms;
        }
        if self.state.is_none_or(|(epoch, _)| epoch != topic.state_epoch) {
            self.state = Some((topic.state_epoch, received_ms));
            // The gap of a promotion that was cancelled or reversed is no pause of a producer.
            if topic.state == MirrorState::Mirroring {
                self.all = Series::default();
            }
        }
        let total = |ends: &[End]| ends.iter().fold(0_i64, |sum, end| sum.wrapping_add(end.offset));
        if !self.ends.is_empty() && total(&ends) != total(&self.ends) {
            self.all.record(self.read_ms, received_ms);
        } else if self.attributed_ms == Some(self.read_ms) {
            self.attributed_ms = Some(sent_ms);
            self.has_early_write = false;
        }
        self.ends = ends;
        self.read_ms = sent_ms;
    }

    /// Returns whether the topic has a write that no read of the producers has followed.
    pub(crate) fn needs_producers(&self) -> bool {
        self.error.is_none() && self.attributed_ms != Some(self.read_ms)
    }

    /// Attributes the last change of the end offsets to the producers that have ended a transaction or have advanced.
    pub(crate) fn observe_producers(&mut self, samples: BTreeMap<i64, Sample>) {
        let absent_ms = self.attributed_ms.replace(self.read_ms).unwrap_or(self.read_ms);
        let seen_ms = self.all.last_ms.unwrap_or(self.read_ms);
        let mut previous = self.producers.take();
        let mut producers = BTreeMap::new();
        let mut is_explained = false;
        let is_tracked = samples.len() <= TRACKED_MAX;
        for (id, sample) in samples.into_iter().filter(|_| is_tracked) {
            let known = previous.as_mut().and_then(|it| it.remove(&id));
            let has_written =
                known.as_ref().map_or(previous.is_some(), |Tracked { sample: old, .. }| {
                    sample.position > old.position
                        || (old.has_open_transaction && !sample.has_open_transaction)
                });
            let dated_ms = known
                .as_ref()
                .map_or(sample.dated_ms.saturating_sub(self.outages_ms), |it| it.sample.dated_ms);
            let is_first_write = known.as_ref().is_some_and(|it| it.series.last_ms.is_none());
            let mut producer =
                Tracked { sample: Sample { dated_ms, ..sample }, ..known.unwrap_or_default() };
            if has_written {
                producer.series.record(absent_ms, seen_ms);
                let pause_ms = seen_ms.saturating_sub(dated_ms);
                let is_plausible = is_first_write && (0..LISTED_AGE_MAX_MS).contains(&pause_ms);
                producer.dated_pause_ms = if is_plausible { pause_ms } else { 0 };
            }
            is_explained |= has_written;
            producers.insert(id, producer);
        }
        let was_explained = std::mem::replace(&mut self.has_early_write, is_explained);
        if !is_explained && !was_explained && self.all.last_ms.is_some() {
            self.unidentified.record(absent_ms, seen_ms);
        }
        self.producers = is_tracked.then_some(producers);
    }

    /// Returns the recent producers with their IDs, in the order of a snapshot.
    fn listed(&self) -> Vec<(Option<i64>, Producer)> {
        let unidentified = self.unidentified.until(self.read_ms);
        let mut listed = Vec::from_iter(
            unidentified.map(|writes| (None, Producer { writes, ..Default::default() })),
        );
        for (id, Tracked { sample, series, dated_pause_ms, name }) in
            self.producers.iter().flatten()
        {
            if *id >= RESERVED_IDS_START {
                continue;
            }
            let idle_ms = self.read_ms.saturating_sub(sample.dated_ms).max(0);
            let writes = series.until(self.read_ms).unwrap_or(Writes { idle_ms, pause_ms: 0 });
            let producer = Producer {
                name: name.clone().or_else(|| Some(format!("producer {id}"))),
                writes: Writes { pause_ms: writes.pause_ms.max(*dated_pause_ms), ..writes },
                has_open_transaction: sample.has_open_transaction,
            };
            listed.push((Some(*id), producer));
        }
        listed.retain(|(_, it)| it.has_open_transaction || it.writes.idle_ms < LISTED_AGE_MAX_MS);
        // A slow producer that will write again matters more than a fast one that has just ended.
        let is_due = |it: &Writes| it.idle_ms < PAUSE_FACTOR * it.pause_ms;
        listed.order_by_key(|(_, it)| {
            (Reverse((it.has_open_transaction, is_due(&it.writes))), it.writes.idle_ms)
        });
        listed
    }

    /// Returns the IDs of the listed producers whose transactional IDs have not been looked up.
    pub(crate) fn unnamed(&self) -> Vec<i64> {
        let is_unnamed = |id: &i64| {
            self.producers.iter().any(|it| it.get(id).is_some_and(|it| it.name.is_none()))
        };
        self.listed()
            .into_iter()
            .take(LISTED_MAX)
            .filter_map(|(id, _)| id)
            .filter(is_unnamed)
            .collect()
    }

    /// Stores the transactional IDs that were found for [`Self::unnamed`].
    pub(crate) fn name(&mut self, names: &BTreeMap<i64, String>) {
        for id in self.unnamed() {
            if let Some(producer) = self.producers.as_mut().and_then(|it| it.get_mut(&id)) {
                producer.name =
                    Some(names.get(&id).cloned().unwrap_or_else(|| format!("producer {id}")));
            }
        }
    }

    /// Returns the topic for a snapshot, without its fence.
    pub(crate) fn report(&self) -> SourceTopic {
        let (state_epoch, state_since_ms) = self.state.unwrap_or((0, self.read_ms));
        let listed = self.listed();
        SourceTopic {
            error: self.error.clone(),
            ends: self.ends.clone(),
            writes: self.all.until(self.read_ms),
            observed_ms: (self.read_ms - self.unfenced_since_ms).max(0),
            state_epoch,
            state_ms: (self.read_ms - state_since_ms).max(0),
            recovered_ms: self.recovered_at_ms.map(|at_ms| (self.read_ms - at_ms).max(0)),
            producer_count: listed.len(),
            producers: listed.into_iter().take(LISTED_MAX).map(|(_, producer)| producer).collect(),
            ..SourceTopic::default()
        }
    }
}

#[cfg(test)]
mod tests;
