//! Tiered storage: uploads, remote reads, remote compaction and garbage collection.
//!
//! [`Tier`] is the one handle that the server holds. Each module adds its own methods to it.
//!
//! The unit tests replay seeds on a paused runtime. The crate therefore uses only Tokio's time, the injected wall clock and
//! random numbers, ordered maps and biased selects. Disk work goes through [`Tier::blocking`].
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod backup;
mod bootstrap;
mod commits;
mod compaction;
mod duty;
mod epochs;
mod error;
mod gc;
mod invariants;
mod leadership;
mod manifests;
mod metrics;
pub mod owner;
mod producers;
mod quota;
pub mod read;
mod retention;
pub mod status;
mod tasks;
#[cfg(test)]
mod testing;
mod upload;
pub mod verify;
mod writer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use broker_bucket::Bucket;
use broker_component::Component;
use broker_config::{BrokerConfig, LiveConfig, TierConfig};
use controller::features::tier::image::BucketOwner;
use controller::{BoxFuture, ControllerHandle, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, Offset, Uuid};
use seeded_rng::SeededRng;
use storage::LogManager;
use storage::remote::{Manifest, ObjectId};
use tokio_util::sync::CancellationToken;

pub use compaction::CompactionStats;
pub use duty::{BackupAge, brokers_with_bucket};
pub use error::TierError;
pub use leadership::LedPartition;
pub use manifests::ManifestCache;
pub use status::TierStatus;
pub use writer::ManifestWriter;

/// A topic ID and a partition index.
pub type PartitionKey = (Uuid, i32);

/// Returns the bounds of the current time.
pub type WallClock = Arc<dyn Fn() -> storage::ClockReading + Send + Sync>;

/// The components of a [`Tier`].
pub struct TierParts {
    pub node_id: BrokerId,
    pub bucket: Bucket,
    pub controller: ControllerHandle,
    pub logs: Arc<LogManager>,
    pub config: Arc<LiveConfig>,
    /// The tiered storage section of `config` at startup.
    pub tier_config: TierConfig,
    pub wall_clock: WallClock,
    /// The seed of the random numbers in object keys. It must differ between processes.
    pub seed: u64,
}

/// Tiered storage on one broker.
pub struct Tier {
    node_id: BrokerId,
    bucket: Bucket,
    controller: ControllerHandle,
    logs: Arc<LogManager>,
    config: Arc<LiveConfig>,
    initial_config: TierConfig,
    wall_clock: WallClock,
    random: Mutex<SeededRng>,
    runtime: tokio::runtime::Handle,
    stop: CancellationToken,
    led: Mutex<leadership::LedPartitions>,
    manifests: ManifestCache,
    reader: read::RemoteReader,
    writer_locks: writer::WriterLocks,
    part_memory: writer::PartMemory,
    copy_quota: quota::Quota,
    commits: Mutex<commits::CommitQueue>,
    activity: Mutex<status::Activity>,
    checks: verify::CheckLocks,
    compaction: compaction::CompactionState,
    bootstrap_slots: bootstrap::DownloadSlots,
    owner: tokio::sync::watch::Sender<owner::OwnerState>,
    backups: Mutex<duty::Backups>,
    backup_requests: tokio::sync::watch::Sender<()>,
    /// The owner in the metadata when the tasks were started.
    initial_owner: OnceLock<Option<BucketOwner>>,
    startup_check: tokio::sync::Mutex<owner::StartupCheck>,
    upload_check: tokio::sync::Mutex<owner::UploadCheck>,
    /// The partitions whose last upload is not in the bucket, each with the cause and the fix.
    missing_uploads: Mutex<BTreeMap<PartitionKey, String>>,
}

