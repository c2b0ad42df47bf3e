//! Converts the message formats 0 and 1, which Kafka wrote before 0.11 and serves unchanged, to record batches.
//!
//! ```text
//! offset int64, length int32, CRC-32 of the rest, magic int8, attributes int8,
//! timestamp int64 (only in format 1), key and value (each with an int32 length, which is -1 for null)
//! ```
//!
//! A compressed message is a wrapper: its value holds further messages, and its offset is that of the last one. Their
//! offsets are absolute in format 0, and relative in format 1 (KIP-31).
//!
//! Each outer message becomes exactly one batch. The batches therefore do not depend on where a fetch starts or ends,
//! and two replicas that convert the same messages have identical logs.

use bytes::{Buf, Bytes};
use thiserror::Error;

use super::builder::{BatchBuilder, BuildError};
use super::compression::{DecompressError, decompress, repair_lz4_descriptor};
use super::header::{Compression, LOG_OVERHEAD, NO_TIMESTAMP};

/// The maximum decompressed size of one wrapper, in bytes.
pub const WRAPPER_BYTES_MAX: usize = 64 << 20;

/// One call stops after this many bytes of output, which are counted before compression.
const OUTPUT_BYTES_MAX: usize = 8 << 20;

/// The position of the magic, which is the same in all formats.
const MAGIC_POSITION: usize = 16;

const CODEC_MASK: u8 = 0x07;
const LOG_APPEND_TIME: u8 = 0x08;

/// A message that cannot be converted.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the message in format 0 or 1 at offset {offset} cannot be converted: {cause}")]
pub struct LegacyError {
    /// The offset of the outer message.
    pub offset: i64,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
enum Cause {
    #[error("it is malformed")]
    Malformed,
    #[error("its checksum is wrong")]
    Checksum,
    #[error("its offsets are out of range or do not increase")]
    Offsets,
    #[error("its records cannot be encoded as one batch")]
    Build,
    #[error(transparent)]
    Decompress(#[from] DecompressError),
}

impl From<BuildError> for Cause {
    fn from(_: BuildError) -> Self {
        Self::Build
    }
}

/// Returns whether the fetched `records` contain format 0 or 1. It reads only the headers.
#[must_use]
pub fn contains_legacy(mut records: &[u8]) -> bool {
    while !is_legacy(records) {
        if take_entry(&mut records).is_none() {
            return false;
        }
    }
    true
}

/// Returns the fetched `records` of a partition in format 2, with the same offsets, timestamps and codecs. Converted
/// batches get `leader_epoch`, and the records of format 0 get the timestamp -1.
///
/// Input without an old format is returned as it is. Otherwise the result ends after about 8 MiB, or before an
/// incomplete or invalid message, and the caller must fetch the rest again.
///
/// # Errors
/// The first message is invalid, or decompresses to more than [`WRAPPER_BYTES_MAX`].
pub fn convert(records: Bytes, leader_epoch: i32) -> Result<Bytes, LegacyError> {
    if !contains_legacy(&records) {
        return Ok(records);
    }
    let mut rest = &records[..];
    let mut output = Vec::new();
    let mut plain_bytes = 0;
    while plain_bytes < OUTPUT_BYTES_MAX
        && let Some((offset, entry)) = take_entry(&mut rest)
    {
        if !is_legacy(entry) {
            output.extend_from_slice(entry);
            plain_bytes += entry.len();
            continue;
        }
        let batch = to_builder(entry).and_then(|builder| {
            plain_bytes += builder.uncompressed_size();
            Ok(builder.leader_epoch(leader_epoch).build()?)
        });
        match batch {
            Ok(batch) => output.extend_from_slice(&batch),
            Err(cause) if output.is_empty() => return Err(LegacyError { offset, cause }),
            Err(_) => break,
        }
    }
    Ok(output.into())
}

/// Returns the size of the first message or batch, or `None` if its length is missing or impossible.
fn entry_size(bytes: &[u8]) -> Option<usize> {
    let length = bytes.get(size_of::<i64>()..)?.try_get_i32().ok()?;
    Some(LOG_OVERHEAD + usize::try_from(length).ok()?).filter(|size| *size > MAGIC_POSITION)
}

fn is_legacy(bytes: &[u8]) -> bool {
    matches!(bytes.get(MAGIC_POSITION), Some(0 | 1)) && entry_size(bytes).is_some()
}

/// Removes the first message or batch if it is complete, and returns it with its offset field.
fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(i64, &'a [u8])> {
    let (entry, rest) = bytes.split_at_checked(entry_size(bytes)?)?;
    *bytes = rest;
    Some((i64::from_be_bytes(*entry.first_chunk()?), entry))
}

struct Message<'a> {
    offset: i64,
    crc: u32,
    magic: u8,
    attributes: u8,
    timestamp_ms: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Removes the first message. Returns `None` if it is malformed.
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let (offset, entry) = take_entry(bytes)?;
        let mut body = entry.get(LOG_OVERHEAD..)?;
        let crc = body.try_get_u32().ok()?;
        let [magic, attributes] = body.try_get_u16().ok()?.to_be_bytes();
        let timestamp_ms = match magic {
            0 => NO_TIMESTAMP,
            1 => body.try_get_i64().ok()?,
            _ => return None,
        };
        let mut nullable = || match usize::try_from(body.try_get_i32().ok()?) {
            Ok(length) => body.split_off(..length).map(Some),
            Err(_) => Some(None),
        };
        let key = nullable()?;
        let value = nullable()?;
        Some(Self { offset, crc, magic, attributes, timestamp_ms, key, value })
    }

