//! The error of an operation on a tiered partition.

use broker_bucket::BucketError;
use controller::{ApiError, ControllerError};
use storage::Violation;

/// The reason that a tiered storage operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TierError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error("object {key} is corrupt: {reason}. Restore it from a backup of the bucket")]
    Corrupt { key: String, reason: String },
    /// The store did not serve a read of the previous remote segment.
    #[error("cannot download the previous producer snapshot: {0}")]
    SnapshotUnavailable(String),
    /// The local log could not be read.
    #[error("cannot read the local log: {0}")]
    Log(String),
    /// The command has no result. It may or may not have been applied.
    #[error("no result from the controller: {0}")]
    Controller(#[from] ControllerError),
    #[error("the controller rejected the change: {0}")]
    Rejected(ApiError),
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// The bucket is not known to belong to this cluster.
    #[error("{0}")]
    NotOwner(String),
    /// The bucket lacks the last upload of the partition.
    #[error("{0}")]
    MissingUpload(String),
    #[error(transparent)]
    Invariant(#[from] Violation),
    #[error("internal error: {0}")]
    Internal(&'static str),
}

impl TierError {
    /// Returns whether an object does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Bucket(error) if error.is_not_found())
    }

    /// Wraps an error of the local log.
    pub(crate) fn log(error: impl std::fmt::Display) -> Self {
        Self::Log(error.to_string())
    }
}
