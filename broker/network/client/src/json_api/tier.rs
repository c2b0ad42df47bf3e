//! The requests and responses of the Tier API, which carries them as JSON.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol_codec::Uuid;
use protocol_codec::messages::tier;
use serde::{Deserialize, Serialize};

use super::JsonRequest;

/// The body of a Tier request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TierRequest {
    /// Returns the broker's [`BrokerStatus`], or null without tiered storage. Needs Describe on the cluster.
    Status,
    /// Tests the broker's access to the bucket, and returns the cause of a failure or null. Needs Describe on the
    /// cluster.
    Probe,
    /// Uploads a backup for a broker that cannot reach the bucket, and returns null. If a series of offsets has reached
    /// the sequence in the key, this uploads nothing and returns the last sequence. Needs ClusterAction.
    StoreBackup(RelayedBackup),
    /// Deletes the old copies of a schedule partition for a leader that cannot reach the bucket, and returns the sequence
    /// number of the next copy. Needs ClusterAction.
    BeginScheduleBackup { topic_id: Uuid, partition: i32, leader_epoch: i32 },
    /// Verifies the first remote segment that ends after `offset`, and returns a [`VerifiedSegment`], or null if there
    /// is none. Needs Alter on the cluster, because downloads cost money and are not throttled.
    Verify { topic: String, partition: i32, offset: i64 },
    /// Restores the cluster from its bucket, and returns a [`RestoreReport`]. Needs Alter on the cluster.
    Restore(RestoreRequest),
    /// Ends an incomplete restore without a request to the bucket, and returns the names of the restored topics that it
    /// deletes. Needs Alter on the cluster.
    AbortRestore { url: String, dry_run: bool },
    /// Commits the offsets of a restore on their coordinator, and returns one error code per element. Brokers send it
    /// to each other, so it needs ClusterAction.
    RestoreOffsets(Vec<GroupOffsets>),
    /// Returns whether the leader of a schedule partition has restored its pending records. It needs ClusterAction.
    IsScheduleRestored { topic: String, partition: i32 },
    /// Returns whether the leader's log commits the transaction that a producer has open at `offset`. It needs
    /// ClusterAction.
    HasCommitMarker { topic_id: Uuid, partition: i32, producer_id: i64, offset: i64 },
}

impl JsonRequest for TierRequest {
    type Message = tier::Request;

    fn message(body: Bytes) -> Self::Message {
        tier::Request { body }
    }
}

/// The options of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// Must equal `barnabas.tier.url`.
    pub url: String,
    pub dry_run: bool,
    pub mode: RestoreMode,
    /// Accepts the loss of the segments that the restore cannot use. Otherwise they make it fail.
    #[serde(default)]
    pub discard_segments: bool,
    /// Gives the bucket back to a cluster that was fenced or rolled back, and restores only its tiered topics.
    #[serde(default)]
    pub reclaim: bool,
}

/// The effect of a restore on the bucket and its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreMode {
    /// Takes over the bucket, unless its owner is running.
    TakeOver,
    /// Fails if the owner is running, and is otherwise a dry run.
    CheckOwner,
    /// Takes over the bucket at once, and fences a running owner.
    Force,
    /// The restored cluster never changes the bucket.
    ReadOnly,
}

/// A backup that one broker uploads for another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayedBackup {
    /// The key of the object. For offsets, the receiver replaces its time.
    pub key: String,
    /// The object in Base64.
    pub contents: String,
    /// An empty backup is uploaded only to replace an earlier one.
    pub is_empty: bool,
}

/// The result of verifying one remote segment, or a manifest that could not be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedSegment {
    /// The offset for the next request.
    pub end_offset: i64,
    /// The size of the segment's record batches.
    pub bytes: u64,
    /// A message that names the missing or corrupt object.
    pub problem: Option<String>,
}

/// Committed offsets of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffsets {
    pub group: String,
    /// The offsets are the start offsets of a share group, or -1 where it has not fetched yet.
    pub is_share: bool,
    pub topics: Vec<TopicOffsets>,
}

/// Committed offsets of one group for one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOffsets {
    pub topic: String,
    /// [`Uuid::ZERO`] if the commits had no topic ID.
    pub topic_id: Uuid,
    /// The partition index, the offset and the metadata of each commit.
    pub partitions: Vec<(i32, i64, String)>,
    /// In a backup, the lowest partition that the group starts at its first record. The backup of the metadata can be newer
    /// and have such partitions. `None` if the group does not consume the whole topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_new_partition: Option<i32>,
}

