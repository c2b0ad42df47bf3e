//! The state of cluster mirroring: the mirrors and their topics. The address and the credentials of a source are in
//! each node's configuration, and the position of a partition is its log end offset, so neither is stored here.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId, Uuid};
use serde::{Deserialize, Serialize};

pub use crate::features::balancer::image::PartitionId;
use crate::image::security::{AccessControlEntry, AclOrigin};

/// Returns whether a topic config concerns only this cluster's copy of the topic. Clients may change such a config
/// on a mirror topic, and a mirror never removes it.
pub fn is_local_config(name: &str) -> bool {
    ["remote.", "local.retention.", "barnabas.tier."].iter().any(|it| name.starts_with(it))
        || name == crate::image::configs::DELETION_PROTECTION
        || name == crate::image::configs::DURABILITY
        || name.ends_with(".throttled.replicas")
        || matches!(name, "min.insync.replicas" | "unclean.leader.election.enable")
}

/// Selects topics or groups by name. Each pattern is a regular expression that must match the whole name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Selection {
    /// An empty list selects all names.
    pub include: Vec<String>,
    pub exclude: Vec<String>,
}

/// Defines what is copied from one source cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mirror {
    pub name: Arc<str>,
    /// Never changes.
    pub source_cluster_id: Arc<str>,
    pub topics: Selection,
    pub groups: Selection,
    pub syncs_acls: bool,
    /// The limit for the whole cluster in bytes per second. `None` is unlimited.
    pub rate_limit: Option<u64>,
    /// The topic configs that replace those of the source.
    pub config_overrides: BTreeMap<Arc<str>, Arc<str>>,
    /// The replication factor of new mirror topics. `None` selects the default.
    pub replication_factor: Option<i16>,
    pub is_paused: bool,
    /// Increases with each change and each promotion, so that a delayed request cannot take effect after them.
    pub version: u64,
}

impl Mirror {
    /// Returns whether this mirror created `entry`.
    pub fn owns_acl(&self, entry: &AccessControlEntry) -> bool {
        entry.origin == Some(self.acl_origin())
    }

    /// Returns the origin of the ACLs that this mirror creates.
    pub fn acl_origin(&self) -> AclOrigin {
        AclOrigin { mirror: self.name.clone(), source_cluster_id: self.source_cluster_id.clone() }
    }
}

/// The state of a mirror topic as operators see it. [`MirrorState`] divides a promotion and a resync into two steps each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicState {
    /// The topic is a read-only copy.
    #[default]
    Mirroring,
    /// The topic is about to become writable, and its producers wait.
    Promoting,
    /// The topic was promoted or has failed over.
    Writable,
    /// The topic discards the records that the source lacks, and is then mirrored again.
    Resyncing,
    /// A repair is appending the records that reached the source after the cutover.
    Repairing,
    /// A return is copying the records after the cutover to the source.
    Returning,
    /// The source has all records, and the clients can use it again.
    Returned,
    /// The copy cannot continue safely.
    Failed,
}

impl TopicState {
    /// All states, with the names that JSON and metrics use.
    pub const ALL: [(Self, &str); 8] = [
        (Self::Mirroring, "mirroring"),
        (Self::Promoting, "promoting"),
        (Self::Writable, "writable"),
        (Self::Resyncing, "resyncing"),
        (Self::Repairing, "repairing"),
        (Self::Returning, "returning"),
        (Self::Returned, "returned"),
        (Self::Failed, "failed"),
    ];

    /// Returns the name that JSON and metrics use.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|it| it.0 == self).map_or("", |it| it.1)
    }

    /// Returns whether the topic was promoted or has failed over, and has not been mirrored since.
    pub fn is_cut_over(self) -> bool {
        matches!(self, Self::Writable | Self::Repairing | Self::Returning | Self::Returned)
    }
}

/// The state of a mirror topic in the metadata. Clients can write only in [`MirrorState::Writable`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum MirrorState {
    /// A resync checks what it would discard, and can still be cancelled. Clients can neither write nor read.
    Blocked,
    /// The leaders remove the records that the source does not have. `Mirroring` follows the last report.
    Truncating,
    /// The leaders fetch from the source.
    #[default]
    Mirroring,
    /// A promotion has begun and can still be cancelled. The leaders fetch from the source.
    Draining,
    /// The leaders abort open transactions and report their cutover points. `Writable` follows the last report.
    CuttingOver,
    /// The topic behaves like any other.
    Writable,
    /// Only [`MirrorTopic::repair_producer`] can write, to append the records that reached the source after the cutover.
    Repairing,
    /// The records after the cutover are being copied to the source. Clients can only read.
    Returning,
    /// The source has all records, and the clients have left. They can only read.
    Returned,
    /// Mirroring cannot continue safely.
    Failed { reason: Arc<str> },
}

