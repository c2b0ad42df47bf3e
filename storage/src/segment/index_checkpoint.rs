//! A checkpoint of the active segment's indexes, so that recovery scans only later appends.
//!
//! Kafka's index files cannot serve this purpose, because nothing shows whether they are complete after a power
//! failure. Kafka ignores this file. It is written only after the data that it describes is durable, and is not fsynced.
//! If it is missing or corrupt, the segment is scanned from the start. The body of its [`Envelope`] is:
//!
//! ```text
//! base offset i64 | next offset i64
//! | position u64 | largest timestamp i64, its offset i64 | first timestamp: known u8, i64
//! | bytes since the last entry u64 | any aborted transactions u8 | offset entries u32
//! | time entries u32 | entries as in `.index` and `.timeindex`
//! ```

use bytes::Buf;
use protocol_codec::Offset;

use super::{Indexes, Segment, TimestampOffset};
use crate::files::envelope::Envelope;
use crate::segment::index::offset::OffsetEntry;
use crate::segment::index::time::TimeEntry;
use crate::segment::index::{Index, IndexEntry, decode_all};

/// The file's name in the partition directory.
pub(crate) const INDEX_CHECKPOINT_FILE: &str = "barnabas-active";
/// Upper bound on the file size.
pub(crate) const INDEX_CHECKPOINT_BYTES_MAX: u64 = 128 << 20;
const FORMAT: Envelope =
    Envelope { name: INDEX_CHECKPOINT_FILE, version: 1, bytes_max: INDEX_CHECKPOINT_BYTES_MAX };

/// The decoded index checkpoint of a segment.
#[derive(Debug)]
pub(crate) struct IndexCheckpoint {
    pub(crate) base_offset: Offset,
    /// All earlier offsets were durable when the checkpoint was written.
    pub(crate) next_offset: Offset,
    /// File position of `next_offset`.
    pub(crate) position: u64,
    pub(super) has_aborted: bool,
    pub(super) indexes: Indexes,
}

impl Segment {
    /// Encodes the index checkpoint of this segment. The caller must prevent concurrent appends.
    pub(crate) fn encode_index_checkpoint(&self, next_offset: Offset) -> Option<Vec<u8>> {
        let may_have_aborted = self.may_have_aborted();
        let indexes = self.indexes.read();
        let (Index::Memory(offsets), Index::Memory(times)) = (&indexes.offsets, &indexes.times)
        else {
            return None;
        };
        let mut body = Vec::with_capacity(100 + offsets.len() * 8 + times.len() * 12);
        body.extend_from_slice(&self.base_offset.0.to_be_bytes());
        body.extend_from_slice(&next_offset.0.to_be_bytes());
        body.extend_from_slice(&self.size().to_be_bytes());
        body.extend_from_slice(&indexes.max_timestamp.timestamp.to_be_bytes());
        body.extend_from_slice(&indexes.max_timestamp.offset.0.to_be_bytes());
        body.push(u8::from(indexes.first_timestamp.is_some()));
        body.extend_from_slice(&indexes.first_timestamp.unwrap_or(0).to_be_bytes());
        body.extend_from_slice(&indexes.bytes_since_entry.to_be_bytes());
        body.push(u8::from(may_have_aborted));
        body.extend_from_slice(&u32::try_from(offsets.len()).ok()?.to_be_bytes());
        body.extend_from_slice(&u32::try_from(times.len()).ok()?.to_be_bytes());
        offsets.iter().for_each(|entry| entry.encode(&mut body));
        times.iter().for_each(|entry| entry.encode(&mut body));
        Some(FORMAT.wrap(body))
    }
}

impl IndexCheckpoint {
    /// Returns the state at the start of a segment, for use when there is no checkpoint.
    pub(super) fn empty(base_offset: Offset) -> Self {
        let indexes = Indexes::empty(base_offset, true);
        Self { base_offset, next_offset: base_offset, position: 0, has_aborted: false, indexes }
    }

    /// Decodes the file. Returns `None` if it is incomplete or corrupt.
    pub(crate) fn decode(file: &[u8]) -> Option<Self> {
        let mut fields = FORMAT.body(file).ok()?;
        let base_offset = Offset(fields.try_get_i64().ok()?);
        let next_offset = Offset(fields.try_get_i64().ok()?);
        let position = fields.try_get_u64().ok()?;
        let max_timestamp = TimestampOffset {
            timestamp: fields.try_get_i64().ok()?,
            offset: Offset(fields.try_get_i64().ok()?),
        };
        let has_first = fields.try_get_u8().ok()?;
        let first_timestamp = fields.try_get_i64().ok()?;
        let first_timestamp = (has_first != 0).then_some(first_timestamp);
        let bytes_since_entry = fields.try_get_u64().ok()?;
        let has_aborted = fields.try_get_u8().ok()?;
        let offsets = fields.try_get_u32().ok()? as usize;
        let times = fields.try_get_u32().ok()? as usize;
        let offsets_bytes = offsets.checked_mul(OffsetEntry::BYTES)?;
        let (offset_entries, time_entries) = fields.split_at_checked(offsets_bytes)?;
        if time_entries.len() != times.checked_mul(TimeEntry::BYTES)? {
            return None;
        }
        let indexes = Indexes {
            loaded: true,
            offsets: Index::Memory(decode_all(offset_entries)),
            times: Index::Memory(decode_all(time_entries)),
            bytes_since_entry,
            max_timestamp,
            first_timestamp,
        };
        let has_aborted = has_aborted != 0;
        Some(Self { base_offset, next_offset, position, has_aborted, indexes })
    }
}
