//! A read-only view of a log's segments at one moment, like Kafka's `LogSegments`, and the reads by offset.
//!
//! A read of [recent](crate::segment::recent) records takes no lock, and parses only headers to find its first batch. Any
//! other read [verifies](verify) its batches. Both return file regions, and end before a part that is known to be damaged.
//!
//! A read is synchronous. Each step that may wait for the disk is a long call (see [`crate::fs::watch`]), so that an
//! async runtime first moves its other tasks to another thread.
//!
//! | step | a long call |
//! |---|---|
//! | opening a file, loading indexes, ListOffsets | always |
//! | reading an index, a header, or records that are copied | if a read with `RWF_NOWAIT` misses the page cache |
//! | verifying records | if they are not cached, or many |
//! | `sendfile` | if the end of its range is not cached (`FileRegion::prefetch`) |
//!
//! A worker can still wait if only an earlier part of that range is missing, or on a file system without `RWF_NOWAIT`.

pub(crate) mod transactions;
pub(crate) mod verify;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::Offset;
use smallvec::SmallVec;
use thiserror::Error;

use crate::fs::{FileRegion, Fs, read_exact_at};
use crate::log_state::log_end::LogEnd;
use crate::partition_dir::PartitionDir;
use crate::segment::{Segment, SegmentError};
use verify::{BatchRules, Selection};

/// One read spans at most this fraction of the open file budget, or [`REGIONS_MIN`] segments if that is more. Each region
/// keeps its file open until the reader drops it.
const REGIONS_DIVISOR: usize = 64;

const REGIONS_MIN: usize = 4;

/// The result of a read: consecutive regions within the size limit, which only the first batch may exceed. As in Kafka,
/// the last batch of recent records may be partial.
#[derive(Clone, Debug, Default)]
pub struct LogSlices {
    pub regions: SmallVec<FileRegion, 1>,
    /// Whether the limit on its size or its regions ended the read, so that later appends would not enlarge it.
    pub is_full: bool,
    /// The offset at which the next read continues, if this one has reached its upper bound or the log end.
    pub next_offset: Option<Offset>,
}

/// An error reading from a log.
#[derive(Debug, Error)]
pub enum ReadError {
    /// Kafka's OFFSET_OUT_OF_RANGE (1).
    #[error(
        "offset {offset} is not in the log, which has offsets {log_start_offset} to {log_end_offset}"
    )]
    OffsetOutOfRange { offset: Offset, log_start_offset: Offset, log_end_offset: Offset },
    /// The offset is in the log, but must be read from the bucket.
    #[error(
        "offset {offset} is in the bucket: the local log starts at offset {local_log_start_offset}"
    )]
    Remote { offset: Offset, local_log_start_offset: Offset },
    /// An I/O error or corruption. KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    Segment(#[from] SegmentError),
}

impl LogSlices {
    /// Returns the total size in bytes.
    pub fn len(&self) -> usize {
        self.regions.iter().map(|region| region.len).sum()
    }

    /// Returns whether the read found no data.
    pub fn is_empty(&self) -> bool {
        self.regions.is_empty()
    }

    /// Reads all regions into memory, for internal topics and small responses.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn to_bytes(&self) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.len()];
        let mut rest = bytes.as_mut_slice();
        for region in &self.regions {
            let Some((part, after)) = rest.split_at_mut_checked(region.len) else { break };
            read_exact_at(&*region.file, part, region.position)?;
            rest = after;
        }
        Ok(bytes.into())
    }
}

/// The readable byte range of one segment.
struct ReadableRange {
    position: u64,
    /// The base offset of the first batch.
    base_offset: Offset,
    /// The size of the first batch.
    first_batch: u64,
    /// The number of readable bytes from `position`.
    available: u64,
}

/// The position at which a read ended.
pub(crate) struct ReadEnd {
    pub(crate) segment: Arc<Segment>,
    pub(crate) position: u64,
    /// The base offset of the next segment.
    pub(crate) next_base: Option<Offset>,
    /// The offset after the last batch, if that was verified.
    pub(crate) verified_end: Option<Offset>,
}