impl MirrorState {
    /// Returns whether the leaders append only batches of the source. It never changes within a leader epoch.
    pub fn is_copying(&self) -> bool {
        matches!(self, Self::Truncating | Self::Mirroring | Self::Draining | Self::Failed { .. })
    }

    /// Returns whether a tool copies records between the clusters. Entering or leaving such a state raises the epochs.
    pub fn is_transfer(&self) -> bool {
        matches!(self, Self::Repairing | Self::Returning)
    }

    /// Returns whether the leaders fetch from the source, unless the mirror is paused.
    pub fn is_fetching(&self) -> bool {
        matches!(self, Self::Mirroring | Self::Draining)
    }

    /// Returns the state that operators see.
    pub fn shown(&self) -> TopicState {
        match self {
            Self::Blocked | Self::Truncating => TopicState::Resyncing,
            Self::Mirroring => TopicState::Mirroring,
            Self::Draining | Self::CuttingOver => TopicState::Promoting,
            Self::Writable => TopicState::Writable,
            Self::Repairing => TopicState::Repairing,
            Self::Returning => TopicState::Returning,
            Self::Returned => TopicState::Returned,
            Self::Failed { .. } => TopicState::Failed,
        }
    }

    /// Returns the name of [`Self::shown`].
    pub fn name(&self) -> &'static str {
        self.shown().name()
    }
}

/// A topic that is or was mirrored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorTopic {
    pub mirror: Arc<str>,
    /// [`Uuid::ZERO`] if the source has no topic IDs.
    pub source_topic_id: Uuid,
    /// The controller's time when the topic was created or last entered `Truncating`, like `state_since_ms`.
    pub since_ms: i64,
    pub state: MirrorState,
    /// Increases with every change of `state`.
    pub state_epoch: u64,
    /// The controller's time at the last change of `state`, in milliseconds since the Unix epoch.
    pub state_since_ms: i64,
    /// Whether a failover, as opposed to a promotion, led to `CuttingOver` or `Writable`.
    pub is_forced: bool,
    /// A time at which the topic was empty or had all records of the source, like `state_since_ms`, or 0 if unknown.
    pub complete_at_ms: i64,
    /// Whether the topic may still lack records from before its creation. The first checkpoint clears it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_initial_copy: bool,
    /// `None` until the source has reported the config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete_retention: Option<DeleteRetention>,
    /// The records after the cutover points were written after this time. It is 0 before `CuttingOver`.
    pub cutover_ms: i64,
    /// Set in `Draining`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
    /// Set before the source topic is changed, and until its original configs are verified and no late request can change them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_fence: Option<SourceFence>,
    /// Set before the first transactional batch since `since_ms` is copied. It outlasts the state of the producers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_transactions: bool,
}

impl MirrorTopic {
    /// Returns the producer ID with which the records after this cutover are copied to the source.
    pub fn return_producer_id(&self) -> ProducerId {
        // Kafka allocates its IDs from zero upwards.
        ProducerId(i64::MAX - 1 - 2 * self.cutover_ms.clamp(0, 1 << 60))
    }

    /// Returns the producer ID and epoch of a repair. Each attempt has a higher epoch, which fences the earlier ones.
    pub fn repair_producer(&self) -> (ProducerId, i16) {
        let epoch = i16::try_from(self.state_epoch).unwrap_or(i16::MAX);
        (ProducerId(self.return_producer_id().0 - 1), epoch)
    }
}

/// The values that `delete.retention.ms` has had on the source. A higher value does not restore removed tombstones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRetention {
    pub current_ms: i64,
    /// The lowest value between [`MirrorTopic::complete_at_ms`] and `changed_at_ms`.
    pub earlier_ms: i64,
    /// The controller's time at the last change, in milliseconds since the Unix epoch.
    pub changed_at_ms: i64,
}

impl DeleteRetention {
    /// Returns the history of a config that has always been `current_ms`.
    pub fn new(current_ms: i64) -> Self {
        Self { current_ms, earlier_ms: current_ms, changed_at_ms: 0 }
    }

    /// Returns a lower bound of the values since `time_ms`, which must not precede [`MirrorTopic::complete_at_ms`].
    pub fn lowest_since(self, time_ms: i64) -> i64 {
        if time_ms > self.changed_at_ms {
            self.current_ms
        } else {
            self.current_ms.min(self.earlier_ms)
        }
    }
}