impl Tier {
    /// Creates the tier. It starts no task and sends no request.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn new(mut parts: TierParts) -> Arc<Self> {
        // All requests of the broker use this handle or its clones.
        let controller = parts.controller.clone();
        parts.bucket = parts.bucket.read_only_while(move || controller.image().tier.is_read_only);
        let manifests = ManifestCache::new(parts.bucket.clone());
        let config = parts.config.clone();
        let reader = read::RemoteReader::new(read::ReaderParts {
            bucket: parts.bucket.clone(),
            manifests: manifests.clone(),
            cache_bytes: parts.tier_config.cache_bytes,
            bytes_per_second: Box::new(move || {
                config.load().tier.as_ref().map_or(u64::MAX, |tier| tier.fetch_bytes_per_second)
            }),
            wall_clock: parts.wall_clock.clone(),
        });
        Arc::new(Self {
            node_id: parts.node_id,
            bucket: parts.bucket,
            controller: parts.controller,
            logs: parts.logs,
            config: parts.config,
            initial_config: parts.tier_config,
            wall_clock: parts.wall_clock,
            random: Mutex::new(SeededRng::new(parts.seed)),
            runtime: tokio::runtime::Handle::current(),
            stop: CancellationToken::new(),
            led: Mutex::default(),
            manifests,
            reader,
            writer_locks: writer::WriterLocks::default(),
            part_memory: writer::PartMemory::default(),
            copy_quota: quota::Quota::default(),
            commits: Mutex::default(),
            activity: Mutex::default(),
            checks: verify::CheckLocks::default(),
            compaction: compaction::CompactionState::default(),
            bootstrap_slots: bootstrap::DownloadSlots::default(),
            owner: tokio::sync::watch::Sender::default(),
            backups: Mutex::default(),
            backup_requests: tokio::sync::watch::Sender::default(),
            initial_owner: OnceLock::new(),
            startup_check: tokio::sync::Mutex::default(),
            upload_check: tokio::sync::Mutex::default(),
            missing_uploads: Mutex::default(),
        })
    }

    /// Starts the background tasks without waiting for the bucket. Call it once the broker is unfenced, because earlier
    /// metadata may show the leaderships of its previous process.
    pub fn start(self: &Arc<Self>) {
        self.initial_owner.get_or_init(|| self.image().tier.writing_owner());
        self.supervise("ownership", owner::run);
        self.supervise("local retention", owner::control_local_retention);
        self.supervise("garbage collection", gc::run);
        self.supervise("upload", upload::run);
        self.supervise("retention", retention::run);
        self.supervise("compaction", compaction::run);
        self.supervise("leader epoch", epochs::run);
        self.supervise("producer state", producers::run);
    }

    /// Returns `node.id`.
    pub fn node_id(&self) -> BrokerId {
        self.node_id
    }

    /// Returns the bucket.
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// Returns the handle of the local controller or metadata observer.
    pub fn controller(&self) -> &ControllerHandle {
        &self.controller
    }

    /// Returns the current metadata image. The local logs may already reflect a newer one.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.controller.image()
    }

    /// Returns the manager of the local logs.
    pub fn logs(&self) -> &Arc<LogManager> {
        &self.logs
    }

    /// Returns the current configuration of the broker.
    pub fn config(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.config.load())
    }

    /// Returns the current configs of tiered storage.
    pub fn tier_config(&self) -> TierConfig {
        self.config.load().tier.as_ref().unwrap_or(&self.initial_config).clone()
    }

    /// Returns the milliseconds since the Unix epoch, for timestamps.
    pub fn wall_ms(&self) -> i64 {
        self.now().wall_ms
    }

    /// Returns the bounds of the current time. Data expires by the lower one.
    pub fn now(&self) -> storage::ClockReading {
        (self.wall_clock)()
    }

    /// Returns the reader of remote records.
    pub fn reader(&self) -> &read::RemoteReader {
        &self.reader
    }

    /// Returns the cache of manifests.
    pub fn manifests(&self) -> &ManifestCache {
        &self.manifests
    }

    /// Returns a manifest from the cache or the bucket. `end_offset` is that of the pointer to `id`.
    ///
    /// # Errors
    /// The request failed, or the object is missing or corrupt.
    pub async fn manifest(
        &self,
        key: PartitionKey,
        id: ObjectId,
        end_offset: Offset,
    ) -> Result<Arc<Manifest>, TierError> {
        self.manifests.get(key, id, end_offset).await
    }
}

impl Component for Tier {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move { self.start() })
    }

    fn collect(&self, out: &mut Exposition) {
        metrics::collect(self, out);
    }

    fn on_stop(&self) {
        self.stop();
    }
}

impl fmt::Debug for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tier").field("url", &self.bucket.url()).finish_non_exhaustive()
    }
}

impl fmt::Debug for TierParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TierParts").field("url", &self.bucket.url()).finish_non_exhaustive()
    }
}