    /// Returns the messages in a wrapper's value.
    fn decompress(&self, codec: Compression) -> Result<Vec<u8>, Cause> {
        let mut value = self.value.ok_or(Cause::Malformed)?.to_vec();
        if self.magic == 0 && codec == Compression::Lz4 {
            repair_lz4_descriptor(&mut value);
        }
        Ok(decompress(codec, &value, WRAPPER_BYTES_MAX)?)
    }

    /// Returns the number to add to the offsets of the `inner` messages.
    fn offset_base(&self, mut inner: &[u8]) -> Result<i64, Cause> {
        // As in Kafka's consumer, the wrapper offset 0 leaves the inner offsets unchanged.
        if self.magic == 0 || self.offset == 0 {
            return Ok(0);
        }
        let last = std::iter::from_fn(|| take_entry(&mut inner)).last();
        self.offset.checked_sub(last.ok_or(Cause::Malformed)?.0).ok_or(Cause::Offsets)
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// Collects the records of one outer message. Its checksum also covers the inner messages.
fn to_builder(entry: &[u8]) -> Result<BatchBuilder, Cause> {
    let mut input = entry;
    let outer = Message::take(&mut input).ok_or(Cause::Malformed)?;
    if outer.crc != crc32(entry.get(MAGIC_POSITION..).unwrap_or_default()) {
        return Err(Cause::Checksum);
    }
    let codec = Compression::from_id(outer.attributes & CODEC_MASK);
    let codec = codec.filter(|codec| *codec != Compression::Zstd).ok_or(Cause::Malformed)?;
    let decompressed = (codec != Compression::None).then(|| outer.decompress(codec)).transpose()?;
    let mut messages = decompressed.as_deref().unwrap_or(entry);
    let base = outer.offset_base(messages)?;
    let has_append_time = outer.magic == 1 && outer.attributes & LOG_APPEND_TIME != 0;
    let mut builder = BatchBuilder::new().compression(codec, None);
    if has_append_time {
        builder = builder.log_append_time(outer.timestamp_ms);
    }
    loop {
        let message =
            Message::take(&mut messages).filter(|inner| inner.attributes & CODEC_MASK == 0);
        let message = message.ok_or(Cause::Malformed)?;
        let offset = base.checked_add(message.offset).filter(|sum| (0..i64::MAX).contains(sum));
        let offset = offset.ok_or(Cause::Offsets)?;
        if builder.records_count() == 0 {
            builder = builder.base_offset(offset);
        }
        builder.skip_to(offset).ok_or(Cause::Offsets)?;
        let timestamp_ms = if has_append_time { outer.timestamp_ms } else { message.timestamp_ms };
        builder.append(timestamp_ms, message.key, message.value, &[])?;
        if messages.is_empty() {
            return Ok(builder);
        }
    }
}

#[cfg(test)]
mod tests;
