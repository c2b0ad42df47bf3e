//! The leader epoch cache: the start offset of each leader epoch (KIP-101, KIP-279).
//!
//! It does no I/O. [`LeaderEpochCache::encode`] and [`LeaderEpochCache::decode`] use Kafka's `leader-epoch-checkpoint`
//! format; the log writes that file when a method reports a change.
//!
//! Invariant: epochs strictly increase from entry to entry, and start offsets increase.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use crate::files::checkpoint;
use crate::files::envelope::FileError;

/// The name of the file in a partition directory.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// A leader epoch and its start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

/// The result of an OffsetForLeaderEpoch lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The largest known epoch that does not exceed the requested one.
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}

/// The leader epochs of the records in a log. Clones share the entries until one of them changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochCache {
    entries: Arc<Vec<EpochEntry>>,
}

impl LeaderEpochCache {
    /// Creates an empty cache.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that the batch at `start_offset` has `epoch`, dropping conflicting entries. Call it for every batch, in
    /// order. Negative arguments are ignored. Returns whether the entries changed.
    pub fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        if epoch.0 < 0 || start_offset.0 < 0 {
            return false;
        }
        if let Some(latest) = self.latest()
            && latest.epoch == epoch
            && latest.start_offset <= start_offset
        {
            return false;
        }
        while let Some(latest) = self.latest()
            && (latest.epoch > epoch || latest.start_offset >= start_offset)
        {
            Arc::make_mut(&mut self.entries).pop();
        }
        // The previous epoch continues after an empty one, so it keeps its start offset.
        if self.latest().is_some_and(|latest| latest.epoch == epoch) {
            return true;
        }
        let entries = Arc::make_mut(&mut self.entries);
        if entries.is_empty() {
            // Many logs keep a single epoch, and `push` would allocate four entries.
            entries.reserve_exact(1);
        }
        entries.push(EpochEntry { epoch, start_offset });
        true
    }

    /// Returns the end offset of the largest epoch up to `epoch`: the start of the next epoch, or `log_end_offset` for
    /// the latest.
    ///
    /// An epoch below all known ones is returned with the start of the first. An epoch above all returns `None`.
    pub fn end_offset_for_epoch(
        &self,
        epoch: LeaderEpoch,
        log_end_offset: Offset,
    ) -> Option<EpochEndOffset> {
        if self.latest().is_some_and(|latest| latest.epoch == epoch) {
            return Some(EpochEndOffset { epoch, end_offset: log_end_offset });
        }
        let above = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let next = self.entries.get(above)?;
        let found = above.checked_sub(1).and_then(|index| self.entries.get(index));
        Some(EpochEndOffset {
            epoch: found.map_or(epoch, |entry| entry.epoch),
            end_offset: next.start_offset,
        })
    }

    /// Returns the epoch of the record at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|entry| entry.start_offset <= offset);
        let found = above.checked_sub(1).and_then(|index| self.entries.get(index))?;
        Some(found.epoch)
    }

    /// Drops the epochs that start at or after `end_offset`. Returns whether the entries changed.
    pub fn truncate_from_end(&mut self, end_offset: Offset) -> bool {
        let kept = self.entries.partition_point(|entry| entry.start_offset < end_offset);
        let changed = kept < self.entries.len();
        Arc::make_mut(&mut self.entries).truncate(kept);
        changed
    }

    /// Drops the epochs before the new log start offset, and moves the start of the epoch that contains it. Returns
    /// whether the entries changed.
    pub fn truncate_from_start(&mut self, start_offset: Offset) -> bool {
        let before = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        let Some(index) = before.checked_sub(1) else {
            return false;
        };
        let moved = self.entries.get(index).is_some_and(|e| e.start_offset < start_offset);
        let entries = Arc::make_mut(&mut self.entries);
        entries.drain(..index);
        if let Some(first) = entries.first_mut() {
            first.start_offset = start_offset;
        }
        index > 0 || moved
    }

    /// Removes all epochs.
    pub fn clear(&mut self) {
        self.entries = Arc::default();
    }

    /// Returns the latest epoch.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Returns the largest epoch below `epoch`.
    pub fn previous(&self, epoch: LeaderEpoch) -> Option<EpochEntry> {
        let below = self.entries.partition_point(|entry| entry.epoch < epoch);
        below.checked_sub(1).and_then(|index| self.entries.get(index)).copied()
    }

    /// Returns all entries, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the contents of `leader-epoch-checkpoint`.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_before(Offset::MAX)
    }

    /// Like [`Self::encode`], without the epochs that start at or after `end`.
    pub fn encode_before(&self, end: Offset) -> Vec<u8> {
        let before = self.entries.partition_point(|entry| entry.start_offset < end);
        let entries = self.entries.iter().take(before);
        checkpoint::encode(entries.map(|entry| format!("{} {}", entry.epoch, entry.start_offset)))
    }

    /// Returns whether `file` has exactly these entries.
    pub(crate) fn is_encoded_as(&self, file: &[u8]) -> bool {
        file == self.encode()
    }

    /// Parses a file written by [`Self::encode`] or Kafka. As in Kafka, later entries override conflicting ones.
    ///
    /// # Errors
    /// Fails if the header or any line is malformed.
    pub fn decode(file: &[u8]) -> Result<Self, FileError> {
        Ok(checkpoint::decode(file, parse_entry)?.into_iter().collect())
    }
}

