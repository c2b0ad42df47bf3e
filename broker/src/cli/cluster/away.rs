//! Tracks offline brokers that a command is waiting for. Such a broker may be restarting, but the command must not wait
//! forever for a dead one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::text::ids;
use crate::cli::output::complain;

/// The time at which each broker was first seen offline.
#[derive(Debug, Default)]
pub(super) struct Away(BTreeMap<i32, Instant>);

impl Away {
    /// Records the offline brokers, reports new ones, and returns those that have been offline for at least `timeout`.
    pub(super) fn look(
        &mut self,
        missed: &BTreeSet<i32>,
        patience: Duration,
        now: Instant,
    ) -> Vec<i32> {
        let is_new = missed.iter().any(|id| !self.0.contains_key(id));
        self.0.retain(|id, _| missed.contains(id));
        missed.iter().for_each(|id| {
            self.0.entry(*id).or_insert(now);
        });
        let gone = self.0.iter().filter(|(_, since)| now.duration_since(**since) >= patience);
        let gone: Vec<i32> = gone.map(|(id, _)| *id).collect();
        if is_new && gone.is_empty() {
            complain(&format!(
                "broker {} is offline; waiting up to {} s for it to return",
                ids(missed),
                patience.as_secs_f32()
            ));
        }
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_has_been_back_is_waited_for_as_long_again() {
        let (start, patience) = (Instant::now(), Duration::from_secs(30));
        let mut away = Away::default();
        let mut look = |missed: &[i32], seconds| {
            let missed = missed.iter().copied().collect();
            away.look(&missed, patience, start + Duration::from_secs(seconds))
        };
        assert!(look(&[2, 3], 0).is_empty() && look(&[2], 20).is_empty());
        assert!(look(&[2, 3], 29).is_empty());
        assert_eq!(look(&[2, 3], 30), [2]);
        assert_eq!(look(&[2, 3], 59), [2, 3]);
        assert!(look(&[], 60).is_empty());
    }
}
