//! Looks up manifests, footers and blocks, and downloads them on tasks that outlive the request.
//!
//! Each kind has its own pool. A reader needs them in this order, and an unread entry holds the earlier ones. No
//! download therefore waits for memory that only a later step of its own reader would release.

use std::fmt;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use broker_bucket::Bucket;
use futures_util::FutureExt as _;
use node_common::blocking;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::Offset;
use storage::remote::{BLOCK_BYTES, Block, Footer, Manifest, ObjectId};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::activity::Activity;
use super::block::BlockData;
use super::entries::{CacheOwner, Cached, Key, Parents};
use super::error::RemoteReadError;
use super::pool::{Found, Held, Pool, Ticket};
use super::segment::{SegmentLocation, range_of, read_footer, read_range};
use crate::error::TierError;
use crate::manifests::{ManifestCache, memory_bytes};
use crate::quota::Quota;
use crate::{PartitionKey, WallClock};

/// The maximum number of concurrent downloads.
pub(super) const DOWNLOADS_MAX: usize = 128;

/// Manifests and footers each get this fraction of the budget.
const METADATA_DIVISOR: u64 = 16;

/// The memory that is reserved for a manifest, whose size is unknown until it is downloaded.
const MANIFEST_BYTES_ESTIMATE: u64 = 4 << 10;

/// The backoff after a failure of the store. It doubles with each consecutive failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The dependencies of a [`RemoteReader`](super::RemoteReader).
pub(crate) struct ReaderParts {
    pub(crate) bucket: Bucket,
    pub(crate) manifests: ManifestCache,
    /// `barnabas.tier.cache.bytes`.
    pub(crate) cache_bytes: u64,
    /// Returns the current `remote.log.manager.fetch.max.bytes.per.second`.
    pub(crate) bytes_per_second: Box<dyn Fn() -> u64 + Send + Sync>,
    pub(crate) wall_clock: WallClock,
}

impl fmt::Debug for ReaderParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReaderParts").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}

/// A segment with the cached values that lead to its blocks.
#[derive(Clone, Debug)]
pub(super) struct OpenSegment {
    pub(super) owner: CacheOwner,
    pub(super) location: SegmentLocation,
    pub(super) manifest: Held<Arc<Manifest>>,
    pub(super) footer: Held<Footer>,
}

/// The reason for reading a block. As in Kafka, the quota does not delay offset lookups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Fetch,
    Lookup,
}

#[derive(Debug)]
pub(super) struct Cache {
    pub(super) parts: ReaderParts,
    pub(super) manifests: Arc<Pool<Arc<Manifest>>>,
    pub(super) footers: Arc<Pool<Footer>>,
    pub(super) blocks: Arc<Pool<BlockData>>,
    pub(super) downloads: Semaphore,
    pub(super) activity: Mutex<Activity>,
    quota: Quota,
}

impl Cached for Arc<Manifest> {
    fn bytes(&self) -> u64 {
        memory_bytes(self) as u64
    }
}

impl Cached for Footer {
    fn bytes(&self) -> u64 {
        self.memory_bytes() as u64
    }
}

/// Returns the key of a block of a segment, or with index 0 that of its footer.
pub(super) fn key_of(location: &SegmentLocation, index: usize) -> Key {
    Key { partition: (location.topic_id, location.partition), object: location.segment.id, index }
}

impl Cache {
    pub(super) fn new(parts: ReaderParts) -> Arc<Self> {
        let metadata_bytes = parts.cache_bytes / METADATA_DIVISOR;
        Arc::new(Self {
            manifests: Pool::new(metadata_bytes),
            footers: Pool::new(metadata_bytes),
            blocks: Pool::new(parts.cache_bytes - 2 * metadata_bytes),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            activity: Mutex::default(),
            quota: Quota::default(),
            parts,
        })
    }

