//! The JSON bodies of the Mirror API. Any broker accepts an operator's request, and responds for the whole cluster.

pub mod check;
pub mod groups;
pub mod transfer;
pub mod writes;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol_codec::messages::mirror;
use serde::{Deserialize, Serialize};

use self::groups::{AclsStatus, FailbackTopic, GroupCommit, OffsetsStatus};
use self::transfer::{Direction, SourceOffsets, TopicStep};
use self::writes::WritesStatus;
use super::JsonRequest;

/// The body of a Mirror request. `Describe`, `CompareGroup` and `Cutovers` need Describe on the cluster, `Peer` needs
/// ClusterAction, and the others need Alter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// Reads the source and returns a `CheckReport`. It changes nothing.
    Check { mirror: String, settings: Settings },
    /// Creates a mirror and returns `null`, or a message if some topics cannot be created at once. They are retried in
    /// the background.
    Create { mirror: String, settings: Settings },
    /// Replaces the settings of a mirror and returns `null`. Existing mirror topics continue to be mirrored.
    Alter { mirror: String, settings: Settings },
    /// Pauses or resumes a mirror and returns `null`.
    SetPaused { mirror: String, is_paused: bool },
    /// Deletes a mirror whose topics are all stopped, returned or deleted, and returns `null`.
    Delete { mirror: String },
    /// Returns a [`MirrorStatus`] for each mirror, or only for `mirror`.
    Describe { mirror: Option<String> },
    /// Reads a group in both clusters and returns its [`groups::GroupStatus`], or `null` if the source has no offsets of it
    /// for the mirror's topics. Unlike `Describe`, it finds pending transactional commits, but reports no past activity.
    CompareGroup { mirror: String, group: String },
    /// Begins a promotion and returns a [`StartedCutover`]. Its topics complete together, and are writable once
    /// `Describe` reports [`TopicState::Writable`]. It fails without a change if the promotion could not complete now.
    Promote {
        mirror: String,
        topics: Selection,
        safeguard: Safeguard,
        /// The groups whose progress in this cluster is not that of a rehearsal. Only those without members need this.
        #[serde(default)]
        moved: Vec<String>,
    },
    /// Begins a failover and returns a [`StartedCutover`].
    Failover { mirror: String, topics: Selection },
    /// Cancels the promotion of the topics that are still draining, lifts their source fences, and returns their names.
    CancelPromotion { mirror: String, topics: Selection },
    /// Lifts the source fences of the topics, and returns the names of those that had one. If the source is
    /// unavailable, the request fails and the brokers keep trying.
    Unfence { mirror: String, topics: Selection },
    /// Mirrors existing topics again: stopped ones, and those that the source has taken over from this cluster
    /// (failback). Unless `dry_run` is set, it discards their records after the cutover point. Returns a
    /// [`StartedTopic`] for each. It fails if `confirmed` is set and differs from their [`StartedTopic::totals`].
    Start { mirror: String, topics: Selection, dry_run: bool, confirmed: Option<(usize, i64)> },
    /// Returns a [`transfer::TransferTopic`] for each selected topic that a transfer concerns, and changes nothing. For a
    /// return, it fails if the topics have a running group or an open transaction.
    DescribeTransfer { mirror: String, topics: Selection, direction: Direction },
    /// Compares a group's offsets with those of the source and with their last copies, and returns a
    /// [`groups::CommitOutcome`]. Unlike `CompareGroup`, it works in every state of the topic.
    CompareOffsets(SourceOffsets),
    /// Changes the states of promoted topics, and returns `null`.
    AdvanceTransfer { mirror: String, steps: Vec<TopicStep> },
    /// Returns a [`TopicCutover`] for each topic that is or was mirrored from the given cluster.
    Cutovers { source_cluster_id: String },
    /// A request of another broker.
    Peer(PeerRequest),
}

/// The evidence that the source receives no record after a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Safeguard {
    /// The mirror changes the configs of the source topics, so that they reject all producers.
    Fence,
    /// Like `Fence`, but only after the topics have been idle for some seconds.
    FenceWhenIdle,
    /// The operator confirms that all producers have stopped. The topics must also be idle for some seconds.
    SourceStopped,
}

