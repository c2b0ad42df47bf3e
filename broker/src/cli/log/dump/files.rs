//! Dumps the files that do not contain batches: indexes, snapshots, checkpoints and metadata files.

use std::io::Write;
use std::path::Path;

use protocol_codec::Offset;
use storage::files::checkpoint::offsets;
use storage::files::clean_shutdown;
use storage::files::meta_properties::MetaProperties;
use storage::files::partition_metadata;
use storage::files::sealed_checksums::SealedChecksums;
use storage::fs::{Fs, read_file};
use storage::inspect::index_entries::{IndexFileEntry, IndexFileReader, IndexKind};
use storage::log::leader_epoch_cache::LeaderEpochCache;
use storage::log::producer_state::snapshot;

use super::{DumpError, DumpWriter};
use crate::cli::output::Value;

/// An upper bound for the size of the files that are read whole.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Dumps an index.
pub(super) fn rows<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
    kind: IndexKind,
    base: Offset,
) -> Result<(), DumpError> {
    let mut rows = IndexFileReader::open(fs, dump.file, kind, base).map_err(DumpError::file)?;
    while let Some((position, row)) = rows.next_entry().map_err(DumpError::file)? {
        let padding = match row {
            IndexFileEntry::Offset { position: at, .. } => at == 0,
            IndexFileEntry::Time { timestamp, .. } => timestamp == 0,
            IndexFileEntry::Txn { .. } => false,
        };
        if padding && rows.is_padding_from(position).map_err(DumpError::file)? {
            return Ok(dump.remark("The rest of the file is zeros, preallocated for more entries")?);
        }
        match row {
            IndexFileEntry::Offset { offset, position } => {
                let fields = [("offset", Value::from(offset)), ("position", Value::from(position))];
                dump.line("offsetIndexEntry", &fields)?;
            }
            IndexFileEntry::Time { timestamp, offset } => {
                let fields =
                    [("timestamp", Value::from(timestamp)), ("offset", Value::from(offset))];
                dump.line("timeIndexEntry", &fields)?;
            }
            IndexFileEntry::Txn {
                version,
                producer_id,
                first_offset,
                last_offset,
                last_stable_offset,
            } => {
                let fields = [
                    ("version", Value::from(version)),
                    ("producerId", Value::from(producer_id)),
                    ("firstOffset", Value::from(first_offset)),
                    ("lastOffset", Value::from(last_offset)),
                    ("lastStableOffset", Value::from(last_stable_offset)),
                ];
                dump.line("abortedTransaction", &fields)?;
            }
        }
    }
    match rows.excess() {
        0 => Ok(()),
        excess => {
            let message = format!("corrupt: {excess} bytes follow the last whole entry");
            Err(DumpError::File(Some(rows.end() - excess), message))
        }
    }
}

fn read(fs: &dyn Fs, file: &Path) -> Result<Vec<u8>, DumpError> {
    read_file(fs, file, FILE_BYTES_MAX).map_err(DumpError::file)
}

fn corrupt(error: impl std::fmt::Display) -> DumpError {
    DumpError::file(format!("corrupt: {error}"))
}

/// Dumps a producer snapshot.
pub(super) fn producers<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    for entry in snapshot::decode(&read(fs, dump.file)?).map_err(corrupt)? {
        let fields = [
            ("producerId", Value::from(entry.producer_id())),
            ("producerEpoch", Value::from(entry.producer_epoch())),
            ("coordinatorEpoch", Value::from(entry.coordinator_epoch())),
            ("currentTxnFirstOffset", Value::from(entry.current_txn_first_offset())),
            ("lastTimestamp", Value::from(entry.last_timestamp())),
            ("lastSequence", Value::from(entry.last_sequence())),
            ("lastOffset", Value::from(Offset::to_wire(entry.last_data_offset()))),
            ("offsetDelta", Value::from(entry.last_offset_delta())),
        ];
        dump.line("producer", &fields)?;
    }
    Ok(())
}

/// Dumps a leader epoch checkpoint.
pub(super) fn epochs<W: Write>(fs: &dyn Fs, dump: &mut DumpWriter<'_, W>) -> Result<(), DumpError> {
    let epochs = LeaderEpochCache::decode(&read(fs, dump.file)?).map_err(corrupt)?;
    for entry in epochs.entries() {
        let fields =
            [("epoch", Value::from(entry.epoch)), ("startOffset", Value::from(entry.start_offset))];
        dump.line("leaderEpoch", &fields)?;
    }
    Ok(())
}

/// Dumps an offset checkpoint, sorted by partition.
pub(super) fn offsets<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    let mut offsets: Vec<_> =
        offsets::decode(&read(fs, dump.file)?).map_err(corrupt)?.into_iter().collect();
    offsets.sort_unstable();
    for (partition, offset) in offsets {
        let fields = [
            ("topic", Value::from(&*partition.topic)),
            ("partition", Value::from(partition.partition)),
            ("offset", Value::from(offset)),
        ];
        dump.line("checkpoint", &fields)?;
    }
    Ok(())
}

/// Dumps `partition.metadata`.
pub(super) fn partition_metadata<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    let id = partition_metadata::decode(&read(fs, dump.file)?).map_err(corrupt)?;
    let fields = [("version", Value::from(0_i32)), ("topicId", Value::from(id))];
    Ok(dump.line("partitionMetadata", &fields)?)
}

/// Dumps `meta.properties`.
pub(super) fn meta_properties<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    let meta = MetaProperties::decode(&read(fs, dump.file)?).map_err(corrupt)?;
    let fields = [
        ("version", Value::from(1_i32)),
        ("clusterId", Value::from(meta.cluster_id)),
        ("nodeId", Value::from(meta.node_id)),
        ("directoryId", Value::from(meta.directory_id)),
    ];
    Ok(dump.line("metaProperties", &fields)?)
}

/// Dumps the clean shutdown marker.
pub(super) fn clean_shutdown<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    let dir = dump.file.parent().unwrap_or(Path::new(""));
    let marker = clean_shutdown::read(fs, dir).map_err(DumpError::file)?;
    let epoch = marker.and_then(|marker| marker.broker_epoch);
    Ok(dump.line("cleanShutdown", &[("brokerEpoch", Value::from(epoch))])?)
}

/// Dumps the sizes and checksums of sealed files.
pub(super) fn sealed_checksums<W: Write>(
    fs: &dyn Fs,
    dump: &mut DumpWriter<'_, W>,
) -> Result<(), DumpError> {
    let checksums = SealedChecksums::decode(&read(fs, dump.file)?).map_err(corrupt)?;
    for (name, sum) in checksums.iter() {
        let fields = [
            ("name", Value::from(name)),
            ("bytes", Value::from(sum.bytes)),
            ("crc", Value::from(format!("{:08x}", sum.crc))),
        ];
        dump.line("sealedFile", &fields)?;
    }
    Ok(())
}
