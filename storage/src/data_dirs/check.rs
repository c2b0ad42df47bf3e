//! Validation of a node's directories before they are modified.

use std::collections::HashMap;

use super::LockedDirs;
use super::config::{KAFKA_METADATA_FOLDER, MetadataLocation};
use super::error::DataDirsError;
use crate::files::meta_properties::META_PROPERTIES_FILE;

/// Checks that all directories belong to this node and to one cluster, and have distinct IDs.
pub(super) fn check_identities(dirs: &LockedDirs) -> Result<(), DataDirsError> {
    let LockedDirs { opened, config, .. } = dirs;
    let mut cluster_id = config.cluster_id.as_ref();
    let mut directory_ids = HashMap::new();
    for entry in opened {
        let Some(meta) = &entry.meta else { continue };
        let file = entry.dir.join(META_PROPERTIES_FILE);
        let expected = *cluster_id.get_or_insert(&meta.cluster_id);
        if meta.cluster_id != *expected {
            let found = meta.cluster_id.clone();
            return Err(DataDirsError::ForeignCluster { file, expected: expected.clone(), found });
        }
        if meta.node_id != config.node_id {
            let found = meta.node_id;
            return Err(DataDirsError::ForeignNode { file, expected: config.node_id, found });
        }
        if let Some(id) = meta.directory_id
            && let Some(other) = directory_ids.insert(id, &entry.dir)
        {
            return Err(DataDirsError::SameDirectoryId(other.clone(), entry.dir.clone()));
        }
    }
    Ok(())
}

/// Checks that unformatted directories are empty. If the metadata is local, also checks that
/// partitions have metadata and that metadata has a formatted log directory. Otherwise a node without metadata is
/// rejected only if it has partitions next to Kafka's metadata.
pub(super) fn check_contents(dirs: &LockedDirs) -> Result<(), DataDirsError> {
    let LockedDirs { opened, config, metadata_dir, metadata, .. } = dirs;
    let has_metadata = dirs.has_metadata();
    let any_formatted =
        opened.iter().any(|entry| entry.meta.is_some() && config.log_dirs.contains(&entry.dir));
    // Other nodes can refill replaced log directories. A single node would lose its records.
    let lacks_log_dirs = *metadata == MetadataLocation::Local && has_metadata && !any_formatted;
    for entry in opened {
        if entry.meta.is_none()
            && let Some(found) = &entry.contents.unexpected_entry
            // Metadata without log directories has its own error below.
            && !(entry.dir == *metadata_dir && lacks_log_dirs)
        {
            return Err(DataDirsError::NotEmpty { dir: entry.dir.clone(), found: found.clone() });
        }
    }
    if lacks_log_dirs {
        return Err(DataDirsError::MetadataWithoutLogDirs { dir: metadata_dir.to_owned() });
    }
    if has_metadata {
        return Ok(());
    }
    let has_kafka_metadata = opened.iter().any(|entry| entry.contents.has_kafka_metadata);
    for entry in opened {
        let kafka_metadata = entry.contents.has_kafka_metadata.then_some(KAFKA_METADATA_FOLDER);
        let partition = entry.contents.sample_partition.as_deref();
        let found = match metadata {
            MetadataLocation::Local => partition.or(kafka_metadata),
            // Kafka brokers keep a copy of the metadata next to their topics. One without topics is freshly formatted.
            MetadataLocation::Remote => partition.filter(|_| has_kafka_metadata),
        };
        if let Some(found) = found {
            let dir = entry.dir.clone();
            let found = found.to_owned();
            let metadata_dir = metadata_dir.to_owned();
            return Err(if has_kafka_metadata {
                DataDirsError::TopicsWithoutMetadata { dir, found, metadata_dir }
            } else {
                DataDirsError::MetadataMissing { dir, found, metadata_dir }
            });
        }
    }
    Ok(())
}
