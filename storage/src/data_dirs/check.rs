//! Validation of a node's directories before they are modified.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use super::reserved_id::{RESERVED_ID_FILE, RESERVED_ID_TEMPORARY};
use super::{
    DataDirsConfig, DataDirsError, KAFKA_METADATA_FOLDER, METADATA_FOLDER, MetadataHome, Opened,
    meta_file,
};
use crate::TopicPartition;
use crate::files::dir_lock::LOCK_FILE;
use crate::files::meta_properties::META_PROPERTIES_FILE;
use crate::fs::DirEntry;

/// A summary of a directory listing.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// The directory contains Barnabas's metadata.
    pub(super) has_metadata: bool,
    /// The directory contains Kafka's metadata log.
    pub(super) has_kafka_metadata: bool,
    /// The name of one partition directory, if there is any.
    pub(super) a_partition: Option<String>,
    /// The name of one entry that a new directory would not contain.
    pub(super) a_foreign_name: Option<String>,
}

impl Contents {
    pub(super) fn of(entries: &[DirEntry]) -> Self {
        let mut contents = Self::default();
        for entry in entries {
            match entry.name.as_str() {
                // The root of a file system has `lost+found`. Interrupted formatting leaves temporary files.
                LOCK_FILE
                | META_PROPERTIES_FILE
                | "meta.properties.tmp"
                | RESERVED_ID_FILE
                | RESERVED_ID_TEMPORARY
                | "lost+found" => continue,
                METADATA_FOLDER => contents.has_metadata = true,
                KAFKA_METADATA_FOLDER => contents.has_kafka_metadata = true,
                name if entry.is_dir && TopicPartition::from_dir_name(name).is_some() => {
                    contents.a_partition = Some(entry.name.clone());
                }
                _ => {}
            }
            contents.a_foreign_name = Some(entry.name.clone());
        }
        contents
    }
}

/// Returns a directory that is listed twice, if any.
pub(super) fn duplicate(dirs: &[PathBuf]) -> Option<PathBuf> {
    let mut seen = HashSet::new();
    dirs.iter().find(|dir| !seen.insert(*dir)).cloned()
}

/// Checks that all directories belong to this node and to one cluster, and have distinct IDs.
pub(super) fn belong_together(
    opened: &[Opened],
    config: &DataDirsConfig,
) -> Result<(), DataDirsError> {
    let mut cluster_id = config.cluster_id.as_ref();
    let mut directory_ids = HashMap::new();
    for one in opened {
        let Some(meta) = &one.meta else {
            continue;
        };
        let expected = *cluster_id.get_or_insert(&meta.cluster_id);
        if meta.cluster_id != *expected {
            return Err(DataDirsError::ForeignCluster {
                file: meta_file(&one.dir),
                expected: expected.clone(),
                found: meta.cluster_id.clone(),
            });
        }
        if meta.node_id != config.node_id {
            return Err(DataDirsError::ForeignNode {
                file: meta_file(&one.dir),
                expected: config.node_id,
                found: meta.node_id,
            });
        }
        if let Some(id) = meta.directory_id
            && let Some(other) = directory_ids.insert(id, &one.dir)
        {
            return Err(DataDirsError::SameDirectoryId(other.clone(), one.dir.clone()));
        }
    }
    Ok(())
}

/// Checks that unformatted directories are empty and that data and metadata are both present or both absent.
pub(super) fn not_formatted_over(
    opened: &[Opened],
    log_dirs: &[PathBuf],
    metadata_dir: &Path,
    metadata: MetadataHome,
) -> Result<(), DataDirsError> {
    let has_metadata =
        opened.iter().any(|one| one.dir == metadata_dir && one.contents.has_metadata);
    let any_formatted = opened.iter().any(|one| one.meta.is_some() && log_dirs.contains(&one.dir));
    // Other nodes can refill replaced log directories. A single node would lose its records.
    let lacks_log_dirs = metadata == MetadataHome::Here && has_metadata && !any_formatted;
    for one in opened {
        if one.meta.is_none()
            && let Some(found) = &one.contents.a_foreign_name
            // Metadata without log directories has its own error below.
            && !(one.dir == metadata_dir && lacks_log_dirs)
        {
            return Err(DataDirsError::NotEmpty { dir: one.dir.clone(), found: found.clone() });
        }
    }
    if lacks_log_dirs {
        return Err(DataDirsError::MetadataWithoutLogDirs { dir: metadata_dir.to_owned() });
    }
    if has_metadata {
        return Ok(());
    }
    let has_kafkas = opened.iter().any(|one| one.contents.has_kafka_metadata);
    for one in opened {
        let kafkas = one.contents.has_kafka_metadata.then_some(KAFKA_METADATA_FOLDER);
        let partition = one.contents.a_partition.as_deref();
        let found = match metadata {
            MetadataHome::Here => partition.or(kafkas),
            // Kafka brokers keep a copy of the metadata next to their topics. One without topics is freshly formatted.
            MetadataHome::Elsewhere => partition.filter(|_| has_kafkas),
        };
        if let Some(found) = found {
            let (dir, found) = (one.dir.clone(), found.to_owned());
            let metadata_dir = metadata_dir.to_owned();
            return Err(if has_kafkas {
                DataDirsError::TopicsWithoutMetadata { dir, found, metadata_dir }
            } else {
                DataDirsError::MetadataMissing { dir, found, metadata_dir }
            });
        }
    }
    Ok(())
}
