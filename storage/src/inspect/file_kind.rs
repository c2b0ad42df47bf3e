//! Identifies files by their name, and recognizes log directories.

use std::io;
use std::path::Path;

use protocol_codec::{LeaderEpoch, Offset};

use crate::TopicPartition;
use crate::data_dirs::format_version;
use crate::files::checkpoint::epochs::EPOCHS_COPY_FILE;
use crate::files::checkpoint::offsets::{self, OFFSET_CHECKPOINTS};
use crate::files::clean_shutdown::CLEAN_SHUTDOWN_FILE;
use crate::files::meta_properties::META_PROPERTIES_FILE;
use crate::files::names::{
    LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, base_offset,
};
use crate::files::partition_metadata::PARTITION_METADATA_FILE;
use crate::files::sealed_checksums::SEALED_CHECKSUMS_FILE;
use crate::fs::{DirEntry, Fs};
use crate::journal::JOURNAL_FILE;
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment::index_checksums::INDEX_CHECKSUMS_FILE;

/// The type of a file in a log or partition directory. Segment files carry their base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A segment's record batches.
    Log(Offset),
    OffsetIndex(Offset),
    TimeIndex(Offset),
    TxnIndex(Offset),
    /// A snapshot of the producer state at this offset.
    ProducerSnapshot(Offset),
    /// A KRaft metadata snapshot, which contains record batches like a log.
    MetadataSnapshot,
    LeaderEpochs,
    /// The copy of the leader epochs, which has a checksum.
    LeaderEpochsCopy,
    OffsetCheckpoint,
    /// The copy of an offset checkpoint, which has a checksum and the topic IDs.
    OffsetCheckpointCopy,
    PartitionMetadata,
    MetaProperties,
    CleanShutdown,
    SealedChecksums,
    Journal,
}

impl FileKind {
    /// Returns the kind of the file `name`, or `None` if the name is unknown.
    pub fn of(name: &str) -> Option<Self> {
        let with = |suffix: &str, kind: fn(Offset) -> Self| base_offset(name, suffix).map(kind);
        let by_suffix = with(LOG_SUFFIX, Self::Log)
            .or_else(|| with(OFFSET_INDEX_SUFFIX, Self::OffsetIndex))
            .or_else(|| with(TIME_INDEX_SUFFIX, Self::TimeIndex))
            .or_else(|| with(TXN_INDEX_SUFFIX, Self::TxnIndex))
            .or_else(|| with(SNAPSHOT_SUFFIX, Self::ProducerSnapshot));
        let by_name = || match name {
            LEADER_EPOCH_CHECKPOINT => Some(Self::LeaderEpochs),
            EPOCHS_COPY_FILE => Some(Self::LeaderEpochsCopy),
            PARTITION_METADATA_FILE => Some(Self::PartitionMetadata),
            META_PROPERTIES_FILE => Some(Self::MetaProperties),
            CLEAN_SHUTDOWN_FILE => Some(Self::CleanShutdown),
            SEALED_CHECKSUMS_FILE | INDEX_CHECKSUMS_FILE => Some(Self::SealedChecksums),
            JOURNAL_FILE => Some(Self::Journal),
            name if OFFSET_CHECKPOINTS.contains(&name) => Some(Self::OffsetCheckpoint),
            name if offsets::is_copy(name) => Some(Self::OffsetCheckpointCopy),
            name => metadata_snapshot_id(name).map(|_| Self::MetadataSnapshot),
        };
        by_suffix.or_else(by_name)
    }
}

/// Lists a log directory or a partition directory.
///
/// # Errors
/// Fails if `dir` cannot be listed or is neither of the two.
pub(crate) fn list_logs(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<DirEntry>> {
    list_with(fs, dir, |entry| is_partition(entry) || FileKind::of(&entry.name).is_some())
}

/// Lists a log directory.
///
/// # Errors
/// Fails if `dir` cannot be listed or is not a log directory. A partition directory is rejected too.
pub(crate) fn list_log_dir(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<DirEntry>> {
    list_with(fs, dir, |entry| is_partition(entry) || entry.name == META_PROPERTIES_FILE)
}

fn is_partition(entry: &DirEntry) -> bool {
    entry.is_dir && TopicPartition::from_dir_name(&entry.name).is_some()
}

/// Lists `dir` if this release can read it and at least one entry satisfies `is_expected`.
fn list_with(
    fs: &dyn Fs,
    dir: &Path,
    is_expected: impl Fn(&DirEntry) -> bool,
) -> io::Result<Vec<DirEntry>> {
    let entries = fs.list(dir)?;
    format_version::check_listing(fs, dir, &entries)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    if entries.iter().any(is_expected) {
        return Ok(entries);
    }
    let message = "not a log directory: it contains neither meta.properties nor partitions";
    Err(io::Error::new(io::ErrorKind::InvalidInput, message))
}

/// Parses the end offset and the epoch from Kafka's snapshot names: `<20-digit offset>-<10-digit epoch>.checkpoint`.
pub(super) fn metadata_snapshot_id(name: &str) -> Option<(Offset, LeaderEpoch)> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    let epoch = epoch.parse().ok().filter(|_| epoch.len() == 10)?;
    Some((base_offset(offset, "")?, epoch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifies_files_by_name() {
        let kind = FileKind::of;
        assert_eq!(kind("00000000000000000042.log"), Some(FileKind::Log(Offset(42))));
        assert_eq!(
            kind("00000000000000000042.snapshot"),
            Some(FileKind::ProducerSnapshot(Offset(42)))
        );
        assert_eq!(
            kind("00000000000000000030-0000000001.checkpoint"),
            Some(FileKind::MetadataSnapshot)
        );
        assert_eq!(kind("replication-offset-checkpoint"), Some(FileKind::OffsetCheckpoint));
        assert_eq!(kind("barnabas-sealed"), Some(FileKind::SealedChecksums));
        assert_eq!(
            kind("barnabas-cleaner-offset-checkpoint"),
            Some(FileKind::OffsetCheckpointCopy)
        );
        assert_eq!(kind("barnabas-leader-epochs"), Some(FileKind::LeaderEpochsCopy));
        for other in ["42.log", "00000000000000000042.log.deleted", "30-1.checkpoint", ".lock"] {
            assert_eq!(kind(other), None, "{other}");
        }
    }
}
