//! The commands of cluster mirroring.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};

use crate::acl::AclBinding;
use crate::config_rules::ConfigMap;
use crate::features::mirror::image::{
    Cutover, CutoverPoint, FencedConfigs, Mirror, PartitionId, Promotion, SourceFence,
};

/// Changes the metadata of cluster mirroring.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangeMirrors(pub Vec<MirrorChange>);

/// Returns the results that [`ChangeMirrors`] would have, and changes nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ValidateMirrors(pub Vec<MirrorChange>);

/// A change to the metadata of cluster mirroring. The changes of one command are decided in order and fail
/// independently. Repeating a change has no effect and succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Creates a mirror if `expected` is `None`, and otherwise replaces the definition `expected`.
    SetMirror { expected: Option<Arc<Mirror>>, mirror: Arc<Mirror> },
    /// Removes a mirror whose topics are all writable or returned, with their cutover points.
    DeleteMirror(Arc<str>),
    /// Creates the missing ACLs as [owned](Mirror::owns_acl) by the mirror. Fails if any is invalid.
    AddAcls { mirror: Arc<str>, acls: Vec<AclBinding> },
    /// Removes those of the ACLs that the mirror owns. Has no effect once the cutover of any of its topics has begun.
    RemoveAcls { mirror: Arc<str>, ids: Vec<Uuid> },
    /// Creates a topic in the state `Mirroring`.
    CreateTopic(NewMirrorTopic),
    /// Validates the truncation of a writable topic, and changes its state to `Blocked`.
    Block(TruncateTopic),
    /// Changes `Blocked` to `Truncating`.
    Truncate(TruncateTopic),
    /// Changes a mirror topic. Fails with `INVALID_UPDATE_VERSION` unless `state_epoch` is current.
    Topic { topic_id: Uuid, state_epoch: u64, change: MirrorTopicChange },
    /// Raises the leader epoch to `source_epoch` plus [`MirrorChange::EPOCH_MARGIN`], unless it is ahead by half of that
    /// margin. Any broker may send it.
    RaiseEpoch { partition: PartitionId, source_epoch: LeaderEpoch },
    /// Reports for a partition. Fails with `FENCED_LEADER_EPOCH` unless `leader_epoch` is current.
    Report { partition: PartitionId, leader_epoch: LeaderEpoch, report: MirrorReport },
}

impl MirrorChange {
    /// The distance between the leader epoch of a source partition and a newly raised local one.
    pub const EPOCH_MARGIN: i32 = 1000;

    /// Returns whether [`MirrorChange::RaiseEpoch`] would change the leader epoch `local`.
    pub fn needs_raise(local: LeaderEpoch, source: LeaderEpoch) -> bool {
        local.0 < source.0.saturating_add(Self::EPOCH_MARGIN / 2)
    }
}

/// A topic of the source that the destination does not have yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMirrorTopic {
    pub mirror: Arc<str>,
    pub name: Arc<str>,
    /// [`Uuid::ZERO`] if the source has no topic IDs. The topic gets this ID unless the cluster may have used it before.
    pub source_topic_id: Uuid,
    /// Includes the overrides of the mirror.
    pub configs: ConfigMap,
    /// The source's `delete.retention.ms`, regardless of any override, or `None` if it is unknown.
    pub delete_retention_ms: Option<i64>,
    pub replication_factor: i16,
    /// The source's leader epoch of each partition, or -1 if it is unknown.
    pub source_epochs: Vec<LeaderEpoch>,
}

/// Starts a resync, which mirrors a writable topic again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TruncateTopic {
    pub mirror: Arc<str>,
    pub topic_id: Uuid,
    /// The current state epoch, or `None` if the topic has no mirror state.
    pub state_epoch: Option<u64>,
    pub source_topic_id: Uuid,
    /// A time at which the source had no records after the truncation points, in milliseconds since the Unix epoch.
    pub complete_at_ms: i64,
    /// One entry for each local partition.
    pub partitions: Vec<TruncatePartition>,
}

/// A partition of a [`TruncateTopic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TruncatePartition {
    pub point: CutoverPoint,
    /// The first local epoch that the source recorded at its cutover. `None` if `point` is this cluster's own cutover.
    pub source_first_epoch: Option<LeaderEpoch>,
}

/// The change of a [`MirrorChange::Topic`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorTopicChange {
    /// Records that the topic has all records that the source had at this time, in milliseconds since the Unix epoch.
    Checkpoint(i64),
    /// Records the source's current `delete.retention.ms`.
    SetDeleteRetention(i64),
    /// Adds the partitions that the topic lacks. The list has the source's leader epoch of every partition.
    AddPartitions(Vec<LeaderEpoch>),
    /// Replaces the configs of the topic. Omitted [local configs](crate::features::mirror::image::is_local_config) are kept.
    SetConfigs(ConfigMap),
    /// Changes `Mirroring` to `Draining`, or replaces the promotion of a draining topic. With the original configs of
    /// the source, it also asks for a source fence. An existing fence keeps its own original configs.
    Drain(Promotion, Option<FencedConfigs>),
    /// Changes `Draining` back to `Mirroring`, and begins to lift the source fence.
    CancelDrain,
    /// Begins to lift the source fence of a topic that is not draining.
    LiftSourceFence,
    /// Replaces or removes the source fence. Fails with `INVALID_UPDATE_VERSION` unless it has this version.
    ReplaceSourceFence(u64, Option<SourceFence>),
    /// Changes `Blocked` to `Writable`. The topic keeps its cutover points, if it has any.
    CancelResync,
    /// Changes `Draining` to `CuttingOver`. The value is the earliest time that the sender considers possible, in
    /// milliseconds since the Unix epoch.
    Promote(i64),
    /// Changes any state before `CuttingOver` to `CuttingOver`. The value is like that of [`Self::Promote`].
    Failover(i64),
    /// Changes any state before `CuttingOver` to `Failed`, with this reason.
    Fail(Arc<str>),
    /// Changes `Writable`, `Repairing` or `Returning` to `Repairing`. A repeated command fails, so that two repairs never
    /// have the same state epoch.
    BeginRepair,
    /// Changes `Repairing` to `Writable`, and sets `repaired_to` of each partition. A repeated command fails.
    FinishRepair(Vec<Offset>),
    /// Changes `Writable` to `Returning`.
    BeginReturn,
    /// Changes `Returning` to `Returned`.
    FinishReturn,
    /// Changes `Repairing`, `Returning` or `Returned` to `Writable`.
    CancelTransfer,
}

/// The report of a partition leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorReport {
    /// No transaction is open, and the log is committed and durable.
    CutOver(Cutover),
    /// Every replica has truncated its log.
    Truncated,
    /// The next batches include a transactional one.
    Transactional,
    /// The partition cannot be mirrored safely for this reason, which fails its topic.
    Failed(Arc<str>),
}
