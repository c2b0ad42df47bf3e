//! A passive timer queue for state machines.
//!
//! The runtime reads the earliest deadline and calls the state machine at that time, which pops the expired timers.
//! Invariant: `by_key` and `queue` hold the same timers, one per key.

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;

/// Timers by key. Setting a key again replaces its deadline.
#[derive(Debug)]
pub struct Timers<K> {
    by_key: HashMap<K, i64>,
    queue: BTreeSet<(i64, K)>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { by_key: HashMap::new(), queue: BTreeSet::new() }
    }
}

impl<K: Clone + Ord + Hash> Timers<K> {
    /// Sets a timer for the monotonic time `at_ms`.
    pub fn set(&mut self, key: K, at_ms: i64) {
        if let Some(old_ms) = self.by_key.insert(key.clone(), at_ms) {
            self.queue.remove(&(old_ms, key.clone()));
        }
        self.queue.insert((at_ms, key));
        debug_assert_eq!(self.by_key.len(), self.queue.len());
    }

    /// Cancels a timer, if it is set.
    pub fn cancel(&mut self, key: &K) {
        if let Some(at_ms) = self.by_key.remove(key) {
            self.queue.remove(&(at_ms, key.clone()));
        }
    }

    /// Returns whether a timer is set for `key`.
    pub fn is_set(&self, key: &K) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns the earliest deadline.
    pub fn next_deadline(&self) -> Option<i64> {
        self.queue.first().map(|(at_ms, _)| *at_ms)
    }

    /// Takes the earliest timer that is due at `now_ms`.
    pub fn pop_due(&mut self, now_ms: i64) -> Option<K> {
        if self.next_deadline()? > now_ms {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_in_order_and_once() {
        let mut timers = Timers::default();
        timers.set("join", 30);
        timers.set("sync", 20);
        timers.set("clean up", 40);
        timers.set("join", 10);
        timers.cancel(&"clean up");
        assert_eq!(timers.next_deadline(), Some(10));
        assert_eq!(timers.pop_due(9), None);
        assert_eq!(timers.pop_due(25), Some("join"));
        assert_eq!(timers.pop_due(25), Some("sync"));
        assert_eq!(timers.pop_due(i64::MAX), None);
        assert_eq!(timers.next_deadline(), None);
    }
}
