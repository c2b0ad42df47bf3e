//! Determines whether the brokers have read the source after a command began, without comparing the clocks of two machines.

use std::time::Duration;

use broker_client::json_api::mirror::SyncStatus;
use tokio::time::Instant;

/// The statuses that a command has received.
#[derive(Debug)]
pub(super) struct Observed {
    began: Instant,
    /// When the previous status arrived, which was before the next one is created.
    previous: Instant,
    /// The start of the latest sync of the offsets, and the number of distinct ones.
    synced_at_ms: Option<i64>,
    syncs: u8,
}

/// The parts of a status that were read after the command began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fresh {
    pub(super) topics: bool,
    pub(super) writes: bool,
    pub(super) offsets: bool,
}

impl Observed {
    pub(super) fn since(began: Instant) -> Self {
        Self { began, previous: began, synced_at_ms: None, syncs: 0 }
    }

    /// Records the status that has arrived at `now`.
    pub(super) fn next(&mut self, sync: Option<&SyncStatus>, now: Instant) -> Fresh {
        let elapsed = std::mem::replace(&mut self.previous, now) - self.began;
        let Some(sync) = sync else { return Fresh::default() };
        let is_new =
            |age_ms: Option<u64>| age_ms.is_some_and(|ms| Duration::from_millis(ms) < elapsed);
        let synced_at_ms = sync.offsets.synced_at_ms;
        if synced_at_ms.is_some() && synced_at_ms != self.synced_at_ms {
            self.synced_at_ms = synced_at_ms;
            self.syncs = self.syncs.saturating_add(1);
        }
        Fresh {
            topics: is_new(sync.topics_age_ms),
            writes: is_new(sync.writes.age_ms),
            // When the command began, the first sync may have completed and the second may have been running.
            offsets: synced_at_ms.is_some() && self.syncs >= 3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignores_syncs_that_may_have_begun_before_the_command() {
        let now = Instant::now();
        let mut observed = Observed::since(now);
        let results = [Some(1), Some(1), None, Some(2), Some(2), Some(3)].map(|ms| {
            let mut sync = SyncStatus::default();
            sync.offsets.synced_at_ms = ms;
            observed.next(Some(&sync), now).offsets
        });
        assert_eq!(results, [false, false, false, false, false, true]);
    }

    #[test]
    fn a_slow_response_does_not_make_an_old_reading_new() {
        let began = Instant::now();
        let mut observed = Observed::since(began);
        let sync = SyncStatus { topics_age_ms: Some(1000), ..Default::default() };
        let results = [5, 6]
            .map(|seconds| observed.next(Some(&sync), began + Duration::from_secs(seconds)).topics);
        assert_eq!(results, [false, true]);
    }
}