/// A request between the brokers of the destination cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerRequest {
    /// Returns a [`TopicProgress`] for each topic of which the broker leads partitions.
    Progress { mirror: String },
    /// Returns the [`SyncStatus`], or `null` if the broker does not sync the mirror.
    SyncStatus { mirror: String },
    /// Fails unless the broker reaches all brokers of the source. Returns its configs that clients can observe, by name.
    CheckSource { mirror: String, cluster_id: String },
    /// Returns a [`writes::PartitionSample`] for each partition of a writable topic that the broker leads.
    Writes { mirror: String },
    /// Returns the producer ID and the transactional ID of each of these producers that the broker coordinates.
    TransactionalIds(Vec<i64>),
    /// Returns the topic name and the [`Truncation`] for each partition of these topics that the broker leads, given their
    /// cutover points. The range of a truncation can be empty.
    PlanTruncations { topics: BTreeMap<String, Vec<PartitionCutover>> },
    /// Writes mirrored offsets of groups that the broker coordinates. Returns a [`groups::CommitOutcome`] or an error
    /// code for each commit.
    CommitOffsets(Vec<GroupCommit>),
    /// Fails if a group or a transaction that the broker coordinates prevents the truncation of these topics. Unless
    /// `validate_only` is set, it also rewinds their committed offsets.
    PrepareFailback { topics: BTreeMap<String, FailbackTopic>, validate_only: bool },
}

impl JsonRequest for MirrorRequest {
    type Message = mirror::Request;

    fn message(body: Bytes) -> Self::Message {
        mirror::Request { body }
    }
}

/// A set of names, given by regular expressions that must match a whole name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selection {
    /// An empty list selects all names.
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

/// The settings of a mirror. The default mirrors all topics and groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub topics: Selection,
    pub groups: Selection,
    pub sync_acls: bool,
    /// The rate limit of the whole mirror, or `None` for no limit.
    pub bytes_per_second: Option<u64>,
    /// Topic configs that replace those of the source.
    pub configs: BTreeMap<String, String>,
    /// `None` selects the source's replication factor, limited to the number of brokers.
    pub replication_factor: Option<i16>,
}

/// A mirror with the progress of all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub mirror: String,
    pub source_cluster_id: String,
    pub settings: Settings,
    pub is_paused: bool,
    /// `None` if the broker that syncs the mirror did not respond.
    pub sync: Option<SyncStatus>,
    /// Ordered by name.
    pub topics: Vec<TopicStatus>,
}

/// The status of the tasks that sync a mirror's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatus {
    /// The broker that runs the tasks.
    pub broker: i32,
    /// The time since the last successful sync of the topics began, or `None` before the first sync.
    pub topics_age_ms: Option<u64>,
    /// The reason why the last sync of the topics failed.
    pub error: Option<String>,
    /// The reason for each selected topic that cannot be created or updated.
    pub topic_errors: BTreeMap<String, String>,
    /// The reason for each topic config of the source that is not copied, by config name.
    pub skipped_configs: BTreeMap<String, String>,
    /// The unmet condition of the promotion, for each draining topic.
    pub waiting_for: BTreeMap<String, String>,
    /// The reason why a source fence cannot be lifted.
    pub unfence_error: Option<String>,
    /// The topics whose source fence is lifted, but still watched because a late request may set it again.
    #[serde(default)]
    pub unfenced: BTreeSet<String>,
    /// The number of offsets that the source has beyond the cutover point, for each stopped topic that has any.
    pub written_after_cutover: BTreeMap<String, i64>,
    pub offsets: OffsetsStatus,
    /// `None` if ACLs are not being synced.
    pub acls: Option<AclsStatus>,
    pub writes: WritesStatus,
}

/// The state of a mirror topic. Only a stopped topic is writable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicState {
    /// The topic is being copied.
    #[default]
    Mirroring,
    /// A promotion waits for the last records, and can still be cancelled.
    Draining,
    /// The leaders are recording their cutover points.
    CuttingOver,
    /// The topic was promoted or has failed over.
    Writable,
    /// The copy cannot continue safely.
    Failed,
    /// A failback blocks this cluster's clients during its checks. This state is unrelated to a source fence.
    Blocked,
    /// A failback is discarding the records that the source lacks.
    Truncating,
    /// A repair is appending the records that reached the source after the cutover.
    Repairing,
    /// A return is copying the records after the cutover to the source.
    Returning,
    /// The source has all records, and the clients can use it again.
    Returned,
}

/// A mirror topic with the partitions of all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStatus {
    pub topic: String,
    pub state: TopicState,
    /// The reason for [`TopicState::Failed`].
    pub failure: Option<String>,
    /// Whether a failover, as opposed to a promotion, has stopped the topic.
    pub is_forced: bool,
    pub partition_count: i32,
    /// Ordered by index. It lacks partitions whose leader is unavailable, and is empty after the cutover.
    pub partitions: Vec<PartitionProgress>,
    /// The partitions that have stopped, ordered by index.
    pub cutover: Vec<PartitionCutover>,
    /// The configs that a source fence replaces, with their original values. `None` stands for the source's default. It
    /// is empty unless the source topic may be fenced.
    pub fenced_configs: BTreeMap<String, Option<String>>,
}

