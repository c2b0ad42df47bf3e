//! Reads `__cluster_metadata-0`, the KRaft metadata log of a stopped Apache Kafka node.
//!
//! ```text
//! 00000000000000000123-0000000002.checkpoint   snapshot: everything before offset 123, epoch 2
//! 00000000000000000000.log                     the log, in segments
//! ```
//!
//! The newest complete snapshot (valid CRCs, header first, footer last) is read, followed by the rest of the log.
//! Incomplete snapshots are skipped and reported, because an older snapshot plus more of the log is equivalent. If the
//! node is the only voter, Kafka too considers the whole log committed. With other voters the tail may be uncommitted,
//! so the caller must check the voter set.
//!
//! `kafka-storage format` writes the first snapshot, at offset 0. Before Kafka 4.1, all or part of it was in
//! `bootstrap.checkpoint` next to the directory.
//!
//! This module never writes. A gap or corruption in the log is an error, as a clean shutdown leaves neither.

use std::path::{Path, PathBuf};

use protocol_codec::metadata_records::{MetadataRecord, QuorumRecord};
use protocol_codec::records::{BatchView, RecordView};
use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::data_dirs::KAFKA_METADATA_FOLDER;
use crate::fs::Fs;
use crate::inspect::batch_file::{files_by, scan_file, segments};
use crate::inspect::file_kind::metadata_snapshot_id;
use crate::segment::SegmentError;

/// A file in `metadata.log.dir` whose records the first leader copies into the log.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";

/// Maximum decompressed size of a batch. Kafka does not compress metadata batches.
const DECOMPRESSED_BATCH_BYTES_MAX: usize = 64 << 20;

/// An error reading Kafka's metadata log.
#[derive(Debug, Error)]
pub enum KafkaMetadataError {
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("{} ends at offset {end}, but {} begins at offset {start}", dir.display(), next.display())]
    Gap { dir: PathBuf, end: Offset, next: PathBuf, start: Offset },
    #[error("{} contains neither a complete snapshot nor a log", .0.display())]
    Empty(PathBuf),
}

/// A record of Kafka's metadata log.
#[derive(Clone, Debug, PartialEq)]
pub enum KafkaRecord {
    /// A cluster metadata record.
    Metadata(MetadataRecord),
    /// A control record about the quorum.
    Quorum(QuorumRecord),
}

/// The contents of Kafka's metadata log, in replay order.
#[derive(Debug, Default)]
pub struct KafkaMetadataLog {
    pub records: Vec<KafkaRecord>,
    /// The offset after the last record.
    pub end_offset: Offset,
    /// The leader epoch of the last batch.
    pub epoch: LeaderEpoch,
    /// The errors of the snapshots that were skipped as incomplete.
    pub skipped_snapshots: Vec<SegmentError>,
}

impl KafkaMetadataLog {
    /// Reads the metadata log in `dir`.
    ///
    /// # Errors
    /// Fails if the log is empty, unreadable or corrupt, or has a gap.
    pub fn read(fs: &dyn Fs, dir: &Path) -> Result<Self, KafkaMetadataError> {
        let snapshots = files_by(fs, dir, metadata_snapshot_id)?;
        let segments = segments(fs, dir)?;
        let mut log = Self::default();
        let mut has_snapshot = false;
        for ((end_offset, epoch), path) in snapshots.into_iter().rev() {
            match read_snapshot(fs, &path) {
                Ok(records) => {
                    has_snapshot = true;
                    log = Self { records, end_offset, epoch, ..log };
                    break;
                }
                Err(error @ SegmentError::Io { .. }) => return Err(error.into()),
                Err(error) => log.skipped_snapshots.push(error),
            }
        }
        if !has_snapshot && segments.is_empty() {
            return Err(KafkaMetadataError::Empty(dir.to_owned()));
        }
        for (_, path) in segments {
            log.read_segment(fs, dir, &path)?;
        }
        Ok(log)
    }

