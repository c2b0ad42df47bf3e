//! The rules for the batches of a segment. Recovery, checked reads, the scrubber, repairs and `barnabas storage verify` all
//! use [`verify`]. They differ only in their expectations, and in their response to a finding.
//!
//! The CRC of a batch covers neither its base offset nor its leader epoch. The first must continue the previous batch
//! unless a gap is allowed, and the second must match the leader epoch cache. A violation of these two rules does not
//! prove that the batch is wrong, so the verification continues. Any other violation ends it.

pub(crate) mod indexes;

use std::io;
use std::ops::Range;

use protocol_codec::records::header::NO_PARTITION_LEADER_EPOCH;
use protocol_codec::records::{BatchHeader, BatchView, Compression, ReadError};
use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use super::health::DamageKind;
use super::reader::{BatchAt, BatchReadError, BatchReader};
use super::relative;

/// The expectations for the batches to verify.
pub(crate) struct Expected<'a> {
    /// The base offset of the segment.
    pub(crate) base_offset: Offset,
    /// The smallest base offset that the first batch may have.
    pub(crate) offset_min: Offset,
    /// The first batch follows a gap if it starts after `offsets.start`. No batch may extend beyond `offsets.end`.
    pub(crate) offsets: Range<Offset>,
    /// The verification ends before the first batch that extends beyond this position.
    pub(crate) end_position: u64,
    /// Returns whether these offsets may be missing.
    pub(crate) allows_gap: &'a dyn Fn(Range<Offset>) -> bool,
    /// Returns the leader epoch of an offset, if it is known.
    pub(crate) epoch_at: &'a dyn Fn(Offset) -> Option<LeaderEpoch>,
    /// From this offset on, a batch may begin an epoch that `epoch_at` does not know yet.
    pub(crate) new_epochs_from: Offset,
    /// Of a batch that ends at or before this offset, only the header is read.
    pub(crate) checksums_from: Offset,
    /// Whether to check the records too, which decompresses them.
    pub(crate) checks_records: bool,
}

impl Expected<'_> {
    /// Returns the expectations for a whole segment of which only the base offset is known.
    pub(crate) fn segment(base_offset: Offset) -> Self {
        Self {
            base_offset,
            offset_min: base_offset,
            offsets: base_offset..Offset::MAX,
            end_position: u64::MAX,
            allows_gap: &|_| true,
            epoch_at: &|_| None,
            new_epochs_from: Offset::MAX,
            checksums_from: Offset::ZERO,
            checks_records: false,
        }
    }
}

/// A batch that violates a rule.
#[derive(Debug)]
pub(crate) struct Finding {
    pub(crate) position: u64,
    pub(crate) kind: DamageKind,
    pub(crate) reason: String,
}

/// The result of [`verify`].
#[derive(Debug)]
pub(crate) struct Verified {
    /// The position of the first finding, or else the one after the last batch.
    pub(crate) position: u64,
    /// The offset after the last batch before `position`, or the expected first offset if there is none.
    pub(crate) next_offset: Offset,
    /// The first finding of each kind, in the order of their positions.
    pub(crate) findings: Vec<Finding>,
}

impl Verified {
    /// Returns the finding of this kind.
    pub(crate) fn find(&self, kind: DamageKind) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.kind == kind)
    }

    fn add(&mut self, position: u64, kind: DamageKind, reason: impl ToString) {
        if self.find(kind).is_none() {
            self.findings.push(Finding { position, kind, reason: reason.to_string() });
        }
    }
}

/// Receives each batch that is not invalid, with its contents if they were read. Returns whether to accept the batch
/// and continue.
pub(crate) type Visit<'a> = dyn FnMut(&BatchAt, Option<&BatchView<'_>>) -> io::Result<bool> + 'a;

/// The reason why a batch is invalid.
#[derive(Debug, Error)]
enum InvalidBatch {
    #[error(transparent)]
    Read(#[from] BatchReadError),
    #[error(transparent)]
    Order(#[from] OutOfOrder),
    #[error("the batch at offset {offset} does not end before offset {end}")]
    BeyondEnd { offset: i64, end: Offset },
    #[error("the batch at offset {offset} overlaps the next one, which starts at offset {next}")]
    Overlap { offset: i64, next: i64 },
    #[error("the batch has the invalid record count {0}")]
    RecordCount(i32),
    #[error("a record has the out-of-order offset {0}")]
    RecordOffset(i64),
    #[error(transparent)]
    Records(#[from] ReadError),
}

/// A batch that cannot follow the previous one in its segment.
#[derive(Debug, Error)]
#[error(
    "the batch has offsets {first} to {last}, expected offsets of this segment from {offset_min} on"
)]
pub(super) struct OutOfOrder {
    first: i64,
    last: i64,
    offset_min: Offset,
}

/// Checks that a batch starts at or after `offset_min`, and fits into the index of the segment at `base_offset`.
#[inline]
pub(super) fn check_order(
    header: &BatchHeader,
    base_offset: Offset,
    offset_min: Offset,
) -> Result<(), OutOfOrder> {
    let last = header.last_offset();
    let is_in_order = Offset(header.base_offset) >= offset_min && header.last_offset_delta >= 0;
    if is_in_order && relative(base_offset, Offset(last)).is_some() {
        return Ok(());
    }
    Err(OutOfOrder { first: header.base_offset, last, offset_min })
}

/// Verifies the remaining batches of `reader`.
///
/// # Errors
/// Fails on an I/O error of a read or of `visit`. A bad block is a finding instead.
pub(crate) fn verify(
    reader: &mut BatchReader,
    expected: &Expected<'_>,
    visit: &mut Visit<'_>,
) -> io::Result<Verified> {
    let next_offset = expected.offsets.start;
    let mut verifier = Verifier {
        expected,
        offset_min: expected.offset_min,
        next_offset,
        new_epoch: None,
        verified: Verified { position: reader.position(), next_offset, findings: Vec::new() },
    };
    while reader.position() < expected.end_position {
        let position = reader.position();
        match verifier.verify_next(reader, visit) {
            Ok(true) => continue,
            Ok(false) => {}
            Err(InvalidBatch::Read(BatchReadError::Io(error))) => return Err(error),
            Err(invalid) => verifier.verified.add(position, DamageKind::Invalid, invalid),
        }
        break;
    }
    Ok(verifier.verified)
}

struct Verifier<'a> {
    expected: &'a Expected<'a>,
    offset_min: Offset,
    /// A batch that starts after this offset follows a gap.
    next_offset: Offset,
    /// The latest epoch that only the batches know.
    new_epoch: Option<LeaderEpoch>,
    verified: Verified,
}

