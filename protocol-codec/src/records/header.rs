//! The header of a record batch, and its checksum.
//!
//! ```text
//!  at  bytes  field                      in the CRC
//!   0      8  base offset                no: the broker assigns it
//!   8      4  batch length               no: bytes from position 12 to the end of the batch
//!  12      4  partition leader epoch     no: the broker assigns it
//!  16      1  magic = 2                  no
//!  17      4  CRC-32C of bytes 21..end   no
//!  21      2  attributes                 yes
//!  23      4  last offset delta          yes
//!  27      8  base timestamp, ms         yes
//!  35      8  max timestamp, ms          yes
//!  43      8  producer id, or -1         yes
//!  51      2  producer epoch, or -1      yes
//!  53      4  base sequence, or -1       yes
//!  57      4  number of records          yes
//!  61         records, optionally compressed as a whole
//! ```
//!
//! All integers are big-endian. Attributes: bits 0-2 compression, bit 3 timestamp type, bit 4 transactional,
//! bit 5 control batch, bit 6 delete horizon (the base timestamp is then the horizon), the rest unused.

use bytes::{Buf, BufMut};
use thiserror::Error;

/// Size of a batch header in bytes.
pub const BATCH_OVERHEAD: usize = 61;
/// Size of the base offset and batch length fields, which the batch length excludes.
pub const LOG_OVERHEAD: usize = 12;
/// The only magic that is read and written.
pub const MAGIC_V2: i8 = 2;
/// Position of the first byte that the CRC covers.
pub const CRC_START: usize = 21;

/// The producer ID of a producer that is neither idempotent nor transactional.
pub const NO_PRODUCER_ID: i64 = -1;
/// The producer epoch of a batch without a producer ID.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The base sequence of a batch without sequence numbers.
pub const NO_SEQUENCE: i32 = -1;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;
/// The partition leader epoch of a batch that has not been appended yet.
pub const NO_PARTITION_LEADER_EPOCH: i32 = -1;

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Compression {
    /// No compression.
    #[default]
    None = 0,
    /// gzip, RFC 1952.
    Gzip = 1,
    /// snappy, raw or in the frames of snappy-java.
    Snappy = 2,
    /// LZ4 frames.
    Lz4 = 3,
    /// zstd, RFC 8878 (KIP-110).
    Zstd = 4,
}

impl Compression {
    /// All codecs, ordered by ID.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Returns the codec with this ID. IDs 5 to 7 are unassigned.
    #[must_use]
    pub fn from_id(id: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == id)
    }

    /// Returns the name in Kafka's configs: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// The source of a batch's timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer sets each record's timestamp.
    #[default]
    CreateTime,
    /// The broker sets the batch's max timestamp, which applies to all records.
    LogAppendTime,
}

/// The attribute bits of a batch.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Attributes(i16);

impl Attributes {
    const COMPRESSION: i16 = 0x07;
    const LOG_APPEND_TIME: i16 = 0x08;
    const TRANSACTIONAL: i16 = 0x10;
    const CONTROL: i16 = 0x20;
    const DELETE_HORIZON: i16 = 0x40;

    /// Creates attributes from their bits, preserving unused bits.
    #[must_use]
    pub const fn from_bits(bits: i16) -> Self {
        Self(bits)
    }

    /// Returns the bits as on the wire.
    #[must_use]
    pub const fn bits(self) -> i16 {
        self.0
    }

    /// Returns the compression codec.
    ///
    /// # Errors
    /// `UnknownCompression` for the ids 5 to 7.
    pub fn compression(self) -> Result<Compression, BatchError> {
        let id = (self.0 & Self::COMPRESSION) as u8;
        Compression::from_id(id).ok_or(BatchError::UnknownCompression { id })
    }

    /// Returns the timestamp type.
    #[must_use]
    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Returns whether the batch is part of a transaction.
    #[must_use]
    pub const fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Returns whether the batch holds control records, which are hidden from applications.
    #[must_use]
    pub const fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Returns whether the base timestamp is the time after which tombstones may be removed (KIP-534).
    #[must_use]
    pub const fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    /// Returns a copy with this compression codec.
    #[must_use]
    pub const fn with_compression(self, kind: Compression) -> Self {
        Self(self.0 & !Self::COMPRESSION | kind as i16)
    }