    pub(super) fn manifest(
        self: &Arc<Self>,
        partition: PartitionKey,
        object: ObjectId,
        end_offset: Offset,
        owner: CacheOwner,
        waker: &Waker,
    ) -> Found<Arc<Manifest>> {
        let key = Key { partition, object, index: 0 };
        let download = |ticket: Ticket<Arc<Manifest>>| {
            let cache = self.clone();
            spawn(async move {
                if cache.admit(&ticket, MANIFEST_BYTES_ESTIMATE, false).await {
                    let outcome = cache
                        .limited(cache.parts.manifests.get(partition, object, end_offset))
                        .await;
                    let name = || object.manifest_key(partition.0, partition.1);
                    let outcome = outcome.map_err(|error| manifest_error(name(), error));
                    cache.finish(partition, ticket, outcome).await;
                }
            });
        };
        let found = self.manifests.get(key, owner, waker, || Arc::new(()), download);
        self.manifests.mark_read(&key);
        found
    }

    pub(super) fn footer(
        self: &Arc<Self>,
        manifest: &Held<Arc<Manifest>>,
        location: SegmentLocation,
        owner: CacheOwner,
        waker: &Waker,
    ) -> Found<Footer> {
        let key = key_of(&location, 0);
        let download = |ticket: Ticket<Footer>| {
            let cache = self.clone();
            spawn(async move {
                if cache.admit(&ticket, location.segment.index_size.into(), false).await {
                    cache.download_footer(location, ticket).await;
                }
            });
        };
        let found = self.footers.get(key, owner, waker, || Arc::new(manifest.clone()), download);
        self.footers.mark_read(&key);
        found
    }

    /// Looks up `block`, which has this `index` in the footer. The caller marks it as read.
    pub(super) fn block(
        self: &Arc<Self>,
        segment: &OpenSegment,
        (index, block): (usize, Block),
        purpose: Purpose,
        waker: &Waker,
    ) -> Found<BlockData> {
        let location = segment.location;
        let download = |ticket: Ticket<BlockData>| {
            let cache = self.clone();
            spawn(async move {
                if cache.admit(&ticket, block.size.into(), purpose == Purpose::Fetch).await {
                    cache.download_blocks(location, vec![block], vec![ticket]).await;
                }
            });
        };
        self.blocks.get(
            key_of(&location, index),
            segment.owner,
            waker,
            || Arc::new(segment.clone()),
            download,
        )
    }

    /// Starts to download a footer, unless that would have to wait.
    pub(super) fn prefetch_footer(
        self: &Arc<Self>,
        manifest: &Held<Arc<Manifest>>,
        location: SegmentLocation,
        owner: CacheOwner,
    ) {
        let item = (key_of(&location, 0), u64::from(location.segment.index_size));
        let parents: Parents = Arc::new(manifest.clone());
        for ticket in
            self.footers.reserve_ahead(owner, &[item], &parents, |_| true).unwrap_or_default()
        {
            let cache = self.clone();
            spawn(async move { cache.download_footer(location, ticket).await });
        }
    }

    /// Starts to download consecutive blocks with one request. Returns `false` if that would have to wait.
    pub(super) fn prefetch_blocks(
        self: &Arc<Self>,
        segment: &OpenSegment,
        run: &[(usize, Block)],
    ) -> bool {
        let location = segment.location;
        let item = |(index, block): &(usize, Block)| (key_of(&location, *index), block.size.into());
        let items: Vec<(Key, u64)> = run.iter().map(item).collect();
        let parents: Parents = Arc::new(segment.clone());
        let admit = |bytes| {
            self.downloads.available_permits() > 0 && self.throttle(bytes).now_or_never().is_some()
        };
        let Some(tickets) = self.blocks.reserve_ahead(segment.owner, &items, &parents, admit)
        else {
            return false;
        };
        let cache = self.clone();
        let blocks = run.iter().map(|(_, block)| *block).collect();
        spawn(async move { cache.download_blocks(location, blocks, tickets).await });
        true
    }

    /// Waits for the fetch quota and charges `bytes` to it.
    pub(super) async fn throttle(&self, bytes: u64) {
        let waited = self.quota.acquire(bytes, &self.parts.bytes_per_second).await;
        self.activity.lock().throttled += waited;
    }

