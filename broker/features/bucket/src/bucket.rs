//! The handle through which all requests to the object store are sent.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::backend::{Backend, ObjectInfo, Progress, Response};
use crate::error::{BucketError, ErrorKind};

/// The default of `barnabas.tier.timeout.ms`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The slowest upload that does not time out. The HTTP client does not report the progress of an upload, so its timeout
/// grows with its size instead.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 256 * 1024;

/// The totals of one type of request. Retries within a backend do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestStats {
    /// The number of started requests.
    pub requests: u64,
    /// The number of failed requests.
    pub errors: u64,
    /// The object bytes that successful requests have transferred.
    pub bytes: u64,
}

/// The totals of a [`Bucket`] and its clones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketStats {
    pub put: RequestStats,
    pub get: RequestStats,
    pub list: RequestStats,
    pub delete: RequestStats,
}

/// The objects below one URL. Every request fails once it makes no progress for the timeout, and callers retry with
/// backoff.
#[derive(Clone)]
pub struct Bucket {
    url: Arc<str>,
    backend: Arc<dyn Backend>,
    timeout: Duration,
    stats: Arc<Mutex<BucketStats>>,
    is_read_only: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket")
            .field("url", &self.url)
            .field("backend", &self.backend)
            .finish_non_exhaustive()
    }
}

impl Bucket {
    /// Wraps a backend. `url` appears in error messages.
    pub fn new(url: &str, backend: Arc<dyn Backend>) -> Self {
        Self {
            url: url.into(),
            backend,
            timeout: DEFAULT_TIMEOUT,
            stats: Arc::default(),
            is_read_only: Arc::new(|| false),
        }
    }

    /// Sets the time after which a request without progress fails.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Makes every upload and deletion fail without a request while `condition` holds. Later clones share it.
    #[must_use]
    pub fn read_only_while(self, condition: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_read_only: Arc::new(condition), ..self }
    }

    /// Returns whether the condition of [`Bucket::read_only_while`] holds.
    pub fn is_read_only(&self) -> bool {
        (self.is_read_only)()
    }

    fn check_writable(&self, key: &str) -> Result<(), BucketError> {
        if !self.is_read_only() {
            return Ok(());
        }
        let error = BucketError::new(ErrorKind::Permission, "this cluster only reads the bucket");
        Err(error.during(format_args!("change {}/{key}", self.url)))
    }

    /// Returns the URL, which contains no credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    #[cfg(test)]
    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// Returns the totals since the bucket was opened.
    pub fn stats(&self) -> BucketStats {
        *self.stats.lock()
    }

    /// Stores an object atomically and durably.
    ///
    /// # Errors
    /// The request failed. The object may still appear, even later.
    pub async fn put(&self, key: &str, data: Bytes) -> Result<(), BucketError> {
        self.check_writable(key)?;
        let size = data.len() as u64;
        let timeout = self.timeout + Duration::from_secs(size / MIN_UPLOAD_BYTES_PER_SECOND);
        let sent = self.send(|stats| &mut stats.put, timeout, |_| self.backend.put(key, data));
        sent.await.map_err(|error| error.during(format_args!("write {}/{key}", self.url)))?;
        self.stats.lock().put.bytes += size;
        Ok(())
    }

    /// Returns a whole object.
    ///
    /// # Errors
    /// The object does not exist, or the request failed.
    pub async fn get(&self, key: &str) -> Result<Bytes, BucketError> {
        self.download(key, None).await
    }

    /// Returns exactly these bytes of an object. An empty range needs no request.
    ///
    /// # Errors
    /// The object does not exist or is too short, or the request failed.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let start = range.start;
        let length = range.end - range.start;
        let data = self.download(key, Some(range)).await?;
        if data.len() as u64 != length {
            let cause = format!(
                "expected {length} bytes at position {start}, but found {}; the object is truncated",
                data.len()
            );
            let error = BucketError::new(ErrorKind::TooShort, cause);
            return Err(error.during(format_args!("read {}/{key}", self.url)));
        }
        Ok(data)
    }

    async fn download(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let request = |progress| self.backend.get(key, range, progress);
        let data = self.send(|stats| &mut stats.get, self.timeout, request).await;
        let data = data.map_err(|error| error.during(format_args!("read {}/{key}", self.url)))?;
        self.stats.lock().get.bytes += data.len() as u64;
        Ok(data)
    }

    /// Returns all objects below the directory `prefix` at any depth, sorted by key. The trailing `/` is optional, and
    /// an empty prefix lists everything.
    ///
    /// # Errors
    /// The request failed.
    pub async fn list(&self, prefix: &str) -> Result<Vec<ObjectInfo>, BucketError> {
        let separator = if prefix.is_empty() || prefix.ends_with('/') { "" } else { "/" };
        let directory = format!("{prefix}{separator}");
        let request = |progress| self.backend.list(&directory, progress);
        let listed = self.send(|stats| &mut stats.list, self.timeout, request).await;
        let mut objects =
            listed.map_err(|error| error.during(format_args!("list {}/{directory}", self.url)))?;
        objects.sort_unstable();
        Ok(objects)
    }

    /// Deletes objects. A key that does not exist is not an error.
    ///
    /// # Errors
    /// A request failed. Any subset of the objects may have been deleted.
    pub async fn delete(&self, keys: &[String]) -> Result<(), BucketError> {
        let Some((first, others)) = keys.split_first() else { return Ok(()) };
        self.check_writable(first)?;
        let request = |progress| self.backend.delete(keys, progress);
        let deleted = self.send(|stats| &mut stats.delete, self.timeout, request).await;
        deleted.map_err(|error| match others.len() {
            0 => error.during(format_args!("delete {}/{first}", self.url)),
            count => error.during(format_args!("delete {}/{first} and {count} more", self.url)),
        })
    }

    /// Counts a request and runs it until it ends or a whole `timeout` passes without progress.
    async fn send<'a, T>(
        &self,
        counters: fn(&mut BucketStats) -> &mut RequestStats,
        timeout: Duration,
        request: impl FnOnce(Progress) -> Response<'a, T>,
    ) -> Result<T, BucketError> {
        counters(&mut self.stats.lock()).requests += 1;
        let progress = Progress::default();
        let mut response = request(progress.clone());
        let result = loop {
            match tokio::time::timeout(timeout, &mut response).await {
                Ok(result) => break result,
                Err(_) if progress.take() => {}
                Err(_) => break Err(timed_out(timeout)),
            }
        };
        counters(&mut self.stats.lock()).errors += u64::from(result.is_err());
        result
    }
}

fn timed_out(timeout: Duration) -> BucketError {
    let message = format!(
        "the store did not respond within {} ms; check that it is running and reachable from this node",
        timeout.as_millis()
    );
    BucketError::new(ErrorKind::Timeout, message)
}
