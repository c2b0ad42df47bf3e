//! Reads remote segments for consumers, share groups and offset lookups.
//!
//! | module | purpose |
//! |---|---|
//! | `segment` | verified reads directly from the bucket |
//! | `entries`, `pool` | the eviction policy, and the queue for memory |
//! | `cache` | the pools of manifests, footers and blocks, and their downloads |
//! | `streams`, `fetch` | fetches and read-ahead |
//! | `lookup`, `both_tiers` | offset lookups by timestamp |
//!
//! Invariants:
//!
//! - A byte is served only after the checksum of its block has been verified.
//! - A fetch never waits here. It gets the records that are in memory, or is woken when a download ends.
//! - A failure of the store is never an error of a fetch, and no failure makes a reader skip records.

mod activity;
mod block;
mod both_tiers;
mod cache;
mod entries;
mod error;
mod fetch;
mod lookup;
mod pool;
mod segment;
mod streams;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use controller::MetadataImage;
use node_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::Uuid;

pub use activity::{FetchCounts, ReadStats};
pub use both_tiers::{LookupError, TimestampQuery};
pub(crate) use cache::ReaderParts;
use cache::{Cache, DOWNLOADS_MAX};
pub use entries::CacheOwner;
pub use error::RemoteReadError;
pub use fetch::{RemoteFetch, RemoteRead, RemoteRecords};
pub(crate) use segment::read_producers;
pub use segment::{
    SegmentLocation, SegmentStream, read_footer, read_open_transactions, read_range,
};
use streams::Streams;

/// Reads remote records through a memory cache of `barnabas.tier.cache.bytes`. It has no task while it is idle.
#[derive(Debug)]
pub struct RemoteReader {
    cache: Arc<Cache>,
    streams: Mutex<Streams>,
    hasher: RandomState,
}

impl RemoteReader {
    pub(crate) fn new(parts: ReaderParts) -> Self {
        Self { cache: Cache::new(parts), streams: Mutex::default(), hasher: RandomState::new() }
    }

    /// Returns the owner of the cache entries that `principal` reads.
    pub fn owner(&self, principal: &Principal) -> CacheOwner {
        CacheOwner(self.hasher.hash_one(principal))
    }

    /// Waits for the fetch quota (KIP-956) and charges `bytes` to it, for a download that bypasses the cache.
    pub async fn throttle(&self, bytes: u64) {
        self.cache.throttle(bytes).await;
    }

    /// Returns the counters of the broker and the state of the cache.
    pub fn stats(&self) -> ReadStats {
        let Cache { parts, manifests, footers, blocks, downloads, activity, .. } = &*self.cache;
        let cache_bytes = manifests.used_bytes() + footers.used_bytes() + blocks.used_bytes();
        let activity = activity.lock();
        ReadStats {
            fetch_requests: activity.total.requests,
            fetch_bytes: activity.total.bytes,
            fetch_errors: activity.total.errors,
            downloaded_bytes: activity.downloaded_bytes,
            cache_bytes,
            cache_capacity_bytes: parts.cache_bytes,
            downloads_in_flight: (DOWNLOADS_MAX - downloads.available_permits()) as u64,
            throttle_time_ms: activity.throttled.as_millis() as u64,
            last_error: activity.last_error.as_ref().map(|(_, message)| message.clone()),
        }
    }

    /// Returns the counters of each topic that has had remote reads, by topic ID.
    pub fn topic_stats(&self) -> Vec<(Uuid, FetchCounts)> {
        self.cache.activity.lock().topics.iter().map(|(id, counts)| (*id, *counts)).collect()
    }

    /// Returns the last failed download: its time in milliseconds since the Unix epoch, and its message.
    pub(crate) fn last_error(&self) -> Option<(i64, String)> {
        self.cache.activity.lock().last_error.clone()
    }

    /// Removes the counters of deleted topics.
    pub(crate) fn prune(&self, image: &MetadataImage) {
        self.cache.activity.lock().topics.retain(|id, _| image.topics.by_id(id).is_some());
    }
}
