//! Repairs batches that Kafka stores unchanged although consumers cannot read them completely.
//!
//! - **Wrong offset deltas in an uncompressed batch.** Consumers skip each record whose offset is not above that of
//!   the previous record. A delta beyond the end of the batch therefore hides other producers' records, and it
//!   misleads compaction. The records are renumbered, so they get the offsets that the produce response reports.
//! - **Bytes after the compressed data.** The Java consumer ignores them, but other clients fail to decompress the
//!   batch. They are removed.

use bytes::Bytes;

use super::{RecordError, RecordScan};
use crate::records::header::{BATCH_OVERHEAD, BatchHeader, Compression, LOG_OVERHEAD};
use crate::records::record::MalformedRecord;
use crate::records::stream::ReadError;
use crate::records::varint::{
    read_varint, read_varlong, varint_len, varlong_len, write_varint, write_varlong,
};

/// Repairs `payload` and the length in `header`. Returns whether the payload changed, in which case the caller
/// must update the CRC.
///
/// Renumbering can add up to four bytes to each record. The log checks `max.message.bytes` against the
/// repaired size.
#[inline]
pub(super) fn repair(
    header: &mut BatchHeader,
    payload: &mut Bytes,
    compression: Compression,
    scan: &RecordScan,
) -> Result<bool, RecordError> {
    if scan.sizes.trailing_bytes > 0 {
        payload.truncate(payload.len() - scan.sizes.trailing_bytes);
    } else if !scan.is_sequential && compression == Compression::None {
        *payload = renumber(payload, header.records_count).map_err(ReadError::from)?.into();
    } else {
        return Ok(false);
    }
    let size = BATCH_OVERHEAD + payload.len();
    let too_large = |_| RecordError::TooLarge { size, max: i32::MAX as usize };
    header.batch_length = i32::try_from(size - LOG_OVERHEAD).map_err(too_large)?;
    Ok(true)
}

/// Returns a copy of `count` uncompressed records with the offset deltas 0, 1, 2, ...
#[cold]
pub(super) fn renumber(plain: &[u8], count: i32) -> Result<Vec<u8>, MalformedRecord> {
    let mut out = Vec::with_capacity(plain.len());
    let mut rest = plain;
    for index in 0..count {
        let length = read_varint(&mut rest)?;
        let truncated = MalformedRecord::Length { length, remaining: rest.len() };
        let size = usize::try_from(length).map_err(|_| truncated)?;
        let (mut body, after) = rest.split_at_checked(size).ok_or(truncated)?;
        rest = after;
        // Record attributes are unused, and Kafka writes zero.
        body = body.get(1..).ok_or(truncated)?;
        let timestamp_delta = read_varlong(&mut body)?;
        read_varint(&mut body)?;
        let len = 1 + varlong_len(timestamp_delta) + varint_len(index) + body.len();
        write_varint(&mut out, i32::try_from(len).map_err(|_| truncated)?);
        out.push(0);
        write_varlong(&mut out, timestamp_delta);
        write_varint(&mut out, index);
        out.extend_from_slice(body);
    }
    Ok(out)
}
