//! The producer snapshot file format, identical to Kafka's (`ProducerSnapshot`, version 1).
//!
//! ```text
//! version: int16 = 1 | crc: uint32 | count: int32 | count x entry (46 bytes)
//! entry: producer id i64, epoch i16, last sequence i32, last offset i64, offset delta i32,
//!        timestamp i64, coordinator epoch i32, current transaction's first offset i64 (-1: none)
//! ```
//! All big-endian. The CRC-32C covers everything after it. Entries are written in order of producer
//! id (Kafka's order is that of a hash map), so that equal states give equal files.
//!
//! An entry describes one batch. Kafka writes only the last batch of each producer, so it does not
//! recognise a retry of the four batches before it after a restart. This module writes one entry
//! for each retained batch, oldest first. Kafka loads entries into a map by
//! producer id, so it ends up with the last entry, which is the one that it would have written.

use bytes::{Buf, TryGetError};
use protocol_codec::records::header::{NO_SEQUENCE, crc32c};
use protocol_codec::{Offset, ProducerId};
use thiserror::Error;

use super::{BatchMetadata, ProducerStateEntry, ProducerStateManager};

const VERSION: i16 = 1;
const CRC_END: usize = 6;
const HEADER_LEN: usize = 10;
const ENTRY_LEN: usize = 46;

/// The largest snapshot that is read. [`PRODUCERS_MAX`](super::PRODUCERS_MAX) producers with five
/// batches each take 460 MiB; the rest is for producers with an open transaction.
pub(crate) const SNAPSHOT_BYTES_MAX: u64 = 512 << 20;

/// The batch fields of a producer that has written no batch in its current epoch.
const NO_BATCH: BatchMetadata = BatchMetadata {
    last_sequence: NO_SEQUENCE,
    last_offset: Offset(-1),
    offset_delta: 0,
    timestamp: -1,
};

/// An error parsing a producer snapshot.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum SnapshotError {
    #[error("Snapshot is too short: {len} bytes")]
    TooShort { len: usize },
    #[error("Snapshot contained an unknown file version {version}")]
    UnknownVersion { version: i16 },
    #[error(
        "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. Computed crc: {computed}"
    )]
    Crc { stored: u32, computed: u32 },
    #[error("Snapshot has the invalid entry count {count} for {len} bytes")]
    Count { count: i32, len: usize },
}

/// Serializes `state` as a snapshot file.
pub fn encode(state: &ProducerStateManager) -> Vec<u8> {
    let mut entries: Vec<&ProducerStateEntry> = state.active_producers().collect();
    entries.sort_unstable_by_key(|entry| entry.producer_id());

    let count: usize = entries.iter().map(|entry| entry.batches().len().max(1)).sum();
    let mut body = Vec::with_capacity(HEADER_LEN - CRC_END + count * ENTRY_LEN);
    // PRODUCERS_MAX keeps the count far below i32::MAX.
    body.extend_from_slice(&i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes());
    for entry in entries {
        let (last, earlier) = entry.batches().split_last().unwrap_or((&NO_BATCH, &[]));
        for batch in earlier {
            // Kafka drops expired entries one by one. An earlier entry must not outlive the last
            // one, or Kafka would take its sequence number for the current one.
            let timestamp = batch.timestamp.min(entry.last_timestamp());
            encode_entry(&mut body, entry, &BatchMetadata { timestamp, ..*batch });
        }
        let timestamp = entry.last_timestamp();
        encode_entry(&mut body, entry, &BatchMetadata { timestamp, ..*last });
    }

    let mut file = Vec::with_capacity(CRC_END + body.len());
    file.extend_from_slice(&VERSION.to_be_bytes());
    file.extend_from_slice(&crc32c(&body).to_be_bytes());
    file.extend_from_slice(&body);
    file
}

fn encode_entry(body: &mut Vec<u8>, producer: &ProducerStateEntry, batch: &BatchMetadata) {
    body.extend_from_slice(&producer.producer_id().0.to_be_bytes());
    body.extend_from_slice(&producer.producer_epoch().to_be_bytes());
    body.extend_from_slice(&batch.last_sequence.to_be_bytes());
    body.extend_from_slice(&batch.last_offset.0.to_be_bytes());
    body.extend_from_slice(&batch.offset_delta.to_be_bytes());
    body.extend_from_slice(&batch.timestamp.to_be_bytes());
    body.extend_from_slice(&producer.coordinator_epoch().to_be_bytes());
    body.extend_from_slice(&Offset::to_wire(producer.current_txn_first_offset()).to_be_bytes());
}

/// Returns the entries of `file` in file order, each with at most one batch.
/// [`ProducerStateManager::from_entries`] merges the entries of a producer.
///
/// As in Kafka, bytes after the last entry are covered by the CRC but otherwise ignored.
///
/// # Errors
/// Fails if the file is truncated or corrupt, or has an unknown version.
pub fn decode(file: &[u8]) -> Result<Vec<ProducerStateEntry>, SnapshotError> {
    let len = file.len();
    let too_short = SnapshotError::TooShort { len };
    let mut fields = file;
    let version = fields.try_get_i16().map_err(|_| too_short)?;
    if version != VERSION {
        return Err(SnapshotError::UnknownVersion { version });
    }
    let stored = fields.try_get_u32().map_err(|_| too_short)?;
    let computed = crc32c(fields);
    if stored != computed {
        return Err(SnapshotError::Crc { stored, computed });
    }
    let count = fields.try_get_i32().map_err(|_| too_short)?;
    let wrong_count = SnapshotError::Count { count, len };
    let entries_len = usize::try_from(count).map_err(|_| wrong_count)?;
    // Checked before anything is allocated for the entries.
    if entries_len > fields.len() / ENTRY_LEN {
        return Err(wrong_count);
    }
    (0..entries_len).map(|_| decode_entry(&mut fields).map_err(|_| wrong_count)).collect()
}

fn decode_entry(fields: &mut &[u8]) -> Result<ProducerStateEntry, TryGetError> {
    let producer_id = ProducerId(fields.try_get_i64()?);
    let producer_epoch = fields.try_get_i16()?;
    let last_sequence = fields.try_get_i32()?;
    let last_offset = Offset::from_wire(fields.try_get_i64()?);
    let offset_delta = fields.try_get_i32()?;
    let timestamp = fields.try_get_i64()?;
    let coordinator_epoch = fields.try_get_i32()?;
    let txn_first_offset = Offset::from_wire(fields.try_get_i64()?);
    let last_batch = last_offset.map(|last_offset| BatchMetadata {
        last_sequence,
        last_offset,
        offset_delta,
        timestamp,
    });
    Ok(ProducerStateEntry::from_snapshot(
        producer_id,
        producer_epoch,
        coordinator_epoch,
        timestamp,
        txn_first_offset,
        last_batch,
    ))
}