    /// Reads the records that `kafka-storage format` wrote to `metadata_dir`. Returns `None` if there are none, or if
    /// Kafka has run since, which a non-empty log shows.
    ///
    /// # Errors
    /// Fails if the log or the bootstrap file is unreadable or corrupt.
    pub fn read_formatted(
        fs: &dyn Fs,
        metadata_dir: &Path,
    ) -> Result<Option<Self>, KafkaMetadataError> {
        let exists = |path: &Path| {
            fs.exists(path).map_err(|source| SegmentError::Io { path: path.to_owned(), source })
        };
        let folder = metadata_dir.join(KAFKA_METADATA_FOLDER);
        let mut log = if exists(&folder)? { Self::read(fs, &folder)? } else { Self::default() };
        if log.end_offset > Offset::ZERO {
            return Ok(None);
        }
        let bootstrap = metadata_dir.join(BOOTSTRAP_FILE);
        if exists(&bootstrap)? {
            log.records.extend(read_snapshot(fs, &bootstrap)?);
        }
        Ok((!log.records.is_empty()).then_some(log))
    }

    /// Appends the segment's records from `end_offset` on, skipping those that the snapshot covers.
    fn read_segment(
        &mut self,
        fs: &dyn Fs,
        dir: &Path,
        path: &Path,
    ) -> Result<(), KafkaMetadataError> {
        scan_file(fs, path, |position, batch| {
            let header = batch.header();
            if Offset(header.last_offset()) < self.end_offset {
                return Ok(());
            }
            let end = self.end_offset;
            let start = Offset(header.base_offset);
            if start > end {
                let dir = dir.to_owned();
                let next = path.to_owned();
                return Err(KafkaMetadataError::Gap { dir, end, next, start });
            }
            for (offset, record) in records_of(path, position, batch)? {
                if offset >= self.end_offset {
                    self.records.push(record);
                }
            }
            self.end_offset = Offset(header.next_offset());
            self.epoch = LeaderEpoch(header.partition_leader_epoch);
            Ok(())
        })
        .map(drop)
    }
}

/// Reads the records of a snapshot, which must be complete.
fn read_snapshot(fs: &dyn Fs, path: &Path) -> Result<Vec<KafkaRecord>, SegmentError> {
    let mut records = Vec::new();
    let end = scan_file(fs, path, |position, batch| {
        records.extend(records_of(path, position, batch)?.into_iter().map(|(_, record)| record));
        Ok::<_, SegmentError>(())
    })?;
    match records.first() {
        Some(KafkaRecord::Quorum(QuorumRecord::SnapshotHeader(_))) => {}
        _ => return Err(corrupt(path, 0, "the snapshot has no header")),
    }
    match records.last() {
        Some(KafkaRecord::Quorum(QuorumRecord::SnapshotFooter(_))) => Ok(records),
        _ => Err(corrupt(path, end, "the snapshot ends without its footer")),
    }
}

fn corrupt(path: &Path, position: u64, reason: impl ToString) -> SegmentError {
    SegmentError::Corrupt { path: path.to_owned(), position, reason: reason.to_string() }
}

/// Decodes the records of the batch at `position`, with their offsets.
fn records_of(
    path: &Path,
    position: u64,
    batch: &BatchView<'_>,
) -> Result<Vec<(Offset, KafkaRecord)>, SegmentError> {
    let plain = batch
        .plain_records(DECOMPRESSED_BATCH_BYTES_MAX)
        .map_err(|error| corrupt(path, position, error))?;
    let is_control = batch.header().attributes.is_control();
    let mut records = Vec::new();
    for record in &plain {
        let record = record.map_err(|error| corrupt(path, position, error))?;
        let offset = Offset(batch.header().offset_of(record.offset_delta));
        let at = |error: &dyn std::fmt::Display| {
            corrupt(path, position, format!("offset {offset}: {error}"))
        };
        let record = if is_control {
            KafkaRecord::Quorum(QuorumRecord::decode(&record).map_err(|error| at(&error))?)
        } else {
            KafkaRecord::Metadata(metadata_record(&record).map_err(|error| at(&error))?)
        };
        records.push((offset, record));
    }
    Ok(records)
}

fn metadata_record(
    record: &RecordView<'_>,
) -> Result<MetadataRecord, protocol_codec::wire::DecodeError> {
    let value = bytes::Bytes::copy_from_slice(record.value.unwrap_or_default());
    MetadataRecord::decode(value).map(|(record, _)| record)
}

#[cfg(test)]
mod tests;
