//! The reasons why a node cannot use its directories.

use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::BrokerId;
use thiserror::Error;

use super::config::METADATA_FOLDER;
use super::format_version::FormatVersionError;
use crate::files::dir_lock::LockError;
use crate::files::meta_properties::MetaPropertiesError;

/// An error opening a node's directories. Each message is written for the operator.
#[derive(Debug, Error)]
pub enum DataDirsError {
    #[error("No log directory is configured")]
    NoneConfigured,
    #[error("Duplicate log directory found: {}", .0.display())]
    Duplicate(PathBuf),
    #[error(transparent)]
    Locked(LockError),
    #[error(transparent)]
    Format(#[from] FormatVersionError),
    #[error("{} is not a directory", .0.display())]
    NotADirectory(PathBuf),
    #[error("Cannot use the directory {}: {source}", dir.display())]
    Unusable { dir: PathBuf, source: io::Error },
    #[error("Cannot read {}: {source}{}", file.display(), source.remedy())]
    CorruptMetaProperties { file: PathBuf, source: MetaPropertiesError },
    #[error(
        "Invalid cluster.id in: {}. Expected {expected}, but read {found}: the directory belongs to another cluster",
        file.display()
    )]
    ForeignCluster { file: PathBuf, expected: String, found: String },
    #[error(
        "Stored node id {found} doesn't match node.id {expected} in {}: the directory belongs to another node. \
         Set node.id={found}, or use another directory",
        file.display()
    )]
    ForeignNode { file: PathBuf, expected: BrokerId, found: BrokerId },
    #[error("The directories {} and {} have the same directory.id: one is a copy of the other", .0.display(), .1.display())]
    SameDirectoryId(PathBuf, PathBuf),
    #[error(
        "{} is not empty (it holds {found}) and has no meta.properties: it will not be formatted; \
         choose an empty directory",
        dir.display()
    )]
    NotEmpty { dir: PathBuf, found: String },
    #[error(
        "The log directories are empty, but {} holds the metadata of a cluster: a disk is missing, or log.dirs has changed",
        dir.display()
    )]
    MetadataWithoutLogDirs { dir: PathBuf },
    #[error(
        "{} holds topics ({found}) that are not in the metadata in {}: this looks like an Apache \
         Kafka data directory; run `barnabas storage import --dry-run` with the same \
         server.properties to check whether it can be imported",
        dir.display(),
        metadata_dir.display()
    )]
    TopicsWithoutMetadata { dir: PathBuf, found: String, metadata_dir: PathBuf },
    #[error(
        "{} holds topics ({found}), but the cluster metadata is missing from {}. Mount the disk that holds the folder {METADATA_FOLDER}, or restore that folder from a backup. If this node is part of a cluster, list all controllers in controller.quorum.voters",
        dir.display(),
        metadata_dir.display()
    )]
    MetadataMissing { dir: PathBuf, found: String, metadata_dir: PathBuf },
    #[error("All log directories are offline: {reasons}")]
    AllOffline { reasons: String },
}

impl DataDirsError {
    /// Returns whether the error affects only one directory, so that the others remain usable.
    pub(super) fn is_local(&self) -> bool {
        matches!(self, Self::NotADirectory(_) | Self::Unusable { .. })
    }
}

pub(super) fn unusable(dir: &Path, source: io::Error) -> DataDirsError {
    DataDirsError::Unusable { dir: dir.to_owned(), source }
}
