//! The state of tiered storage: one manifest pointer per partition, the owner of the bucket, and the deleted topics
//! that may still have objects. The list of remote segments is in the bucket, so this state does not grow with retention.

use std::ops::Range;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId, Uuid};
use serde::{Deserialize, Serialize};
use storage_types::AbortedTxn;
use storage_types::object_key::ObjectId;

pub use crate::features::balancer::image::PartitionId;

/// The topic config that enables tiering.
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// The number of leader epochs that a restore skips, because the lost cluster may have used them after its last backup.
pub const LEADER_EPOCH_GAP: i64 = 1_000_000;

/// Returns whether no restore lies between two leader epochs of a partition. Each generation uses few epochs of its gap.
pub fn is_same_generation(a: LeaderEpoch, b: LeaderEpoch) -> bool {
    i64::from(a.0.abs_diff(b.0)) < LEADER_EPOCH_GAP / 2
}

/// The highest value of [`TierImage::first_leader_epoch`]. A mirror adds up to 2^30 to it.
const FIRST_LEADER_EPOCH_MAX: i64 = 1 << 29;

/// The committed state of a partition in the bucket. `start_offset <= end_offset`, and neither ever decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManifestPointer {
    /// Increases by one with each commit, and when tiering is disabled. Advancing the start offset does not change it.
    pub version: u64,
    /// The object that lists the remote segments. They can begin below `start_offset`. After a read-only restore
    /// from an incomplete bucket, it can also list segments from `end_offset` on, which are not part of the log.
    #[serde(with = "optional_object_id")]
    pub manifest: Option<ObjectId>,
    /// The log start offset.
    pub start_offset: Offset,
    /// The offset after the last remote record.
    pub end_offset: Offset,
    /// The leader epoch of the last remote record. `None` if there is no remote record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The size of the remote segments.
    pub size_bytes: u64,
    /// The largest timestamp in the remote segments, or -1. A segment without timestamps counts with its last append.
    pub max_timestamp_ms: i64,
    /// The offset below which the remote segments have been compacted.
    pub first_dirty_offset: Offset,
    /// Replicas serve no local record below this offset, because compaction has changed these records in the bucket or
    /// may have changed them differently on each replica.
    pub min_local_offset: Offset,
    /// If transactions are open at `end_offset`, an offset after their markers in the uploader's log, and the leader
    /// epoch of the record before it. A new leader without that record reads their outcomes from the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub markers_end: Option<(Offset, LeaderEpoch)>,
}

impl Default for ManifestPointer {
    fn default() -> Self {
        Self::empty(0, Offset(0))
    }
}

impl ManifestPointer {
    /// Returns a pointer without a manifest for a log that starts at `start_offset`.
    pub fn empty(version: u64, start_offset: Offset) -> Self {
        Self {
            version,
            manifest: None,
            start_offset,
            end_offset: start_offset,
            last_epoch: None,
            size_bytes: 0,
            max_timestamp_ms: -1,
            first_dirty_offset: start_offset,
            min_local_offset: Offset(0),
            markers_end: None,
        }
    }

    /// Returns whether the bucket holds any offset of the log.
    pub fn has_records(&self) -> bool {
        self.start_offset < self.end_offset
    }

    /// Returns this pointer with a start offset of at least `offset`. The end offset rises with it if necessary.
    #[must_use]
    pub fn starting_at(self, offset: Offset) -> Self {
        let start_offset = self.start_offset.max(offset);
        if start_offset < self.end_offset {
            Self { start_offset, ..self }
        } else {
            // The manifest keeps its objects referenced until the leader commits one without them.
            Self { manifest: self.manifest, ..Self::empty(self.version, start_offset) }
        }
    }
}

/// Identifies the marker with which a cluster owns a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketOwner {
    /// Starts at 1. A restore increments it, which fences the previous cluster.
    pub generation: u64,
    /// A random ID. The cluster ID is not used, because copied configurations often share one.
    pub id: Uuid,
}

/// The last log entry in a metadata backup. The term is compared first, because an unsafe recovery can lower the index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupPosition {
    pub term: u64,
    pub index: u64,
}

/// A transaction whose marker, and possibly some records, were not uploaded before its cluster was lost. It counts as
/// aborted, although no footer lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IncompleteTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The end offset of the partition after the restore.
    pub end_offset: Offset,
}

