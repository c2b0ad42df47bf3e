//! Changes the remote data of a partition: stores segments and a new manifest, and commits its pointer.
//!
//! Safety comes from the controller, which accepts a commit only for the next version and in the current leader epoch.
//! The writer lock only keeps the tasks of one broker from wasting uploads on the same version.
//!
//! Every attempt uses new object IDs. A request is repeated only with the same key and the same bytes.

mod parts;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use controller::command::PointerCommit;
use controller::features::tier::image::ManifestPointer;
use parking_lot::Mutex;
use protocol_codec::Offset;
use storage::Violation;
use storage::remote::{Manifest, ObjectId};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::sleep;

use crate::error::TierError;
use crate::invariants::{check_manifest, check_retained};
use crate::leadership::LedPartition;
use crate::{PartitionKey, Tier};

pub(crate) use parts::PartMemory;

/// How often a PUT is tried before the whole upload starts again.
const PUT_ATTEMPTS_MAX: u32 = 3;

/// The writer locks that are held or awaited.
#[derive(Debug, Default)]
pub(crate) struct WriterLocks {
    locks: Mutex<BTreeMap<PartitionKey, Weak<AsyncMutex<()>>>>,
    /// The partitions that get no writer until a restart. Each retry would leave more objects in the bucket.
    stopped: Mutex<BTreeMap<PartitionKey, Violation>>,
}

impl WriterLocks {
    fn get(&self, key: PartitionKey) -> Arc<AsyncMutex<()>> {
        let mut locks = self.locks.lock();
        let lock: Arc<AsyncMutex<()>> = locks.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(key, Arc::downgrade(&lock));
        lock
    }

    /// Removes the entries of unused locks.
    pub(crate) fn prune(&self) {
        self.locks.lock().retain(|_, lock| lock.strong_count() > 0);
    }
}

/// The exclusive right, on this broker, to prepare the next manifest of a partition.
#[derive(Debug)]
pub struct ManifestWriter {
    tier: Arc<Tier>,
    partition: LedPartition,
    pointer: ManifestPointer,
    _lock: OwnedMutexGuard<()>,
}

/// A pointer whose objects are all in the bucket.
#[derive(Debug)]
pub(crate) struct PreparedCommit {
    writer: ManifestWriter,
    pointer: ManifestPointer,
    manifest: Arc<Manifest>,
}

impl Tier {
    /// Waits for the writer lock of a partition. Callers get it in the order of their calls.
    ///
    /// # Errors
    /// This broker does not lead the partition or has stopped it, or this cluster does not own the bucket.
    pub async fn writer(self: &Arc<Self>, key: PartitionKey) -> Result<ManifestWriter, TierError> {
        let lock = self.writer_locks.get(key).lock_owned().await;
        self.check_owner()?;
        let image = self.image();
        let partition = self.led_partition(&image, key).filter(LedPartition::is_active);
        let partition = partition.ok_or(TierError::NotLeader)?;
        if let Some(reason) = self.missing_upload(Some(key)) {
            // Another upload would hide the loss from the next check, and let the replicas delete their copies.
            return Err(TierError::MissingUpload(reason));
        }
        if let Some(violation) = self.writer_locks.stopped.lock().get(&key) {
            return Err(violation.clone().into());
        }
        Ok(ManifestWriter {
            tier: self.clone(),
            partition,
            pointer: image.tier.pointer(key),
            _lock: lock,
        })
    }

    /// Checks that a commit for `partition` could still succeed, so that no request is wasted.
    fn check_writable(&self, partition: &LedPartition) -> Result<(), TierError> {
        let image = self.image();
        let (topic_id, index) = partition.key;
        let topic = image.topics.by_id(&topic_id).filter(|topic| image.is_tiered(&topic.name));
        let epoch = topic.and_then(|topic| topic.partition(index)).map(|state| state.leader_epoch);
        if epoch != Some(partition.leader_epoch) {
            return Err(TierError::NotLeader);
        }
        self.check_owner().map(|_| ())
    }

    /// Stores an object of `partition`, and retries a few times.
    async fn put_object(
        &self,
        partition: &LedPartition,
        key: &str,
        bytes: Bytes,
    ) -> Result<(), TierError> {
        let mut failures = 0;
        loop {
            self.check_writable(partition)?;
            let Err(error) = self.bucket().put(key, bytes.clone()).await else { return Ok(()) };
            failures += 1;
            if failures == PUT_ATTEMPTS_MAX {
                return Err(error.into());
            }
            self.record_error(Some(partition.key), &error);
            sleep(self.backoff(failures)).await;
        }
    }
}

