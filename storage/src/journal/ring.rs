//! Allocates space for frames in the journal file, as a ring buffer. It does no I/O.
//!
//! Frames are consecutive and never wrap around the end. Space before the oldest live frame is reused. A frame that
//! does not fit at the end goes to the start if the live frames and the reserve take at most half of the file. Otherwise
//! the file grows, unless the disk is full. A quiet journal stays at about 10 MiB.

use std::collections::VecDeque;
use std::ops::Range;

use super::format::BLOCK_BYTES;

/// The file grows in zero-filled steps of this size, so that later fsyncs need not write file metadata.
const GROWTH_BYTES: u64 = 1 << 20;
/// Beyond this size, the directory is busy, and each write of file metadata delays its appends. The steps are then
/// larger. A frame of at least [`UNFILLED_FRAME_BYTES_MIN`] extends the file by itself, because its metadata costs the
/// disk less than writing the space twice.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 20;
const BUSY_GROWTH_BYTES: u64 = 4 << 20;
const UNFILLED_FRAME_BYTES_MIN: u64 = 512 << 10;
/// One in this many bytes of the journal is reserved for the frames that free space.
const RESERVE_DIVISOR: u64 = 16;
const RESERVE_BYTES_MAX: u64 = 4 << 20;

/// The space allocated for a new frame. Positions are relative to the end of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameAllocation {
    pub(super) position: u64,
    /// The size to which the file must be zero-filled before the frame is written.
    pub(super) filled: u64,
}

/// The location of a written frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameLocation {
    pub(super) sequence: u64,
    pub(super) position: u64,
    pub(super) bytes: u64,
}

/// The live frames, oldest first.
#[derive(Debug)]
pub(super) struct FrameRing {
    capacity: u64,
    filled: u64,
    head: u64,
    frames: VecDeque<FrameLocation>,
    used: u64,
}

impl FrameRing {
    /// Creates an empty ring in a file that already has `filled` bytes.
    pub(super) fn new(capacity: u64, filled: u64) -> Self {
        Self { capacity, filled: filled.min(capacity), head: 0, frames: VecDeque::new(), used: 0 }
    }

    /// Creates a ring with the frames found by a replay, in order. The capacity is raised if they lie beyond it.
    pub(super) fn with_frames(capacity: u64, filled: u64, frames: Vec<FrameLocation>) -> Self {
        let ends = frames.iter().map(|frame| frame.position + frame.bytes);
        let mut ring = Self::new(ends.fold(capacity, u64::max), filled);
        ring.head = frames.last().map_or(0, |last| last.position + last.bytes);
        ring.used = frames.iter().map(|frame| frame.bytes).sum();
        ring.frames = frames.into();
        ring
    }

    pub(super) fn frames(&self) -> usize {
        self.frames.len()
    }