/// The result of a restore, or the expected result of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReport {
    /// The key of the metadata backup.
    pub backup: String,
    /// The time of the metadata backup, in milliseconds since the Unix epoch.
    pub backup_time_ms: i64,
    /// The time of the newest backup of committed offsets, if there is one.
    pub offsets_time_ms: Option<i64>,
    /// Whether an earlier attempt had already started this restore.
    pub is_resumed: bool,
    pub topics: Vec<TopicReport>,
    pub acls: usize,
    pub users: usize,
    /// The number of users, client IDs and IP addresses with quotas.
    pub quotas: usize,
    /// The number of groups with restored offsets.
    pub groups: usize,
    /// The groups with a committed offset that was changed to the end of the restored log.
    pub clamped_groups: Vec<String>,
    /// The offsets that are known to have existed, but are not in the bucket.
    pub lost: Vec<LostOffsets>,
    /// Findings about this restore that may need action.
    pub warnings: Vec<String>,
    /// The limits that apply to every restore.
    pub notes: Vec<String>,
}

/// A restored topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicReport {
    pub name: String,
    /// A topic that is not tiered, is no schedule topic and belongs to no feature is restored without records.
    pub is_tiered: bool,
    pub is_schedule: bool,
    /// The feature whose own backup has the records, such as "schema registry".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature: Option<String>,
    pub partitions: usize,
    pub replication_factor: usize,
    pub previous_replication_factor: usize,
}

/// The offsets of a partition from `start_offset` up to, but not including, `end_offset`. Later ones may be lost too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostOffsets {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    pub end_offset: i64,
}

/// The amount of tiered data of some partitions, as their leaders report it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub partitions: u64,
    /// The size of the record batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not yet uploaded. Active segments do not count.
    pub lag_bytes: u64,
    /// The number of those segments.
    pub lag_segments: u64,
    /// The partitions whose last upload or compaction failed.
    pub failing_partitions: u64,
    /// The partitions whose sealed segments have been held back for some time, without an error.
    pub waiting_partitions: u64,
}

/// The most recent failure of an upload, a read or another task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastError {
    /// Milliseconds since the Unix epoch.
    pub time_ms: i64,
    pub message: String,
}

/// The response of a broker that has `barnabas.tier.url`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    pub id: i32,
    pub url: String,
    /// The reason why the broker does not write to the bucket, or `None` if this cluster owns it.
    pub suspended: Option<String>,
    /// Whether the cluster was restored with `--read-only`, so that the suspension is intended.
    pub is_read_only: bool,
    /// Whether the suspension is only the check for a copy of the cluster that follows a crash.
    pub is_starting: bool,
    /// The age and the cause if a backup is overdue.
    pub overdue_backup: Option<String>,
    /// The cause and the fix if the bucket lacks the last upload of any partition.
    pub missing_upload: Option<String>,
    /// The cause and the fix if any partition is unavailable until its new leader has read the bucket.
    pub unavailable: Option<String>,
    /// The name of one waiting partition and the cause.
    pub waiting: Option<String>,
    /// The totals of the partitions that the broker leads.
    #[serde(flatten)]
    pub usage: Usage,
    /// The same by topic name.
    pub topics: BTreeMap<String, Usage>,
    /// The reads of remote records that have failed since the broker started.
    pub failed_reads: u64,
    /// It remains after the task has recovered.
    pub last_error: Option<LastError>,
    pub transport: TransportStatus,
}

/// The problems of replication through the bucket on one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransportStatus {
    /// At most one for the uploads, and one for the downloads.
    pub fallbacks: Vec<TransportFallback>,
    pub limited_producers: Vec<LimitedProducer>,
}

/// Repeated failures of the store, during which records are replicated directly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransportFallback {
    /// The time from the first failure to the latest one.
    pub seconds: u64,
    /// The last error and its fix.
    pub cause: String,
}

/// A producer with a backlog, whose requests in flight limit its throughput.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LimitedProducer {
    pub client_id: String,
    pub topic: String,
}

impl Usage {
    /// Adds `other` to these totals.
    pub fn add(&mut self, other: &Self) {
        self.partitions += other.partitions;
        self.remote_bytes += other.remote_bytes;
        self.lag_bytes += other.lag_bytes;
        self.lag_segments += other.lag_segments;
        self.failing_partitions += other.failing_partitions;
        self.waiting_partitions += other.waiting_partitions;
    }
}
