//! The JSON bodies of the Mirror API. Any broker accepts an operator's request, and responds for the whole cluster.

pub mod check;
pub mod groups;
pub mod snapshot;
pub mod status;
pub mod transfer;

use std::collections::BTreeMap;

use bytes::Bytes;
pub use controller::features::mirror::image::{Selection, TopicState};
use protocol_codec::messages::mirror;
use serde::{Deserialize, Serialize};

use self::groups::{GroupCommit, TruncatedTopic};
pub use self::status::{MirrorStatus, TopicStatus};
use self::transfer::{Direction, SourceOffsets, TopicStep};
use super::JsonRequest;

/// The body of a Mirror request. `Describe`, `Assess`, `CompareGroup` and `Cutovers` need Describe on the cluster, `Peer`
/// needs ClusterAction, and the others need Alter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    /// Reads the source and returns a `CheckReport`. It changes nothing.
    Check { mirror: String, settings: Settings },
    /// Creates a mirror and returns `null`, or a message if some topics cannot be created at once. They are retried in
    /// the background.
    Create { mirror: String, settings: Settings },
    /// Replaces the settings of a mirror, and returns the same as `Create`. Existing mirror topics continue to be
    /// mirrored. It fails with `INVALID_UPDATE_VERSION` unless `version` is the current [`MirrorStatus::version`].
    Alter { mirror: String, version: u64, settings: Settings },
    /// Deletes a mirror whose topics are all writable, returned or deleted, and returns `null`.
    Delete { mirror: String, dry_run: bool },
    /// Returns a [`MirrorStatus`] for each mirror, or only for `mirror`.
    Describe { mirror: Option<String> },
    /// Reads the source again, and returns the [`Obstacles`] to a goal.
    Assess { mirror: String, goal: Goal },
    /// Reads a group in both clusters and returns its [`groups::GroupStatus`], or `null` if the source has no offsets of it
    /// for the mirror's topics. Unlike `Describe`, it also works during a pause.
    CompareGroup { mirror: String, group: String },
    /// Begins a promotion and returns its [`CutoverPlan`]. Its topics complete together, and can be written once
    /// `Describe` reports [`TopicState::Writable`]. It fails without a change if the promotion could not complete now.
    Promote { mirror: String, topics: Selection, options: PromotionOptions, dry_run: bool },
    /// Begins a failover and returns its [`CutoverPlan`]. The groups that have consumed the topics in this cluster get the
    /// source's offsets again, unless they have members or are named in `moved`.
    Failover {
        mirror: String,
        topics: Selection,
        dry_run: bool,
        #[serde(default)]
        moved: Vec<String>,
    },
    /// Cancels the incomplete promotions, resyncs, repairs and returns of the topics, and returns their names. It lifts
    /// the source fences of those promotions.
    Cancel { mirror: String, topics: Selection },
    /// Lifts the source fences of the topics, and returns the names of those that had one. If the source is
    /// unavailable, the request fails and the brokers keep trying.
    Unfence { mirror: String, topics: Selection },
    /// Mirrors existing topics again: writable ones, and those that the source has taken over from this cluster. Unless
    /// `dry_run` is set, it discards their records after the cutover point. Returns a [`ResyncedTopic`] for each. It
    /// fails if `confirmed` is set and differs from their [`ResyncedTopic::totals`].
    Resync { mirror: String, topics: Selection, dry_run: bool, confirmed: Option<(usize, i64)> },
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

/// A condition for which an operator waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    /// All selected topics exist, at most `max_lag` offsets remain to be copied in total, and the groups are synced.
    CaughtUp { max_lag: i64 },
    /// The group has stopped on the source, and would resume here at the same position.
    GroupSynced(String),
    /// The topics are copied, and have had neither a producer nor a group on the source for `idle_ms`.
    SourceUnused { topics: Selection, idle_ms: u64 },
}

/// The reasons why a [`Goal`] is not met. Each message names its fix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obstacles {
    /// The reasons that only an operator can remove.
    pub permanent: Vec<String>,
    /// The reasons that can end by themselves, or when an application stops.
    pub transient: Vec<String>,
}

