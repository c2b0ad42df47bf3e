//! The cache of manifests.
//!
//! A manifest is immutable, so an entry is never stale. The cache keeps the newest manifest of each partition, and
//! evicts the least recently used ones. Concurrent callers share one download, which continues if they are cancelled.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::{Bucket, BucketError};
use bytes::Bytes;
use node_common::memory::defaults;
use parking_lot::Mutex;
use protocol_codec::Offset;
use storage::leader_epoch_cache::EpochEntry;
use storage::remote::{Manifest, ObjectId, ObjectKey, ObjectKind, RemoteSegment, partition_prefix};
use tokio::sync::{Semaphore, oneshot};

use crate::PartitionKey;
use crate::error::TierError;

/// The estimated memory of an entry without its segments and epochs.
const ENTRY_BYTES: usize = 256;

/// The maximum number of concurrent downloads.
const DOWNLOADS_MAX: usize = 64;

type Waiter = oneshot::Sender<Result<Arc<Manifest>, TierError>>;

/// Downloads and caches manifests. Clones share their state.
#[derive(Clone, Debug)]
pub struct ManifestCache {
    bucket: Bucket,
    state: Arc<Mutex<State>>,
    downloads: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<PartitionKey, Entry>,
    /// The partitions by [`Entry::used`].
    by_use: BTreeMap<u64, PartitionKey>,
    uses: u64,
    bytes: usize,
    waiters: BTreeMap<(PartitionKey, ObjectId), Vec<Waiter>>,
}

#[derive(Debug)]
struct Entry {
    id: ObjectId,
    manifest: Arc<Manifest>,
    /// The value of [`State::uses`] at the last use.
    used: u64,
}

/// Returns the estimated memory of a cached manifest.
pub(crate) fn memory_bytes(manifest: &Manifest) -> usize {
    ENTRY_BYTES
        + manifest.segments.capacity() * size_of::<RemoteSegment>()
        + manifest.epochs.capacity() * size_of::<EpochEntry>()
}

impl State {
    fn get(&mut self, key: PartitionKey, id: ObjectId) -> Option<Arc<Manifest>> {
        let entry = self.entries.get_mut(&key).filter(|entry| entry.id == id)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(&mut entry.used, self.uses));
        self.by_use.insert(self.uses, key);
        Some(entry.manifest.clone())
    }

    fn insert(&mut self, key: PartitionKey, id: ObjectId, manifest: Arc<Manifest>) {
        if self.entries.get(&key).is_some_and(|entry| entry.id.version > id.version) {
            return;
        }
        self.remove(key);
        self.bytes += memory_bytes(&manifest);
        // A single larger manifest is still cached.
        while self.bytes > defaults::TIER_MANIFESTS.bytes()
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(oldest);
        }
        self.uses += 1;
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, Entry { id, manifest, used: self.uses });
    }

    fn remove(&mut self, key: PartitionKey) {
        if let Some(entry) = self.entries.remove(&key) {
            self.by_use.remove(&entry.used);
            self.bytes -= memory_bytes(&entry.manifest);
        }
    }
}

/// Removes the waiters of a download when its task ends, so that a panic does not block later callers.
struct Download {
    cache: ManifestCache,
    key: PartitionKey,
    id: ObjectId,
    result: Result<Arc<Manifest>, TierError>,
}

impl Download {
    async fn run(mut self, end_offset: Offset) {
        // The semaphore is never closed.
        let _permit = self.cache.downloads.clone().acquire_owned().await;
        let key = self.id.manifest_key(self.key.0, self.key.1);
        self.result = match download(&self.cache.bucket, self.key, &key).await {
            Ok(bytes) => Manifest::decode(&bytes)
                .map(|mut manifest| {
                    manifest.truncate(end_offset);
                    Arc::new(manifest)
                })
                .map_err(|error| TierError::Corrupt { key, reason: error.to_string() }),
            Err(error) => Err(error.into()),
        };
    }
}

/// The owner of the bucket deletes the manifests that a read-only cluster has restored, once it has replaced them. Such
/// a cluster then uses the newest one, which lists the same records unless they were deleted.
async fn download(
    bucket: &Bucket,
    partition: PartitionKey,
    key: &str,
) -> Result<Bytes, BucketError> {
    let error = match bucket.get(key).await {
        Err(error) if error.is_not_found() && bucket.is_read_only() => error,
        result => return result,
    };
    let objects = bucket.list(&partition_prefix(partition.0, partition.1)).await?;
    let newest = objects
        .iter()
        .filter(|object| *object.key > *key)
        .filter_map(|object| ObjectKey::parse(&object.key))
        .filter(|key| key.kind == ObjectKind::Manifest)
        .max_by_key(|key| (key.id.leader_epoch, key.id.version));
    bucket.get(&newest.ok_or(error)?.to_string()).await
}

