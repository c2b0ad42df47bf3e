//! Finds a batch in a segment by offset or timestamp.

use std::time::Duration;

use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::Batch;

use super::index::Boundary;
use super::index::offset::OffsetEntry;
use super::reader::{BatchAt, SHORT_READ_BYTES};
use super::{Segment, SegmentError};
use crate::fs::{File, Fs, read_exact_at};

/// An append locks the indexes for microseconds. A longer wait means that they are being read from the disk.
const INDEX_LOCK_WAIT: Duration = Duration::from_millis(2);

impl Segment {
    /// Returns whether a read of `max_bytes` from `offset` finds the file open, and its index entries and records in memory.
    pub(crate) fn is_cached(&self, offset: Offset, max_bytes: u64) -> bool {
        let relative = offset - self.base_offset;
        let indexes = self.indexes.try_read_for(INDEX_LOCK_WAIT).filter(|it| it.loaded);
        let found = indexes.and_then(|indexes| {
            indexes.offsets.search_cached(|entry| i64::from(entry.relative_offset) <= relative)
        });
        let Some(Boundary { before, after, .. }) = found else { return false };
        let size = self.size();
        // The first batch starts between these two entries.
        let start = before.map_or(0, |entry| u64::from(entry.position));
        let end = after.map_or(size, |entry| size.min(u64::from(entry.position) + max_bytes));
        start >= end || self.log.get().is_some_and(|it| it.is_cached(start, (end - start) as usize))
    }

    /// Returns the first batch that ends at or after `offset`, within the first `limit` bytes.
    pub(crate) fn find_offset(
        &self,
        fs: &dyn Fs,
        offset: Offset,
        limit: u64,
    ) -> Result<Option<BatchAt>, SegmentError> {
        let Boundary { before, after, .. } = self.entries_around(fs, offset)?;
        let start = before.map_or(0, |entry| u64::from(entry.position));
        let last_offset = |entry: OffsetEntry| self.base_offset + i64::from(entry.relative_offset);
        // Every large batch has an index entry, so trying the next entry usually saves reading the previous header. If
        // that fails, the scan reports any error that matters.
        if let Some(next) = after
            && u64::from(next.position) > start + SHORT_READ_BYTES as u64
            && before.map(last_offset) != Some(offset)
            && let Ok(Some(batch)) = self.header_at(fs, next.position.into(), limit)
            && Offset(batch.header.base_offset) <= offset
            && Offset(batch.header.last_offset()) == last_offset(next)
        {
            return Ok(Some(batch));
        }
        // The scan borrows its window, so that returning the scan does not copy it.
        let mut window = [0; SHORT_READ_BYTES];
        let mut scan = self.scan_with(fs, start.min(limit)..limit, &mut window)?;
        let mut next = scan.next()?;
        if before.is_some_and(|entry| self.skips_records(entry, next.as_ref())) {
            scan.rewind();
            next = scan.next()?;
        }
        while next.is_some_and(|batch| Offset(batch.header.last_offset()) < offset) {
            next = scan.next()?;
        }
        Ok(next)
    }

    /// Returns whether `entry`, which points to `batch`, lies after its own offset, and then requests a repair. To a
    /// consumer, the skipped records would look compacted.
    fn skips_records(&self, entry: OffsetEntry, batch: Option<&BatchAt>) -> bool {
        let offset = self.base_offset + i64::from(entry.relative_offset);
        let is_wrong = match batch {
            Some(batch) => Offset(batch.header.base_offset) > offset,
            None => u64::from(entry.position) > self.size(),
        };
        if is_wrong {
            self.suspect();
        }
        is_wrong
    }

    /// Returns the position from which to scan for a record at or after `offset_min` with at least `timestamp`.
    pub(crate) fn position_for_timestamp(
        &self,
        fs: &dyn Fs,
        timestamp: i64,
        offset_min: Offset,
    ) -> Result<u64, SegmentError> {
        let failed = |error| self.io_error(error);
        let indexes = self.indexes(fs)?;
        let Boundary { count, before: last, .. } =
            indexes.times.search(|entry| entry.timestamp < timestamp).map_err(failed)?;
        let previous = count.checked_sub(2).map(|at| indexes.times.get(at));
        let previous = previous.transpose().map_err(failed)?.flatten();
        drop(indexes);
        // The index has no checksum. If either of two ascending entries is intact, the first one is a safe start.
        let relative_offset = match previous.zip(last) {
            Some((previous, last))
                if previous.timestamp < last.timestamp
                    && previous.relative_offset <= last.relative_offset =>
            {
                previous.relative_offset
            }
            Some(_) => {
                self.suspect();
                0
            }
            None => 0,
        };
        let offset = self.base_offset + i64::from(relative_offset);
        self.position_before(fs, offset.max(offset_min))
    }

    /// Returns the position from which to scan for `offset`: that of an indexed batch that ends at or before it, or 0.
    pub(crate) fn position_before(&self, fs: &dyn Fs, offset: Offset) -> Result<u64, SegmentError> {
        let Some(entry) = self.entries_around(fs, offset)?.before else { return Ok(0) };
        let batch = self.header_at(fs, entry.position.into(), self.size())?;
        Ok(if self.skips_records(entry, batch.as_ref()) { 0 } else { entry.position.into() })
    }

    /// Returns the last batch boundary at or before `position`.
    pub(crate) fn boundary_before(&self, fs: &dyn Fs, position: u64) -> Result<u64, SegmentError> {
        let indexed = {
            let indexes = self.indexes(fs)?;
            let found = indexes.offsets.last_where(|entry| u64::from(entry.position) <= position);
            found.map_err(|error| self.io_error(error))?
        };
        let mut boundary = indexed.map_or(0, |entry| u64::from(entry.position));
        let mut scan = self.scan(fs, boundary, self.size().max(boundary))?;
        while let Some(batch) = scan.next()?.filter(|batch| batch.end() <= position) {
            boundary = batch.end();
        }
        Ok(boundary)
    }

    /// Returns the last index entry at or before `offset`, and the first after it.
    fn entries_around(
        &self,
        fs: &dyn Fs,
        offset: Offset,
    ) -> Result<Boundary<OffsetEntry>, SegmentError> {
        let relative = offset - self.base_offset;
        let indexes = self.indexes(fs)?;
        let found = indexes.offsets.search(|entry| i64::from(entry.relative_offset) <= relative);
        found.map_err(|error| self.io_error(error))
    }

    /// Reads a whole batch and verifies its checksum.
    pub(crate) fn read_batch(&self, fs: &dyn Fs, at: &BatchAt) -> Result<Batch, SegmentError> {
        let mut bytes = vec![0; at.header.size()];
        read_exact_at(&*self.file(fs)?, &mut bytes, at.position)
            .map_err(|error| self.read_error(at.position, error.into()))?;
        let batch =
            Batch::read(&Bytes::from(bytes)).map_err(|error| self.corrupt(at.position, error))?;
        batch.view().verify_checksum().map_err(|error| self.corrupt(at.position, error))?;
        Ok(batch)
    }
}
