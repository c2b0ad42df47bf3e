//! Serves fetches from the cache, and reads ahead of sequential readers.

use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use controller::features::tier::image::ManifestPointer;
use protocol_codec::Offset;
use storage::remote::{Block, RemoteSegment};
use storage::{AbortedTxn, FileRegion, LogSlices};
use tokio::time::Instant;

use super::RemoteReader;
use super::block::{BlockData, select};
use super::cache::{OpenSegment, Purpose, key_of};
use super::entries::CacheOwner;
use super::error::RemoteReadError;
use super::pool::{Held, read_ahead_bytes};
use super::segment::SegmentLocation;
use crate::PartitionKey;

/// The size of a read-ahead request. A GiB takes 85 of them, and 32 more where they span two parts.
const REQUEST_BYTES_MAX: u64 = 12 << 20;

/// The maximum number of blocks in a read-ahead window, which matters only for very small segments.
const WINDOW_BLOCKS_MAX: usize = 256;

/// One response may hold this fraction of the memory for blocks, so a client that stops reading does not block others.
const RESPONSE_DIVISOR: u64 = 4;

/// A read of one partition below its local log start offset.
#[derive(Clone, Copy, Debug)]
pub struct RemoteFetch {
    /// See [`RemoteReader::owner`].
    pub owner: CacheOwner,
    pub partition: PartitionKey,
    pub offset: Offset,
    /// The first offset that the client may not read: the high watermark or the last stable offset.
    pub upper_bound: Offset,
    /// Read-ahead ends here.
    pub local_log_start_offset: Offset,
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
    pub read_committed: bool,
    /// The sum of [`RemoteRecords::held_bytes`] of the earlier partitions of the response.
    pub held_bytes: u64,
}

/// Whole batches of one remote segment.
#[derive(Debug, Default)]
pub struct RemoteRecords {
    /// Empty if the limits allow no batch.
    pub slices: LogSlices,
    /// With `read_committed`, the aborted transactions that overlap the batches, sorted by first offset.
    pub aborted: Vec<AbortedTxn>,
    /// The cache memory that cannot be reused until `slices` is dropped.
    pub held_bytes: u64,
}

/// The result of a [`RemoteFetch`].
#[derive(Debug)]
pub enum RemoteRead {
    Records(RemoteRecords),
    /// Compaction has removed all remote records from the fetch offset on. The log continues at this local offset.
    ContinuesAt(Offset),
    /// The log start offset has just passed the fetch offset.
    Deleted,
}

impl RemoteReader {
    /// Reads the remote records that are in memory, and never blocks. `Pending` means that a download has been
    /// requested or the store is unavailable. `waker` is then woken when the caller should read again.
    ///
    /// # Errors
    /// An object is missing or corrupt.
    pub fn read(
        &self,
        pointer: &ManifestPointer,
        fetch: &RemoteFetch,
        waker: &Waker,
    ) -> Poll<Result<RemoteRead, RemoteReadError>> {
        let read = ready!(self.find(pointer, fetch, waker));
        let (bytes, errors) = match &read {
            Ok(RemoteRead::Records(records)) => (records.slices.len() as u64, 0),
            Ok(RemoteRead::ContinuesAt(_) | RemoteRead::Deleted) => (0, 0),
            Err(_) => (0, 1),
        };
        if bytes + errors > 0 {
            self.cache.activity.lock().count(fetch.partition.0, |counts| {
                counts.requests += 1;
                counts.bytes += bytes;
                counts.errors += errors;
            });
        }
        Poll::Ready(read)
    }

    fn find(
        &self,
        pointer: &ManifestPointer,
        fetch: &RemoteFetch,
        waker: &Waker,
    ) -> Poll<Result<RemoteRead, RemoteReadError>> {
        if fetch.offset < pointer.start_offset {
            return Poll::Ready(Ok(RemoteRead::Deleted));
        }
        // The log and the metadata image change separately. Continuing at the local start could skip records.
        let is_contiguous = pointer.end_offset >= fetch.local_log_start_offset;
        let Some(id) = pointer.manifest.filter(|_| is_contiguous) else { return Poll::Pending };
        let manifest = ready!(self.cache.manifest(
            fetch.partition,
            id,
            pointer.end_offset,
            fetch.owner,
            waker
        ))?;
        let (topic_id, partition) = fetch.partition;
        let mut segments = manifest.segments_from(fetch.offset).iter();
        while let Some(&segment) = segments.next() {
            if segment.size == 0 {
                continue;
            }
            let location = SegmentLocation { topic_id, partition, segment };
            let footer = ready!(self.cache.footer(&manifest, location, fetch.owner, waker))?;
            let index = footer.blocks().partition_point(|block| block.last_offset < fetch.offset);
            let Some(&block) = footer.blocks().get(index) else { continue };
            let open =
                OpenSegment { owner: fetch.owner, location, manifest: manifest.clone(), footer };
            self.read_ahead(&open, index, segments.as_slice(), fetch);
            let data = ready!(self.cache.block(&open, (index, block), Purpose::Fetch, waker))?;
            return Poll::Ready(self.serve(&open, index, data, fetch).map(RemoteRead::Records));
        }
        Poll::Ready(Ok(RemoteRead::ContinuesAt(pointer.end_offset)))
    }