    /// Returns the size of the reserve in bytes. Only a frame that frees space may use it.
    pub(super) fn reserve(&self) -> u64 {
        (self.capacity / RESERVE_DIVISOR).next_multiple_of(BLOCK_BYTES).min(RESERVE_BYTES_MAX)
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Returns whether less than a quarter of the space is left for new frames.
    pub(super) fn is_nearly_full(&self) -> bool {
        // The file cannot grow while the head is before the oldest live frame.
        let is_wrapped = self.frames.front().is_some_and(|oldest| self.head <= oldest.position);
        let size =
            if is_wrapped { self.filled.saturating_sub(self.reserve()) } else { self.capacity };
        self.used > size - size / 4
    }

    /// Finds space for a frame of `bytes` such that another frame of `spare` bytes still fits.
    pub(super) fn allocate(&self, bytes: u64, spare: u64) -> Option<FrameAllocation> {
        let tail = self.frames.front().map(|frame| frame.position);
        // Wrapping around in a file with little free space would leave the ring full, although the file could grow.
        let prefers_growth = 2 * (self.used + bytes + self.reserve()) > self.filled;
        let slot = self.fit(self.head, tail, self.filled, bytes, prefers_growth)?;
        if spare > 0 {
            let head = slot.position + bytes;
            let tail = tail.unwrap_or(slot.position);
            self.fit(head, Some(tail), slot.filled, spare, false)?;
        }
        Some(slot)
    }

    /// Returns position 0 if the frame and `spare` bytes fit before the oldest live frame, and `None` otherwise. This is
    /// the fallback for a file that cannot grow, so `spare` is capped at 1/16 of the file size.
    pub(super) fn allocate_at_start(&self, bytes: u64, spare: u64) -> Option<FrameAllocation> {
        let tail = self.frames.front()?.position;
        let fits = tail < self.head && bytes + spare.min(self.filled / RESERVE_DIVISOR) <= tail;
        fits.then_some(FrameAllocation { position: 0, filled: self.filled })
    }

    /// Finds space after `head`, given that the oldest live frame is at `tail`.
    fn fit(
        &self,
        head: u64,
        tail: Option<u64>,
        filled: u64,
        bytes: u64,
        prefers_growth: bool,
    ) -> Option<FrameAllocation> {
        let here = FrameAllocation { position: head, filled };
        let Some(tail) = tail else { return self.fit_anywhere(bytes) };
        if head <= tail {
            return (head + bytes <= tail).then_some(here);
        }
        if head + bytes <= filled {
            return Some(here);
        }
        let wrapped = (bytes <= tail).then_some(FrameAllocation { position: 0, filled });
        let grown = self.grown(head, bytes);
        if prefers_growth { grown.or(wrapped) } else { wrapped.or(grown) }
    }

    /// Finds space in an empty ring.
    fn fit_anywhere(&self, bytes: u64) -> Option<FrameAllocation> {
        let filled = self.filled;
        let slot = [self.head, 0].into_iter().find(|position| position + bytes <= filled);
        slot.map(|position| FrameAllocation { position, filled }).or_else(|| self.grown(0, bytes))
    }

    fn grown(&self, position: u64, bytes: u64) -> Option<FrameAllocation> {
        let end = position + bytes;
        let step = match (end > SMALL_FILE_BYTES_MAX, bytes >= UNFILLED_FRAME_BYTES_MIN) {
            (false, _) => GROWTH_BYTES,
            (true, false) => BUSY_GROWTH_BYTES,
            (true, true) => BLOCK_BYTES,
        };
        let filled = end.next_multiple_of(step).min(self.capacity);
        (end <= self.capacity).then_some(FrameAllocation { position, filled })
    }

    /// Adds a frame that has been written.
    pub(super) fn push(&mut self, sequence: u64, slot: FrameAllocation, bytes: u64) {
        assert!(slot.position + bytes <= slot.filled && slot.filled <= self.capacity);
        assert!(self.frames.back().is_none_or(|last| last.sequence < sequence));
        self.filled = self.filled.max(slot.filled);
        self.head = slot.position + bytes;
        self.used += bytes;
        self.frames.push_back(FrameLocation { sequence, position: slot.position, bytes });
    }

    /// Returns the positions of the whole blocks in `range` that belong to no live frame.
    pub(super) fn dead_blocks(&self, range: Range<u64>) -> Vec<u64> {
        let live = self.frames.iter().map(|frame| frame.position..frame.position + frame.bytes);
        let live: Vec<_> = live.filter(|it| it.start < range.end && it.end > range.start).collect();
        let blocks =
            (range.start / BLOCK_BYTES..range.end / BLOCK_BYTES).map(|it| it * BLOCK_BYTES);
        blocks.filter(|block| !live.iter().any(|frame| frame.contains(block))).collect()
    }

    /// Releases all frames.
    pub(super) fn clear(&mut self) {
        self.head = 0;
        self.used = 0;
        self.frames.clear();
    }

    /// Releases the frames before sequence number `tail`.
    pub(super) fn release(&mut self, tail: u64) {
        while let Some(frame) = self.frames.pop_front_if(|frame| frame.sequence < tail) {
            self.used -= frame.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn frames_never_overlap(
            filled in 0..=40_u64,
            steps in prop::collection::vec((1..9_u64, 0..4_u64, any::<bool>()), 1..200),
        ) {
            const UNIT: u64 = GROWTH_BYTES / 4;
            let mut ring = FrameRing::new(40 * UNIT, filled * UNIT);
            let mut live: VecDeque<(u64, u64, u64)> = VecDeque::new();
            for (sequence, (units, released, is_disk_full)) in (1..).zip(steps) {
                let bytes = units * UNIT;
                let spare = 2 * UNIT;
                let at_start = ring.allocate_at_start(bytes, spare).filter(|_| is_disk_full);
                if let Some(slot) = at_start.or(ring.allocate(bytes, spare)) {
                    let start = slot.position;
                    let end = slot.position + bytes;
                    prop_assert!(end <= 40 * UNIT);
                    for (_, from, to) in &live {
                        prop_assert!(end <= *from || *to <= start, "{start}..{end} in {from}..{to}");
                    }
                    ring.push(sequence, slot, bytes);
                    live.push_back((sequence, start, end));
                    let has_spare = ring.allocate(spare, 0).is_some();
                    prop_assert!(has_spare || at_start.is_some(), "the spare space is free");
                } else {
                    prop_assert!(!live.is_empty(), "an empty ring has space");
                }
                for _ in 0..released {
                    live.pop_front();
                }
                ring.release(live.front().map_or(u64::MAX, |first| first.0));
                prop_assert_eq!(ring.used, live.iter().map(|(_, from, to)| to - from).sum::<u64>());
            }
        }
    }

    /// Writes 100,000 frames of `bytes`, and returns the final file size and the number of flushes. A flush starts after
    /// every `checkpoint_frames` frames and when the ring is nearly full, and it takes as long as 50 frames.
    fn fill(bytes: u64, checkpoint_frames: u64) -> (u64, usize) {
        let mut ring = FrameRing::new(64 << 20, 0);
        let mut flush_started = None;
        let mut flushes = 0;
        for sequence in 1..=100_000 {
            let slot = ring.allocate(bytes, ring.reserve()).expect("the ring is never full");
            ring.push(sequence, slot, bytes);
            if let Some(started) = flush_started.take_if(|started| sequence == *started + 50) {
                ring.release(started);
                flushes += 1;
            }
            if sequence % checkpoint_frames == 0 || ring.is_nearly_full() {
                flush_started.get_or_insert(sequence);
            }
        }
        (ring.filled, flushes)
    }

    #[test]
    fn a_large_file_grows_in_larger_steps_or_by_a_large_frame() {
        let growth = |position, bytes| {
            FrameRing::new(384 << 20, position).grown(position, bytes).unwrap().filled - position
        };
        assert_eq!([growth(8 << 20, 64 << 10), growth(64 << 20, 64 << 10)], [1 << 20, 4 << 20]);
        assert_eq!(growth(64 << 20, 600 << 10), 600 << 10);
    }

    #[test]
    fn quiet_journal_stays_small() {
        assert_eq!(fill(4096, 100).0, 10 << 20);
    }

    #[test]
    fn busy_journal_grows_instead_of_flushing_often() {
        for bytes in [4096, 8192, 32 << 10] {
            let (_, flushes) = fill(bytes, 30_011);
            assert!(flushes as u64 <= 100_000 * bytes / (16 << 20), "{flushes} for {bytes} bytes");
        }
    }
}
