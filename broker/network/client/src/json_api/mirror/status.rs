//! The status of a mirror, which the CLI, the web console and `doctor` show.

use std::collections::BTreeMap;

use controller::features::mirror::image::FencedConfigs;
use serde::{Deserialize, Serialize};

use super::groups::{AclsStatus, OffsetsStatus};
use super::{PartitionCutover, PartitionProgress, Settings, TopicState};

/// A mirror with the progress of all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub mirror: String,
    pub source_cluster_id: String,
    /// Increases with each change of the settings and each promotion.
    pub version: u64,
    pub settings: Settings,
    #[serde(flatten)]
    pub progress: Progress,
    /// `None` if the broker that syncs the mirror did not respond.
    pub sync: Option<SyncStatus>,
    /// Ordered by name.
    pub topics: Vec<TopicStatus>,
    /// Whether the source is verified to have had no client for 5 minutes.
    pub is_source_unused: bool,
    /// The conditions that need an operator.
    pub problems: Vec<String>,
    /// The conditions that may be intentional or temporary.
    pub notes: Vec<String>,
}

/// The results of the latest sync of a mirror's topics, committed offsets and ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatus {
    /// The broker that syncs the mirror.
    pub broker: i32,
    /// Whether that broker has listed the source's topics at least once.
    pub is_listed: bool,
    /// The reason why the last sync of the topics failed.
    pub error: Option<String>,
    /// The reason for each selected topic that cannot be created or updated.
    pub topic_errors: BTreeMap<String, String>,
    /// The selected topics that are not created, because all others have had their cutover.
    pub unmirrored: Vec<String>,
    /// The reason for each topic config of the source that is not copied, by config name.
    pub skipped_configs: BTreeMap<String, String>,
    pub offsets: OffsetsStatus,
    /// `None` if ACLs are not being synced.
    pub acls: Option<AclsStatus>,
}

/// A mirror topic with the partitions of all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStatus {
    pub topic: String,
    pub state: TopicState,
    /// The reason for [`TopicState::Failed`].
    pub failure: Option<String>,
    /// The unmet condition of a promotion that can still be cancelled.
    pub waiting_for: Option<String>,
    /// Whether a failover, as opposed to a promotion, has made the topic writable.
    pub is_forced: bool,
    pub partition_count: i32,
    #[serde(flatten)]
    pub progress: Progress,
    /// Ordered by index. It lacks partitions whose leader is unavailable, and is empty after the cutover.
    pub partitions: Vec<PartitionProgress>,
    /// The partitions that have had their cutover, ordered by index.
    pub cutover: Vec<PartitionCutover>,
    /// The configs that a source fence replaces, with their original values. It is empty unless the source topic may
    /// be fenced.
    pub fenced_configs: FencedConfigs,
    /// The number of offsets that the source has after the cutover, and that no repair has copied.
    pub late_offsets: i64,
    pub source: SourceUse,
    /// Describes at most 20 producers that have written to the source in the last day, the active ones first.
    pub producers: Vec<String>,
    /// The number of those producers, including the omitted ones.
    pub producer_count: usize,
}

/// Whether producers use a topic on the source. Those that need attention come first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceUse {
    /// A producer has written recently, or has an open transaction.
    Active,
    /// The topic has not been observed for long enough.
    #[default]
    Unknown,
    /// The source rejects all writes, so its producers cannot be seen.
    Fenced,
    Idle,
}

/// The remaining work of one or more topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The number of offsets to copy, or `None` if a partition does not know the current end of its source.
    pub lag: Option<i64>,
    /// An estimate of the bytes to copy. It is a lower bound if `lag` is `None`.
    pub lag_bytes: u64,
    pub bytes_per_second: u64,
    /// The time to copy `lag_bytes` at the current rate, or `None` if there is no lag or no estimate.
    pub remaining_ms: Option<u64>,
}
