//! The observers that have recently fetched metadata from this node.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::image::voters::Voter;
use crate::status::VoterStatus;

/// An observer that has not fetched for this long is dropped, as in Kafka.
pub(crate) const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum number of tracked observers. Real clusters have fewer brokers.
const OBSERVERS_MAX: usize = 4096;

/// The observers that have fetched from this node.
#[derive(Debug, Default)]
pub(crate) struct Observers {
    by_node: BTreeMap<Voter, ObserverState>,
}

impl Observers {
    pub(crate) fn record_fetch(&mut self, from: Voter, last_index: u64, now: Instant) {
        self.by_node.retain(|other, seen| {
            let is_replaced = other.node_id == from.node_id && *other != from;
            !is_replaced && now - seen.fetched_at < OBSERVER_TIMEOUT
        });
        if self.by_node.len() < OBSERVERS_MAX || self.by_node.contains_key(&from) {
            self.by_node.insert(from, ObserverState { last_index, fetched_at: now });
        }
    }

    pub(crate) fn status(&self, now: Instant) -> impl Iterator<Item = VoterStatus> {
        let recent =
            self.by_node.iter().filter(move |(_, seen)| now - seen.fetched_at < OBSERVER_TIMEOUT);
        recent.map(move |(from, seen)| VoterStatus {
            node_id: from.node_id,
            directory_id: from.directory_id,
            log_end_offset: i64::try_from(seen.last_index.saturating_add(1)).ok(),
            ms_since_contact: i64::try_from((now - seen.fetched_at).as_millis()).ok(),
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct ObserverState {
    last_index: u64,
    fetched_at: Instant,
}

#[cfg(test)]
mod tests {
    use protocol_codec::{BrokerId, Uuid};

    use super::*;

    #[test]
    fn observer_is_listed_once_until_it_times_out() {
        let mut observers = Observers::default();
        let start = Instant::now();
        let from = |node_id, directory| Voter {
            node_id: BrokerId(node_id),
            directory_id: Uuid::from_bytes([directory; 16]),
        };
        observers.record_fetch(from(4, 1), 7, start);
        observers.record_fetch(from(5, 2), 8, start);
        let later = start + OBSERVER_TIMEOUT / 2;
        // Node 4 has lost its disk.
        observers.record_fetch(from(4, 3), 9, later);
        let listed = |observers: &Observers, now| {
            let summary = |status: VoterStatus| (status.node_id.0, status.log_end_offset);
            observers.status(now).map(summary).collect::<Vec<_>>()
        };
        assert_eq!(listed(&observers, later), [(4, Some(10)), (5, Some(9))]);
        assert_eq!(listed(&observers, start + OBSERVER_TIMEOUT), [(4, Some(10))]);
        // A real node never sends an index of -1.
        observers.record_fetch(from(4, 3), u64::MAX, later);
        assert_eq!(listed(&observers, start + OBSERVER_TIMEOUT), [(4, None)]);
    }
}
