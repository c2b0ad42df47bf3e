//! The pending records of a partition that are due soonest. It performs no I/O.
//!
//! The caller applies the committed records in offset order. When the index is full, it drops the records that are due
//! last, and the first of those becomes the *horizon*.
//!
//! Invariant: the index has exactly the pending records below [`Index::end`] that come before the horizon.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

use protocol_codec::Offset;
use storage::KeyHasher;

use crate::format::{Finished, Position, offset_key};

/// The memory of one record: 40 bytes in tree nodes that are half full, and 33 in a hash table that is a third full.
pub(crate) const ENTRY_BYTES: u64 = 180;

type KeyHash = [u64; 2];

/// Uses a [`KeyHash`] as its own hash. Clients cannot predict it, so they cannot cause collisions.
#[derive(Debug, Default)]
struct Prehashed(u64);

impl Hasher for Prehashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= bytes.first_chunk().map_or(0, |word| u64::from_ne_bytes(*word));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The pending records that did not fit.
#[derive(Clone, Copy, Debug)]
struct Overflow {
    horizon: Position,
    first_offset: Offset,
    /// Includes the records that were replaced or cancelled afterwards.
    count: u64,
}

/// The possible effect of the records that follow [`Index::end`], which are not committed yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preview {
    /// The value of [`Index::end`] for which the preview is valid.
    start: Offset,
    /// The offset after the last record that was read.
    pub(crate) end: Offset,
    /// The first record of the index that one of them would replace or cancel.
    pub(crate) first_contested: Option<Position>,
}

#[derive(Debug)]
pub(crate) struct Index {
    hasher: KeyHasher,
    /// The key hash and the delivered size of each record.
    by_position: BTreeMap<Position, (KeyHash, usize)>,
    by_key: HashMap<KeyHash, Position, BuildHasherDefault<Prehashed>>,
    capacity: usize,
    overflow: Option<Overflow>,
    /// The range that the last [`Index::restart_if_exhausted`] has proved to have no pending record. Without it, a
    /// rescan could fill the index with the same cancelled records forever.
    exhausted: Finished,
    preview: Option<Preview>,
    /// The offset of the next record to apply.
    pub(crate) end: Offset,
}

