//! The journal's dirty table: the oldest frame that each partition needs, and its durable end offset. It does no I/O.
//!
//! - A partition is *dirty* from the oldest frame whose bytes may be missing from its segments. The oldest such
//!   frame of all partitions is the *tail*; earlier frames are no longer live.
//! - A durable end offset is repeated in a newer frame before the tail passes the frame that holds it.
//! - Space is reused only after a frame with the new tail is durable, so a restart finds all live frames.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use protocol_codec::Offset;

use super::flush_schedule::FlushSchedule;
use super::format::{FrameOrder, PartitionKey};
use super::ring::{FrameAllocation, FrameRing};

#[derive(Debug)]
struct PartitionEntry {
    topic: Arc<str>,
    durable_end: Offset,
    /// The newest frame with any entry for the partition, or 0.
    mentioned: u64,
    /// The newest frame with bytes of the partition, or 0.
    held: u64,
    /// The frame with the partition's `Create` entry, or 0 if it has none or that is revoked.
    created: u64,
    /// The oldest frame that the partition needs, or `None` if it is clean.
    needed: Option<u64>,
    /// The bytes of the partition in the frames since its last flush.
    dirty_bytes: u64,
}

/// A partition's durable end offset, as recorded in a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DurableEndNote {
    pub(super) key: PartitionKey,
    pub(super) topic: Arc<str>,
    pub(super) durable_end: Offset,
}

/// The sequence number, tail and durable end offsets for the next frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FrameDraft {
    pub(super) order: FrameOrder,
    pub(super) notes: Vec<DurableEndNote>,
}

/// Maximum number of durable end offsets in one frame, which bounds its size.
const NOTES_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct DirtyTable {
    next_sequence: u64,
    /// The first frame that is not known to be durable.
    first_unsynced: u64,
    /// Whether the newest frame was written before an earlier one was durable.
    is_newest_overlapping: bool,
    /// The tail in the newest durable frame.
    recorded_tail: u64,
    partitions: HashMap<PartitionKey, PartitionEntry>,
    needs: BTreeSet<(u64, PartitionKey)>,
    mentions: BTreeSet<(u64, PartitionKey)>,
    /// Partitions whose current durable end offset is not in any frame yet.
    unwritten: BTreeSet<PartitionKey>,
    /// The partitions that have left this log directory, each with the newest frame that may have an entry for it.
    removed: HashMap<PartitionKey, u64>,
    pub(super) ring: FrameRing,
    schedule: FlushSchedule,
}

impl DirtyTable {
    /// Creates the table after a replay. No partition is dirty; `ends` has each durable end offset and the frame that
    /// holds it. `removed` has the same for the partitions that no longer exist.
    pub(super) fn replayed(
        ring: FrameRing,
        tail: u64,
        next: u64,
        ends: &[(u64, DurableEndNote)],
        removed: &[(u64, DurableEndNote)],
    ) -> Self {
        let mut table = Self {
            next_sequence: next,
            first_unsynced: next,
            is_newest_overlapping: false,
            recorded_tail: tail,
            partitions: HashMap::new(),
            needs: BTreeSet::new(),
            mentions: BTreeSet::new(),
            unwritten: BTreeSet::new(),
            removed: removed.iter().map(|(sequence, note)| (note.key, *sequence)).collect(),
            ring,
            schedule: FlushSchedule::default(),
        };
        for (sequence, note) in ends {
            table.entry(note.key, &note.topic).durable_end = note.durable_end;
            table.mention(note.key, *sequence);
        }
        table
    }

    /// Returns the sequence number of the newest written frame.
    pub(super) fn last_sequence(&self) -> u64 {
        self.next_sequence - 1
    }

    /// Returns the oldest frame that a replay would read.
    pub(super) fn recorded_tail(&self) -> u64 {
        self.recorded_tail
    }

    /// Returns the oldest frame that is still needed.
    pub(super) fn tail(&self) -> u64 {
        self.needs.first().map_or(self.next_sequence, |(sequence, _)| *sequence)
    }