/// A change to the [`TierImage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum TierRecord {
    /// Creates or replaces the pointer of a partition.
    Pointer { partition: PartitionId, pointer: ManifestPointer },
    /// Sets [`TierImage::owner`] and [`TierImage::claimant`].
    Owner { owner: BucketOwner, claimant: Option<BrokerId> },
    /// Sets [`TierImage::is_read_only`], and ends an unconfirmed claim.
    ReadOnly,
    /// Records whether the prefix of a deleted topic is known to be empty.
    DeletedTopic { topic_id: Uuid, is_empty: bool },
    /// Sets [`TierImage::restoring`].
    Restoring(Option<Arc<str>>),
    /// Adds a topic to [`TierImage::restored_topics`].
    RestoredTopic(Uuid),
    /// Ends an incomplete restore, after which the cluster has no bucket.
    RestoreAborted,
    /// Sets [`TierImage::announced_backup`].
    AnnouncedBackup(BackupPosition),
    /// Adds an entry to [`TierImage::incomplete_transactions`].
    IncompleteTransaction(PartitionId, IncompleteTransaction),
}

/// The metadata of tiered storage. It is empty in a cluster that never had a bucket.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TierImage {
    /// A pointer is removed only with its topic.
    pub pointers: OrdMap<PartitionId, ManifestPointer>,
    pub owner: Option<BucketOwner>,
    /// The one broker that may write the marker of `owner`. `None` once the claim is confirmed.
    pub claimant: Option<BrokerId>,
    /// Whether the cluster was restored read-only. It then stays so, and never has an owner.
    pub is_read_only: bool,
    /// The deleted topics whose prefix may still contain objects.
    pub deleted_topics: OrdSet<Uuid>,
    /// The key of the metadata backup while a restore is incomplete. Until it ends, nothing may change the bucket.
    pub restoring: Option<Arc<str>>,
    /// The topics that the incomplete restore has created.
    pub restored_topics: OrdSet<Uuid>,
    /// The newest metadata backup that may be in the bucket, or zero. It is recorded before the upload, so a newer
    /// backup shows that this metadata has gone back in time.
    pub announced_backup: BackupPosition,
    /// Only a restore adds entries. They are removed with their topic.
    pub incomplete_transactions: OrdMap<PartitionId, OrdSet<IncompleteTransaction>>,
}

impl TierImage {
    /// Returns the pointer of a partition, or an empty pointer with version 0.
    pub fn pointer(&self, partition: PartitionId) -> ManifestPointer {
        self.pointers.get(&partition).copied().unwrap_or_default()
    }

    /// Adds the incomplete transactions that overlap `offsets` to `aborted`, and keeps it sorted by first offset.
    pub fn add_aborted(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        aborted: &mut Vec<AbortedTxn>,
    ) {
        let Some(incomplete) = self.incomplete_transactions.get(&partition) else { return };
        for &IncompleteTransaction { producer_id, first_offset, end_offset } in incomplete {
            if first_offset < offsets.end && offsets.start < end_offset {
                let last_offset = end_offset - 1;
                let last_stable_offset = end_offset;
                aborted.push(AbortedTxn {
                    producer_id,
                    first_offset,
                    last_offset,
                    last_stable_offset,
                });
            }
        }
        aborted.sort_by_key(|txn| txn.first_offset);
    }

    /// Returns the owner if its claim is confirmed.
    pub fn confirmed_owner(&self) -> Option<BucketOwner> {
        self.owner.filter(|_| self.claimant.is_none())
    }

    /// Returns whether the cluster has its bucket for good, because of a confirmed claim or a restore that has begun.
    pub fn is_attached(&self) -> bool {
        self.is_read_only || self.confirmed_owner().is_some()
    }

    /// Returns the owner if the metadata allows uploads, backups and garbage collection.
    pub fn writing_owner(&self) -> Option<BucketOwner> {
        self.confirmed_owner().filter(|_| self.restoring.is_none())
    }

    /// Returns the leader epoch of a new partition whose topic ID an earlier owner of the bucket may have used. That owner
    /// may have created the same partition after its last backup, and its objects must not outrank the new ones.
    pub(crate) fn first_leader_epoch(&self) -> LeaderEpoch {
        let restores = self.owner.map_or(0, |owner| owner.generation.saturating_sub(1));
        let epoch = i64::try_from(restores).unwrap_or(i64::MAX).saturating_mul(LEADER_EPOCH_GAP);
        LeaderEpoch(epoch.min(FIRST_LEADER_EPOCH_MAX) as i32)
    }

