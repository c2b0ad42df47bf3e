//! Recovers an existing segment at startup.
//!
//! After a clean shutdown the indexes are loaded, and only the batches after their last entry are read. After an
//! unclean shutdown all batch headers are scanned, checksums are verified from the recovery point on, and the indexes
//! are rebuilt.

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;

use super::index::Index;
use super::index_checkpoint::IndexCheckpoint;
use super::intact::IntactBatches;
use super::reader::BatchReader;
use super::scan::BULK_READ_BYTES;
use super::verify::{Expected, Verified, Visit, verify};
use super::{BatchInfo, Indexes, Segment, SegmentError};
use crate::files::names::LOG_SUFFIX;
use crate::fs::{Fs, Rewriter};

/// Kafka's default of `index.interval.bytes`, for indexes that are rebuilt outside a recovery.
const REBUILD_INTERVAL_BYTES: u64 = 4096;

/// The result of recovering a segment.
#[derive(Debug)]
pub(crate) struct SegmentRecovery {
    /// Length of the prefix of complete, valid batches.
    pub(crate) valid_bytes: u64,
    /// Offset after the last valid batch, or the base offset if there is none.
    pub(crate) next_offset: Offset,
    /// The corruption after the valid batches, if the file does not end there.
    pub(crate) corruption: Option<SegmentError>,
}

impl Segment {
    /// Loads the indexes of an existing segment, and returns whether their files were missing or invalid.
    pub(crate) fn has_rebuilt_indexes(&self, fs: &dyn Fs) -> Result<bool, SegmentError> {
        Ok(self.size() > 0 && matches!(self.indexes(fs)?.times, Index::Memory(_)))
    }

    /// Prepares the last segment for appends after a clean shutdown. Returns the next offset.
    pub(crate) fn activate(&self, fs: &dyn Fs) -> Result<Offset, SegmentError> {
        self.activate_up_to(fs, Offset::MAX, self.size())
    }

    /// Prepares a segment for appends after a truncation to `offset`, at file `position`. Does not change the `.log`
    /// file. Returns the next offset.
    pub(crate) fn activate_up_to(
        &self,
        fs: &dyn Fs,
        offset: Offset,
        position: u64,
    ) -> Result<Offset, SegmentError> {
        let mut indexes = Indexes::empty(self.base_offset, true);
        let mut start = 0;
        if position > 0 {
            indexes = self.index_prefix(fs, offset, position)?;
            let last = indexes.offsets.last().map_err(|error| self.io_error(error))?;
            start = last.map_or(0, |entry| u64::from(entry.position));
            let first = self.scan(fs, 0, position)?.next()?;
            indexes.first_timestamp = first.map(|batch| batch.header.max_timestamp);
        }
        let mut next_offset = self.base_offset;
        if start < position {
            let mut scan = self.scan(fs, start, position)?;
            while let Some(batch) = scan.next()? {
                // The interval of `u64::MAX` adds no entries, and only updates sizes and timestamps.
                let info = BatchInfo::from(&batch.header);
                indexes.add_batch(self.base_offset, &info, batch.position, u64::MAX);
                next_offset = Offset(batch.header.next_offset());
            }
        }
        self.set_indexes(indexes);
        Ok(next_offset)
    }

    /// Returns the index entries before `offset` and `position`, in memory.
    fn index_prefix(
        &self,
        fs: &dyn Fs,
        offset: Offset,
        position: u64,
    ) -> Result<Indexes, SegmentError> {
        let relative = offset.0.saturating_sub(self.base_offset.0);
        let failed = |error| self.io_error(error);
        let Indexes { mut offsets, mut times, .. } =
            self.indexes(fs)?.to_memory().map_err(failed)?;
        // An entry that Kafka wrote for several batches has the offset of the last one.
        offsets.retain_front(|entry| {
            u64::from(entry.position) < position && i64::from(entry.relative_offset) < relative
        });
        times.retain_front(|entry| i64::from(entry.relative_offset) < relative);
        Indexes::from_entries(self.base_offset, offsets, times).map_err(failed)
    }

