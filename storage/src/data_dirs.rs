//! A node's data directories: their health ([`log_dir`]), and their locking, validation and formatting at startup.
//!
//! This runs before anything else is read, so that a misconfigured directory yields one clear error:
//!
//! - A directory that is locked, has another [`format_version`], belongs to another cluster or node, or has data without
//!   metadata is rejected unchanged.
//! - A damaged or missing `meta.properties` is first repaired from its copy in the same directory.
//! - An unusable directory (I/O error, not writable, not a directory) goes offline; the others stay in use.
//! - If all directories are empty and there is no metadata, they are formatted. A new empty directory next to
//!   formatted ones is formatted for the same cluster with its own directory ID. It never replaces a missing one,
//!   because the metadata identifies directories by ID.
//!
//! During cluster bootstrap a node learns the cluster ID from its peers, so locking ([`LockedDirs`]) and formatting are
//! separate steps.

mod check;
mod config;
mod error;
pub mod format_version;
pub mod log_dir;
pub(crate) mod meta_copy;
mod opened;
pub(crate) mod purge;
pub(crate) mod reserve;
mod reserved_id;
mod retired_files;
mod space_budget;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::{BrokerId, Uuid};

use crate::files::clean_shutdown::CleanShutdown;
use crate::files::dir_lock::DirLock;
use crate::fs::Fs;
use crate::random_id::random_uuid;
pub use config::{DataDirsConfig, KAFKA_METADATA_FOLDER, METADATA_FOLDER, MetadataLocation};
pub use error::DataDirsError;
use error::unusable;
use log_dir::LogDir;
pub use meta_copy::META_COPY_FILE;
use opened::{OpenedDir, open_dir};

/// The state of one log directory at startup.
#[derive(Debug)]
pub struct DataDir {
    pub log_dir: Arc<LogDir>,
    /// `None` if the directory is offline and its ID could not be read.
    pub directory_id: Option<Uuid>,
    /// The clean shutdown marker. The file still exists; the log manager deletes it.
    pub clean_shutdown: Option<CleanShutdown>,
    /// The directory was formatted during this startup.
    pub is_new: bool,
}

/// All directories of a node, locked until this is dropped.
#[derive(Debug)]
pub struct DataDirs {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// In the order of `log.dirs`.
    pub log_dirs: Vec<DataDir>,
    pub metadata_dir: PathBuf,
    /// The directory ID that identifies this node in the metadata quorum.
    pub metadata_directory_id: Uuid,
    /// This node has never run.
    pub is_new: bool,
    pub(crate) locks: Vec<DirLock>,
}

/// A node's directories after locking and validation, before formatting.
#[derive(Debug)]
pub struct LockedDirs {
    config: DataDirsConfig,
    metadata_dir: PathBuf,
    metadata: MetadataLocation,
    opened: Vec<OpenedDir>,
    failed: Vec<(PathBuf, DataDirsError)>,
}

impl LockedDirs {
    /// Locks and validates all directories.
    ///
    /// # Errors
    /// Fails if a directory is locked, inconsistent or in another format, or if the metadata directory is unusable.
    pub fn lock(
        config: &DataDirsConfig,
        metadata: MetadataLocation,
        fs: &dyn Fs,
    ) -> Result<Self, DataDirsError> {
        let first = config.log_dirs.first().ok_or(DataDirsError::NoneConfigured)?;
        let mut seen = HashSet::new();
        if let Some(duplicate) = config.log_dirs.iter().find(|dir| !seen.insert(*dir)) {
            return Err(DataDirsError::Duplicate(duplicate.clone()));
        }
        let metadata_dir = config.metadata_dir.clone().unwrap_or_else(|| first.clone());
        let mut dirs = config.log_dirs.clone();
        if !dirs.contains(&metadata_dir) {
            dirs.push(metadata_dir.clone());
        }
        // Locking creates files, so all directories are checked first.
        dirs.iter().try_for_each(|dir| format_version::check(fs, dir))?;
        let mut opened = Vec::new();
        let mut failed = Vec::new();
        for dir in dirs {
            match open_dir(fs, &dir) {
                Ok(entry) => opened.push(entry),
                // The node cannot run without its metadata directory.
                Err(error) if error.is_local() && dir != metadata_dir => failed.push((dir, error)),
                Err(error) => return Err(error),
            }
        }
        let mut locked = Self { config: config.clone(), metadata_dir, metadata, opened, failed };
        check::check_identities(&locked)?;
        check::check_contents(&locked)?;
        if locked.opened.iter().all(|entry| entry.meta.is_none()) && !locked.failed.is_empty() {
            // The unreadable directory may hold an existing cluster, so do not create a new one.
            return Err(locked.failed.swap_remove(0).1);
        }
        Ok(locked)
    }

    /// Returns the stored cluster ID, or else the configured one.
    pub fn cluster_id(&self) -> Option<&str> {
        let stored = self.opened.iter().find_map(|entry| entry.meta.as_ref());
        stored.map(|meta| &meta.cluster_id).or(self.config.cluster_id.as_ref()).map(String::as_str)
    }

    /// Returns whether no node has run on these directories yet.
    fn is_new(&self) -> bool {
        match self.metadata {
            MetadataLocation::Local => !self.has_metadata(),
            MetadataLocation::Remote => !self.is_metadata_dir_formatted(),
        }
    }

    /// Returns whether the metadata directory has a `meta.properties`.
    pub fn is_metadata_dir_formatted(&self) -> bool {
        self.opened.iter().any(|entry| entry.dir == self.metadata_dir && entry.meta.is_some())
    }

