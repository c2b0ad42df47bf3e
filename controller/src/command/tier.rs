//! The commands of tiered storage.

use protocol_codec::{BrokerId, LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};

use crate::image::tier::{BackupPosition, BucketOwner, ManifestPointer, PartitionId};

/// A change to the metadata of tiered storage. The outcome has one result per element, in request order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TierCommand {
    /// Commits manifests that were uploaded to the bucket of `owner`. Repeating a commit has no effect and succeeds.
    Commit { owner: BucketOwner, commits: Vec<PointerCommit> },
    /// Advances log start offsets. It needs neither a pointer version nor the object store.
    AdvanceStart(Vec<StartAdvance>),
    /// Starts a claim of the bucket, or confirms it if `claimant` is `None`. The current owner must be `expected`.
    SetOwner { expected: Option<BucketOwner>, owner: BucketOwner, claimant: Option<BrokerId> },
    /// Records that the prefixes of these deleted topics are empty.
    ForgetTopics(Vec<Uuid>),
    /// Raises the position of the announced metadata backup. It writes a record even if the position is lower, so after
    /// its success the sender's image has every earlier entry.
    AnnounceBackup(BackupPosition),
}

impl TierCommand {
    /// The maximum number of partitions that a broker puts into one command. It bounds the size of a metadata log entry.
    pub const PARTITIONS_MAX: usize = 10_000;
}

/// Replaces the pointer of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointerCommit {
    pub partition: PartitionId,
    /// Must be the current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Its version must be the current version plus one. A start offset below the current one is ignored.
    pub pointer: ManifestPointer,
}

/// Advances the log start offset of a tiered partition, for retention or DeleteRecords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartAdvance {
    pub partition: PartitionId,
    /// Must be the current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// At most the high watermark, which only the leader can check. A value below the current one is ignored.
    pub start_offset: Offset,
}