/// The choices of the operator for a promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PromotionOptions {
    /// Whether the source keeps accepting writes, which are then not copied.
    pub no_fence: bool,
    /// For how long the source must receive no write. `None` derives it from the pauses of the producers.
    pub idle_ms: Option<u64>,
    /// The groups whose progress in this cluster is not that of a rehearsal. Only those without members need this.
    pub moved: Vec<String>,
}

/// The effects of a promotion or a failover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutoverPlan {
    /// The selected topics before the request, with their producers on the source.
    pub topics: Vec<TopicStatus>,
    /// For how long the source must receive no write. It is 0 for a failover.
    pub idle_ms: u64,
    /// The risks that the operator accepts.
    pub warnings: Vec<String>,
}

/// The parts of the source that the syncing broker reads for a request, in addition to the offsets and the producers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// The topics, the ACLs and the groups.
    Everything,
    /// Like `Everything`, but creates the new topics even if all others have had their cutover.
    NewTopics,
    /// One group, with its pending transactional commits.
    Group(String),
    /// Like `Everything`, with the groups of these topics as in the final sync, and what a fence would need.
    Promotion { topics: Selection, no_fence: bool },
}

/// A request between the brokers of the destination cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerRequest {
    /// Returns a [`TopicProgress`] for each topic of which the broker leads partitions.
    Progress { mirror: String },
    /// Returns the [`snapshot::Snapshot`], or `null` if the broker does not sync the mirror. With a `query`, the snapshot
    /// is read after the request has arrived.
    Snapshot { mirror: String, query: Option<Query> },
    /// Fails unless the broker reaches all brokers of the source. Returns its configs that clients can observe, by name.
    CheckSource { mirror: String, cluster_id: String },
    /// Returns the topic name and the [`Truncation`] for each partition of these topics that the broker leads, given their
    /// cutover points. The range of a truncation can be empty.
    PlanTruncations { topics: BTreeMap<String, Vec<PartitionCutover>> },
    /// Writes mirrored offsets of groups that the broker coordinates. Returns a [`groups::CommitOutcome`] or an error
    /// code for each commit.
    CommitOffsets(Vec<GroupCommit>),
    /// Fails if a group or a transaction that the broker coordinates prevents the truncation of these topics. Unless
    /// `validate_only` is set, it also rewinds their committed offsets.
    PrepareTruncation { topics: BTreeMap<String, TruncatedTopic>, validate_only: bool },
    /// Returns the groups of this coordinator that have consumed these topics in this cluster, each with whether it has
    /// members. Unless `validate_only` is set, those without get the source's offsets. It skips the `moved` groups.
    RewindGroups { mirror: String, topics: Vec<String>, moved: Vec<String>, validate_only: bool },
}

impl JsonRequest for MirrorRequest {
    type Message = mirror::Request;

    fn message(body: Bytes) -> Self::Message {
        mirror::Request { body }
    }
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
    pub is_paused: bool,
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
    /// The source's offset up to which repairs have copied the later records, or `None` if there was no repair.
    pub repaired_to: Option<i64>,
}

/// The cutover points of a topic, to which its former source can resync.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCutover {
    pub topic: String,
    pub topic_id: String,
    pub source_topic_id: String,
    /// Whether the topic is writable. Otherwise `partitions` is incomplete.
    pub is_writable: bool,
    /// The records after the cutover points were written after this time, in milliseconds since the Unix epoch.
    pub cutover_ms: i64,
    pub partitions: Vec<PartitionCutover>,
}

/// An existing topic that is mirrored again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncedTopic {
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

impl ResyncedTopic {
    /// Returns the number of topics, and the number of offsets that they discard.
    pub fn totals(topics: &[Self]) -> (usize, i64) {
        let truncations = topics.iter().flat_map(|topic| &topic.truncations);
        let offsets = truncations.map(|it| it.end_offset.saturating_sub(it.offset));
        (topics.len(), offsets.fold(0, i64::saturating_add))
    }
}

impl PartitionProgress {
    /// Returns the number of offsets that remain to be copied, or `None` if the source's end offset is unknown.
    pub fn lag(&self) -> Option<i64> {
        Some(self.source_end_offset?.saturating_sub(self.high_watermark).max(0))
    }
}
