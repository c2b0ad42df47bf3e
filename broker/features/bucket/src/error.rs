//! The error of a request to the object store. Its message is safe to log: it never contains credentials.

use std::sync::Arc;

/// The cause of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store is available, but the object does not exist.
    NotFound,
    /// The object ends before the requested range does.
    TooShort,
    /// The bucket, the container or the root directory does not exist.
    NoBucket,
    /// The credentials are missing, wrong or expired.
    Credentials,
    /// The credentials lack a permission.
    Permission,
    /// The bucket is in another region.
    Region,
    /// The server's TLS certificate is not trusted.
    Certificate,
    /// A config is invalid, or the endpoint is not an object store of the configured type.
    Config,
    /// The request made no progress within the timeout. A write may still be applied.
    Timeout,
    /// The store is unreachable or has failed. A write may still be applied.
    Unavailable,
}

/// A failed request. The message names the object, the cause and, if it is known, the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BucketError {
    kind: ErrorKind,
    message: Arc<str>,
}

impl BucketError {
    /// Creates an error. `message` must not contain credentials.
    pub fn new(kind: ErrorKind, message: impl Into<Arc<str>>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns whether the object does not exist. A missing bucket or root directory does not count.
    pub fn is_not_found(&self) -> bool {
        self.kind == ErrorKind::NotFound
    }

    pub(crate) fn not_found() -> Self {
        Self::new(ErrorKind::NotFound, "the object does not exist")
    }

    /// Prepends the failed action, such as `read s3://bucket/key`.
    pub(crate) fn during(self, action: std::fmt::Arguments<'_>) -> Self {
        Self::new(self.kind, format!("cannot {action}: {}", self.message))
    }
}