impl ManifestWriter {
    /// Returns the partition.
    pub fn partition(&self) -> &LedPartition {
        &self.partition
    }

    /// Returns the pointer at the time at which the lock was acquired.
    pub fn pointer(&self) -> &ManifestPointer {
        &self.pointer
    }

    /// Returns a copy of the committed manifest, or an empty one if the bucket holds no offset of the log.
    ///
    /// # Errors
    /// The manifest cannot be downloaded.
    pub async fn manifest(&self) -> Result<Manifest, TierError> {
        let key = self.partition.key;
        let end_offset = self.pointer.end_offset;
        match self.pointer.manifest.filter(|_| self.pointer.has_records()) {
            Some(id) => Ok(Manifest::clone(&*self.tier.manifest(key, id, end_offset).await?)),
            None => Ok(Manifest::default()),
        }
    }

    /// Returns an unused ID for an object of the next version.
    pub fn new_object_id(&self) -> ObjectId {
        ObjectId {
            version: self.pointer.version + 1,
            leader_epoch: self.partition.leader_epoch,
            random: self.tier.random(),
        }
    }

    /// Commits a manifest that covers the same offsets as the current one. Segments below the start offset are dropped.
    /// On success, the local image contains the new pointer.
    ///
    /// # Errors
    /// The manifest cannot be stored, or the controller rejected it. A new attempt needs new objects.
    pub async fn commit(
        self,
        manifest: Manifest,
        first_dirty_offset: Offset,
    ) -> Result<(), TierError> {
        let min_local_offset = self.pointer.min_local_offset.max(first_dirty_offset);
        let pointer = ManifestPointer { first_dirty_offset, min_local_offset, ..self.pointer };
        self.prepare(manifest, pointer).await?.commit().await
    }

    /// Stores `manifest`. `pointer` has its offsets and last epoch, and the other fields are derived here.
    pub(crate) async fn prepare(
        self,
        mut manifest: Manifest,
        pointer: ManifestPointer,
    ) -> Result<PreparedCommit, TierError> {
        let key = self.partition.key;
        // Retention and DeleteRecords advance the start offset without the lock.
        let committed = self.pointer.starting_at(self.tier.image().tier.pointer(key).start_offset);
        let pointer = pointer.starting_at(committed.start_offset);
        manifest.remove_before(pointer.start_offset);
        let name = self.partition.log.topic_partition();
        let mut checked = check_manifest(name, &manifest, &pointer);
        if checked.is_ok() && committed.has_records() {
            let old = self.manifest().await?;
            checked = check_retained(name, (&old, committed.start_offset), (&manifest, &pointer));
        }
        if let Err(violation) = checked {
            self.tier.writer_locks.stopped.lock().insert(key, violation.clone());
            return Err(violation.into());
        }
        let pointer = ManifestPointer {
            version: self.pointer.version + 1,
            manifest: pointer.has_records().then(|| self.new_object_id()),
            size_bytes: manifest.size(),
            max_timestamp_ms: manifest.max_timestamp_ms(),
            ..pointer
        };
        if let Some(id) = pointer.manifest {
            let object = id.manifest_key(key.0, key.1);
            self.tier.put_object(&self.partition, &object, manifest.encode()).await?;
        }
        manifest.segments.shrink_to_fit();
        Ok(PreparedCommit { writer: self, pointer, manifest: Arc::new(manifest) })
    }
}

impl PreparedCommit {
    /// Sends the commit until it has a result. The controller accepts the repetition of a commit that it has applied,
    /// so a lost response does not waste the upload.
    pub(crate) async fn commit(self) -> Result<(), TierError> {
        let tier = &self.writer.tier;
        let partition = &self.writer.partition;
        let key = partition.key;
        let leader_epoch = partition.leader_epoch;
        let pointer = self.pointer;
        let mut failures = 0_u32;
        loop {
            tier.check_writable(partition)?;
            match tier.submit_commit(PointerCommit { partition: key, leader_epoch, pointer }).await
            {
                Ok(()) => break,
                Err(error @ TierError::Controller(_)) => tier.record_error(Some(key), &error),
                Err(error) => {
                    // A leader change or a topic deletion is not a failure that an operator has to see.
                    tier.check_writable(partition)?;
                    return Err(error);
                }
            }
            failures = failures.saturating_add(1);
            sleep(tier.backoff(failures)).await;
        }
        if let Some(id) = pointer.manifest {
            tier.manifests().insert(key, id, self.manifest.clone());
        }
        tier.activity.lock().clear_error(key);
        Ok(())
    }
}
