//! The log end offset and its file position, published together and readable without a lock.
//!
//! This is a seqlock: the writer makes the sequence odd, writes the fields, and makes it even again. A reader retries
//! if the sequence is odd or has changed. The writer needs only a few nanoseconds.

use std::hint::spin_loop;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use protocol_codec::Offset;

use super::atomic_offset::AtomicOffset;

/// The end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// Offset of the next record.
    pub(crate) offset: Offset,
    /// Base offset of the segment for the next record.
    pub(crate) segment_base: Offset,
    /// Size of that segment.
    pub(crate) position: u64,
    /// Base offset of the segment's last batch, which saves tailing readers an index lookup. If there is none, this and
    /// `last_batch_position` equal `offset` and `position`.
    pub(crate) last_batch_offset: Offset,
    pub(crate) last_batch_position: u64,
}

impl LogEnd {
    /// Returns the end of a segment that is empty or whose last batch is unknown.
    pub(crate) fn of_segment(offset: Offset, segment_base: Offset, position: u64) -> Self {
        Self {
            offset,
            segment_base,
            position,
            last_batch_offset: offset,
            last_batch_position: position,
        }
    }
}

/// A [`LogEnd`] behind a seqlock.
#[derive(Debug)]
pub(crate) struct AtomicLogEnd {
    sequence: AtomicU64,
    offset: AtomicOffset,
    segment_base: AtomicOffset,
    position: AtomicU64,
    last_batch_offset: AtomicOffset,
    last_batch_position: AtomicU64,
}

impl AtomicLogEnd {
    pub(crate) fn new(end: LogEnd) -> Self {
        Self {
            sequence: AtomicU64::new(0),
            offset: AtomicOffset::new(end.offset),
            segment_base: AtomicOffset::new(end.segment_base),
            position: AtomicU64::new(end.position),
            last_batch_offset: AtomicOffset::new(end.last_batch_offset),
            last_batch_position: AtomicU64::new(end.last_batch_position),
        }
    }

    /// Publishes a new end. The caller must hold the log's writer lock.
    pub(crate) fn publish(&self, end: LogEnd) {
        let sequence = self.sequence.load(Ordering::Relaxed);
        debug_assert_eq!(sequence % 2, 0, "one writer at a time");
        self.sequence.store(sequence + 1, Ordering::Relaxed);
        fence(Ordering::Release);
        self.segment_base.store(end.segment_base, Ordering::Relaxed);
        self.position.store(end.position, Ordering::Relaxed);
        self.last_batch_offset.store(end.last_batch_offset, Ordering::Relaxed);
        self.last_batch_position.store(end.last_batch_position, Ordering::Relaxed);
        // Release ordering for readers of `offset` alone.
        self.offset.store(end.offset, Ordering::Release);
        self.sequence.store(sequence + 2, Ordering::Release);
    }

    /// Returns only the log end offset.
    pub(crate) fn offset(&self) -> Offset {
        self.offset.load(Ordering::Acquire)
    }

    pub(crate) fn load(&self) -> LogEnd {
        loop {
            let before = self.sequence.load(Ordering::Acquire);
            let end = LogEnd {
                offset: self.offset.load(Ordering::Relaxed),
                segment_base: self.segment_base.load(Ordering::Relaxed),
                position: self.position.load(Ordering::Relaxed),
                last_batch_offset: self.last_batch_offset.load(Ordering::Relaxed),
                last_batch_position: self.last_batch_position.load(Ordering::Relaxed),
            };
            fence(Ordering::Acquire);
            if before.is_multiple_of(2) && before == self.sequence.load(Ordering::Relaxed) {
                return end;
            }
            spin_loop();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(number: i64) -> LogEnd {
        LogEnd {
            offset: Offset(number),
            segment_base: Offset(number * 2),
            position: number as u64 * 3,
            last_batch_offset: Offset(number * 5),
            last_batch_position: number as u64 * 7,
        }
    }

    #[test]
    fn readers_never_see_torn_value() {
        const LAST: i64 = 50_000;
        let mark = AtomicLogEnd::new(end(0));
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    let mut seen = 0;
                    while seen < LAST {
                        let loaded = mark.load();
                        assert_eq!(loaded, end(loaded.offset.0));
                        assert!(loaded.offset.0 >= seen);
                        seen = loaded.offset.0;
                    }
                });
            }
            for number in 1..=LAST {
                mark.publish(end(number));
            }
        });
        assert_eq!((mark.load(), mark.offset().0), (end(LAST), LAST));
    }
}
