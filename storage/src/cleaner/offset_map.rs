//! The cleaner's offset map: the latest offset of each key in the dirty range.
//!
//! Keys are stored as 128-bit hashes (see `key_hash.rs`). An entry takes 24 bytes, as in Kafka, so the same
//! `log.cleaner.dedupe.buffer.size` holds the same number of keys.
//!
//! The table is far larger than the CPU caches, so cache misses dominate the cost of a lookup. Records are therefore
//! inserted in groups whose slots are prefetched, which overlaps the misses.
//!
//! Invariants: memory use stays within the limit, keys are never removed, and offsets increase.

use std::hint::black_box;
use std::ops::Range;

use protocol_codec::Offset;

use super::key_hash::KeyHasher;
use super::latest_bitmap::LatestBitmap;

/// Size of one entry.
const ENTRY_BYTES: u64 = 24;
/// Number of records inserted together. A CPU overlaps about a dozen cache misses.
const PREFETCH_GROUP: usize = 32;

/// The 128-bit key hash and the offset plus one. An offset field of 0 marks an empty slot.
type Slot = [u64; 3];

/// A buffered update of the map.
#[derive(Clone, Copy, Debug)]
enum PendingUpdate {
    Key {
        hash: [u64; 2],
        offset: Offset,
    },
    /// All records up to this offset have been added.
    Reached(Offset),
}

/// A hash table from keys to offsets.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<Slot>,
    /// Number of slots that fit into the memory limit.
    slots_allowed: u64,
    keys: usize,
    keys_max: u64,
    pending: Vec<PendingUpdate>,
    has_overflowed: bool,
    latest_offset: Option<Offset>,
    newest: LatestBitmap,
    hasher: KeyHasher,
}

impl OffsetMap {
    /// Creates an empty map of at most `memory_bytes`, filled at most to `load_factor`. `keys_expected` is an upper
    /// bound on the number of keys, which keeps the map small for small logs.
    pub(crate) fn new(memory_bytes: u64, load_factor: f64, keys_expected: u64) -> Self {
        let slots_allowed = memory_bytes / ENTRY_BYTES;
        let keys_max = (slots_allowed as f64 * load_factor) as u64;
        // Keep a third of the slots free if memory allows, to shorten the probe sequences.
        let wanted = keys_expected.saturating_add(keys_expected / 2).saturating_add(16);
        let slots = usize::try_from(wanted.min(slots_allowed)).unwrap_or(usize::MAX);
        Self {
            // The OS allocates zeroed pages only when they are first written.
            slots: vec![[0; 3]; slots],
            slots_allowed,
            keys: 0,
            keys_max,
            pending: Vec::with_capacity(PREFETCH_GROUP),
            has_overflowed: false,
            latest_offset: None,
            newest: LatestBitmap::none(),
            hasher: KeyHasher::random(),
        }
    }

    /// Creates a map for the records in `range`, all of which must be inserted in order.
    pub(crate) fn for_range(memory_bytes: u64, load_factor: f64, range: &Range<Offset>) -> Self {
        let offsets = range.end.0.saturating_sub(range.start.0).max(0).unsigned_abs();
        let mut map = Self::new(memory_bytes, load_factor, offsets);
        // The bitmap uses only memory that the load factor leaves free, so it never reduces the key capacity.
        let bytes = LatestBitmap::bytes_of(range);
        let left = memory_bytes.saturating_sub(bytes) / ENTRY_BYTES;
        if bytes <= memory_bytes && left > map.keys_max {
            let slots = usize::try_from(left).unwrap_or(usize::MAX);
            map.slots.truncate(slots);
            map.newest = LatestBitmap::new(range.clone());
        }
        map
    }

    /// Returns whether a record did not fit. That record and all later ones are not in the map.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Records that `key` was written at `offset`. The insert may be buffered until `flush`.
    pub(crate) fn put(&mut self, key: &[u8], offset: Offset) {
        let hash = self.hasher.hash(key);
        self.enqueue(PendingUpdate::Key { hash, offset });
    }

    /// Records that all records up to `offset` have been added.
    pub(crate) fn set_latest_offset(&mut self, offset: Offset) {
        self.enqueue(PendingUpdate::Reached(offset));
    }

    /// Discards the bitmap. Called for a record that it cannot represent, such as one without a key.
    pub(crate) fn disable_bitmap(&mut self) {
        self.newest = LatestBitmap::none();
    }

    fn enqueue(&mut self, update: PendingUpdate) {
        self.pending.push(update);
        if self.pending.len() >= PREFETCH_GROUP {
            self.flush();
        }
    }