    /// Returns the batches of the block `first` from the fetch offset on, and the following blocks that are in memory
    /// and fit completely.
    fn serve(
        &self,
        segment: &OpenSegment,
        first: usize,
        data: Held<BlockData>,
        fetch: &RemoteFetch,
    ) -> Result<RemoteRecords, RemoteReadError> {
        let OpenSegment { location, footer, .. } = segment;
        let held_bytes_max = self.cache.blocks.capacity_bytes() / RESPONSE_DIVISOR;
        let mut records = RemoteRecords::default();
        let mut next = fetch.offset;
        let mut data = Some(data);
        for (index, block) in footer.blocks().iter().enumerate().skip(first) {
            let key = key_of(location, index);
            let size = u64::from(block.size);
            let max_bytes = fetch.max_bytes.saturating_sub(records.slices.len());
            let min_one_batch = fetch.min_one_batch && index == first;
            let held_bytes = fetch.held_bytes + records.held_bytes;
            let fits = (index == first || size <= max_bytes as u64)
                && (held_bytes == 0 || held_bytes + size <= held_bytes_max);
            let data = data.take().or_else(|| self.cache.blocks.peek(&key));
            let Some(data) = data.filter(|_| fits) else { break };
            let selected =
                select(&data.contents(), next..fetch.upper_bound, max_bytes, min_one_batch)
                    .map_err(|error| location.corrupt(block.range(), error))
                    .inspect_err(|error| self.cache.report(fetch.partition, error))?;
            let Some((range, end)) = selected else { break };
            let position = range.start as u64;
            let len = range.len();
            records.slices.regions.push(FileRegion { file: Arc::new(data), position, len });
            records.held_bytes += size;
            next = end;
            if range.end < block.size as usize {
                break;
            }
            self.cache.blocks.mark_read(&key);
        }
        if !records.slices.is_empty() {
            let at = (fetch.partition, fetch.offset);
            let bytes = records.slices.len() as u64;
            self.streams.lock().advance(at, next, bytes, Instant::now());
            if fetch.read_committed {
                records.aborted = footer.aborted_between(fetch.offset, next);
            }
        }
        Ok(records)
    }

    /// Requests the missing blocks in the reader's window, which starts at the block `first` of `segment` and
    /// continues in `later`.
    fn read_ahead(
        &self,
        segment: &OpenSegment,
        first: usize,
        later: &[RemoteSegment],
        fetch: &RemoteFetch,
    ) {
        let now = Instant::now();
        let total = read_ahead_bytes(self.cache.blocks.capacity_bytes());
        let bytes = self.streams.lock().window((fetch.partition, fetch.offset), total, now);
        // A larger window would use up the quota of other readers for more than a second.
        let bytes = bytes.min((self.cache.parts.bytes_per_second)());
        let request_bytes = (bytes / 2).min(REQUEST_BYTES_MAX);
        let end = fetch.local_log_start_offset;
        let mut window = Window { bytes, blocks: WINDOW_BLOCKS_MAX, request_bytes, end, now };
        self.fill(segment, first, &mut window);
        for &next in later.iter().take(WINDOW_BLOCKS_MAX).filter(|next| next.size > 0) {
            if window.blocks == 0 || next.base_offset >= end {
                return;
            }
            let location = SegmentLocation { segment: next, ..segment.location };
            let manifest = segment.manifest.clone();
            let key = key_of(&location, 0);
            if !self.cache.footers.touch(&key, now) {
                if window.bytes == 0 {
                    return;
                }
                self.cache.prefetch_footer(&manifest, location, fetch.owner);
            }
            match self.cache.footers.peek(&key) {
                Some(footer) => self.fill(
                    &OpenSegment { owner: fetch.owner, location, manifest, footer },
                    0,
                    &mut window,
                ),
                None => window.bytes = window.bytes.saturating_sub(next.size),
            }
        }
    }

    /// Requests the missing blocks of one segment, and subtracts its blocks from `window`. Blocks beyond the window
    /// stay unread too, because the window shrinks when other readers start.
    fn fill(&self, segment: &OpenSegment, first: usize, window: &mut Window) {
        let blocks = segment.footer.blocks();
        let mut run: Vec<(usize, Block)> = Vec::new();
        let mut run_bytes: u64 = 0;
        for (index, block) in blocks.iter().enumerate().skip(first).take(window.blocks) {
            let size = u64::from(block.size);
            let is_present = self.cache.blocks.touch(&key_of(&segment.location, index), window.now);
            if !is_present && size > window.bytes {
                // An incomplete run is requested later, when the window has moved.
                window.blocks = 0;
                return;
            }
            window.bytes = window.bytes.saturating_sub(size);
            window.blocks -= 1;
            if !is_present {
                run.push((index, *block));
                run_bytes += size;
            }
            let reaches_local = block.last_offset + 1 >= window.end;
            let is_last = reaches_local || index + 1 == blocks.len();
            if !run.is_empty() && (is_present || is_last || run_bytes >= window.request_bytes) {
                if !self.cache.prefetch_blocks(segment, &run) {
                    window.bytes = 0;
                }
                run = Vec::new();
                run_bytes = 0;
            }
            if reaches_local {
                window.blocks = 0;
                return;
            }
        }
    }
}

/// The remaining part of a read-ahead window.
struct Window {
    bytes: u64,
    blocks: usize,
    /// Missing blocks are collected until they have this size.
    request_bytes: u64,
    /// The offset from which the records are on the local disk.
    end: Offset,
    now: Instant,
}
