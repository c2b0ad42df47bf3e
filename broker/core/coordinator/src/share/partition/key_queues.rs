//! The unfinished records of a share partition in key order, as one queue per key.
//!
//! Invariant: the first record of each queue and every record without a key is either ready or held. No other is.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The hash of a record's key. Keys with the same hash share a queue, which keeps the order of both.
pub type KeyHash = u64;

/// Estimates for one record and for one queue, in B-trees whose nodes are half full.
const RECORD_BYTES: usize = 96;
const QUEUE_BYTES: usize = 128;

#[derive(Debug, Default)]
pub(super) struct KeyQueues {
    keys: BTreeMap<i64, Option<KeyHash>>,
    queues: BTreeMap<KeyHash, VecDeque<i64>>,
    /// The records that wait only for a member.
    ready: BTreeSet<i64>,
    /// The records that have been acquired, and are neither finished nor available again.
    held: BTreeSet<i64>,
}

impl KeyQueues {
    /// Returns the number of records.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the estimated memory.
    pub(super) fn bytes(&self) -> usize {
        self.keys.len() * RECORD_BYTES + self.queues.len() * QUEUE_BYTES
    }

    pub(super) fn ready(&self) -> &BTreeSet<i64> {
        &self.ready
    }

    pub(super) fn held(&self) -> &BTreeSet<i64> {
        &self.held
    }

    /// Returns the number of records in the queue of the record at `offset`, which is 1 if it has no key.
    pub(super) fn queue_len(&self, offset: i64) -> usize {
        let key = self.keys.get(&offset).copied().flatten();
        key.and_then(|key| self.queues.get(&key)).map_or(1, VecDeque::len)
    }

    /// Adds a record. Offsets must increase.
    pub(super) fn push(&mut self, offset: i64, key: Option<KeyHash>) {
        self.keys.insert(offset, key);
        let queue = key.map(|key| self.queues.entry(key).or_default());
        if queue.as_ref().is_none_or(|queue| queue.is_empty()) {
            self.ready.insert(offset);
        }
        if let Some(queue) = queue {
            queue.push_back(offset);
        }
    }

    /// Marks a record as held. Returns `false` if it was not ready.
    pub(super) fn hold(&mut self, offset: i64) -> bool {
        self.ready.remove(&offset) && self.held.insert(offset)
    }

    /// Makes the held records in `first..=last` ready again if they are available. They keep blocking their keys.
    pub(super) fn offer(&mut self, first: i64, last: i64, is_available: impl Fn(i64) -> bool) {
        let held = self.held.range(first..=last).copied();
        for offset in held.filter(|offset| is_available(*offset)).collect::<Vec<_>>() {
            self.held.remove(&offset);
            self.ready.insert(offset);
        }
    }

    /// Removes the records in `first..=last`, and makes the next record of each of their keys ready.
    pub(super) fn finish(&mut self, first: i64, last: i64) {
        while let Some((&offset, &key)) = self.keys.range(first..=last).next() {
            self.keys.remove(&offset);
            let was_first = self.ready.remove(&offset) || self.held.remove(&offset);
            let Some(key) = key else { continue };
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            if let Ok(index) = queue.binary_search(&offset) {
                queue.remove(index);
            }
            if queue.capacity() > 4 * queue.len() {
                queue.shrink_to(2 * queue.len());
            }
            match queue.front() {
                Some(next) if was_first => _ = self.ready.insert(*next),
                Some(_) => {}
                None => _ = self.queues.remove(&key),
            }
        }
    }
}