    /// Applies all buffered updates.
    pub(crate) fn flush(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        self.prefetch(pending.iter().filter_map(|pending| match pending {
            PendingUpdate::Key { hash, .. } => Some(*hash),
            PendingUpdate::Reached(_) => None,
        }));
        for pending in &pending {
            if self.has_overflowed {
                break;
            }
            match *pending {
                PendingUpdate::Key { .. } if self.is_full() => self.has_overflowed = true,
                PendingUpdate::Key { hash, offset } => self.insert(hash, offset),
                PendingUpdate::Reached(offset) => self.latest_offset = Some(offset),
            }
        }
        self.pending = pending;
        self.pending.clear();
    }

    /// Returns whether the map accepts no more records, even for existing keys.
    fn is_full(&self) -> bool {
        // One slot stays empty so that every probe terminates.
        self.keys as u64 >= self.keys_max || self.keys + 1 >= self.slots.len()
    }

    fn insert(&mut self, hash: [u64; 2], offset: Offset) {
        let at = self.probe(hash);
        let Some(slot) = self.slots.get_mut(at) else { return };
        let before = std::mem::replace(slot, [hash[0], hash[1], offset.0.unsigned_abs() + 1]);
        self.keys += usize::from(before[2] == 0);
        if Some(offset) <= self.latest_offset {
            // The bitmap requires increasing offsets.
            self.newest = LatestBitmap::none();
        }
        if let Some(before) = before[2].checked_sub(1) {
            self.newest.set(Offset(before as i64), false);
        }
        self.newest.set(offset, true);
        self.latest_offset = Some(offset);
    }

