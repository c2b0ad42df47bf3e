//! Verifies the base offsets of the batches that the cleaner reads, because their CRC does not cover them.
//!
//! A wrong offset would make the cleaner discard another record, and the new segment would hide the damage from the scrubber.

use std::sync::Arc;

use protocol_codec::Offset;

use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::SealedChecksums;
use crate::fs::{Fs, size_and_crc};
use crate::segment::scan::BatchAt;
use crate::segment::{Segment, SegmentError};

/// The checks of one sealed segment, in addition to the order of its batches, which the scan checks.
pub(super) struct OffsetCheck<'a> {
    segment: &'a Segment,
    next_base: Offset,
    /// The number of the segment's offsets that no batch has covered yet.
    missing: i64,
}

impl<'a> OffsetCheck<'a> {
    /// Starts the checks of one of the `segments`.
    pub(super) fn new(segments: &[Arc<Segment>], segment: &'a Segment) -> Self {
        let base = segment.base_offset();
        let next = segments.get(segments.partition_point(|it| it.base_offset() <= base));
        let next_base = next.map_or(Offset::MAX, |next| next.base_offset());
        Self { segment, next_base, missing: next_base.0 - base.0 }
    }

    /// Fails if a batch extends into the next segment.
    pub(super) fn add(&mut self, batch: &BatchAt) -> Result<(), SegmentError> {
        let BatchAt { header, position, .. } = batch;
        if Offset(header.next_offset()) > self.next_base {
            let reason = format!("the batch does not end before offset {}", self.next_base);
            return Err(self.segment.corrupt(*position, reason));
        }
        self.missing -= header.next_offset() - header.base_offset;
        Ok(())
    }

    /// Fails if the segment has gaps and differs from its checksum. Nothing else reveals a batch that has moved within a gap.
    pub(super) fn finish(
        self,
        fs: &dyn Fs,
        checksums: &SealedChecksums,
    ) -> Result<(), SegmentError> {
        let Self { segment, missing, .. } = self;
        let recorded = segment.recorded_checksum(checksums, LOG_SUFFIX);
        let Some(recorded) = recorded.filter(|_| missing > 0) else { return Ok(()) };
        let found = size_and_crc(&*segment.file(fs)?, &|_| true);
        if found.map_err(|error| segment.io_error(error))? != (recorded.bytes, recorded.crc) {
            return Err(segment.corrupt(0, "the file differs from its checksum"));
        }
        Ok(())
    }
}