impl Index {
    /// Creates an empty index for a log that starts at `start`.
    pub(crate) fn new(start: Offset) -> Self {
        Self {
            hasher: KeyHasher::random(),
            by_position: BTreeMap::new(),
            by_key: HashMap::default(),
            capacity: 1,
            overflow: None,
            exhausted: Finished::default(),
            preview: None,
            end: start,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_position.len()
    }

    /// Returns an upper bound for the number of pending records that are not in the index.
    pub(crate) fn overflow_count(&self) -> u64 {
        self.overflow.map_or(0, |overflow| overflow.count)
    }

    /// Sets the maximum number of records, which is at least one, and frees unused memory.
    pub(crate) fn set_capacity(&mut self, capacity: usize) {
        self.capacity = capacity.max(1);
        self.evict();
        if self.by_key.capacity() / 4 > self.len() {
            self.by_key.shrink_to(2 * self.len());
        }
    }

    /// Applies a record, which replaces any earlier one with its key. `pending` has its delivery time and its size,
    /// unless it is a tombstone or finished.
    pub(crate) fn apply(
        &mut self,
        offset: Offset,
        key: Option<&[u8]>,
        pending: Option<(i64, usize)>,
    ) {
        let hash = key.filter(|_| !self.by_key.is_empty()).map(|key| self.hasher.hash(key));
        if let Some(replaced) = hash.and_then(|hash| self.by_key.remove(&hash)) {
            self.by_position.remove(&replaced);
        }
        let Some((due_ms, size)) = pending else { return };
        let position = Position { due_ms, offset };
        if self.exhausted.contains(position) {
            return;
        }
        if self.overflow.is_some_and(|overflow| position >= overflow.horizon) {
            return self.note_overflow(position);
        }
        let hash = hash.unwrap_or_else(|| self.hasher.hash(key.unwrap_or(&offset_key(offset))));
        self.by_key.insert(hash, position);
        self.by_position.insert(position, (hash, size));
        self.evict();
    }

    fn evict(&mut self) {
        while self.len() > self.capacity
            && let Some((position, (hash, _))) = self.by_position.pop_last()
        {
            self.by_key.remove(&hash);
            self.note_overflow(position);
        }
    }

    fn note_overflow(&mut self, position: Position) {
        let first = Overflow { horizon: position, first_offset: position.offset, count: 0 };
        let overflow = self.overflow.get_or_insert(first);
        overflow.horizon = overflow.horizon.min(position);
        overflow.first_offset = overflow.first_offset.min(position.offset);
        overflow.count += 1;
    }

    /// Moves [`Index::end`] back to the first record that did not fit, if only such records remain. Returns whether it did.
    pub(crate) fn restart_if_exhausted(&mut self) -> bool {
        let Some(overflow) = self.overflow.take_if(|_| self.by_position.is_empty()) else {
            return false;
        };
        self.exhausted = Finished::default();
        self.exhausted.add(self.end, overflow.horizon);
        self.end = overflow.first_offset;
        self.preview = None;
        true
    }

    /// Returns the first records that come before `before`, up to a count and a total size. The first one may exceed the size.
    pub(crate) fn first_within(
        &self,
        count: usize,
        bytes: usize,
        before: Option<Position>,
    ) -> Vec<Position> {
        let mut total = 0;
        let fits = |(position, (_, size)): (&Position, &(KeyHash, usize))| {
            total += size;
            let is_early_enough = before.is_none_or(|before| *position < before);
            (is_early_enough && (total <= bytes || total == *size)).then_some(*position)
        };
        self.by_position.iter().map_while(fits).take(count).collect()
    }

    /// Returns a position that no pending record comes before, or `None` if there is no pending record.
    pub(crate) fn first(&self) -> Option<Position> {
        let first = self.by_position.first_key_value().map(|(position, _)| *position);
        first.or(self.overflow.map(|overflow| overflow.horizon))
    }

    /// Returns the position of the record that a new record with `key` would replace.
    pub(crate) fn position_of(&self, key: &[u8]) -> Option<Position> {
        self.by_key.get(&self.hasher.hash(key)).copied()
    }

    /// Returns the stored preview, or an empty one if records have been applied since.
    pub(crate) fn preview(&self) -> Preview {
        let empty = Preview { start: self.end, end: self.end, first_contested: None };
        self.preview.filter(|preview| preview.start == self.end).unwrap_or(empty)
    }

    pub(crate) fn set_preview(&mut self, preview: Preview) {
        self.preview = Some(preview);
    }

    /// Removes the first `count` records.
    pub(crate) fn remove_first(&mut self, count: usize) {
        for (_, (hash, _)) in std::iter::from_fn(|| self.by_position.pop_first()).take(count) {
            self.by_key.remove(&hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use seeded_rng::SeededRng;

    use super::*;

    /// A key, and the delivery time unless the record is a tombstone.
    type Record = (Option<Vec<u8>>, Option<i64>);

    fn random_log(random: &mut SeededRng) -> Vec<Record> {
        let record = |offset: usize| match random.index(8) {
            0 => (Some(offset_key(Offset(random.index(offset + 1) as i64)).to_vec()), None),
            1 | 2 => (Some(vec![random.index(20) as u8]), None),
            3 => (None, Some(random.index(30) as i64)),
            _ => (Some(vec![random.index(20) as u8]), Some(random.index(30) as i64)),
        };
        (0..100).map(record).collect()
    }

    fn pending(log: &[Record]) -> Vec<Position> {
        let mut latest = BTreeMap::new();
        for (offset, (key, due_ms)) in (0..).map(Offset).zip(log) {
            let key = key.clone().unwrap_or_else(|| offset_key(offset).to_vec());
            latest.insert(key, due_ms.map(|due_ms| Position { due_ms, offset }));
        }
        let mut pending: Vec<_> = latest.into_values().flatten().collect();
        pending.sort();
        pending
    }

    #[test]
    fn any_capacity_yields_the_latest_record_of_each_key_in_order() {
        for seed in 0..300 {
            let mut random = SeededRng::new(seed);
            let log = random_log(&mut random);
            let mut index = Index::new(Offset::ZERO);
            let mut delivered = Vec::new();
            loop {
                index.set_capacity(random.index(12));
                for (offset, (key, due_ms)) in
                    (0..).map(Offset).zip(&log).skip(index.end.0 as usize)
                {
                    index.apply(offset, key.as_deref(), due_ms.map(|due_ms| (due_ms, 0)));
                }
                index.end = Offset(log.len() as i64);
                let left = (pending(&log).len() - delivered.len()) as u64;
                assert!(index.len() as u64 + index.overflow_count() >= left, "seed {seed}");
                delivered.extend(index.first_within(3, 0, None));
                index.remove_first(3);
                if !index.restart_if_exhausted() && index.first().is_none() {
                    break;
                }
            }
            assert_eq!(delivered, pending(&log), "seed {seed}");
        }
    }
}