    /// Returns whether writing a frame would free space before frame `end`, and more than it uses.
    pub(super) fn can_move_tail(&self, end: u64) -> bool {
        self.tail().min(end) > self.recorded_tail && self.ring.frames() > 1
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    /// Returns whether all frames before `sequence` are durable.
    pub(super) fn is_synced_before(&self, sequence: u64) -> bool {
        self.first_unsynced >= sequence
    }

    /// Returns whether all frames are durable, but a replay would take damage to several of them for a torn write.
    pub(super) fn has_unconfirmed_frames(&self) -> bool {
        self.is_newest_overlapping && self.is_synced_before(self.next_sequence)
    }

    /// Returns the bookkeeping that the next frame must carry in addition to its own entries.
    pub(super) fn draft(&self) -> FrameDraft {
        // Replay finds the end of the frames by following them from the first one that may be torn.
        let wanted = self.tail().min(self.first_unsynced);
        let mut keys: Vec<PartitionKey> = self.unwritten.iter().take(NOTES_MAX).copied().collect();
        let mut tail = wanted;
        let taken: BTreeSet<PartitionKey> = keys.iter().copied().collect();
        for (mentioned, key) in &self.mentions {
            if *mentioned >= wanted {
                break;
            }
            if taken.contains(key) {
                continue;
            }
            if keys.len() >= NOTES_MAX {
                tail = tail.min(*mentioned);
                break;
            }
            keys.push(*key);
        }
        let note = |key: PartitionKey| {
            let entry = self.partitions.get(&key)?;
            Some(DurableEndNote {
                key,
                topic: Arc::clone(&entry.topic),
                durable_end: entry.durable_end,
            })
        };
        let notes = keys.into_iter().filter_map(note).collect();
        let sequence = self.next_sequence;
        let Ok(unsynced) = u8::try_from(sequence - self.first_unsynced) else {
            unreachable!("the descriptors limit the frames that overlap")
        };
        FrameDraft { order: FrameOrder { sequence, tail, unsynced }, notes }
    }

    /// Records that the frame of `draft` is in the file.
    pub(super) fn on_frame_written(
        &mut self,
        draft: &FrameDraft,
        slot: FrameAllocation,
        bytes: u64,
    ) {
        let sequence = draft.order.sequence;
        assert_eq!(sequence, self.next_sequence, "one frame is written at a time");
        self.ring.push(sequence, slot, bytes);
        self.next_sequence += 1;
        self.is_newest_overlapping = draft.order.unsynced > 0;
        if !self.needs.is_empty() {
            self.schedule.on_frame(bytes);
        }
        for note in &draft.notes {
            self.mention(note.key, sequence);
        }
    }

    /// Records that a frame is durable, like all earlier ones. [`Self::restart`] may have dropped it meanwhile.
    pub(super) fn on_frame_synced(&mut self, FrameOrder { sequence, tail, .. }: FrameOrder) {
        if sequence < self.first_unsynced {
            return;
        }
        self.first_unsynced = sequence + 1;
        assert!(tail >= self.recorded_tail, "the tail must not move backwards");
        if tail > self.recorded_tail {
            self.removed.retain(|_, sequence| *sequence >= tail);
        }
        self.recorded_tail = tail;
        self.ring.release(tail);
    }

    /// Records that frame `sequence` holds `bytes` bytes of this partition up to `durable_end`.
    pub(super) fn mark_dirty(
        &mut self,
        key: PartitionKey,
        topic: &Arc<str>,
        durable_end: Offset,
        bytes: u64,
        sequence: u64,
    ) {
        let entry = self.entry(key, topic);
        entry.dirty_bytes += bytes;
        let dirty_bytes = entry.dirty_bytes;
        entry.durable_end = durable_end;
        entry.held = sequence;
        if entry.needed.is_none() {
            entry.needed = Some(sequence);
            self.needs.insert((sequence, key));
        }
        self.schedule.on_dirty(key, dirty_bytes);
        self.mention(key, sequence);
    }

    /// Records that the bytes of the partition in frame `sequence` are a `Create` entry.
    pub(super) fn mark_created(&mut self, key: PartitionKey, sequence: u64) {
        if let Some(entry) = self.partitions.get_mut(&key) {
            entry.created = sequence;
        }
    }

    /// Returns whether a live frame has a `Create` entry of the partition that is not revoked.
    pub(super) fn may_recreate(&self, key: PartitionKey) -> bool {
        let is_live = |created: u64| created > 0 && created >= self.recorded_tail;
        self.partitions.get(&key).is_some_and(|entry| is_live(entry.created))
    }

    /// Records that the partition's segments durably contain its bytes of all frames up to `sequence`.
    pub(super) fn mark_flushed(&mut self, key: PartitionKey, sequence: u64) {
        let Some(entry) = self.partitions.get_mut(&key) else { return };
        let Some(needed) = entry.needed.filter(|needed| *needed <= sequence) else { return };
        self.needs.remove(&(needed, key));
        entry.dirty_bytes = 0;
        self.schedule.on_flushed(key);
        entry.needed = (entry.held > sequence).then_some(sequence + 1);
        if let Some(needed) = entry.needed {
            self.needs.insert((needed, key));
        }
    }

    /// Records that the partition's segments are durable up to `durable_end`.
    pub(super) fn note_durable_end(
        &mut self,
        key: PartitionKey,
        topic: &Arc<str>,
        durable_end: Offset,
    ) {
        let entry = self.entry(key, topic);
        if entry.mentioned == 0 || entry.durable_end != durable_end {
            entry.durable_end = durable_end;
            self.unwritten.insert(key);
        }
    }

    /// Records that the durable frame `sequence` invalidates earlier bytes of the partition. If it `covers_all` segments,
    /// the partition becomes clean.
    pub(super) fn mark_invalidated(
        &mut self,
        key: PartitionKey,
        durable_end: Offset,
        covers_all: bool,
        sequence: u64,
    ) {
        if covers_all {
            self.removed.remove(&key);
        }
        let Some(entry) = self.partitions.get_mut(&key) else { return };
        entry.durable_end = durable_end;
        entry.created = 0;
        if covers_all {
            // Older frames may still hold its bytes, but replay reads this frame after them.
            entry.held = 0;
            if let Some(needed) = entry.needed.take() {
                self.needs.remove(&(needed, key));
            }
        }
        self.mention(key, sequence);
    }

    /// Removes a partition that was deleted or has moved to another log directory.
    pub(super) fn remove(&mut self, key: PartitionKey) {
        let Some(entry) = self.partitions.remove(&key) else { return };
        // A frame that is being written may have its durable end offset.
        self.removed.insert(key, self.next_sequence);
        self.unwritten.remove(&key);
        self.mentions.remove(&(entry.mentioned, key));
        if let Some(needed) = entry.needed {
            self.needs.remove(&(needed, key));
        }
    }

    /// Returns whether a live frame, or the next one, may have an entry for the partition.
    pub(super) fn may_contain(&self, key: PartitionKey) -> bool {
        self.partitions.contains_key(&key) || self.removed.contains_key(&key)
    }

    /// Returns the durable end offset to record if an invalidation is needed: a replay would apply bytes of the
    /// partition, or consider it durable beyond `end`.
    pub(super) fn needs_invalidation(
        &self,
        key: PartitionKey,
        end: Option<Offset>,
    ) -> Option<Offset> {
        let entry = self.partitions.get(&key)?;
        let end = end.unwrap_or(entry.durable_end);
        let is_held = entry.held >= self.recorded_tail;
        // An unwritten durable end offset counts too, because the next frame would record it.
        (is_held || entry.durable_end > end).then_some(end)
    }

    /// Drops all frames, which requires that no partition is dirty. The next frames repeat the durable end offsets.
    pub(super) fn restart(&mut self) {
        assert!(self.needs.is_empty(), "no partition may be dirty when the journal is reset");
        self.ring.clear();
        self.recorded_tail = self.next_sequence;
        self.first_unsynced = self.next_sequence;
        self.is_newest_overlapping = false;
        self.mentions.clear();
        self.removed.clear();
        for (key, entry) in &mut self.partitions {
            entry.mentioned = 0;
            entry.held = 0;
            self.unwritten.insert(*key);
        }
    }

    pub(super) fn is_dirty(&self, key: PartitionKey) -> bool {
        self.partitions.get(&key).is_some_and(|entry| entry.needed.is_some())
    }

    /// Returns the dirty partitions, oldest first.
    pub(super) fn dirty_partitions(&self) -> Vec<PartitionKey> {
        self.needs.iter().map(|(_, key)| *key).collect()
    }

    /// See [`FlushSchedule::expire`].
    pub(super) fn expire_dirty(&mut self) {
        self.schedule.expire(self.last_sequence(), self.needs.len());
    }

    /// See [`FlushSchedule::take_expired`].
    pub(super) fn take_expired_flushes(&mut self) -> Vec<PartitionKey> {
        self.schedule.take_expired(self.needs.iter().copied())
    }

    /// See [`FlushSchedule::take_due`].
    pub(super) fn take_due_flushes(&mut self, step: u64) -> Vec<PartitionKey> {
        self.schedule.take_due(self.needs.iter().map(|(_, key)| *key), &self.ring, step)
    }

    fn entry(&mut self, key: PartitionKey, topic: &Arc<str>) -> &mut PartitionEntry {
        self.partitions.entry(key).or_insert_with(|| PartitionEntry {
            topic: Arc::clone(topic),
            durable_end: Offset::ZERO,
            mentioned: 0,
            held: 0,
            created: 0,
            needed: None,
            dirty_bytes: 0,
        })
    }

    fn mention(&mut self, key: PartitionKey, sequence: u64) {
        let Some(entry) = self.partitions.get_mut(&key) else { return };
        self.mentions.remove(&(entry.mentioned, key));
        entry.mentioned = sequence;
        self.mentions.insert((sequence, key));
        self.unwritten.remove(&key);
    }
}