    /// Loads the home slots of these hashes into the CPU cache.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = [u64; 2]>) {
        let mut seen = 0;
        for hash in hashes {
            seen ^= self.slots.get(self.home(hash)).map_or(0, |slot| slot[2]);
        }
        black_box(seen);
    }

    pub(crate) fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.hasher.hash(key)
    }

    /// Returns the latest offset of the key with this hash.
    pub(crate) fn get(&self, hash: [u64; 2]) -> Option<Offset> {
        let slot = self.slots.get(self.probe(hash))?;
        slot[2].checked_sub(1).map(|offset| Offset(offset as i64))
    }

    /// Returns whether the record at `offset` is the latest for its key, or `None` if that needs a lookup.
    pub(crate) fn is_newest(&self, offset: Offset) -> Option<bool> {
        self.newest.contains(offset)
    }

    /// Returns whether all records in `first..=last` were mapped and none is the latest for its key.
    pub(crate) fn is_superseded(&self, first: Offset, last: Offset) -> bool {
        Some(last) <= self.latest_offset && self.newest.has_none_of(first, last)
    }

    /// Returns whether `offsets` is fully mapped and exactly `count` of its records are the latest for their key.
    pub(crate) fn are_newest(&self, offsets: &Range<Offset>, count: u64) -> bool {
        offsets.end <= self.end_offset() && self.newest.count(offsets) == Some(count)
    }

    /// Returns the offset up to which all records have been mapped.
    pub(crate) fn latest_offset(&self) -> Option<Offset> {
        self.latest_offset
    }

    /// Returns the offset after the mapped records.
    pub(crate) fn end_offset(&self) -> Offset {
        self.latest_offset.map_or(Offset::ZERO, |latest| Offset(latest.0.saturating_add(1)))
    }

    /// Returns the fraction of the memory limit that is in use.
    pub(crate) fn utilization(&self) -> f64 {
        self.keys as f64 / self.slots_allowed.max(1) as f64
    }

    /// Returns whether the memory limit is too small to clean any log.
    pub(crate) fn is_too_small(memory_bytes: u64, load_factor: f64) -> bool {
        (memory_bytes / ENTRY_BYTES) as f64 * load_factor <= 1.0
    }

    /// Returns the slot at which probing starts.
    fn home(&self, [high, _]: [u64; 2]) -> usize {
        // Multiply and shift is cheaper than a division and works for any table size.
        ((u128::from(high) * self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the slot that holds the key, or the empty slot for it.
    fn probe(&self, hash: [u64; 2]) -> usize {
        let [high, low] = hash;
        let count = self.slots.len();
        let mut at = self.home(hash);
        for _ in 0..count {
            match self.slots.get(at) {
                Some([h, l, offset]) if *offset != 0 && (*h, *l) != (high, low) => {}
                _ => break,
            }
            at = if at + 1 == count { 0 } else { at + 1 };
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    impl OffsetMap {
        pub(crate) fn find(&self, key: &[u8]) -> Option<i64> {
            self.get(self.hash(key)).map(|offset| offset.0)
        }
    }

    #[test]
    fn finds_latest_offsets_at_high_load() {
        // 950 of 1000 slots are used, so nearly all keys collide.
        let mut map = OffsetMap::new(1000 * ENTRY_BYTES, 0.95, 10_000);
        let mut model = HashMap::new();
        for offset in 0..5000_i64 {
            let key = format!("key-{}", offset * 7919 % 949);
            map.put(key.as_bytes(), Offset(offset));
            model.insert(key, offset);
        }
        map.flush();
        for (key, offset) in &model {
            assert_eq!(map.find(key.as_bytes()), Some(*offset), "{key}");
        }
        assert_eq!((map.find(b"key-949"), map.find(b"")), (None, None));
        assert_eq!(
            (map.keys, map.latest_offset(), map.has_overflowed()),
            (949, Some(Offset(4999)), false)
        );
        assert!((map.utilization() - 0.949).abs() < 1e-9);
    }

    #[test]
    fn supports_offset_zero_and_empty_key() {
        let mut map = OffsetMap::new(1 << 20, 0.9, 10);
        map.put(b"", Offset(0));
        map.flush();
        assert_eq!((map.find(b""), map.find(b"\0")), (Some(0), None));
    }

    #[test]
    fn overflows_at_load_factor() {
        let mut map = OffsetMap::new(10 * ENTRY_BYTES, 0.5, 1000);
        for offset in 0..5 {
            map.put(&[offset as u8], Offset(offset));
        }
        map.set_latest_offset(Offset(7));
        map.flush();
        assert!(!map.has_overflowed());
        assert_eq!(map.latest_offset(), Some(Offset(7)), "the batch had offsets without records");
        // The next record overflows the map even though its key exists. Later updates are ignored.
        map.put(&[0], Offset(8));
        map.set_latest_offset(Offset(9));
        map.flush();
        assert!(map.has_overflowed());
        assert_eq!((map.latest_offset(), map.find(&[0])), (Some(Offset(7)), Some(0)));
        assert!(OffsetMap::is_too_small(2 * ENTRY_BYTES, 0.5));
        assert!(!OffsetMap::is_too_small(3 * ENTRY_BYTES, 0.5));
    }

    #[test]
    fn map_for_small_range_is_small() {
        let mut map = OffsetMap::for_range(1 << 30, 0.9, &(Offset(50)..Offset(150)));
        assert!(map.slots.len() < 1000);
        for offset in 50..150_i64 {
            map.put(&offset.to_be_bytes(), Offset(offset));
        }
        map.flush();
        assert!(!map.has_overflowed());
        assert_eq!(map.find(&149_i64.to_be_bytes()), Some(149));
    }

    #[test]
    fn bitmap_agrees_with_lookup() {
        let mut map = OffsetMap::for_range(1 << 20, 0.9, &(Offset(100)..Offset(2100)));
        let key = |offset: i64| (offset * offset * 31 % 257).to_be_bytes();
        // Every tenth offset has been compacted away.
        let offsets = || (100..2000).filter(|offset| offset % 10 > 0);
        for offset in offsets() {
            map.put(&key(offset), Offset(offset));
        }
        map.flush();
        for offset in offsets() {
            let is_last = map.find(&key(offset)) == Some(offset);
            assert_eq!(map.is_newest(Offset(offset)), Some(is_last), "{offset}");
            assert_eq!(map.is_superseded(Offset(offset), Offset(offset)), !is_last);
        }
        assert!(map.is_superseded(Offset(110), Offset(110)), "there is no record at all");
        assert_eq!((map.is_newest(Offset(99)), map.is_newest(Offset(2100))), (None, None));
        assert!(!map.is_superseded(Offset(1999), Offset(2000)), "not reached yet");
        let newest =
            offsets().filter(|offset| map.is_newest(Offset(*offset)) == Some(true)).count() as u64;
        assert!(
            map.are_newest(&(Offset(100)..Offset(2000)), newest)
                && !map.are_newest(&(Offset(100)..Offset(2000)), newest + 1)
        );
        assert!(!map.are_newest(&(Offset(100)..Offset(2001)), newest), "not reached yet");
    }

    #[test]
    fn disables_bitmap_when_unusable() {
        let ready = || {
            let mut map = OffsetMap::for_range(1 << 20, 0.9, &(Offset(0)..Offset(100)));
            map.put(b"a", Offset(5));
            map.flush();
            assert_eq!(map.is_newest(Offset(5)), Some(true));
            map
        };
        let mut keyless = ready();
        keyless.disable_bitmap();
        assert_eq!(keyless.is_newest(Offset(5)), None);
        let mut falling = ready();
        falling.put(b"b", Offset(4));
        falling.flush();
        assert_eq!(falling.is_newest(Offset(5)), None);
        // The keys need all of the memory.
        let full = OffsetMap::for_range(24_000, 1.0, &(Offset(0)..Offset(1000)));
        assert_eq!((full.is_newest(Offset(5)), full.slots.len()), (None, 1000));
        let far = OffsetMap::for_range(24_000, 0.9, &(Offset(0)..Offset(1_000_000)));
        assert_eq!((far.is_newest(Offset(5)), far.slots.len()), (None, 1000));
    }
}
