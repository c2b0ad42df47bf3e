//! Verifies the batches of an open log against their CRCs, their neighbors and the leader epochs.
//!
//! A read finds its first batch through an index and headers that nothing has verified. The verification therefore starts
//! at an earlier batch, so that the offsets also prove that the search has skipped no record.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::Offset;

use super::LogSegments;
use crate::fs::Fs;
use crate::fs::watch::{Latency, run_blocking};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::segment::read_ahead::{Predicted, ValidEnd, Verification};
use crate::segment::verify::{Expected, Verified};
use crate::segment::{Segment, SegmentError};

/// Verifying more bytes than this is a long call, because one fetch may read hundreds of partitions. Only a reader
/// with a higher size limit gets a read-ahead.
const INLINE_BYTES_MAX: u64 = 64 << 10;

/// The state of a log that its batches must agree with. It is read on demand, because a read of recent records takes no lock.
pub(crate) trait BatchRules: Debug {
    /// Returns the leader epochs and the log end offset. They cover all bytes that the segments had before the call.
    fn epochs_and_end(&self) -> (LeaderEpochCache, Offset);

    /// See [`crate::may_be_compacted`].
    fn allows_gaps(&self) -> bool;
}

/// A copy of the [`BatchRules`] for one segment, which another thread can use too.
struct SegmentRules {
    epochs: LeaderEpochCache,
    /// The base offset of the next segment, or the log end offset.
    end_offset: Offset,
    allows_gaps: bool,
}

/// The bytes that a read has selected in one segment.
pub(super) struct Selection {
    pub(super) positions: Range<u64>,
    /// The offset from which the read starts in this segment.
    pub(super) offset: Offset,
    /// Whether these are the first bytes of the result.
    pub(super) is_first: bool,
    /// The position up to which a later read can continue.
    pub(super) limit: u64,
    /// The size limit of the whole read.
    pub(super) max_bytes: u64,
}

impl SegmentRules {
    /// See [`LogSegments::verify`].
    fn verify(
        &self,
        fs: &dyn Fs,
        segment: &Segment,
        positions: Range<u64>,
        offset: Offset,
        checksums_from: Offset,
        pace: &dyn Fn(usize) -> bool,
    ) -> Result<Verified, SegmentError> {
        let base = segment.base_offset();
        let has_epochs = !segment.has_unordered_epochs();
        let expected = Expected {
            offsets: offset.min(base)..self.end_offset,
            end_position: positions.end,
            // In the middle of a segment, the first batch seems to follow a gap.
            allows_gap: &|gap| {
                self.allows_gaps || gap.end <= offset || positions.start > 0 && gap.start == base
            },
            epoch_at: &|offset| self.epochs.epoch_for_offset(offset).filter(|_| has_epochs),
            checksums_from,
            ..Expected::segment(base)
        };
        segment
            .verify(fs, positions.start, &expected, &mut |at, _| Ok(pace(at.header.size())))
            .inspect_err(|_| segment.suspect())
    }

    /// Verifies the `positions` of a read from `offset`, and enough batches before them.
    fn verify_read(
        &self,
        fs: &dyn Fs,
        segment: &Segment,
        positions: &Range<u64>,
        offset: Offset,
    ) -> Result<Verified, SegmentError> {
        let (start, checksums_from) = self.start_before(fs, segment, positions.start, offset)?;
        self.verify(fs, segment, start..positions.end, offset, checksums_from, &|_| true)
    }

    /// Returns the position from which to verify a read of `offset` at `position`, and the first offset whose CRC matters.
    fn start_before(
        &self,
        fs: &dyn Fs,
        segment: &Segment,
        position: u64,
        offset: Offset,
    ) -> Result<(u64, Offset), SegmentError> {
        if position == 0 {
            return Ok((0, Offset::ZERO));
        }
        let indexed = segment.position_before(fs, offset - 1)?.min(position);
        // The records after a known damage stay readable.
        let damage_end = segment.damage().map(|it| it.positions.end).filter(|end| *end <= position);
        // Where gaps are allowed, only the CRC of a skipped batch reveals that its last offset is too low.
        let checksums_from = if self.allows_gaps { Offset::ZERO } else { offset };
        Ok((indexed.max(damage_end.unwrap_or(0)), checksums_from))
    }
}