    /// Returns a copy with this timestamp type.
    #[must_use]
    pub const fn with_timestamp_type(self, kind: TimestampType) -> Self {
        self.with(Self::LOG_APPEND_TIME, matches!(kind, TimestampType::LogAppendTime))
    }

    /// Returns a copy with the transactional bit set to `on`.
    #[must_use]
    pub const fn with_transactional(self, on: bool) -> Self {
        self.with(Self::TRANSACTIONAL, on)
    }

    /// Returns a copy with the control bit set to `on`.
    #[must_use]
    pub const fn with_control(self, on: bool) -> Self {
        self.with(Self::CONTROL, on)
    }

    /// Returns a copy with the delete horizon bit set to `on`.
    #[must_use]
    pub const fn with_delete_horizon(self, on: bool) -> Self {
        self.with(Self::DELETE_HORIZON, on)
    }

    /// Returns a copy with the unused bits cleared.
    #[must_use]
    pub const fn without_unused_bits(self) -> Self {
        Self(self.0 & 0x7f)
    }

    const fn with(self, mask: i16, on: bool) -> Self {
        if on { Self(self.0 | mask) } else { Self(self.0 & !mask) }
    }
}

impl std::fmt::Debug for Attributes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Attributes({:#06x})", self.0)
    }
}

/// An error while reading a record batch.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum BatchError {
    /// The buffer is shorter than the batch.
    #[error("the batch needs {needed} bytes, but only {available} are available")]
    Truncated {
        /// Size of the batch, or of its header.
        needed: usize,
        /// Number of bytes available.
        available: usize,
    },
    /// The batch length is too small for the header.
    #[error("invalid batch length {length}: the minimum is {}", BATCH_OVERHEAD - LOG_OVERHEAD)]
    InvalidLength {
        /// The declared batch length.
        length: i32,
    },
    /// A magic other than 2.
    #[error("magic {magic} is not supported")]
    UnsupportedMagic {
        /// The magic byte.
        magic: i8,
    },
    /// The CRC does not match.
    #[error("the batch is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Checksum {
        /// The CRC in the header.
        stored: u32,
        /// The CRC of the bytes.
        computed: u32,
    },
    /// The compression ID is unassigned.
    #[error("compression id {id} is unknown")]
    UnknownCompression {
        /// The ID, from 5 to 7.
        id: u8,
    },
}

