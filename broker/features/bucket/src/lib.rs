//! Access to the object store of tiered storage: S3, GCS, Azure Blob Storage or a directory.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod backend;
mod bucket;
mod cloud;
mod credentials;
mod diagnosis;
mod directory;
mod error;
mod http;
mod open;
mod probe;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tls;

// The dependency only selects a version; see Cargo.toml.
use idna_adapter as _;

pub use backend::{Backend, ObjectInfo, Progress, Response};
pub use bucket::{Bucket, BucketStats, RequestStats};
pub use error::{BucketError, ErrorKind};

#[cfg(test)]
mod tests;
