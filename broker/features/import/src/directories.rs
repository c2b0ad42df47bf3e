//! Checks the directories: their cluster and node id, that they are not in use, and that Kafka shut down cleanly.

use std::path::{Path, PathBuf};

use protocol_codec::{BrokerId, Uuid};
use storage::data_dirs::{KAFKA_METADATA_FOLDER, METADATA_FOLDER, format_version};
use storage::files::clean_shutdown::{self, CLEAN_SHUTDOWN_FILE};
use storage::files::dir_lock::{DirLock, LOCK_FILE, LockError};
use storage::files::meta_properties::{MetaProperties, MetaPropertiesError};
use storage::fs::Fs;

use super::{ImportErrors, ImportSource, display_path};

const META_PROPERTIES: &str = storage::files::meta_properties::META_PROPERTIES_FILE;

/// The locked directories of one Kafka node.
#[derive(Debug)]
pub(super) struct Directories {
    pub(super) cluster_id: String,
    pub(super) node_id: BrokerId,
    pub(super) log_dirs: Vec<LogDir>,
    pub(super) metadata_dir: PathBuf,
    locks: Vec<DirLock>,
    /// The directories without a lock file. Kafka deletes its lock file when it stops.
    unlocked: Vec<PathBuf>,
}

#[derive(Debug)]
pub(super) struct LogDir {
    pub(super) path: PathBuf,
    pub(super) id: Uuid,
}

impl Directories {
    /// Locks and reads the directories without creating anything. A directory without a lock file is unused, and is
    /// locked later by [`Self::lock_all`]. If Kafka `has_run`, it must have shut down cleanly.
    pub(super) fn open(
        fs: &dyn Fs,
        source: &ImportSource,
        has_run: bool,
    ) -> Result<Self, ImportErrors> {
        let metadata_dir = source.metadata_dir()?.clone();
        let mut dirs = source.log_dirs.clone();
        if !dirs.contains(&metadata_dir) {
            dirs.push(metadata_dir.clone());
        }
        let mut locks = Vec::new();
        let mut unlocked = Vec::new();
        for dir in &dirs {
            let io =
                |error| ImportErrors::single(format!("cannot read {}: {error}", dir.display()));
            fs.list(dir).map_err(io)?;
            format_version::check(fs, dir).map_err(ImportErrors::single)?;
            if fs.exists(&dir.join(LOCK_FILE)).map_err(io)? {
                locks.push(DirLock::acquire(fs, dir).map_err(|error| in_use_error(&error))?);
            } else {
                unlocked.push(dir.clone());
            }
        }
        check_kafka_metadata(fs, &metadata_dir, has_run)?;
        let mut errors = ImportErrors(Vec::new());
        let mut metas = Vec::new();
        for dir in &dirs {
            match meta_properties(fs, dir) {
                Ok(meta) => metas.push((dir, meta)),
                Err(error) => errors.0.extend(error.0),
            }
            if has_run
                && source.log_dirs.contains(dir)
                && !matches!(clean_shutdown::read(fs, dir), Ok(Some(_)))
            {
                errors.0.push(format!(
                    "{} is missing: Kafka did not stop cleanly, and its logs need recovery; start \
                     Kafka and stop it with SIGTERM",
                    display_path(dir, CLEAN_SHUTDOWN_FILE)
                ));
            }
        }
        errors.check()?;
        let (cluster_id, node_id) = common_identity(source, &metas)?;
        let mut log_dirs = Vec::new();
        for (dir, meta) in metas {
            let id = meta.directory_id.ok_or_else(|| no_directory_id(dir))?;
            if source.log_dirs.contains(dir) {
                log_dirs.push(LogDir { path: dir.clone(), id });
            }
        }
        Ok(Self { cluster_id, node_id, log_dirs, metadata_dir, locks, unlocked })
    }

    /// Locks the remaining directories.
    pub(super) fn lock_all(&mut self, fs: &dyn Fs) -> Result<(), ImportErrors> {
        for dir in self.unlocked.drain(..) {
            self.locks.push(DirLock::acquire(fs, &dir).map_err(|error| in_use_error(&error))?);
        }
        Ok(())
    }
}

fn in_use_error(error: &LockError) -> ImportErrors {
    ImportErrors::single(format!("{error} Stop Kafka first."))
}

/// Checks that Kafka's metadata exists and that the Barnabas metadata does not.
fn check_kafka_metadata(
    fs: &dyn Fs,
    metadata_dir: &Path,
    has_run: bool,
) -> Result<(), ImportErrors> {
    let exists = |name: &str| {
        let path = metadata_dir.join(name);
        let io = |error| ImportErrors::single(format!("cannot read {}: {error}", path.display()));
        fs.exists(&path).map_err(io)
    };
    if exists(METADATA_FOLDER)? {
        return Err(ImportErrors::single(format!(
            "{} exists: Barnabas uses this directory already, start it with barnabas server",
            display_path(metadata_dir, METADATA_FOLDER)
        )));
    }
    if has_run && !exists(KAFKA_METADATA_FOLDER)? {
        return Err(ImportErrors::single(format!(
            "{} is missing: this is not the data of Kafka in KRaft mode. If metadata.log.dir is \
             set, pass server.properties instead of the directory. A ZooKeeper cluster must first \
             be migrated to KRaft with Kafka 3.9",
            display_path(metadata_dir, KAFKA_METADATA_FOLDER)
        )));
    }
    Ok(())
}

fn meta_properties(fs: &dyn Fs, dir: &Path) -> Result<MetaProperties, ImportErrors> {
    let file = display_path(dir, META_PROPERTIES);
    let message = match MetaProperties::read(fs, dir) {
        Ok(Some(meta)) => return Ok(meta),
        Ok(None) => format!("{file} is missing: this is not a Kafka log directory"),
        Err(MetaPropertiesError::UnknownVersion { version: 0 }) => format!(
            "{file} is from a ZooKeeper cluster (version 0): migrate the cluster to KRaft first, \
             with Kafka 3.9, then upgrade it to Kafka 4"
        ),
        Err(error) => format!("cannot read {file}: {error}"),
    };
    Err(ImportErrors::single(message))
}

fn no_directory_id(dir: &Path) -> ImportErrors {
    ImportErrors::single(format!(
        "{} has no directory.id, which Kafka writes since 3.7: start Kafka 4 on it and stop it",
        display_path(dir, META_PROPERTIES)
    ))
}

/// Checks that all directories belong to the same, expected cluster and node, and returns those ids.
fn common_identity(
    source: &ImportSource,
    metas: &[(&PathBuf, MetaProperties)],
) -> Result<(String, BrokerId), ImportErrors> {
    let mut cluster_id = source.cluster_id.clone();
    let mut node_id = source.node_id;
    let mut errors = ImportErrors(Vec::new());
    for (dir, meta) in metas {
        let file = display_path(dir, META_PROPERTIES);
        let expected = cluster_id.get_or_insert_with(|| meta.cluster_id.clone());
        if meta.cluster_id != *expected {
            let other = &meta.cluster_id;
            errors.0.push(format!("{file} belongs to cluster {other}, expected {expected}"));
        }
        let expected = *node_id.get_or_insert(meta.node_id);
        if meta.node_id != expected {
            let other = meta.node_id;
            errors.0.push(format!("{file} belongs to node {other}, expected node.id {expected}"));
        }
    }
    errors.check()?;
    Ok((cluster_id.unwrap_or_default(), node_id.unwrap_or(BrokerId(0))))
}