    /// Scans the segment, verifies the checksums of batches that end after `recovery_point`, and rebuilds the indexes
    /// in memory. With `index_checkpoint`, the scan starts after the checkpoint. `visit` is called for every valid
    /// batch that is scanned. Those that also end after `durable_end` are written again, for the caller to fsync.
    ///
    /// Corruption is reported in the result. An error means that the disk could not be read.
    pub(crate) fn recover(
        &self,
        fs: &dyn Fs,
        recovery_point: Offset,
        durable_end: Offset,
        index_interval_bytes: u64,
        saved: Option<IndexCheckpoint>,
        visit: &mut dyn FnMut(&BatchHeader),
    ) -> Result<SegmentRecovery, SegmentError> {
        let was_saved = saved.is_some();
        let IndexCheckpoint { next_offset: start, position, has_aborted, mut indexes, .. } =
            saved.unwrap_or_else(|| IndexCheckpoint::empty(self.base_offset));
        let mut has_control_batches = has_aborted;
        let mut rewriter = Rewriter::new(fs, &self.path(LOG_SUFFIX));
        let expected = Expected {
            offset_min: start,
            offsets: start..Offset::MAX,
            checksums_from: recovery_point,
            ..Expected::segment(self.base_offset)
        };
        let Verified { position: valid_bytes, next_offset, findings } =
            self.verify(fs, position, &expected, &mut |batch, view| {
                let header = &batch.header;
                if let Some(view) = view.filter(|_| Offset(header.next_offset()) > durable_end) {
                    rewriter.add(view.bytes(), batch.position)?;
                }
                let info = BatchInfo::from(header);
                indexes.add_batch(self.base_offset, &info, batch.position, index_interval_bytes);
                visit(header);
                has_control_batches |= header.attributes.is_control();
                Ok(true)
            })?;
        let corruption = findings.first().map(|found| self.corrupt(found.position, &found.reason));
        rewriter.finish().map_err(|error| self.io_error(error))?;
        if was_saved && corruption.is_some() && valid_bytes == position {
            // The checkpoint may not match the file, so scan the whole segment.
            return self.recover(
                fs,
                recovery_point,
                durable_end,
                index_interval_bytes,
                None,
                visit,
            );
        }
        assert!(valid_bytes <= self.size(), "the valid bytes cannot exceed the segment size");
        self.set_indexes(indexes);
        self.reset_aborted(has_control_batches);
        Ok(SegmentRecovery { valid_bytes, next_offset, corruption })
    }

    /// Calls [`verify`] for the batches from `position` on.
    pub(crate) fn verify(
        &self,
        fs: &dyn Fs,
        position: u64,
        expected: &Expected<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<Verified, SegmentError> {
        let mut reader = BatchReader::new(self.file(fs)?, position..self.size(), BULK_READ_BYTES);
        verify(&mut reader, expected, visit).map_err(|error| self.io_error(error))
    }

    /// Rebuilds the indexes from the batch headers.
    pub(crate) fn rebuild_indexes(&self, fs: &dyn Fs) -> Result<Indexes, SegmentError> {
        let mut indexes = Indexes::empty(self.base_offset, true);
        let mut scan = self.scan_in_bulk(fs, 0)?;
        while let Some(batch) = scan.next()? {
            let info = BatchInfo::from(&batch.header);
            indexes.add_batch(self.base_offset, &info, batch.position, REBUILD_INTERVAL_BYTES);
        }
        indexes.add_time_entry(self.base_offset);
        Ok(indexes)
    }

    /// Returns the position of the first valid batch at or after `position` whose base offset is at least `offset_min`.
    /// If there is one, the corruption before it is a hole and not a torn write.
    pub(crate) fn find_valid_batch(
        &self,
        fs: &dyn Fs,
        position: u64,
        offset_min: Offset,
    ) -> Result<Option<u64>, SegmentError> {
        let mut batches =
            IntactBatches::new(self.file(fs)?, self.base_offset, position..self.size());
        while let Some(batch) = batches.next().map_err(|error| self.io_error(error))? {
            if Offset(batch.header.base_offset) >= offset_min {
                return Ok(Some(batch.position));
            }
        }
        Ok(None)
    }
}