impl LogSegments<'_> {
    fn rules_of(&self, segment: &Segment) -> SegmentRules {
        let (epochs, end_offset) = self.rules.epochs_and_end();
        let next = self.list.get(self.index_of(segment.base_offset()).map_or(0, |index| index + 1));
        let end_offset = next.map_or(end_offset, |next| next.base_offset());
        SegmentRules { epochs, end_offset, allows_gaps: self.rules.allows_gaps() }
    }

    /// Verifies the whole batches in `positions`. No offset may be missing from `offset` on, unless the log is compacted.
    /// The CRC is verified for the batches from `checksums_from` on. `pace` receives the size of each batch, and returns
    /// whether to continue.
    pub(crate) fn verify(
        &self,
        segment: &Segment,
        positions: Range<u64>,
        offset: Offset,
        checksums_from: Offset,
        pace: &dyn Fn(usize) -> bool,
    ) -> Result<Verified, SegmentError> {
        self.rules_of(segment).verify(self.fs(), segment, positions, offset, checksums_from, pace)
    }

    /// Like [`Self::verify`], but fails unless all batches are valid.
    pub(crate) fn ensure_valid(
        &self,
        segment: &Segment,
        positions: Range<u64>,
        offset: Offset,
        checksums_from: Offset,
    ) -> Result<Verified, SegmentError> {
        let verified = self.verify(segment, positions, offset, checksums_from, &|_| true)?;
        self.report(segment, &verified).map_or(Ok(verified), Err)
    }

    /// Verifies the bytes that a read has selected. Returns the end of the whole, valid batches among them, and fails if
    /// the read has none.
    #[inline(never)]
    pub(super) fn verify_read(
        &self,
        segment: &Arc<Segment>,
        selection: &Selection,
    ) -> Result<ValidEnd, SegmentError> {
        let Selection { ref positions, offset, limit, max_bytes, .. } = *selection;
        let truncations = segment.truncations();
        let rules = self.rules_of(segment);
        if max_bytes <= INLINE_BYTES_MAX {
            return self.verify_now(&rules, segment, selection);
        }
        let context = self.dir.context();
        let Predicted { is_sequential, valid_end } =
            context.read_ahead.take(segment, positions, offset);
        let (end, next_offset) =
            valid_end.map_or_else(|| self.verify_now(&rules, segment, selection), Ok)?;
        if end < limit && (self.verifies_recent || !segment.is_trusted_from(end)) {
            let next = end..limit.min(end.saturating_add(max_bytes));
            let fs = Arc::clone(&context.fs);
            let positions = next.clone();
            let verify = move |segment: &Segment| {
                let verified = rules.verify_read(&*fs, segment, &positions, next_offset).ok()?;
                (verified.findings.is_empty() && has_progress(&verified, &positions, next_offset))
                    .then_some((verified.position, verified.next_offset))
            };
            let verification = is_sequential.then(|| -> Verification { Box::new(verify) });
            context.read_ahead.predict(segment, next, next_offset, truncations, verification);
        }
        Ok((end, next_offset))
    }

    /// Does the work of [`Self::verify_read`] on this thread.
    fn verify_now(
        &self,
        rules: &SegmentRules,
        segment: &Segment,
        &Selection { ref positions, offset, is_first, .. }: &Selection,
    ) -> Result<ValidEnd, SegmentError> {
        let verify = || rules.verify_read(self.fs(), segment, positions, offset);
        let is_long = positions.end - positions.start > INLINE_BYTES_MAX;
        let verified = if is_long { run_blocking(Latency::Long, verify) } else { verify() }?;
        let error = self.report(segment, &verified);
        if is_first && !has_progress(&verified, positions, offset) {
            let too_long = || segment.corrupt(verified.position, "the batch has a wrong length");
            return Err(error.unwrap_or_else(too_long));
        }
        Ok((verified.position, verified.next_offset))
    }

    /// Confirms that the first `limit` bytes of `segment` have no record at or after `offset`. Readers skip the offsets for
    /// which a read returns nothing.
    #[cold]
    pub(super) fn verify_absent(
        &self,
        segment: &Segment,
        limit: u64,
        offset: Offset,
    ) -> Result<(), SegmentError> {
        if segment.size() == 0 {
            return Ok(());
        }
        // A wrong base offset in the batch at the limit may have put the limit there.
        let at_limit = segment.scan(self.fs(), limit, segment.size())?.next()?;
        let end = at_limit.map_or(limit, |batch| batch.end());
        let (start, _) = self.rules_of(segment).start_before(self.fs(), segment, limit, offset)?;
        let verified = self.ensure_valid(segment, start..end, offset, Offset::ZERO)?;
        if verified.next_offset <= offset && !self.rules.allows_gaps() {
            return Err(segment.corrupt(end, format!("the record at offset {offset} is missing")));
        }
        Ok(())
    }

    /// Requests the inspection of the first finding, if there is one, and returns its error.
    fn report(&self, segment: &Segment, verified: &Verified) -> Option<SegmentError> {
        let finding = verified.findings.first()?;
        // A gap belongs to the segment before it.
        if let Some(index) = self.index_of(verified.next_offset) {
            self.list[index].suspect();
        }
        Some(segment.corrupt(finding.position, &finding.reason))
    }
}

/// Returns whether a read of `positions` from `offset` has a valid batch. With a wrong length, an earlier batch may seem
/// to end inside these positions.
fn has_progress(verified: &Verified, positions: &Range<u64>, offset: Offset) -> bool {
    verified.position > positions.start && verified.next_offset > offset
}
