//! The send schedule, and the latencies of every record.

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use ::tests::load::measure::quantile;

/// The latency of an event that has not happened.
const PENDING: u32 = u32::MAX;

/// A step in the life of a record.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// The record was passed to its producer. This latency shows how long a thread waits for a core.
    Sent,
    /// The producer received the acknowledgement. This is the publish latency.
    Acknowledged,
    /// A member of the consumer group received the record. This is the end-to-end latency.
    Consumed,
}

/// The latency of each [`Event`] of one record, in microseconds.
type Record = [AtomicU32; 3];

/// The time from the scheduled send of each record to each [`Event`]. Records are numbered from 0.
#[derive(Debug)]
pub(super) struct Latencies {
    rate: u32,
    start: OnceLock<Instant>,
    micros: Vec<Record>,
}

impl Latencies {
    pub(super) fn new(rate: u32, duration: Duration) -> Self {
        let pending = |_| [PENDING; 3].map(AtomicU32::new);
        let micros = (0..records_before(duration, rate)).map(pending).collect();
        Self { rate, start: OnceLock::new(), micros }
    }

    pub(super) fn records(&self) -> usize {
        self.micros.len()
    }

    /// Returns the send time of the first record, which is the time of the first call.
    pub(super) fn start(&self) -> Instant {
        *self.start.get_or_init(Instant::now)
    }

    pub(super) fn send_time(&self, number: usize) -> Instant {
        self.start() + Duration::from_secs(number as u64) / self.rate
    }

    /// Records that `event` happens now. Repeated events and numbers outside the schedule are ignored.
    pub(super) fn record(&self, number: usize, event: Event) {
        if let Some(micros) = self.micros.get(number) {
            let latency = self.send_time(number).elapsed().as_micros();
            let latency = u32::try_from(latency).unwrap_or(PENDING - 1);
            micros[event as usize].fetch_min(latency, Ordering::Relaxed);
        }
    }

    /// Returns the number of records that have reached the event `reached`, but not the event `missing`.
    pub(super) fn count_between(&self, reached: Event, missing: Event) -> usize {
        let is_between = |record: &&Record| {
            latency(record, reached) != PENDING && latency(record, missing) == PENDING
        };
        self.micros.iter().filter(is_between).count()
    }

    /// Returns a percentile in milliseconds of the sent records that were scheduled within `times`, or NaN if there
    /// are none. A record without the event counts as the slowest.
    pub(super) fn percentile_ms<'a>(
        &self,
        event: Event,
        percent: f64,
        times: impl IntoIterator<Item = &'a Range<Duration>>,
    ) -> f64 {
        let number = |time| records_before(time, self.rate);
        let records =
            times.into_iter().flat_map(|time| &self.micros[number(time.start)..number(time.end)]);
        let sent = records.filter(|record| latency(record, Event::Sent) != PENDING);
        let millis: Vec<f64> = sent.map(|record| f64::from(latency(record, event)) / 1e3).collect();
        if millis.is_empty() { f64::NAN } else { quantile(&millis, percent / 100.0) }
    }
}

fn latency(record: &Record, event: Event) -> u32 {
    record[event as usize].load(Ordering::Relaxed)
}

fn records_before(time: Duration, rate: u32) -> usize {
    (time * rate).as_secs() as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_cover_the_records_of_their_time_ranges() {
        let seconds = Duration::from_secs;
        let latencies = Latencies::new(100, seconds(3));
        for (millis, micros) in (0..).zip(&latencies.micros) {
            micros[Event::Sent as usize].store(0, Ordering::Relaxed);
            micros[Event::Consumed as usize].store(millis * 1000, Ordering::Relaxed);
        }
        let first = seconds(0)..seconds(1);
        let last = seconds(2)..seconds(3);
        assert_eq!(latencies.percentile_ms(Event::Consumed, 99.0, [&last]), 299.0);
        assert_eq!(latencies.percentile_ms(Event::Consumed, 50.0, [&first, &last]), 200.0);
    }

    #[test]
    fn acknowledged_record_is_missing_until_it_is_consumed() {
        let latencies = Latencies::new(10, Duration::from_secs(1));
        latencies.record(3, Event::Acknowledged);
        latencies.record(4, Event::Consumed);
        assert_eq!(latencies.count_between(Event::Acknowledged, Event::Consumed), 1);
        latencies.record(3, Event::Consumed);
        assert_eq!(latencies.count_between(Event::Acknowledged, Event::Consumed), 0);
    }
}