impl Verifier<'_> {
    /// Verifies one batch, and returns whether to continue.
    fn verify_next(
        &mut self,
        reader: &mut BatchReader,
        visit: &mut Visit<'_>,
    ) -> Result<bool, InvalidBatch> {
        let expected = self.expected;
        let batch = reader.next_header()?.filter(|batch| batch.end() <= expected.end_position);
        let Some(batch) = batch else { return Ok(false) };
        let header = &batch.header;
        let next_offset = Offset(header.next_offset());
        self.check_offsets(header, reader)?;
        let view =
            (next_offset > expected.checksums_from).then(|| reader.read(&batch)).transpose()?;
        if let Some(view) = view.as_ref().filter(|_| expected.checks_records) {
            check_records(view)?;
        }
        if !visit(&batch, view.as_ref()).map_err(BatchReadError::from)? {
            return Ok(false);
        }
        let gap = self.next_offset..Offset(header.base_offset);
        if !gap.is_empty() && !(expected.allows_gap)(gap.clone()) {
            let reason = format_args!("the batch has offset {}, expected {}", gap.end, gap.start);
            self.verified.add(batch.position, DamageKind::Gap, reason);
        }
        self.check_epoch(&batch);
        self.offset_min = next_offset;
        self.next_offset = next_offset;
        if self.verified.findings.is_empty() {
            self.verified.position = batch.end();
            self.verified.next_offset = next_offset;
        }
        Ok(true)
    }

    fn check_offsets(
        &self,
        header: &BatchHeader,
        reader: &BatchReader,
    ) -> Result<(), InvalidBatch> {
        check_order(header, self.expected.base_offset, self.offset_min)?;
        let offset = header.base_offset;
        let end = self.expected.offsets.end;
        if Offset(header.next_offset()) > end {
            return Err(InvalidBatch::BeyondEnd { offset, end });
        }
        // A base offset that is too high looks like a gap, and would otherwise be blamed on the next batch.
        let successor = (Offset(offset) > self.next_offset).then(|| reader.peek()).flatten();
        match successor.map(|successor| successor.base_offset) {
            Some(next) if Offset(next) > self.next_offset && next < header.next_offset() => {
                Err(InvalidBatch::Overlap { offset, next })
            }
            _ => Ok(()),
        }
    }

    fn check_epoch(&mut self, batch: &BatchAt) {
        let Expected { epoch_at, new_epochs_from, .. } = *self.expected;
        let found = LeaderEpoch(batch.header.partition_leader_epoch);
        // The cache has no entry for a batch without an epoch, and no flipped bit produces this value.
        if found.0 == NO_PARTITION_LEADER_EPOCH {
            return;
        }
        let first = Offset(batch.header.base_offset);
        if first >= new_epochs_from && Some(found) > self.new_epoch.or(epoch_at(Offset::MAX)) {
            self.new_epoch = Some(found);
        }
        // An epoch starts at a batch boundary, so both ends of the batch must have the same one.
        let ends = [first, Offset(batch.header.last_offset())].into_iter();
        let mut epochs = ends.filter_map(|offset| self.new_epoch.or(epoch_at(offset)));
        if let Some(epoch) = epochs.find(|epoch| *epoch != found) {
            let reason = format_args!("the batch has leader epoch {found}, expected {epoch}");
            self.verified.add(batch.position, DamageKind::Epoch, reason);
        }
    }
}

/// Checks the records of a batch with a valid CRC: their count, their offset range and, if compressed, their order.
/// Clients may number uncompressed records differently, for example from 1.
fn check_records(view: &BatchView<'_>) -> Result<(), InvalidBatch> {
    let header = view.header();
    if header.records_count < 0 {
        return Err(InvalidBatch::RecordCount(header.records_count));
    }
    let is_uncompressed = header.attributes.compression() == Ok(Compression::None);
    let delta_max = header.last_offset_delta.saturating_add(i32::from(is_uncompressed));
    let mut delta_min = 0;
    let mut misplaced = None;
    view.offset_deltas(|delta| {
        if delta < delta_min || delta > delta_max {
            misplaced = misplaced.or(Some(delta));
        }
        delta_min = if is_uncompressed { 0 } else { delta.saturating_add(1) };
    })?;
    misplaced.map_or(Ok(()), |delta| Err(InvalidBatch::RecordOffset(header.offset_of(delta))))
}
