//! Predicts whether a read has to wait for the disk, without accessing the disk.

use std::convert::Infallible;

use protocol_codec::Offset;

use crate::log::Log;

/// Returns whether a read of `max_bytes` from `offset` probably finds everything in memory. Only the first segment of the
/// read is checked. A read that returns nothing counts as cached.
pub fn is_cached(log: &Log, offset: Offset, max_bytes: usize) -> bool {
    let Ok(is_cached) = log.with_segments(|segments| {
        let index = segments.readable_index(offset).ok().filter(|_| offset < segments.end().offset);
        let segment = index.and_then(|index| segments.list().get(index));
        Ok::<_, Infallible>(segment.is_none_or(|it| it.is_cached(offset, max_bytes as u64)))
    });
    is_cached
}
