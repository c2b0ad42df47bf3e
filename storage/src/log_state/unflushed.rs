//! The records that count towards `flush.messages` and `flush.ms`. This module has no I/O and no clock.

use storage_types::LogConfig;

/// The records appended since the last fsync began.
#[derive(Debug, Default)]
pub(crate) struct Unflushed {
    records: u64,
    /// Append time of the first of these records.
    since_ms: Option<i64>,
    /// The log is in the timer for `flush.ms`.
    is_scheduled: bool,
}

/// The time at which `flush.ms` requires an fsync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushDue {
    Never,
    Now,
    /// In milliseconds since the Unix epoch.
    At(i64),
}

impl Unflushed {
    #[inline]
    pub(crate) fn add(&mut self, records: u64, now_ms: i64) {
        self.records += records;
        self.since_ms.get_or_insert(now_ms);
    }

    pub(crate) fn clear(&mut self) {
        self.records = 0;
        self.since_ms = None;
    }

    /// Returns whether `flush.messages` requires a flush.
    #[inline]
    pub(crate) fn is_full(&self, config: &LogConfig) -> bool {
        self.records >= config.flush_messages.unsigned_abs()
    }

    /// Returns the deadline with which the log must be added to the timer after an append, unless it is there already.
    #[inline]
    pub(crate) fn schedule(&mut self, flush_ms: i64, now_ms: i64) -> Option<i64> {
        if flush_ms == i64::MAX || self.is_scheduled {
            return None;
        }
        self.is_scheduled = true;
        Some(now_ms.saturating_add(flush_ms))
    }

    /// Applies `flush.ms`. Unless the result is a later time, the next append schedules the log again.
    pub(crate) fn poll(&mut self, flush_ms: i64, now_ms: i64) -> FlushDue {
        let since_ms = self.since_ms.filter(|_| flush_ms < i64::MAX);
        match since_ms.map(|since_ms| since_ms..since_ms.saturating_add(flush_ms)) {
            // A clock that was set back must not delay the flush.
            Some(wait) if wait.contains(&now_ms) => FlushDue::At(wait.end),
            wait => {
                self.is_scheduled = false;
                if wait.is_some() { FlushDue::Now } else { FlushDue::Never }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_scheduled_once_until_the_flush_is_due() {
        let mut unflushed = Unflushed::default();
        unflushed.add(1, 100);
        assert_eq!([100, 101].map(|now_ms| unflushed.schedule(10, now_ms)), [Some(110), None]);
        let due = [109, 110, 99].map(|now_ms| unflushed.poll(10, now_ms));
        assert_eq!(due, [FlushDue::At(110), FlushDue::Now, FlushDue::Now]);
        unflushed.clear();
        assert_eq!(unflushed.poll(10, 110), FlushDue::Never);
        assert_eq!(unflushed.schedule(10, 120), Some(130));
    }
}
