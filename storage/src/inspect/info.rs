//! `barnabas storage info`: summarizes a log directory without opening its logs.
//!
//! For each partition it reads only the file names, the small files and the tail of the last segment. After an unclean
//! shutdown it reports the log end offsets as they will be after journal replay.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, Uuid};

use crate::TopicPartition;
use crate::data_dirs::{KAFKA_METADATA_FOLDER, METADATA_FOLDER};
use crate::files::checkpoint::offsets::{
    self, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::clean_shutdown::{self, CleanShutdown};
use crate::files::meta_properties::MetaProperties;
use crate::files::names::{LOG_SUFFIX, OFFSET_INDEX_SUFFIX, base_offset, path};
use crate::files::{dir_lock, partition_metadata};
use crate::fs::{DiskSpace, Fs, OpenMode, read_at_most, read_file};
use crate::inspect::batch_file::end_offset;
use crate::inspect::list_log_dir;
use crate::journal::JOURNAL_FILE;
use crate::journal::pending::ReplayView;
use crate::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::recovery::EPOCHS_BYTES_MAX;
use crate::segment::index::Index;
use crate::segment::index::offset::OffsetEntry;

/// A summary of a log directory.
#[derive(Clone, Debug)]
pub struct DirInfo {
    pub path: PathBuf,
    /// `None` if `meta.properties` is missing or unreadable.
    pub meta: Option<MetaProperties>,
    /// The clean shutdown marker, if present.
    pub clean: Option<CleanShutdown>,
    /// The ID of the process that has locked the directory.
    pub used_by: Option<i32>,
    pub space: Option<DiskSpace>,
    pub journal: Option<JournalInfo>,
    /// The directory contains Barnabas's metadata.
    pub has_metadata: bool,
    /// The directory contains Kafka's metadata log.
    pub has_kafka_metadata: bool,
    /// Sorted by name.
    pub partitions: Vec<PartitionInfo>,
    /// Messages for the files that could not be read.
    pub problems: Vec<String>,
}

/// A summary of the journal's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalInfo {
    pub bytes: u64,
    pub version: u32,
    /// `false` after a clean shutdown, when there is nothing to replay.
    pub is_open: bool,
}

/// A summary of a partition directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    pub segments: usize,
    /// Total size of the `.log` files.
    pub bytes: u64,
    pub log_start_offset: Offset,
    /// `None` if the last segment cannot be read.
    pub log_end_offset: Option<Offset>,
    pub recovery_point: Option<Offset>,
    pub high_watermark: Option<Offset>,
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Describes the log directory `dir`.
///
/// # Errors
/// Fails if `dir` cannot be listed or is not a log directory.
pub fn describe(fs: &Arc<dyn Fs>, dir: &Path) -> io::Result<DirInfo> {
    let entries = list_log_dir(&**fs, dir)?;
    let mut problems = Vec::new();
    let used_by = dir_lock::holder(&**fs, dir).unwrap_or_default();
    let pending = match used_by {
        Some(_) => ReplayView::unchanged(fs),
        None => ReplayView::open(fs, dir).unwrap_or_else(|error| {
            problems.push(error.to_string());
            ReplayView::unchanged(fs)
        }),
    };
    let fs = &*pending.fs;
    let meta = MetaProperties::read(fs, dir).unwrap_or_else(|error| {
        problems.push(format!("meta.properties: {error}"));
        None
    });
    let mut read = |name: &'static str| match offsets::read(fs, dir, name) {
        Ok(offsets) => offsets,
        Err(error) => {
            problems.push(format!("{name}: {error}"));
            HashMap::new()
        }
    };
    let recovery_points = read(RECOVERY_POINT_CHECKPOINT);
    let log_starts = read(LOG_START_CHECKPOINT);
    let high_watermarks = read(REPLICATION_CHECKPOINT);
    let mut partitions = Vec::new();
    for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != METADATA_FOLDER) {
        let Some(partition) = TopicPartition::from_dir_name(&entry.name) else { continue };
        match describe_partition(fs, &dir.join(&entry.name), partition) {
            Ok(mut info) => {
                info.recovery_point = recovery_points.get(&info.partition).copied();
                info.high_watermark = high_watermarks.get(&info.partition).copied();
                let start = log_starts.get(&info.partition).copied().unwrap_or_default();
                info.log_start_offset = info.log_start_offset.max(start);
                partitions.push(info);
            }
            // The partition was deleted concurrently.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => problems.push(format!("{}: {error}", entry.name)),
        }
    }
    partitions.sort_unstable_by(|a, b| a.partition.cmp(&b.partition));
    let has = |name: &str| entries.iter().any(|entry| entry.name == name);
    Ok(DirInfo {
        path: dir.to_owned(),
        meta,
        clean: clean_shutdown::read(fs, dir).unwrap_or_default(),
        used_by,
        space: fs.space(dir).ok(),
        journal: journal(fs, dir),
        has_metadata: has(METADATA_FOLDER),
        has_kafka_metadata: has(KAFKA_METADATA_FOLDER),
        partitions,
        problems,
    })
}

