//! Finds offsets by timestamp in remote segments. A lookup needs a manifest, a footer and normally one block.

use std::future::poll_fn;
use std::ops::Range;
use std::task::{Poll, Waker};

use bytes::Bytes;
use controller::features::tier::image::ManifestPointer;
use node_common::blocking;
use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;
use storage::lag::{NextRecord, is_aborted, unconsumed_timestamp};
use storage::remote::{Block, find_timestamp};
use storage::timestamps::TimestampLookup;
use tokio::time::timeout;

use super::RemoteReader;
use super::block::BlockData;
use super::cache::{OpenSegment, Purpose, key_of};
use super::entries::CacheOwner;
use super::error::RemoteReadError;
use super::pool::{Held, TICK};
use super::segment::SegmentLocation;
use crate::PartitionKey;

/// All lookups share one owner, because none of them holds memory after it has returned.
const OWNER: CacheOwner = CacheOwner(0);

/// Repeats a cache lookup until it is ready.
async fn wait<T>(mut lookup: impl FnMut(&Waker) -> Poll<T>) -> T {
    loop {
        // A lookup that finds the download queue full is not woken.
        if let Ok(found) = timeout(TICK, poll_fn(|cx| lookup(cx.waker()))).await {
            return found;
        }
    }
}

impl RemoteReader {
    /// Returns the first remote record from `offsets.start` on whose timestamp is at least `timestamp_ms`. Segments
    /// from `offsets.end` on are not searched. It waits for as long as the store is unavailable.
    pub(super) async fn offset_for_timestamp(
        &self,
        (key, pointer): (PartitionKey, &ManifestPointer),
        timestamp_ms: i64,
        offsets: Range<Offset>,
    ) -> Result<Option<TimestampLookup>, RemoteReadError> {
        let may_match = !offsets.is_empty() && pointer.max_timestamp_ms >= timestamp_ms;
        let Some(id) = pointer.manifest.filter(|_| may_match) else { return Ok(None) };
        let manifest =
            wait(|waker| self.cache.manifest(key, id, pointer.end_offset, OWNER, waker)).await?;
        for &segment in manifest.segments_from(offsets.start) {
            if segment.base_offset >= offsets.end {
                break;
            }
            if segment.max_timestamp_ms < timestamp_ms {
                continue;
            }
            let location = SegmentLocation { topic_id: key.0, partition: key.1, segment };
            let footer = wait(|waker| self.cache.footer(&manifest, location, OWNER, waker)).await?;
            let open = OpenSegment { owner: OWNER, location, manifest: manifest.clone(), footer };
            if let Some(found) = self.search(&open, timestamp_ms, offsets.start).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Like [`storage::lag::next_record`], for the one remote block that has the batches from `from` on. It waits for
    /// as long as the store is unavailable.
    ///
    /// # Errors
    /// An object is missing or corrupt.
    pub async fn next_record(
        &self,
        (key, pointer): (PartitionKey, &ManifestPointer),
        from: Offset,
    ) -> Result<NextRecord, RemoteReadError> {
        let Some(id) = pointer.manifest else { return Ok(NextRecord::NotBefore(from)) };
        let manifest =
            wait(|waker| self.cache.manifest(key, id, pointer.end_offset, OWNER, waker)).await?;
        for &segment in manifest.segments_from(from) {
            if segment.size == 0 {
                continue;
            }
            let location = SegmentLocation { topic_id: key.0, partition: key.1, segment };
            let footer = wait(|waker| self.cache.footer(&manifest, location, OWNER, waker)).await?;
            let index = footer.blocks().partition_point(|block| block.last_offset < from);
            let Some(&block) = footer.blocks().get(index) else { continue };
            let open = OpenSegment { owner: OWNER, location, manifest: manifest.clone(), footer };
            let (_held, contents) = self.lookup_block(&open, index, block).await?;
            let aborted = open.footer.aborted_between(from, block.last_offset + 1);
            let mut rest = &contents[..];
            while !rest.is_empty() {
                let header = BatchHeader::read(rest)
                    .map_err(|error| location.corrupt(block.range(), error))?;
                if let Some(timestamp) = unconsumed_timestamp(&header, from)
                    && !is_aborted(&header, &aborted)
                {
                    return Ok(NextRecord::Timestamp(timestamp));
                }
                rest = rest.get(header.size()..).unwrap_or_default();
            }
            return Ok(NextRecord::NotBefore(block.last_offset + 1));
        }
        Ok(NextRecord::NotBefore(from.max(pointer.end_offset)))
    }

    async fn lookup_block(
        &self,
        segment: &OpenSegment,
        index: usize,
        block: Block,
    ) -> Result<(Held<BlockData>, Bytes), RemoteReadError> {
        let key = key_of(&segment.location, index);
        let loaded = wait(|waker| {
            let found = self.cache.block(segment, (index, block), Purpose::Lookup, waker);
            match found.map_ok(|data| (data.clone(), data.contents())) {
                // The block was evicted just now, and must not look like one without a match.
                Poll::Ready(Ok((_, contents))) if contents.is_empty() => Poll::Pending,
                found => found,
            }
        })
        .await?;
        self.cache.blocks.mark_read(&key);
        Ok(loaded)
    }

    async fn search(
        &self,
        segment: &OpenSegment,
        timestamp_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampLookup>, RemoteReadError> {
        for (index, &block) in segment.footer.blocks().iter().enumerate() {
            if block.max_timestamp_ms < timestamp_ms || block.last_offset < from {
                continue;
            }
            let (_held, contents) = self.lookup_block(segment, index, block).await?;
            // The batch may have to be decompressed.
            let found = blocking::allow(|| find_timestamp(&contents, timestamp_ms, from))
                .map_err(|error| segment.location.corrupt(block.range(), error))
                .inspect_err(|error| {
                    self.cache.report(key_of(&segment.location, index).partition, error)
                })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Returns the first record with the largest timestamp of the segments from `from` on. It needs only the manifest.
    pub(super) async fn max_timestamp_offset(
        &self,
        (key, pointer): (PartitionKey, &ManifestPointer),
        from: Offset,
    ) -> Result<Option<TimestampLookup>, RemoteReadError> {
        let Some(id) = pointer.manifest else { return Ok(None) };
        let manifest =
            wait(|waker| self.cache.manifest(key, id, pointer.end_offset, OWNER, waker)).await?;
        Ok(manifest.max_timestamp_segment(from).map(|segment| TimestampLookup {
            timestamp: segment.max_timestamp_ms,
            offset: segment.max_timestamp_offset,
            leader_epoch: manifest.epoch_for_offset(segment.max_timestamp_offset),
        }))
    }
}