/// The promotion to which a draining topic belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Promotion {
    /// The topics with the same ID complete together. It is the ID and the state epoch that one of them had at the start.
    pub id: (Uuid, u64),
    /// For how long after the start the source must receive no write before it is fenced and the promotion completes.
    pub idle_ms: u64,
    /// Whether the operator has left `idle_ms` to the broker. A producer with a longer pause then extends it.
    pub is_idle_estimated: bool,
}

/// Values of topic configs by name. `None` means that the config is not set on the topic.
pub type FencedConfigs = BTreeMap<String, Option<String>>;

/// The changed configs that make a source topic reject its producers.
///
/// The source can apply a request that has lost its connection after a later one, and its config APIs have no conditional
/// change. Each request is therefore recorded here before it is sent, until it is confirmed or the source has given up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceFence {
    /// The configs that the fence sets, with their previous values.
    pub original_configs: FencedConfigs,
    pub state: FenceState,
    /// The seconds for which the source may still apply an unconfirmed request to set the fence. The syncing broker
    /// counts them down, so that neither a clock nor another syncing broker changes the duration.
    pub late_set_s: u8,
    /// Like `late_set_s`, for a request to lift the fence.
    pub late_lift_s: u8,
    /// The broker that has sent the last request. It keeps two brokers from sharing one record of a request.
    pub sender: Option<BrokerId>,
    /// Increases with every change.
    pub version: u64,
}

/// The progress of a [`SourceFence`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceState {
    /// The source must reject writes, unless its promotion still waits.
    #[default]
    Wanted,
    /// The original configs must be restored.
    Lifting,
    /// The source has confirmed that. The fence is forgotten once no replica has it and no request can be late.
    Lifted,
}

impl SourceFence {
    /// Returns the next version of this fence, in `state`.
    pub fn with_state(&self, state: FenceState) -> Self {
        Self { state, version: self.version + 1, ..self.clone() }
    }
}

/// The progress of one partition through a cutover or a resync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorPartition {
    /// Set from `CuttingOver` until `Truncating`. Batches with this epoch or a higher one were written by this cluster.
    pub first_local_epoch: Option<LeaderEpoch>,
    /// Set once a leader has completed `CuttingOver`.
    pub cutover: Option<Cutover>,
    /// Set until a leader has completed `Truncating`. In `CuttingOver` it only limits the cutover point.
    pub truncate_to: Option<CutoverPoint>,
    /// The source's offset up to which repairs have covered the records after the cutover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repaired_to: Option<Offset>,
}

/// The end of the records that two clusters have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CutoverPoint {
    /// The offset after the last mirrored record.
    pub end_offset: Offset,
    /// The leader epoch of the last mirrored batch. `None` if the log has no batch with an epoch.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The result of the cutover of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cutover {
    pub point: CutoverPoint,
    /// The transactions that were open at `point`.
    pub aborted: Vec<AbortedTransaction>,
}

impl Cutover {
    /// The maximum number of aborted transactions that the metadata lists for one partition.
    pub const ABORTED_MAX: usize = 1000;
}

/// A transaction that a failover aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
}

/// A change to the [`MirrorsImage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorRecord {
    /// Creates or replaces a mirror.
    Mirror(Arc<Mirror>),
    /// Removes a mirror and the mirror state of its topics.
    RemoveMirror(Arc<str>),
    /// Creates or replaces the state of a topic.
    Topic(Uuid, MirrorTopic),
    /// Replaces the state of a partition. The default value removes it.
    Partition(PartitionId, MirrorPartition),
    /// Sets [`MirrorsImage::shared_producer_ids_end`].
    SharedProducerIdsEnd(i64),
}

/// The metadata of cluster mirroring. It is empty in a cluster that never had a mirror.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorsImage {
    pub by_name: OrdMap<Arc<str>, Arc<Mirror>>,
    /// By local topic ID. An entry is removed with its topic or its mirror.
    pub topics: OrdMap<Uuid, MirrorTopic>,
    /// A partition has no entry in `Mirroring` and `Draining`, or if it was added after the cutover.
    pub partitions: OrdMap<PartitionId, MirrorPartition>,
    /// Kafka allocated the producer IDs below this one before the import. Other Kafka clusters use the same IDs.
    pub shared_producer_ids_end: i64,
}

impl MirrorsImage {
    /// Returns whether any topic of the mirror is draining, or is no longer copied because of a cutover or a resync.
    pub fn has_begun_cutover(&self, mirror: &str) -> bool {
        self.topics_of(mirror)
            .any(|(_, it)| it.state == MirrorState::Draining || !it.state.is_copying())
    }

