//! Recompresses a batch for topics whose `compression.type` is not `producer`. As in Kafka, the offset deltas are
//! renumbered from 0.

use bytes::Bytes;

use super::repair::renumber;
use super::{ProduceRules, RecordError, RecordScan};
use crate::records::ValidatedBatch;
use crate::records::compression::{DecompressError, compress, decompress};
use crate::records::header::{BATCH_OVERHEAD, BatchHeader, Compression, LOG_OVERHEAD};
use crate::records::record::{MalformedRecord, RecordIter};
use crate::records::stream::ReadError;

/// Largest decompressed size that is recompressed, because it is held in memory. A larger batch keeps the producer's
/// codec, which consumers can still read.
const PLAIN_BYTES_MAX: usize = 128 << 20;

/// Returns a copy of the validated batch with another codec. Its size is checked against the topic's limit again.
pub(super) fn recompress(
    mut header: BatchHeader,
    payload: &Bytes,
    (kind, level): (Compression, Option<i32>),
    scan: &RecordScan,
    rules: &ProduceRules,
) -> Result<ValidatedBatch, RecordError> {
    let from = header.attributes.compression().unwrap_or_default();
    // Uncompressed output must itself fit within `max.message.bytes`.
    let limit = if kind == Compression::None { rules.max_message_bytes } else { PLAIN_BYTES_MAX };
    let plain = match decompress(from, payload, limit) {
        Err(DecompressError::TooLarge { .. })
            if kind != Compression::None && scan.is_sequential =>
        {
            return Ok(scan.validated_batch(header, payload.clone()));
        }
        plain => plain.map_err(ReadError::from)?,
    };
    let plain = renumber_if_needed(plain, header.records_count).map_err(ReadError::from)?;
    let mut packed = Vec::new();
    compress(kind, level, &plain, &mut packed)
        .map_err(|error| RecordError::Recompress(error.to_string()))?;
    let size = BATCH_OVERHEAD + packed.len();
    let max = rules.max_message_bytes;
    if size > max {
        return Err(RecordError::TooLarge { size, max });
    }
    let length = i32::try_from(size - LOG_OVERHEAD);
    header.batch_length = length.map_err(|_| RecordError::TooLarge { size, max })?;
    header.attributes = header.attributes.with_compression(kind);
    // The compressor reserves space for incompressible records.
    packed.shrink_to_fit();
    header.crc = header.checksum(&packed);
    Ok(scan.validated_batch(header, packed.into()))
}

/// Returns the records with the offset deltas 0, 1, 2, ..., renumbering them only if necessary.
fn renumber_if_needed(plain: Vec<u8>, count: i32) -> Result<Vec<u8>, MalformedRecord> {
    let mut records = RecordIter::new(&plain, count).zip(0..);
    if records.all(|(record, index)| record.is_ok_and(|record| record.offset_delta == index)) {
        return Ok(plain);
    }
    renumber(&plain, count)
}
