//! The error of a read from the bucket.

use broker_bucket::{BucketError, ErrorKind};

/// The reason that remote data could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteReadError {
    /// The store did not serve the request. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error(
        "object {object} is missing. If barnabas.tier.url has changed, copy it from the previous bucket. Otherwise \
         restore it from a backup of the bucket"
    )]
    Missing { object: String },
    #[error(
        "object {object} is corrupt: {cause}. Restore it from a backup of the bucket, or delete its records with \
         DeleteRecords"
    )]
    Corrupt { object: String, cause: String },
}

impl RemoteReadError {
    /// Returns whether the store has failed, and not the object.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }

    /// Classifies a failed request for `object`.
    pub(super) fn from_bucket(object: String, error: &BucketError) -> Self {
        match error.kind() {
            ErrorKind::NotFound => Self::Missing { object },
            ErrorKind::TooShort => Self::Corrupt { object, cause: "it is truncated".to_owned() },
            _ => Self::Unavailable(error.to_string()),
        }
    }
}