    /// Returns whether any pointer references an object. Takes linear time if none does.
    pub fn has_manifests(&self) -> bool {
        self.pointers.values().any(|pointer| pointer.manifest.is_some())
    }

    pub(crate) fn replay(&mut self, record: &TierRecord) {
        match *record {
            TierRecord::Pointer { partition, pointer } => {
                self.pointers.insert(partition, pointer);
            }
            TierRecord::Owner { owner, claimant } => {
                self.owner = Some(owner);
                self.claimant = claimant;
            }
            TierRecord::ReadOnly => {
                self.is_read_only = true;
                self.owner = None;
                self.claimant = None;
            }
            TierRecord::DeletedTopic { topic_id, is_empty: true } => {
                self.deleted_topics.remove(&topic_id);
            }
            TierRecord::DeletedTopic { topic_id, is_empty: false } => {
                self.deleted_topics.insert(topic_id);
            }
            TierRecord::Restoring(ref backup) => {
                self.restoring.clone_from(backup);
                if backup.is_none() {
                    self.restored_topics.clear();
                }
            }
            TierRecord::RestoredTopic(topic_id) => _ = self.restored_topics.insert(topic_id),
            TierRecord::RestoreAborted => {
                *self = Self { pointers: std::mem::take(&mut self.pointers), ..Self::default() };
            }
            TierRecord::AnnouncedBackup(position) => self.announced_backup = position,
            TierRecord::IncompleteTransaction(partition, transaction) => {
                self.incomplete_transactions.entry(partition).or_default().insert(transaction);
            }
        }
    }

    pub(crate) fn remove_topic(&mut self, topic_id: Uuid, has_objects: bool) {
        let pointers = self.pointers.range((topic_id, 0)..=(topic_id, i32::MAX));
        let partitions: Vec<_> = pointers.map(|(partition, _)| *partition).collect();
        // A tiered topic without a pointer can have objects from uploads that were never committed.
        if self.owner.is_some() && (has_objects || !partitions.is_empty()) {
            self.deleted_topics.insert(topic_id);
        }
        for partition in partitions {
            self.pointers.remove(&partition);
            self.incomplete_transactions.remove(&partition);
        }
    }

    /// Returns the records that rebuild this state.
    pub(crate) fn records(&self) -> impl Iterator<Item = TierRecord> {
        let owner = self.owner.map(|owner| TierRecord::Owner { owner, claimant: self.claimant });
        let owner = owner.or(self.is_read_only.then_some(TierRecord::ReadOnly));
        let pointers = self.pointers.iter().map(|(partition, pointer)| TierRecord::Pointer {
            partition: *partition,
            pointer: *pointer,
        });
        let pointers = pointers.chain(self.incomplete_transactions.iter().flat_map(|(id, all)| {
            all.iter().map(|transaction| TierRecord::IncompleteTransaction(*id, *transaction))
        }));
        let deleted = self.deleted_topics.iter();
        let deleted = deleted.map(|id| TierRecord::DeletedTopic { topic_id: *id, is_empty: false });
        let restoring = self.restoring.clone().map(|backup| TierRecord::Restoring(Some(backup)));
        let backup = Some(self.announced_backup).filter(|it| *it != BackupPosition::default());
        let backup = backup.map(TierRecord::AnnouncedBackup);
        let restored = self.restored_topics.iter().copied().map(TierRecord::RestoredTopic);
        owner
            .into_iter()
            .chain(restoring)
            .chain(restored)
            .chain(backup)
            .chain(pointers)
            .chain(deleted)
    }
}

/// Returns whether the value of a boolean config is true. Kafka ignores case and surrounding whitespace.
pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Serializes an object ID as a tuple, so that `storage-types` needs no serde.
mod optional_object_id {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{LeaderEpoch, ObjectId};

    #[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(crate) fn serialize<S: Serializer>(
        id: &Option<ObjectId>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        id.map(|id| (id.version, id.leader_epoch, id.random)).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<ObjectId>, D::Error> {
        let fields = Option::<(u64, LeaderEpoch, u64)>::deserialize(from)?;
        Ok(fields.map(|(version, leader_epoch, random)| ObjectId { version, leader_epoch, random }))
    }
}
