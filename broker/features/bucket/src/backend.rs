//! The interface that each type of object store implements. [`Bucket`](crate::Bucket) adds timeouts, counters and the
//! object's name in errors.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use crate::error::BucketError;

/// The pending result of a request. Dropping it cancels the request, but a write may still be applied.
pub type Response<'a, T> = Pin<Box<dyn Future<Output = Result<T, BucketError>> + Send + 'a>>;

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectInfo {
    /// The key below the prefix of the bucket's URL.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
}

/// Lets a long request extend its timeout for as long as data arrives.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<AtomicBool>);

impl Progress {
    /// Records that a part of the response has arrived.
    pub fn report(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Returns whether there was progress since the previous call.
    pub(crate) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// An object store. A key consists of non-empty names that are separated by `/`.
pub trait Backend: Debug + Send + Sync {
    /// Stores an object atomically. It is durable when the call succeeds.
    fn put<'a>(&'a self, key: &'a str, data: Bytes) -> Response<'a, ()>;

    /// Returns an object, or a non-empty range of it. The result is shorter than the range if the object ends first.
    fn get<'a>(
        &'a self,
        key: &'a str,
        range: Option<Range<u64>>,
        progress: Progress,
    ) -> Response<'a, Bytes>;

    /// Returns all objects below `directory`, in any order. `directory` is empty or ends with `/`.
    fn list<'a>(&'a self, directory: &'a str, progress: Progress) -> Response<'a, Vec<ObjectInfo>>;

    /// Deletes those of the objects that exist.
    fn delete<'a>(&'a self, keys: &'a [String], progress: Progress) -> Response<'a, ()>;
}
