//! Locks, reads and formats one of a node's directories.

use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::{BrokerId, Uuid};

use super::config::{KAFKA_METADATA_FOLDER, METADATA_FOLDER};
use super::error::{DataDirsError, unusable};
use super::format_version::{self, FIRST_FORMAT_FILE, FORMAT_FILE};
use super::meta_copy::{self, META_COPY_FILE, MetaCopy};
use super::reserved_id::{self, RESERVED_ID_FILE, RESERVED_ID_TEMPORARY};
use crate::TopicPartition;
use crate::files::clean_shutdown::{self, CleanShutdown};
use crate::files::dir_lock::{DirLock, LOCK_FILE, LockError};
use crate::files::meta_properties::{META_PROPERTIES_FILE, MetaProperties, MetaPropertiesError};
use crate::fs::{DirEntry, Fs};
use crate::random_id::random_uuid;

/// A summary of a directory listing.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) has_format_version: bool,
    /// The directory contains Barnabas's metadata.
    pub(super) has_metadata: bool,
    /// The directory contains Kafka's metadata log.
    pub(super) has_kafka_metadata: bool,
    /// The name of one partition directory, if there is any.
    pub(super) sample_partition: Option<String>,
    /// The name of one entry that a new directory would not contain.
    pub(super) unexpected_entry: Option<String>,
}

impl Contents {
    fn of(entries: &[DirEntry]) -> Self {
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
                FIRST_FORMAT_FILE | FORMAT_FILE => {
                    contents.has_format_version = true;
                    continue;
                }
                METADATA_FOLDER => contents.has_metadata = true,
                KAFKA_METADATA_FOLDER => contents.has_kafka_metadata = true,
                name if entry.is_dir && TopicPartition::from_dir_name(name).is_some() => {
                    contents.sample_partition = Some(entry.name.clone());
                }
                // Version control, file managers and file servers add entries such as `.gitkeep` and `.snapshot`.
                name if name.starts_with('.') => continue,
                _ => {}
            }
            contents.unexpected_entry = Some(entry.name.clone());
        }
        contents
    }
}

/// A directory that was opened and locked.
#[derive(Debug)]
pub(super) struct OpenedDir {
    pub(super) dir: PathBuf,
    pub(super) contents: Contents,
    pub(super) meta: Option<MetaProperties>,
    meta_copy: MetaCopy,
    /// `meta.properties` or its copy was damaged.
    pub(super) is_repaired: bool,
    pub(super) clean_shutdown: Option<CleanShutdown>,
    pub(super) lock: DirLock,
}

impl OpenedDir {
    /// Creates or completes the format version, `meta.properties` and its copy. Returns the directory ID.
    pub(super) fn format(
        &self,
        fs: &dyn Fs,
        cluster_id: &str,
        node_id: BrokerId,
    ) -> io::Result<Uuid> {
        let dir = &self.dir;
        let stored_id = self.meta.as_ref().and_then(|meta| meta.directory_id);
        if !self.contents.has_format_version {
            format_version::create(fs, dir)?;
            // Otherwise writing `meta.properties` fsyncs the directory.
            if stored_id.is_some() {
                fs.sync_dir(dir)?;
            }
        }
        let id = stored_id.map_or_else(|| write_meta(fs, dir, cluster_id, node_id), Ok)?;
        if self.meta_copy == MetaCopy::Damaged {
            tracing::warn!(dir = %dir.display(), "Repairing {META_COPY_FILE} from meta.properties");
        }
        if !matches!(self.meta_copy, MetaCopy::Intact(_)) {
            meta_copy::write(fs, dir)?;
        }
        if self.meta.is_none() {
            tracing::info!(dir = %dir.display(), %cluster_id, "Formatted");
        }
        Ok(id)
    }
}

/// Writes `meta.properties` with the reserved directory ID or a new one, and returns that ID.
fn write_meta(fs: &dyn Fs, dir: &Path, cluster_id: &str, node_id: BrokerId) -> io::Result<Uuid> {
    let reserved = reserved_id::read(fs, dir)?;
    let id = reserved.map_or_else(random_uuid, Ok)?;
    MetaProperties { cluster_id: cluster_id.to_owned(), node_id, directory_id: Some(id) }
        .write(fs, dir)?;
    if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        fs.sync_dir(parent)?;
    }
    if reserved.is_some() {
        // The file is ignored from now on, so a failure to delete it is harmless.
        let _ignored = fs.remove_file(&dir.join(RESERVED_ID_FILE));
    }
    Ok(id)
}

/// Creates and locks `dir`, and repairs its `meta.properties` from an intact copy.
pub(super) fn open_dir(fs: &dyn Fs, dir: &Path) -> Result<OpenedDir, DataDirsError> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists | io::ErrorKind::NotADirectory => {
            DataDirsError::NotADirectory(dir.to_owned())
        }
        _ => unusable(dir, error),
    };
    fs.create_dir_all(dir).map_err(failed)?;
    let lock = DirLock::acquire(fs, dir).map_err(|error| match error {
        LockError::Io(error) => failed(error),
        held @ LockError::Held { .. } => DataDirsError::Locked(held),
    })?;
    let entries = fs.list(dir).map_err(failed)?;
    // The check before the locks accepts a directory that it cannot list.
    format_version::check_listing(fs, dir, &entries)?;
    let contents = Contents::of(&entries);
    let meta_copy = MetaCopy::read(fs, dir).map_err(failed)?;
    let (meta, is_repaired) = match &meta_copy {
        MetaCopy::Intact(bytes) => (
            MetaProperties::decode(bytes).map(Some),
            meta_copy::restore(fs, dir, bytes).map_err(failed)?,
        ),
        MetaCopy::Missing => (MetaProperties::read(fs, dir), false),
        MetaCopy::Damaged => (MetaProperties::read(fs, dir), true),
    };
    let meta = match meta {
        Ok(meta) => meta,
        Err(MetaPropertiesError::Io(error)) if error.kind() != io::ErrorKind::InvalidData => {
            return Err(failed(error));
        }
        Err(source) => {
            let file = dir.join(META_PROPERTIES_FILE);
            return Err(DataDirsError::CorruptMetaProperties { file, source });
        }
    };
    let clean_shutdown = clean_shutdown::read(fs, dir).map_err(failed)?;
    Ok(OpenedDir {
        dir: dir.to_owned(),
        contents,
        meta,
        meta_copy,
        is_repaired,
        clean_shutdown,
        lock,
    })
}
