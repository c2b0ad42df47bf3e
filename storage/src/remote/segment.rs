//! The description of a remote segment, and the mapping of its bytes to parts.

use std::ops::Range;

use bytes::{Buf, BufMut};
use protocol_codec::Offset;

use super::ObjectId;
use super::envelope::{self, FormatError, ensure};

/// The size of each part of a remote segment, except for the last.
pub const PART_BYTES: u64 = 32 << 20;
/// The size limit of a [`Block`](super::Block) with more than one batch.
pub const BLOCK_BYTES: u64 = 1 << 20;
/// The limit for the batches of one segment, which keeps all positions and part numbers from overflowing.
const SIZE_MAX: u64 = 1 << 40;
/// The limit for each footer section, which a reader holds in memory.
const SECTION_BYTES_MAX: u32 = 512 << 20;

/// A manifest's entry for one remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub id: ObjectId,
    /// The first offset that the segment covers. The first batch may start before or after it.
    pub base_offset: Offset,
    /// The offset after the last one that the segment covers.
    pub end_offset: Offset,
    /// The size of the record batches in bytes.
    pub size: u64,
    /// The size of the index and the aborted transactions in bytes.
    pub index_size: u32,
    /// The size of the producer snapshot section in bytes.
    pub snapshot_size: u32,
    /// The largest timestamp of the first batch, or -1.
    pub first_timestamp_ms: i64,
    /// The largest timestamp of all batches, or -1.
    pub max_timestamp_ms: i64,
    /// The first record with that timestamp.
    pub max_timestamp_offset: Offset,
    /// The time of the last append to the local segment.
    pub modified_ms: i64,
}

/// A byte range within one part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartRange {
    pub part: u32,
    pub range: Range<u64>,
}

/// Splits a byte range of a remote segment at the boundaries of its parts.
pub fn part_ranges(range: Range<u64>) -> impl Iterator<Item = PartRange> {
    let Range { start, end } = range;
    let parts = if start < end { start / PART_BYTES..end.div_ceil(PART_BYTES) } else { 0..0 };
    parts.map(move |part| {
        let base = part * PART_BYTES;
        let range = start.saturating_sub(base)..(end - base).min(PART_BYTES);
        PartRange { part: part as u32, range }
    })
}

impl RemoteSegment {
    /// Returns the size of the batches and the footer in bytes.
    pub fn total_size(&self) -> u64 {
        self.snapshot_range().end
    }

    /// Returns the number of objects that store the segment.
    pub fn part_count(&self) -> u32 {
        self.total_size().div_ceil(PART_BYTES) as u32
    }

    /// Returns the position of the input for [`Footer::decode`](super::Footer::decode).
    pub fn index_range(&self) -> Range<u64> {
        self.size..self.size + u64::from(self.index_size)
    }

    /// Returns the position of the input for [`RemoteSegment::decode_snapshot`].
    pub fn snapshot_range(&self) -> Range<u64> {
        let start = self.index_range().end;
        start..start + u64::from(self.snapshot_size)
    }

    /// Returns the time that `retention.ms` applies to: the largest timestamp, or else the modification time.
    pub fn retention_timestamp_ms(&self) -> i64 {
        if self.max_timestamp_ms >= 0 { self.max_timestamp_ms } else { self.modified_ms }
    }

    /// Verifies the bytes of [`RemoteSegment::snapshot_range`], and returns the producer snapshot at the end offset in
    /// the format of a `.snapshot` file.
    ///
    /// # Errors
    /// Fails if the bytes are corrupt or belong to another segment.
    pub fn decode_snapshot<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], FormatError> {
        let mut body = envelope::verify(envelope::SNAPSHOT, bytes)?;
        let id = ObjectId::decode(&mut body)?;
        ensure(id == self.id, "the producer snapshot belongs to another segment")?;
        Ok(body)
    }

    pub(super) fn validate(&self) -> Result<(), FormatError> {
        let has_offsets = (Offset::ZERO..self.end_offset).contains(&self.base_offset);
        ensure(has_offsets, "the offset range of a segment is empty or negative")?;
        let section_size = self.index_size.max(self.snapshot_size);
        ensure(self.size <= SIZE_MAX, "a segment is larger than 1 TiB")?;
        ensure(section_size <= SECTION_BYTES_MAX, "a footer section is larger than 512 MiB")
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.id.encode(out);
        out.put_i64(self.base_offset.0);
        out.put_i64(self.end_offset.0);
        out.put_u64(self.size);
        out.put_u32(self.index_size);
        out.put_u32(self.snapshot_size);
        out.put_i64(self.first_timestamp_ms);
        out.put_i64(self.max_timestamp_ms);
        out.put_i64(self.max_timestamp_offset.0);
        out.put_i64(self.modified_ms);
    }

    pub(super) fn decode(input: &mut &[u8]) -> Result<Self, FormatError> {
        let segment = Self {
            id: ObjectId::decode(input)?,
            base_offset: Offset(input.try_get_i64()?),
            end_offset: Offset(input.try_get_i64()?),
            size: input.try_get_u64()?,
            index_size: input.try_get_u32()?,
            snapshot_size: input.try_get_u32()?,
            first_timestamp_ms: input.try_get_i64()?,
            max_timestamp_ms: input.try_get_i64()?,
            max_timestamp_offset: Offset(input.try_get_i64()?),
            modified_ms: input.try_get_i64()?,
        };
        segment.validate().map(|()| segment)
    }
}