/// The segments of a log and its end. [`Log::with_segments`](crate::Log::with_segments) provides them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogSegments<'a> {
    dir: PartitionDir<'a>,
    list: &'a [Arc<Segment>],
    end: LogEnd,
    rules: &'a dyn BatchRules,
    verifies_recent: bool,
}

impl<'a> LogSegments<'a> {
    #[inline]
    pub(crate) fn new(
        dir: PartitionDir<'a>,
        list: &'a [Arc<Segment>],
        end: LogEnd,
        rules: &'a dyn BatchRules,
    ) -> Self {
        Self { dir, list, end, rules, verifies_recent: false }
    }

    /// Sets whether reads verify recent records too.
    pub(crate) fn verifying_recent(self, verifies_recent: bool) -> Self {
        Self { verifies_recent, ..self }
    }

    pub(crate) fn fs(&self) -> &'a dyn Fs {
        self.dir.fs()
    }

    /// Returns the segments, oldest first. There is at least one, and the last one is active.
    pub(crate) fn list(&self) -> &'a [Arc<Segment>] {
        self.list
    }

    pub(crate) fn end(&self) -> LogEnd {
        self.end
    }

    /// Iterates over the segments from index `start`, each with the base offset of the next.
    pub(crate) fn iter_from(
        &self,
        start: usize,
    ) -> impl Iterator<Item = (&'a Arc<Segment>, Option<Offset>)> + use<'a> {
        with_next_base(self.list, start)
    }

    /// Returns the index of the segment that contains `offset`, or `None` if the first one starts after it.
    #[inline]
    pub(crate) fn index_of(&self, offset: Offset) -> Option<usize> {
        self.list.partition_point(|segment| segment.base_offset() <= offset).checked_sub(1)
    }

    /// Returns the index of the segment that contains `offset`, and fails unless the local log serves that offset.
    #[inline]
    pub(crate) fn readable_index(&self, offset: Offset) -> Result<usize, ReadError> {
        self.check_readable(offset)?;
        self.index_of(offset).ok_or_else(|| self.unreadable(offset))
    }

    /// Fails unless `offset` is between the local log start offset and the log end offset.
    #[inline]
    fn check_readable(&self, offset: Offset) -> Result<(), ReadError> {
        if offset > self.end.offset
            || offset < self.dir.start.local_log_start().min(self.end.offset)
        {
            return Err(self.unreadable(offset));
        }
        Ok(())
    }

    /// Returns the error for an offset that is not in the local log.
    #[cold]
    fn unreadable(&self, offset: Offset) -> ReadError {
        let log_end_offset = self.end.offset;
        let starts = self.dir.start.get();
        let log_start_offset = starts.log_start().min(log_end_offset);
        let local_log_start_offset = starts.local_log_start().min(log_end_offset);
        if (log_start_offset..local_log_start_offset).contains(&offset) {
            return ReadError::Remote { offset, local_log_start_offset };
        }
        ReadError::OffsetOutOfRange { offset, log_start_offset, log_end_offset }
    }

    /// Does the work of [`Log::read`](crate::Log::read). Also returns the end position of a non-empty read.
    #[inline]
    pub(crate) fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        upper_bound: Offset,
        min_one_batch: bool,
    ) -> Result<(LogSlices, Option<ReadEnd>), ReadError> {
        self.check_readable(offset)?;
        self.read_stored(offset, max_bytes, upper_bound, min_one_batch)
    }

    /// Like [`Self::read`], but `offset` may precede the log start offset if a segment still contains it.
    pub(crate) fn read_stored(
        &self,
        offset: Offset,
        max_bytes: usize,
        upper_bound: Offset,
        min_one_batch: bool,
    ) -> Result<(LogSlices, Option<ReadEnd>), ReadError> {
        let bound = upper_bound.min(self.end.offset);
        let mut slices = LogSlices::default();
        if offset >= bound || max_bytes == 0 && !min_one_batch {
            slices.is_full = offset < bound;
            slices.next_offset = (offset >= bound).then_some(offset);
            return Ok((slices, None));
        }
        let mut read_end: Option<ReadEnd> = None;
        let mut is_cut = false;

        // Retention may have deleted the segment since the check of the start offset.
        let start = self.index_of(offset).ok_or_else(|| self.unreadable(offset))?;
        let mut remaining = max_bytes as u64;
        let regions_max =
            (self.dir.context().open_files.budget() / REGIONS_DIVISOR).max(REGIONS_MIN);
        for (segment, next_base) in self.iter_from(start) {
            if segment.base_offset() >= bound || is_cut {
                break;
            }
            let is_first = slices.is_empty();
            let found;
            (found, is_cut) = self.readable(segment, next_base, offset..bound, is_first)?;
            // Compaction may have emptied a segment.
            let Some(found) = found else { continue };
            if is_first && found.first_batch > remaining {
                remaining = if min_one_batch { found.first_batch } else { 0 };
            }
            if remaining == 0 {
                break;
            }
            let start = found.position;
            let selected_end = start + found.available.min(remaining);
            remaining -= selected_end - start;
            let wanted = read_end.as_ref().map_or(Some(offset), |end| end.verified_end);
            let wanted = wanted.unwrap_or(found.base_offset);
            let is_trusted = found.base_offset <= wanted && segment.is_trusted_from(start);
            let selection = || Selection {
                positions: start..selected_end,
                offset: wanted,
                is_first,
                limit: start + found.available,
                max_bytes: max_bytes as u64,
            };
            let verify = || self.verify_read(segment, &selection());
            let verified = (self.verifies_recent || !is_trusted).then(verify).transpose()?;
            let position = verified.map_or(selected_end, |(position, _)| position);
            is_cut |= position < selected_end;
            if position > start {
                let file = segment.file(self.fs())?;
                let len = (position - start) as usize;
                slices.regions.push(FileRegion { file, position: start, len });
                let segment = Arc::clone(segment);
                let verified_end = verified.map(|(_, offset)| offset);
                read_end = Some(ReadEnd { segment, position, next_base, verified_end });
            }
            if remaining == 0 || slices.regions.len() >= regions_max {
                remaining = 0;
                break;
            }
        }
        slices.is_full = remaining == 0;
        slices.next_offset = (!slices.is_full && !is_cut).then_some(bound);
        Ok((slices, read_end))
    }

    /// Returns the bytes that `segment` has for a read of `offsets`, if any, and whether a known damage follows them.
    /// `is_first` is true until the read has found a batch.
    #[inline]
    fn readable(
        &self,
        segment: &Segment,
        next_base: Option<Offset>,
        Range { start: offset, end: bound }: Range<Offset>,
        is_first: bool,
    ) -> Result<(Option<ReadableRange>, bool), SegmentError> {
        let damage =
            segment.damage().filter(|it| it.offsets.start < bound && offset < it.offsets.end);
        let limit = match &damage {
            Some(damage) => damage.positions.start,
            None => self.limit(segment, next_base, bound)?,
        };
        if !is_first {
            let base_offset = segment.base_offset();
            let all = ReadableRange { position: 0, base_offset, first_batch: 0, available: limit };
            return Ok(((limit > 0).then_some(all), damage.is_some()));
        }
        let found = self.find(segment, offset, limit)?;
        match (&found, &damage) {
            (Some(found), _) => {
                assert!(found.position + found.available <= limit, "the read exceeds its bound");
            }
            (None, Some(damage)) => return Err(damage.to_error(segment)),
            (None, None) => self.verify_absent(segment, limit, offset)?,
        }
        Ok((found, damage.is_some()))
    }

    /// Does the work of [`Log::read_whole_batches`](crate::Log::read_whole_batches).
    pub(crate) fn read_whole_batches(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<LogSlices, ReadError> {
        let (mut slices, end) = self.read(offset, max_bytes, Offset::MAX, min_one_batch)?;
        if let Some(end) = end.filter(|_| slices.len() == max_bytes)
            && let Some(last) = slices.regions.last_mut()
        {
            let boundary = end.segment.boundary_before(self.fs(), end.position)?;
            last.len = boundary.saturating_sub(last.position) as usize;
            slices.regions.retain(|region| region.len > 0);
        }
        Ok(slices)
    }

    /// Returns the size of the part of `segment` below offset `bound`.
    pub(crate) fn limit(
        &self,
        segment: &Segment,
        next_base: Option<Offset>,
        bound: Offset,
    ) -> Result<u64, SegmentError> {
        let end = &self.end;
        let is_active = end.segment_base == segment.base_offset();
        if is_active && bound >= end.offset {
            return Ok(end.position);
        }
        if !is_active && next_base.is_some_and(|next| next <= bound) {
            return Ok(segment.size());
        }
        if let Some(damage) = segment.damage().filter(|it| it.offsets.start == bound) {
            return Ok(damage.positions.start);
        }
        let size = if is_active { end.position } else { segment.size() };
        let found = segment.find_offset(self.fs(), bound, size);
        let found = found.map_err(|error| self.log_if_corrupt(error))?;
        Ok(found.map_or(size, |batch| batch.position))
    }

    /// Finds the batch that contains `offset` within the first `limit` bytes of `segment`.
    fn find(
        &self,
        segment: &Segment,
        offset: Offset,
        limit: u64,
    ) -> Result<Option<ReadableRange>, SegmentError> {
        let end = &self.end;
        let is_active = end.segment_base == segment.base_offset();
        if is_active && offset >= end.last_batch_offset {
            // A tailing reader needs no index lookup.
            let position = end.last_batch_position;
            let first_batch = end.position - end.last_batch_position;
            let available = limit.saturating_sub(position);
            return Ok((available > 0).then_some(ReadableRange {
                position,
                base_offset: end.last_batch_offset,
                first_batch,
                available,
            }));
        }
        let found = segment.find_offset(self.fs(), offset, limit);
        let found = found.map_err(|error| self.log_if_corrupt(error))?;
        Ok(found.map(|batch| ReadableRange {
            position: batch.position,
            base_offset: Offset(batch.header.base_offset),
            first_batch: batch.header.size() as u64,
            available: limit - batch.position,
        }))
    }

    /// Returns whether compaction has removed the batch at `offset` from its local segment. Replicas may disagree about
    /// the leader epoch of such an offset, because a follower learns the epochs from the batches.
    pub(crate) fn is_in_gap(&self, offset: Offset) -> Result<bool, SegmentError> {
        let Some(segment) = self.list.iter().rfind(|s| s.base_offset() <= offset) else {
            return Ok(false);
        };
        if segment.size() == 0 {
            return Ok(true);
        }
        let batch = segment.find_offset(self.fs(), offset, segment.size())?;
        Ok(batch.is_none_or(|batch| batch.header.base_offset > offset.0))
    }

    /// Logs `error` if it indicates corruption, and returns it.
    fn log_if_corrupt(&self, error: SegmentError) -> SegmentError {
        if let SegmentError::Corrupt { .. } = &error {
            tracing::error!(log = %self.dir.partition, %error, "Log is corrupt");
        }
        error
    }
}

/// Iterates over the segments from index `start`, each with the base offset of the next.
pub(crate) fn with_next_base(
    segments: &[Arc<Segment>],
    start: usize,
) -> impl Iterator<Item = (&Arc<Segment>, Option<Offset>)> {
    let rest = &segments[start..];
    rest.iter()
        .enumerate()
        .map(move |(at, segment)| (segment, rest.get(at + 1).map(|next| next.base_offset())))
}