impl Drop for Download {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        if let Ok(manifest) = &self.result {
            state.insert(self.key, self.id, manifest.clone());
        }
        for waiter in state.waiters.remove(&(self.key, self.id)).into_iter().flatten() {
            let _cancelled = waiter.send(self.result.clone());
        }
    }
}

impl ManifestCache {
    /// Creates an empty cache for the manifests in `bucket`.
    pub fn new(bucket: Bucket) -> Self {
        Self { bucket, state: Arc::default(), downloads: Arc::new(Semaphore::new(DOWNLOADS_MAX)) }
    }

    /// Returns a manifest, and downloads it if necessary. It omits the segments from `end_offset` on, which must be the
    /// end offset of the pointer to `id`.
    ///
    /// # Errors
    /// The request failed, or the object is missing or corrupt. Errors are not cached.
    pub async fn get(
        &self,
        key: PartitionKey,
        id: ObjectId,
        end_offset: Offset,
    ) -> Result<Arc<Manifest>, TierError> {
        let interrupted = || Err(TierError::Internal("a manifest download was interrupted"));
        let (sender, receiver) = oneshot::channel();
        let is_first = {
            let mut state = self.state.lock();
            if let Some(manifest) = state.get(key, id) {
                return Ok(manifest);
            }
            let waiters = state.waiters.entry((key, id)).or_default();
            let is_first = waiters.is_empty();
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(sender);
            is_first
        };
        if is_first {
            tokio::spawn(
                Download { cache: self.clone(), key, id, result: interrupted() }.run(end_offset),
            );
        }
        receiver.await.unwrap_or_else(|_| interrupted())
    }

    /// Adds a manifest that this broker has committed.
    pub(crate) fn insert(&self, key: PartitionKey, id: ObjectId, manifest: Arc<Manifest>) {
        self.state.lock().insert(key, id, manifest);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use broker_bucket::testing::{Fault, FaultyBackend};
    use protocol_codec::{LeaderEpoch, Uuid};
    use tokio::time::timeout;

    use super::*;

    const KEY: PartitionKey = (Uuid::ONE, 0);
    const ID: ObjectId = ObjectId { version: 1, leader_epoch: LeaderEpoch(0), random: 7 };

    #[tokio::test(start_paused = true)]
    async fn callers_share_a_download_that_outlives_them() {
        let store = FaultyBackend::new();
        let bucket = store.bucket();
        let object = ID.manifest_key(KEY.0, KEY.1);
        let cache = ManifestCache::new(bucket.clone());
        assert!(cache.get(KEY, ID, Offset::ZERO).await.unwrap_err().is_not_found());
        store.insert(&object, Bytes::from_static(b"not a manifest"));
        assert!(cache.get(KEY, ID, Offset::ZERO).await.unwrap_err().to_string().contains(&object));

        store.remove(&object);
        store.insert(&object, Manifest::default().encode());
        store.set_hook(|_| Fault::Slow(Duration::from_secs(2)));
        for _ in 0..3 {
            assert!(
                timeout(Duration::from_millis(500), cache.get(KEY, ID, Offset::ZERO))
                    .await
                    .is_err()
            );
        }
        cache.get(KEY, ID, Offset::ZERO).await.unwrap();
        cache.get(KEY, ID, Offset::ZERO).await.unwrap();
        assert_eq!(bucket.stats().get.requests, 3);
    }

    #[test]
    fn the_least_recently_used_manifests_are_evicted() {
        let segments =
            Vec::with_capacity(defaults::TIER_MANIFESTS.bytes() / 3 / size_of::<RemoteSegment>());
        let large = Arc::new(Manifest { segments, epochs: Vec::new() });
        let mut state = State::default();
        for partition in 0..3 {
            state.get(KEY, ID);
            state.insert((Uuid::ONE, partition), ID, large.clone());
        }
        let cached: Vec<i32> = state.entries.keys().map(|key| key.1).collect();
        assert_eq!((cached, state.bytes), (vec![0, 2], 2 * memory_bytes(&large)));
    }
}