fn describe_partition(
    fs: &dyn Fs,
    dir: &Path,
    partition: TopicPartition,
) -> io::Result<PartitionInfo> {
    let names = fs.list(dir)?.into_iter().map(|entry| entry.name);
    let bases: Vec<Offset> = names.filter_map(|name| base_offset(&name, LOG_SUFFIX)).collect();
    let mut bytes = 0;
    for base in &bases {
        bytes += fs.metadata(&path(dir, *base, LOG_SUFFIX))?.len;
    }
    let epochs = read_file(fs, &dir.join(LEADER_EPOCH_CHECKPOINT), EPOCHS_BYTES_MAX);
    let epochs = epochs.ok().and_then(|bytes| LeaderEpochCache::decode(&bytes).ok());
    Ok(PartitionInfo {
        partition,
        topic_id: partition_metadata::read(fs, dir).unwrap_or_default(),
        segments: bases.len(),
        bytes,
        log_start_offset: bases.first().copied().unwrap_or_default(),
        log_end_offset: bases
            .last()
            .map_or(Some(Offset::ZERO), |base| log_end(fs, dir, *base).ok()),
        recovery_point: None,
        high_watermark: None,
        leader_epoch: epochs.and_then(|epochs| epochs.latest()).map(|latest| latest.epoch),
    })
}

/// Returns the segment's end offset by scanning from its last index entry. Ignores a torn write at the end.
fn log_end(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<Offset> {
    let log = path(dir, base, LOG_SUFFIX);
    // Kafka preallocates the active segment's indexes with zeros.
    let indexable = 1..fs.metadata(&log)?.len;
    let path = path(dir, base, OFFSET_INDEX_SUFFIX);
    let last = fs
        .open(&path, OpenMode::Read)
        .and_then(|file| Index::<OffsetEntry>::open(file, &path))
        .and_then(|index| index.last_where(|entry| indexable.contains(&entry.position.into())));
    let start = last.ok().flatten().map_or(0, |entry| entry.position.into());
    Ok(end_offset(fs, &log, start..u64::MAX)?.unwrap_or(base))
}

fn journal(fs: &dyn Fs, dir: &Path) -> Option<JournalInfo> {
    let file = fs.open(&dir.join(JOURNAL_FILE), OpenMode::Read).ok()?;
    let mut head = [0; 24];
    read_at_most(&*file, &mut head, 0).ok()?;
    let [magic @ .., v0, v1, v2, v3, s0, s1, s2, s3] = head;
    (magic == *b"barnabas-journal").then(|| JournalInfo {
        bytes: file.len().unwrap_or(0),
        version: u32::from_be_bytes([v0, v1, v2, v3]),
        is_open: u32::from_be_bytes([s0, s1, s2, s3]) != 0,
    })
}
