//! Detects sequential readers and decides how far to read ahead for each. It performs no I/O and reads no clock.

use std::collections::BTreeMap;

use protocol_codec::{Offset, Uuid};
use tokio::time::Instant;

use super::entries::UNREAD_TIMEOUT;
use super::pool::TICK;

/// The largest window. With requests that take 260 ms, it sustains about 450 MB/s.
const WINDOW_BYTES_MAX: u64 = 128 << 20;

/// The window is this multiple of the bytes read so far, which bounds the waste when a reader stops.
const GROWTH: u64 = 2;

/// The maximum number of tracked readers. Further readers get no read-ahead.
const STREAMS_MAX: usize = 16_384;

/// A partition, and the offset after the last read of a stream.
type Position = ((Uuid, i32), Offset);

#[derive(Clone, Copy, Debug)]
struct Stream {
    /// The first offset of the last read. A share group continues within that read, and not at its end.
    from: Offset,
    bytes: u64,
    /// Whether the reader has continued after its first read.
    is_sequential: bool,
    used: Instant,
}

/// The recent readers of all partitions. They are identified only by their offsets.
#[derive(Debug, Default)]
pub(super) struct Streams {
    streams: BTreeMap<Position, Stream>,
    /// The number of sequential streams.
    sequential: u64,
    expired_at: Option<Instant>,
}

impl Streams {
    /// Returns the bytes to download ahead of a read at `at`. Sequential readers get equal shares of `total_bytes`.
    pub(super) fn window(&mut self, at: Position, total_bytes: u64, now: Instant) -> u64 {
        let Some((position, stream)) = self.take(at, now) else { return 0 };
        self.insert(position, stream);
        if !stream.is_sequential {
            return 0;
        }
        (stream.bytes * GROWTH).min(WINDOW_BYTES_MAX).min(total_bytes / self.sequential.max(1))
    }

    /// Records that a read at `at` has returned `bytes` that end before `next`.
    pub(super) fn advance(&mut self, at: Position, next: Offset, bytes: u64, now: Instant) {
        let (partition, from) = at;
        let stream = match self.take(at, now) {
            Some((_, stream)) if stream.from == from => stream,
            Some((_, stream)) => Stream { from, bytes: stream.bytes + bytes, ..stream },
            None => Stream { from, bytes, is_sequential: false, used: now },
        };
        self.insert((partition, next), stream);
    }

    /// Removes the stream that a read at `at` continues or repeats.
    fn take(&mut self, at: Position, now: Instant) -> Option<(Position, Stream)> {
        if self.expired_at.is_none_or(|expired_at| now - expired_at >= TICK) {
            self.streams.retain(|_, stream| now - stream.used < UNREAD_TIMEOUT);
            self.sequential =
                self.streams.values().map(|stream| u64::from(stream.is_sequential)).sum();
            self.expired_at = Some(now);
        }
        let (partition, offset) = at;
        let (&position, &stream) = self.streams.range(at..=(partition, Offset::MAX)).next()?;
        if stream.from > offset {
            return None;
        }
        self.streams.remove(&position);
        self.sequential -= u64::from(stream.is_sequential);
        let is_sequential = stream.is_sequential || offset > stream.from;
        Some((position, Stream { is_sequential, used: now, ..stream }))
    }

    fn insert(&mut self, position: Position, stream: Stream) {
        if self.streams.len() < STREAMS_MAX {
            self.sequential += u64::from(stream.is_sequential);
            let replaced = self.streams.insert(position, stream);
            self.sequential -= u64::from(replaced.is_some_and(|stream| stream.is_sequential));
        }
    }
}