    /// Waits for the quota and for memory. Returns `false` if all readers have stopped waiting.
    async fn admit<T: Cached>(&self, ticket: &Ticket<T>, size: u64, is_throttled: bool) -> bool {
        let expire = || {
            self.blocks.expire();
            self.footers.expire();
            self.manifests.expire();
        };
        let admitted = async {
            if is_throttled {
                self.throttle(size).await;
            }
            ticket.reserve(size, expire).await;
        };
        tokio::select! {
            biased;
            () = admitted => true,
            () = ticket.abandoned() => false,
        }
    }

    async fn limited<T>(&self, download: impl Future<Output = T>) -> T {
        // The semaphore is never closed.
        let _permit = self.downloads.acquire().await;
        download.await
    }

    async fn download_footer(&self, location: SegmentLocation, ticket: Ticket<Footer>) {
        let outcome = self.limited(read_footer(&self.parts.bucket, &location)).await;
        self.finish((location.topic_id, location.partition), ticket, outcome).await;
    }

    async fn download_blocks(
        &self,
        location: SegmentLocation,
        mut blocks: Vec<Block>,
        mut tickets: Vec<Ticket<BlockData>>,
    ) {
        let partition = (location.topic_id, location.partition);
        let position = range_of(&blocks).start;
        let bytes = loop {
            let download = read_range(&self.parts.bucket, &location, range_of(&blocks));
            let error = match self.limited(download).await {
                Ok(bytes) => break bytes,
                Err(error) => error,
            };
            if error.is_transient() {
                return self.report_and_wait(partition, &error).await;
            }
            if tickets.len() <= 1 {
                self.report(partition, &error);
                return tickets.into_iter().for_each(|ticket| ticket.finish(Err(error.clone())));
            }
            // The error may concern only the later blocks, which can be in another part.
            blocks.truncate(1);
            tickets.truncate(1);
        };
        {
            let mut activity = self.activity.lock();
            activity.downloaded_bytes += bytes.len() as u64;
            activity.failures = 0;
        }
        blocking::allow_if(bytes.len() as u64 > BLOCK_BYTES, || {
            for (block, ticket) in blocks.iter().zip(tickets) {
                let verified = location.verified(block, position, &bytes);
                let verified = verified.inspect_err(|error| self.report(partition, error));
                ticket.finish(verified.map(BlockData::copy_from));
            }
        });
    }

    /// Completes a download. If the store has failed, the readers retry after a backoff.
    async fn finish<T: Cached>(
        &self,
        partition: PartitionKey,
        ticket: Ticket<T>,
        outcome: Result<T, RemoteReadError>,
    ) {
        if let Err(error) = &outcome {
            self.report_and_wait(partition, error).await;
            if error.is_transient() {
                return;
            }
        }
        ticket.finish(outcome);
    }

    async fn report_and_wait(&self, partition: PartitionKey, error: &RemoteReadError) {
        self.report(partition, error);
        if error.is_transient() {
            let failures = {
                let mut activity = self.activity.lock();
                activity.count(partition.0, |counts| counts.errors += 1);
                activity.failures = activity.failures.saturating_add(1);
                activity.failures
            };
            // The backoff occupies a download slot, which limits the request rate during an outage.
            let backoff = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(failures));
            self.limited(sleep(backoff.min(BACKOFF_MAX))).await;
        }
    }

    /// Keeps `error` for the status, and logs it within a rate limit.
    pub(super) fn report(&self, (topic_id, partition): PartitionKey, error: &RemoteReadError) {
        let mut activity = self.activity.lock();
        activity.last_error = Some(((self.parts.wall_clock)().wall_ms, error.to_string()));
        let may_log = activity.may_log(error, Instant::now());
        drop(activity);
        if may_log && error.is_transient() {
            tracing::warn!(%topic_id, partition, "Reads of remote records wait for the object store: {error}");
        } else if may_log {
            tracing::error!(%topic_id, partition, "Cannot read remote records: {error}");
        }
    }
}

fn manifest_error(object: String, error: TierError) -> RemoteReadError {
    match error {
        TierError::Bucket(error) => RemoteReadError::from_bucket(object, &error),
        TierError::Corrupt { reason, .. } => RemoteReadError::Corrupt { object, cause: reason },
        other => RemoteReadError::Unavailable(other.to_string()),
    }
}
