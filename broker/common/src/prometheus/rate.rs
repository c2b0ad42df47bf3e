//! A counter with a rate. Only the scrape reads the clock, so counting is cheap.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// As in Kafka, a rate covers the last one or two windows. If the last scrape is older, it covers the time since then.
const WINDOW: Duration = Duration::from_secs(30);

/// An event counter that also reports its recent rate.
#[derive(Debug)]
pub struct RateCounter {
    count: AtomicU64,
    marks: Mutex<Marks>,
}

/// Earlier counts with their times.
#[derive(Clone, Copy, Debug)]
struct Marks {
    /// The start of the current rate interval.
    older: (Instant, u64),
    /// The start of the next rate interval.
    newer: (Instant, u64),
}

impl RateCounter {
    /// Creates a counter at zero whose first window starts at `now`.
    pub fn new(now: Instant) -> Self {
        let start = (now, 0);
        let marks = Mutex::new(Marks { older: start, newer: start });
        Self { count: AtomicU64::new(0), marks }
    }

    /// Counts one event.
    pub fn add_one(&self) {
        self.add(1);
    }

    /// Counts `times` events.
    pub fn add(&self, times: u64) {
        self.count.fetch_add(times, Relaxed);
    }

    /// Raises the count to `total`, for events that another component counts.
    pub fn advance_to(&self, total: u64) {
        self.count.fetch_max(total, Relaxed);
    }

    /// Returns the number of events since the counter was created.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// Returns the recent rate in events per second. Starts a new window if the current one has ended.
    pub fn per_second(&self, now: Instant) -> f64 {
        let count = self.count();
        let mut marks = self.marks.lock();
        if now.saturating_duration_since(marks.newer.0) >= WINDOW {
            marks.older = std::mem::replace(&mut marks.newer, (now, count));
        }
        let (since, before) = marks.older;
        // A new counter is treated as if it had been idle for a whole window.
        let elapsed = now.saturating_duration_since(since).max(WINDOW);
        count.saturating_sub(before) as f64 / elapsed.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_only_recent_events() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let counter = RateCounter::new(start);
        let add = |times: u64| (0..times).for_each(|_| counter.add_one());
        add(60);
        assert_eq!([1, 15, 30].map(|second| counter.per_second(at(second))), [2.0; 3]);
        add(30);
        assert_eq!(counter.per_second(at(45)), 2.0, "90 in 45 s");
        assert_eq!(counter.per_second(at(60)), 1.0, "30 in the last 30 s");
        assert_eq!([90, 120].map(|second| counter.per_second(at(second))), [0.0; 2]);
        // There was no scrape for an hour.
        add(36);
        assert_eq!(counter.per_second(at(120 + 3600)), 0.01);
        assert_eq!(counter.count(), 126);
    }
}