    /// Returns whether this startup repairs a `meta.properties` or its copy.
    pub fn is_repaired(&self) -> bool {
        self.opened.iter().any(|entry| entry.is_repaired)
    }

    /// Returns whether any directory holds a partition.
    pub fn has_logs(&self) -> bool {
        self.opened.iter().any(|entry| entry.contents.sample_partition.is_some())
    }

    /// Returns whether the metadata directory contains cluster metadata.
    pub fn has_metadata(&self) -> bool {
        self.opened
            .iter()
            .any(|entry| entry.dir == self.metadata_dir && entry.contents.has_metadata)
    }

    /// Returns the ID of the metadata directory. For an unformatted directory, durably reserves one, because it may be
    /// sent to peers before formatting.
    ///
    /// # Errors
    /// `Unusable` if the reserved ID cannot be read or written.
    pub fn metadata_directory_id(&self, fs: &dyn Fs) -> Result<Uuid, DataDirsError> {
        let dir = &self.metadata_dir;
        let formatted = self.opened.iter().find(|entry| entry.dir == *dir);
        match formatted.and_then(|entry| entry.meta.as_ref()?.directory_id) {
            Some(id) => Ok(id),
            None => reserved_id::get_or_reserve(fs, dir).map_err(|e| unusable(dir, e)),
        }
    }

    /// Formats new directories with `cluster_id`, or else the stored or configured ID, or else a random one.
    ///
    /// # Errors
    /// Fails if the cluster ID conflicts, or if the metadata directory or every log directory is unusable.
    pub fn format(
        mut self,
        cluster_id: Option<String>,
        fs: &dyn Fs,
    ) -> Result<DataDirs, DataDirsError> {
        let cluster_id = match cluster_id.or_else(|| self.cluster_id().map(str::to_owned)) {
            Some(id) => id,
            None => random_uuid().map_err(|error| unusable(&self.metadata_dir, error))?.to_string(),
        };
        self.config.cluster_id = Some(cluster_id.clone());
        check::check_identities(&self)?;
        let is_new = self.is_new();
        let mut dirs = Vec::new();
        let mut locks = Vec::new();
        let mut metadata_directory_id = Uuid::ZERO;
        for entry in self.opened {
            match entry.format(fs, &cluster_id, self.config.node_id) {
                Ok(directory_id) => {
                    if entry.dir == self.metadata_dir {
                        metadata_directory_id = directory_id;
                    }
                    locks.push(entry.lock);
                    dirs.push(DataDir {
                        log_dir: Arc::new(LogDir::new(entry.dir)),
                        directory_id: Some(directory_id),
                        clean_shutdown: entry.clean_shutdown,
                        is_new: entry.meta.is_none(),
                    });
                }
                Err(error) if entry.dir == self.metadata_dir => {
                    return Err(unusable(&entry.dir, error));
                }
                Err(error) => dirs.push(offline(&entry.dir, &unusable(&entry.dir, error))),
            }
        }
        dirs.extend(self.failed.iter().map(|(dir, error)| offline(dir, error)));
        Ok(DataDirs {
            cluster_id,
            node_id: self.config.node_id,
            log_dirs: select_log_dirs(dirs, &self.config.log_dirs)?,
            metadata_dir: self.metadata_dir,
            metadata_directory_id,
            is_new,
            locks,
        })
    }
}

impl DataDirs {
    /// Locks, validates and formats the directories, creating a new cluster if none exists.
    ///
    /// # Errors
    /// The errors of [`LockedDirs::lock`] and [`LockedDirs::format`].
    pub fn open(config: &DataDirsConfig, fs: &dyn Fs) -> Result<Self, DataDirsError> {
        LockedDirs::lock(config, MetadataLocation::Local, fs)?.format(None, fs)
    }

    /// Drops the log directories but keeps them locked. Used by controller-only nodes.
    #[must_use]
    pub fn without_logs(mut self) -> Self {
        self.log_dirs.clear();
        self
    }

    /// Returns the broker epoch of the last clean shutdown, if all log directories agree on it.
    ///
    /// A directory restored from an earlier shutdown lacks later records, and an offline or new one may mean that
    /// replicas were lost. In these cases the controller must treat the shutdown as unclean.
    pub fn clean_shutdown_broker_epoch(&self) -> Option<i64> {
        let stops = self.log_dirs.iter().map(|dir| dir.clean_shutdown);
        let mut epochs = stops.map(|stop| stop.and_then(|stop| stop.broker_epoch));
        let first = epochs.next()??;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }
}

/// Removes a dedicated metadata directory from `dirs`, and sorts the rest like `paths`.
fn select_log_dirs(
    mut dirs: Vec<DataDir>,
    paths: &[PathBuf],
) -> Result<Vec<DataDir>, DataDirsError> {
    let position = |dir: &DataDir| paths.iter().position(|path| path == dir.log_dir.path());
    dirs.retain(|dir| position(dir).is_some());
    dirs.sort_by_key(position);
    match dirs.iter().map(|dir| dir.log_dir.offline_reason()).collect::<Option<Vec<_>>>() {
        Some(reasons) => Err(DataDirsError::AllOffline { reasons: reasons.join("; ") }),
        None => Ok(dirs),
    }
}

fn offline(dir: &Path, error: &DataDirsError) -> DataDir {
    let log_dir = Arc::new(LogDir::new(dir));
    log_dir.take_offline(&error.to_string());
    DataDir { log_dir, directory_id: None, clean_shutdown: None, is_new: false }
}
