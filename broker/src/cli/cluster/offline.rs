//! Tracks offline brokers that a command is waiting for. Such a broker may be restarting, but the command must not wait
//! forever for a dead one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::text::ids;
use crate::cli::output::print_stderr;

/// The time at which each broker was first seen offline.
#[derive(Debug, Default)]
pub(super) struct OfflineTracker(BTreeMap<i32, Instant>);

impl OfflineTracker {
    /// Records the offline brokers, reports new ones, and returns those that have been offline for at least `timeout`.
    pub(super) fn update(
        &mut self,
        offline: &BTreeSet<i32>,
        timeout: Duration,
        now: Instant,
    ) -> Vec<i32> {
        let is_new = offline.iter().any(|id| !self.0.contains_key(id));
        self.0.retain(|id, _| offline.contains(id));
        offline.iter().for_each(|id| {
            self.0.entry(*id).or_insert(now);
        });
        let timed_out = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= timeout);
        let timed_out: Vec<i32> = timed_out.map(|(id, _)| *id).collect();
        if is_new && timed_out.is_empty() {
            print_stderr(&format!(
                "broker {} is offline; waiting up to {} s for it to return",
                ids(offline),
                timeout.as_secs_f32()
            ));
        }
        timed_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_restarts_after_broker_returns() {
        let start = Instant::now();
        let timeout = Duration::from_secs(30);
        let mut tracker = OfflineTracker::default();
        let mut update = |offline: &[i32], seconds| {
            let offline = offline.iter().copied().collect();
            tracker.update(&offline, timeout, start + Duration::from_secs(seconds))
        };
        assert!(update(&[2, 3], 0).is_empty() && update(&[2], 20).is_empty());
        assert!(update(&[2, 3], 29).is_empty());
        assert_eq!(update(&[2, 3], 30), [2]);
        assert_eq!(update(&[2, 3], 59), [2, 3]);
        assert!(update(&[], 60).is_empty());
    }
}