fn parse_entry(line: &str) -> Option<EpochEntry> {
    let (epoch, start_offset) = line.split_once(' ')?;
    Some(EpochEntry {
        epoch: LeaderEpoch::from_wire(epoch.parse().ok()?)?,
        start_offset: Offset::from_wire(start_offset.trim_end().parse().ok()?)?,
    })
}

/// Collects entries in order. Later entries override conflicting ones, as in [`LeaderEpochCache::assign`].
impl FromIterator<EpochEntry> for LeaderEpochCache {
    fn from_iter<I: IntoIterator<Item = EpochEntry>>(entries: I) -> Self {
        let mut cache = Self::new();
        for entry in entries {
            cache.assign(entry.epoch, entry.start_offset);
        }
        cache
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> LeaderEpochCache {
        let mut cache = LeaderEpochCache::new();
        for &(epoch, start) in entries {
            assert!(cache.assign(LeaderEpoch(epoch), Offset(start)));
        }
        cache
    }

    fn entry(epoch: i32, start_offset: i64) -> EpochEntry {
        EpochEntry { epoch: LeaderEpoch(epoch), start_offset: Offset(start_offset) }
    }

    fn pairs(cache: &LeaderEpochCache) -> Vec<(i32, i64)> {
        cache.entries().iter().map(|entry| (entry.epoch.0, entry.start_offset.0)).collect()
    }

    fn end(cache: &LeaderEpochCache, epoch: i32) -> (i32, i64) {
        let end = LeaderEpoch::from_wire(epoch)
            .and_then(|epoch| cache.end_offset_for_epoch(epoch, Offset(100)));
        end.map_or((-1, -1), |end| (end.epoch.0, end.end_offset.0))
    }

    #[test]
    fn only_the_first_batch_of_an_epoch_changes_the_entries() {
        let mut cache = cache(&[(0, 0), (2, 10)]);
        assert!(!cache.assign(LeaderEpoch(2), Offset(10)));
        assert!(!cache.assign(LeaderEpoch(2), Offset(15)));
        assert!(!cache.assign(LeaderEpoch(-1), Offset(20)));
        assert_eq!(pairs(&cache), [(0, 0), (2, 10)]);
        assert_eq!(cache.latest(), Some(entry(2, 10)));
        assert_eq!(cache.previous(LeaderEpoch(2)), Some(entry(0, 0)));
        assert_eq!(cache.previous(LeaderEpoch(0)), None);
    }

    #[test]
    fn drops_conflicting_entries() {
        let mut offsets_back = cache(&[(0, 0), (1, 10), (2, 20)]);
        assert!(offsets_back.assign(LeaderEpoch(3), Offset(10)));
        assert_eq!(pairs(&offsets_back), [(0, 0), (3, 10)]);
        let mut epoch_back = cache(&[(0, 0), (1, 10), (5, 20)]);
        assert!(epoch_back.assign(LeaderEpoch(4), Offset(25)));
        assert_eq!(pairs(&epoch_back), [(0, 0), (1, 10), (4, 25)]);
    }

    #[test]
    fn epoch_keeps_its_start_when_it_continues_after_an_epoch_without_records() {
        let mut cache = cache(&[(0, 0), (2, 5), (3, 10)]);
        assert!(cache.assign(LeaderEpoch(2), Offset(10)));
        assert_eq!(pairs(&cache), [(0, 0), (2, 5)]);
    }

    #[test]
    fn end_offset_is_that_of_the_largest_epoch_not_above() {
        let cache = cache(&[(2, 5), (4, 20), (7, 50)]);
        assert_eq!(end(&cache, -1), (-1, -1));
        assert_eq!(end(&cache, 0), (0, 5));
        assert_eq!(end(&cache, 2), (2, 20));
        assert_eq!(end(&cache, 3), (2, 20));
        assert_eq!(end(&cache, 6), (4, 50));
        assert_eq!(end(&cache, 7), (7, 100));
        assert_eq!(end(&cache, 8), (-1, -1));
        assert_eq!(end(&LeaderEpochCache::new(), 0), (-1, -1));
    }

    #[test]
    fn epoch_of_an_offset() {
        let cache = cache(&[(2, 5), (4, 20)]);
        assert_eq!(cache.epoch_for_offset(Offset(4)), None);
        assert_eq!(cache.epoch_for_offset(Offset(5)), Some(LeaderEpoch(2)));
        assert_eq!(cache.epoch_for_offset(Offset(19)), Some(LeaderEpoch(2)));
        assert_eq!(cache.epoch_for_offset(Offset(1000)), Some(LeaderEpoch(4)));
    }

    #[test]
    fn truncate_from_end_drops_epochs_that_begin_there() {
        let mut cache = cache(&[(2, 5), (4, 20), (7, 50)]);
        assert!(!cache.truncate_from_end(Offset(51)));
        assert!(cache.truncate_from_end(Offset(20)));
        assert_eq!(pairs(&cache), [(2, 5)]);
        assert!(cache.truncate_from_end(Offset(0)));
        assert!(cache.is_empty());
        assert!(!cache.truncate_from_end(Offset(0)));
    }

    #[test]
    fn truncate_from_start_moves_the_first_epoch_up() {
        let mut cache = cache(&[(2, 5), (4, 20), (7, 50)]);
        assert!(!cache.truncate_from_start(Offset(4)));
        assert!(!cache.truncate_from_start(Offset(5)));
        assert!(cache.truncate_from_start(Offset(30)));
        assert_eq!(pairs(&cache), [(4, 30), (7, 50)]);
        assert!(cache.truncate_from_start(Offset(50)));
        assert_eq!(pairs(&cache), [(7, 50)]);
    }

    #[test]
    fn matches_kafka_format() {
        let cache = cache(&[(0, 0), (3, 42)]);
        assert_eq!(cache.encode(), b"0\n2\n0 0\n3 42\n");
        assert_eq!(LeaderEpochCache::decode(&cache.encode()).unwrap(), cache);
        assert_eq!(LeaderEpochCache::new().encode(), b"0\n0\n");
        assert!(LeaderEpochCache::decode(b"").unwrap().is_empty(), "Kafka creates empty files");
    }

    #[test]
    fn rejects_corrupt_file() {
        for bad in ["1\n0\n", "0\n1\n", "0\n1\nx 1\n", "0\n1\n-1 1\n", "0\n1\n1\n", "0\n0\n1 1\n"] {
            assert!(LeaderEpochCache::decode(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