/// The partitions of a mirror topic that one broker leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicProgress {
    pub topic: String,
    pub partitions: Vec<PartitionProgress>,
}

/// The progress of a partition, as its leader reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionProgress {
    pub partition: i32,
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    /// It is below `high_watermark` while a transaction is open.
    pub last_stable_offset: i64,
    /// The source's log start offset, or `None` before this leader's first successful fetch.
    pub source_start_offset: Option<i64>,
    /// The source's high watermark, or `None` before this leader's first successful fetch.
    pub source_end_offset: Option<i64>,
    /// An estimate of the bytes that remain to be copied.
    pub lag_bytes: u64,
    /// The recent rate of copying.
    pub bytes_per_second: u64,
    /// The number of offsets that the source deleted before this leader could copy them.
    pub missed_offsets: u64,
    /// Whether the source's retention is about to delete records that have not been copied.
    pub is_near_retention: bool,
    /// The reason why the partition makes no progress.
    pub error: Option<String>,
}

/// The point up to which a partition is a copy of its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCutover {
    pub partition: i32,
    /// The offset after the last mirrored record.
    pub offset: i64,
    /// The leader epoch of the last mirrored record, or -1.
    pub epoch: i32,
    /// The first leader epoch in which the destination wrote its own records.
    pub first_local_epoch: i32,
    /// The producers whose open transactions a failover has aborted.
    pub aborted_producer_ids: Vec<i64>,
    /// No transaction that began below this offset was open at the cutover. It equals `offset` after a promotion.
    pub last_stable_offset: i64,
}

/// The cutover points of a topic, from which its former source can fail back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCutover {
    pub topic: String,
    pub topic_id: String,
    pub source_topic_id: String,
    /// Whether the topic is writable. Otherwise `partitions` is incomplete.
    pub is_stopped: bool,
    /// The records after the cutover points were written after this time, in milliseconds since the Unix epoch.
    pub cutover_ms: i64,
    pub partitions: Vec<PartitionCutover>,
}

/// A promotion or a failover that has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedCutover {
    pub topics: BTreeSet<String>,
    /// The number of `topics` that were writable before the request.
    pub already_writable: usize,
    /// The groups that count as moved, so that the promotion leaves their offsets alone. It is empty for a failover, and if
    /// the promotion had already begun.
    pub moved_groups: Vec<String>,
}

/// An existing topic that is mirrored again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedTopic {
    pub topic: String,
    /// The partitions that lose records.
    pub truncations: Vec<Truncation>,
}

/// The records from `offset` to `end_offset` (exclusive), which the source does not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truncation {
    pub partition: i32,
    pub offset: i64,
    pub end_offset: i64,
    /// The offset below which compaction may have removed tombstones, or zero.
    pub removal_offset: i64,
    /// Whether the replicas compact this partition, or have done so. It is `false` for a tiered partition.
    pub is_compacted_locally: bool,
}

impl StartedTopic {
    /// Returns the number of topics, and the number of offsets that they discard.
    pub fn totals(topics: &[Self]) -> (usize, i64) {
        let truncations = topics.iter().flat_map(|topic| &topic.truncations);
        let offsets = truncations.map(|it| it.end_offset.saturating_sub(it.offset));
        (topics.len(), offsets.fold(0, i64::saturating_add))
    }
}

impl MirrorStatus {
    /// Returns whether the mirror has topics, and all are writable. Its source may then have been shut down.
    pub fn is_finished(&self) -> bool {
        !self.topics.is_empty() && self.topics.iter().all(|it| it.state == TopicState::Writable)
    }
}

impl PartitionProgress {
    /// Returns the number of offsets that remain to be copied, or `None` if the source's end offset is unknown.
    pub fn lag(&self) -> Option<i64> {
        Some(self.source_end_offset?.saturating_sub(self.high_watermark).max(0))
    }
}

impl TopicState {
    /// Returns the name that JSON and metrics use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Draining => "draining",
            Self::CuttingOver => "stopping",
            Self::Writable => "stopped",
            Self::Failed => "failed",
            Self::Blocked => "fenced",
            Self::Truncating => "truncating",
            Self::Repairing => "repairing",
            Self::Returning => "returning",
            Self::Returned => "returned",
        }
    }

    /// Returns whether the topic was promoted or has failed over, and has not been mirrored since.
    pub fn is_cut_over(self) -> bool {
        matches!(self, Self::Writable | Self::Repairing | Self::Returning | Self::Returned)
    }
}