    /// Returns whether the state of a topic is a [transfer](MirrorState::is_transfer).
    pub fn has_transfer(&self, topic_id: &Uuid) -> bool {
        self.topic(topic_id).is_some_and(|topic| topic.state.is_transfer())
    }

    /// Returns the mirror with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.by_name.get(name)
    }

    /// Returns the state of a topic that is or was mirrored.
    pub fn topic(&self, topic_id: &Uuid) -> Option<&MirrorTopic> {
        self.topics.get(topic_id)
    }

    /// Returns the state of a topic if mirroring prevents writes to it.
    pub fn read_only(&self, topic_id: &Uuid) -> Option<&MirrorTopic> {
        self.topic(topic_id).filter(|topic| topic.state != MirrorState::Writable)
    }

    /// Returns the state that a topic gets when this image is restored from a backup, or `None` for an ordinary topic.
    ///
    /// A mirror topic cannot resume, because it may have been promoted after the backup, and because a restore aborts
    /// incomplete transactions. A writable topic becomes an ordinary one, because its log may end before its cutover point.
    pub fn restored(&self, topic_id: &Uuid) -> Option<MirrorTopic> {
        let previous = self.read_only(topic_id)?;
        let reason = "The topic was restored from a backup. Fail over to make it writable, or delete it and run \
                      `barnabas mirror alter` with --paused=false to copy it again.";
        let state = MirrorState::Failed { reason: reason.into() };
        Some(MirrorTopic { state, is_forced: false, promotion: None, ..previous.clone() })
    }

    /// Returns the topics of a mirror with their local IDs. Takes time linear in the topics of all mirrors.
    pub fn topics_of<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (Uuid, &'a MirrorTopic)> {
        let all = self.topics.iter().map(|(id, topic)| (*id, topic));
        all.filter(move |(_, topic)| *topic.mirror == *mirror)
    }

    /// Returns the entry of a partition in [`MirrorsImage::partitions`].
    pub fn partition(&self, partition: PartitionId) -> Option<&MirrorPartition> {
        self.partitions.get(&partition)
    }

    /// Returns the entries of a topic in [`MirrorsImage::partitions`], in index order.
    pub fn partitions_of(&self, topic_id: Uuid) -> impl Iterator<Item = (i32, &MirrorPartition)> {
        let entries = self.partitions.range((topic_id, 0)..=(topic_id, i32::MAX));
        entries.map(|((_, index), partition)| (*index, partition))
    }

    /// Returns whether this cluster may have issued the ID of a mirrored producer to another producer.
    pub fn may_collide(&self, producer_id: ProducerId) -> bool {
        (0..self.shared_producer_ids_end).contains(&producer_id.0)
    }

    /// Returns the records that rebuild this state.
    pub fn records(&self) -> impl Iterator<Item = MirrorRecord> {
        let end = Some(self.shared_producer_ids_end).filter(|end| *end != 0);
        let end = end.map(MirrorRecord::SharedProducerIdsEnd);
        let mirrors = self.by_name.values().cloned().map(MirrorRecord::Mirror);
        let topics = self.topics.iter().map(|(id, it)| MirrorRecord::Topic(*id, it.clone()));
        let partitions = self.partitions.iter();
        let partitions = partitions.map(|(id, it)| MirrorRecord::Partition(*id, it.clone()));
        end.into_iter().chain(mirrors).chain(topics).chain(partitions)
    }

    pub(crate) fn replay(&mut self, record: &MirrorRecord) {
        match record {
            MirrorRecord::Mirror(mirror) => {
                self.by_name.insert(mirror.name.clone(), mirror.clone());
            }
            MirrorRecord::RemoveMirror(name) => {
                self.by_name.remove(name);
                let topic_ids: Vec<Uuid> = self.topics_of(name).map(|(id, _)| id).collect();
                for topic_id in topic_ids {
                    self.remove_topic(topic_id);
                }
            }
            MirrorRecord::Topic(id, topic) => {
                self.topics.insert(*id, topic.clone());
            }
            MirrorRecord::Partition(id, partition) if *partition == MirrorPartition::default() => {
                self.partitions.remove(id);
            }
            MirrorRecord::Partition(id, partition) => {
                self.partitions.insert(*id, partition.clone());
            }
            MirrorRecord::SharedProducerIdsEnd(end) => self.shared_producer_ids_end = *end,
        }
    }

    pub(crate) fn remove_topic(&mut self, topic_id: Uuid) {
        self.topics.remove(&topic_id);
        let indexes: Vec<i32> = self.partitions_of(topic_id).map(|(index, _)| index).collect();
        for index in indexes {
            self.partitions.remove(&(topic_id, index));
        }
    }
}
