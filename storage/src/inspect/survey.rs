//! A read-only listing of the partitions in a log directory that no log manager has open.

use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::{Offset, ProducerId, Uuid};

use crate::TopicPartition;
use crate::files::names::base_offset;
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::fs::Fs;
use crate::log_manager::dir_names::{SubdirKind, classify};
use crate::producers::{self, SNAPSHOT_SUFFIX};

/// The subdirectories of one log directory.
#[derive(Debug, Default)]
pub struct LogDirSurvey {
    pub partitions: Vec<SurveyedPartition>,
    /// Future replicas: copies of partitions that are being moved between log directories.
    pub future_replicas: Vec<PathBuf>,
    /// Unrecognized directories. Excludes deleted partitions and the metadata.
    pub unknown: Vec<PathBuf>,
}

/// A partition directory.
#[derive(Debug)]
pub struct SurveyedPartition {
    pub partition: TopicPartition,
    pub path: PathBuf,
    /// The result of reading `partition.metadata`.
    pub topic_id: Result<Option<Uuid>, PartitionMetadataError>,
}

/// A transaction that is still open in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

/// Classifies the subdirectories of `dir`.
///
/// # Errors
/// Fails if `dir` cannot be listed.
pub fn survey(fs: &dyn Fs, dir: &Path) -> io::Result<LogDirSurvey> {
    let mut survey = LogDirSurvey::default();
    for entry in fs.list(dir)?.into_iter().filter(|entry| entry.is_dir) {
        let path = dir.join(&entry.name);
        match classify(&entry.name) {
            SubdirKind::Partition(partition) => {
                let topic_id = partition_metadata::read(fs, &path);
                survey.partitions.push(SurveyedPartition { partition, path, topic_id });
            }
            SubdirKind::StrayOrFuture if entry.name.ends_with("-future") => {
                survey.future_replicas.push(path)
            }
            SubdirKind::Unknown => survey.unknown.push(path),
            SubdirKind::StrayOrFuture | SubdirKind::Deleted | SubdirKind::Ignored => {}
        }
    }
    Ok(survey)
}

/// Returns the open transactions in the partition's newest producer snapshot, which is at the log end offset after a
/// clean shutdown.
///
/// # Errors
/// Fails if the directory or the snapshot is unreadable, or the snapshot is corrupt.
pub fn open_transactions(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<OpenTransaction>> {
    let names = fs.list(dir)?;
    let offsets = names.iter().filter(|entry| !entry.is_dir);
    let offsets = offsets.filter_map(|entry| base_offset(&entry.name, SNAPSHOT_SUFFIX));
    let Some(newest) = offsets.max() else { return Ok(Vec::new()) };
    let path = dir.join(format!("{newest:020}{SNAPSHOT_SUFFIX}"));
    let entries = producers::read(fs, &path)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
    let open = entries.iter().filter_map(|entry| {
        let first_offset = entry.current_txn_first_offset()?;
        Some(OpenTransaction { producer_id: entry.producer_id(), first_offset })
    });
    let mut open: Vec<_> = open.collect();
    // A producer has one entry for each retained batch.
    open.dedup_by_key(|transaction| transaction.producer_id);
    Ok(open)
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::fs::{MemFs, OpenMode, write_all_at};

    fn write(fs: &MemFs, path: &str, bytes: &[u8]) {
        let path = Path::new(path);
        fs.create_dir_all(path.parent().unwrap()).unwrap();
        let file = fs.open(path, OpenMode::Create).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(bytes)], 0).unwrap();
    }

    #[test]
    fn classifies_subdirectories() {
        let fs = MemFs::new();
        let id = "version: 0\ntopic_id: f9rIx6RvQ4WlvTczMyPI7A";
        write(&fs, "/d/t-0/partition.metadata", id.as_bytes());
        write(&fs, "/d/u-1/00000000000000000000.log", b"");
        for name in [
            "__cluster_metadata-0",
            "__cluster_metadata-2",
            "v-0.00ff-delete",
            "w-0.00ff-future",
            "something",
        ] {
            fs.create_dir_all(&Path::new("/d").join(name)).unwrap();
        }
        let survey = survey(&fs, Path::new("/d")).unwrap();
        let found: Vec<_> = survey
            .partitions
            .iter()
            .map(|found| (found.partition.to_string(), found.topic_id.as_ref().unwrap().is_some()))
            .collect();
        assert_eq!(found, [("t-0".to_owned(), true), ("u-1".to_owned(), false)]);
        assert_eq!(survey.future_replicas, [Path::new("/d/w-0.00ff-future")]);
        assert_eq!(survey.unknown, [Path::new("/d/something")]);
    }

    /// Builds a version 1 snapshot in which producer 7 has a transaction starting at this offset.
    fn snapshot_with(first_offset: i64) -> Vec<u8> {
        let mut body = 1_i32.to_be_bytes().to_vec();
        body.extend(7_i64.to_be_bytes());
        body.extend([0; 2 + 4 + 8 + 4 + 8 + 4]);
        body.extend(first_offset.to_be_bytes());
        let crc = protocol_codec::records::crc32c(&body);
        [&1_i16.to_be_bytes()[..], &crc.to_be_bytes(), &body].concat()
    }

    #[test]
    fn reads_open_transactions_from_newest_snapshot() {
        let fs = MemFs::new();
        let dir = Path::new("/d/t-0");
        fs.create_dir_all(dir).unwrap();
        assert_eq!(open_transactions(&fs, dir).unwrap(), []);
        write(&fs, "/d/t-0/00000000000000000009.snapshot", &snapshot_with(5));
        let open = OpenTransaction { producer_id: ProducerId(7), first_offset: Offset(5) };
        assert_eq!(open_transactions(&fs, dir).unwrap(), [open]);
        write(&fs, "/d/t-0/00000000000000000012.snapshot", &snapshot_with(-1));
        assert_eq!(open_transactions(&fs, dir).unwrap(), []);
        write(&fs, "/d/t-0/00000000000000000013.snapshot", b"damaged");
        let message = open_transactions(&fs, dir).unwrap_err().to_string();
        assert!(message.contains("00000000000000000013.snapshot"), "{message}");
    }
}
