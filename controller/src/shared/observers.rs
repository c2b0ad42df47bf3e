//! The observers that have recently fetched metadata from this node.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::image::voters::Voter;
use crate::status::VoterStatus;

/// An observer that has not fetched for this long is dropped, as in Kafka.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// The maximum number of tracked observers. Real clusters have fewer brokers.
const OBSERVERS_MAX: usize = 4096;

/// The observers that have fetched from this node.
#[derive(Debug, Default)]
pub(crate) struct Observers {
    by_node: BTreeMap<Voter, Observed>,
}

impl Observers {
    pub(crate) fn heard(&mut self, from: Voter, last_index: u64, now: Instant) {
        self.by_node.retain(|other, seen| {
            let is_former_self = other.node_id == from.node_id && *other != from;
            !is_former_self && now - seen.asked_at < SILENCE_MAX
        });
        if self.by_node.len() < OBSERVERS_MAX || self.by_node.contains_key(&from) {
            self.by_node.insert(from, Observed { last_index, asked_at: now });
        }
    }

    pub(crate) fn status(&self, now: Instant) -> impl Iterator<Item = VoterStatus> {
        let recent = self.by_node.iter().filter(move |(_, seen)| now - seen.asked_at < SILENCE_MAX);
        recent.map(move |(from, seen)| VoterStatus {
            node_id: from.node_id,
            directory_id: from.directory_id,
            log_end_offset: i64::try_from(seen.last_index.saturating_add(1)).ok(),
            silent_ms: i64::try_from((now - seen.asked_at).as_millis()).ok(),
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct Observed {
    last_index: u64,
    asked_at: Instant,
}

#[cfg(test)]
mod tests {
    use protocol_codec::Uuid;

    use super::*;

    #[test]
    fn who_lags_or_is_ahead_follows_the_same_log() {
        let at = |index, term| LogPosition { index, term };
        let committed = at(20, 5);
        for same in [at(0, 0), at(7, 2), at(20, 5), at(21, 5), at(21, 6)] {
            assert!(!has_parted(same, committed), "{same:?}");
        }
        assert!(has_parted(at(21, 4), committed) && has_parted(at(20, 4), committed));
        let next = committed.next_history();
        assert!(has_parted(committed, next) && !has_parted(at(0, 0), next));
    }

    #[test]
    fn an_observer_is_named_once_and_as_long_as_it_asks() {
        let mut observers = Observers::default();
        let start = Instant::now();
        let from =
            |node_id, directory| Voter { node_id, directory_id: Uuid::from_bytes([directory; 16]) };
        observers.heard(from(4, 1), 7, start);
        observers.heard(from(5, 2), 8, start);
        let later = start + SILENCE_MAX / 2;
        // Node 4 has lost its disk.
        observers.heard(from(4, 3), 9, later);
        let named = |observers: &Observers, now| {
            let said = |one: VoterStatus| (one.node_id, one.log_end_offset);
            observers.status(now).map(said).collect::<Vec<_>>()
        };
        assert_eq!(named(&observers, later), [(4, Some(10)), (5, Some(9))]);
        assert_eq!(named(&observers, start + SILENCE_MAX), [(4, Some(10))]);
        // A real node never sends an index of -1.
        observers.heard(from(4, 3), u64::MAX, later);
        assert_eq!(named(&observers, start + SILENCE_MAX), [(4, None)]);
    }
}