/// A record batch header. The module documentation shows its layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Bytes of the batch after this field.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch, or -1 before the append.
    pub partition_leader_epoch: i32,
    /// The format version, which is always 2 after a successful read.
    pub magic: i8,
    /// CRC-32C of everything after this field.
    pub crc: u32,
    /// Flags.
    pub attributes: Attributes,
    /// Offset of the last record, relative to the base offset. Compaction preserves it.
    pub last_offset_delta: i32,
    /// Timestamp in ms to which the records' deltas are added.
    pub base_timestamp: i64,
    /// Largest timestamp of the records in ms, or the append time.
    pub max_timestamp: i64,
    /// Id of an idempotent or transactional producer, -1 for others.
    pub producer_id: i64,
    /// Epoch of that producer.
    pub producer_epoch: i16,
    /// Sequence of the first record from that producer.
    pub base_sequence: i32,
    /// Number of records.
    pub records_count: i32,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`, without verifying the checksum.
    ///
    /// # Errors
    /// `Truncated`, `InvalidLength` or `UnsupportedMagic`.
    pub fn read(bytes: &[u8]) -> Result<Self, BatchError> {
        let Some(mut head) = bytes.first_chunk::<BATCH_OVERHEAD>().map(<[u8; 61]>::as_slice) else {
            return Err(Self::short_header_error(bytes));
        };
        let header = Self {
            base_offset: head.get_i64(),
            batch_length: head.get_i32(),
            partition_leader_epoch: head.get_i32(),
            magic: head.get_i8(),
            crc: head.get_u32(),
            attributes: Attributes::from_bits(head.get_i16()),
            last_offset_delta: head.get_i32(),
            base_timestamp: head.get_i64(),
            max_timestamp: head.get_i64(),
            producer_id: head.get_i64(),
            producer_epoch: head.get_i16(),
            base_sequence: head.get_i32(),
            records_count: head.get_i32(),
        };
        // Check the magic first, because the older formats allow shorter lengths.
        if header.magic != MAGIC_V2 && header.batch_length > 0 {
            return Err(BatchError::UnsupportedMagic { magic: header.magic });
        }
        check_length(header.batch_length)?;
        Ok(header)
    }

    // Even a partial header can prove that the data is corrupt and not merely torn, which matters to recovery.
    fn short_header_error(bytes: &[u8]) -> BatchError {
        let available = bytes.len();
        let length = bytes.get(8..LOG_OVERHEAD).map(|mut field| field.get_i32());
        match (length, bytes.get(16)) {
            (Some(length), None) if length <= 0 => BatchError::InvalidLength { length },
            (Some(length), Some(&magic)) => match check_length(length) {
                _ if magic as i8 != MAGIC_V2 && length > 0 => {
                    BatchError::UnsupportedMagic { magic: magic as i8 }
                }
                Err(error) => error,
                Ok(()) => BatchError::Truncated { needed: BATCH_OVERHEAD, available },
            },
            _ => BatchError::Truncated { needed: BATCH_OVERHEAD, available },
        }
    }

    /// Encodes the header.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; BATCH_OVERHEAD] {
        let mut bytes = [0; BATCH_OVERHEAD];
        let mut out = bytes.as_mut_slice();
        out.put_i64(self.base_offset);
        out.put_i32(self.batch_length);
        out.put_i32(self.partition_leader_epoch);
        out.put_i8(self.magic);
        out.put_u32(self.crc);
        out.put_i16(self.attributes.bits());
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.records_count);
        bytes
    }

    /// Returns the size of the whole batch in bytes, including the header.
    #[must_use]
    pub fn size(&self) -> usize {
        LOG_OVERHEAD + usize::try_from(self.batch_length).unwrap_or(0)
    }

    /// Returns the offset of the last record.
    #[must_use]
    pub fn last_offset(&self) -> i64 {
        self.base_offset.wrapping_add(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the last record.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.last_offset().wrapping_add(1)
    }

    /// Returns whether an idempotent or transactional producer wrote the batch.
    #[must_use]
    pub const fn has_producer_id(&self) -> bool {
        self.producer_id > NO_PRODUCER_ID
    }

    /// Returns the sequence of the last record, or -1 if there is none. Sequences wrap from 2^31-1 to 0.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            return NO_SEQUENCE;
        }
        increment_sequence(self.base_sequence, self.last_offset_delta)
    }

    /// Computes the CRC of a batch with this header and `payload`, the bytes after the header.
    #[must_use]
    pub fn checksum(&self, payload: &[u8]) -> u32 {
        let bytes = self.to_bytes();
        crc32c::crc32c_append(crc32c(bytes.get(CRC_START..).unwrap_or_default()), payload)
    }
}

/// Returns `sequence + increment`, wrapping from 2^31-1 to 0 as producers do.
#[must_use]
pub fn increment_sequence(sequence: i32, increment: i32) -> i32 {
    sequence.wrapping_add(increment) & i32::MAX
}

/// Computes CRC-32C (Castagnoli), the checksum of record batches.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes)
}

fn check_length(length: i32) -> Result<(), BatchError> {
    match usize::try_from(length) {
        Ok(found) if found >= BATCH_OVERHEAD - LOG_OVERHEAD => Ok(()),
        _ => Err(BatchError::InvalidLength { length }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> BatchHeader {
        BatchHeader {
            base_offset: 0x0102_0304_0506_0708,
            batch_length: 0x0a0b,
            partition_leader_epoch: 0x0c0d_0e0f,
            magic: 2,
            crc: 0x1122_3344,
            attributes: Attributes::from_bits(0x55),
            last_offset_delta: 0x2122_2324,
            base_timestamp: 0x3132_3334_3536_3738,
            max_timestamp: 0x4142_4344_4546_4748,
            producer_id: 0x5152_5354_5556_5758,
            producer_epoch: 0x6162,
            base_sequence: 0x7172_7374,
            records_count: 0x0102_0304,
        }
    }

    #[test]
    fn fields_match_documented_layout() {
        let bytes = header().to_bytes();
        assert_eq!(bytes[..8], [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(bytes[8..12], [0, 0, 0x0a, 0x0b]);
        assert_eq!(bytes[12..17], [0x0c, 0x0d, 0x0e, 0x0f, 2]);
        assert_eq!(bytes[17..23], [0x11, 0x22, 0x33, 0x44, 0, 0x55]);
        assert_eq!(bytes[23..27], [0x21, 0x22, 0x23, 0x24]);
        assert_eq!((bytes[27], bytes[35], bytes[43], bytes[51]), (0x31, 0x41, 0x51, 0x61));
        assert_eq!(bytes[53..61], [0x71, 0x72, 0x73, 0x74, 1, 2, 3, 4]);
        assert_eq!(BatchHeader::read(&bytes), Ok(header()));
    }

    #[test]
    fn attributes() {
        let bits = Attributes::from_bits(0x5c);
        assert_eq!(bits.compression(), Ok(Compression::Zstd));
        assert_eq!(bits.timestamp_type(), TimestampType::LogAppendTime);
        assert!(bits.is_transactional() && !bits.is_control() && bits.has_delete_horizon());
        let built = Attributes::default()
            .with_compression(Compression::Zstd)
            .with_timestamp_type(TimestampType::LogAppendTime)
            .with_transactional(true)
            .with_delete_horizon(true);
        assert_eq!(built, bits);
        assert_eq!(built.with_transactional(false).with_control(true).bits(), 0x6c);
        for id in 5..8 {
            let unknown = Attributes::from_bits(id);
            assert_eq!(unknown.compression(), Err(BatchError::UnknownCompression { id: id as u8 }));
        }
    }

    #[test]
    fn rejects_invalid_headers() {
        let read = |change: fn(&mut [u8; 61])| {
            let mut bytes = header().to_bytes();
            change(&mut bytes);
            BatchHeader::read(&bytes).unwrap_err()
        };
        assert_eq!(read(|b| b[16] = 1), BatchError::UnsupportedMagic { magic: 1 });
        assert_eq!(read(|b| b[16] = 0xff), BatchError::UnsupportedMagic { magic: -1 });
        for length in [0, -1, 48, i32::MIN] {
            let mut bytes = header().to_bytes();
            bytes[8..12].copy_from_slice(&length.to_be_bytes());
            assert_eq!(BatchHeader::read(&bytes), Err(BatchError::InvalidLength { length }));
        }
        let bytes = header().to_bytes();
        for len in 0..BATCH_OVERHEAD {
            let error = BatchHeader::read(&bytes[..len]).unwrap_err();
            assert_eq!(error, BatchError::Truncated { needed: 61, available: len });
        }
        assert_eq!(BatchHeader::read(&[0; 20]), Err(BatchError::InvalidLength { length: 0 }));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        assert_eq!(increment_sequence(i32::MAX, 1), 0);
        assert_eq!(increment_sequence(i32::MAX - 1, 3), 1);
        assert_eq!(increment_sequence(5, 3), 8);
        let mut wrapped = header();
        wrapped.base_sequence = i32::MAX;
        wrapped.last_offset_delta = 2;
        assert_eq!(wrapped.last_sequence(), 1);
        wrapped.base_sequence = NO_SEQUENCE;
        assert_eq!(wrapped.last_sequence(), NO_SEQUENCE);
    }

    #[test]
    fn crc32c_matches_check_value() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    }
}
