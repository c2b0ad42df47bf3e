//! The state of a source as the syncing broker has read it, on which the status and each promotion are based.
//!
//! Durations are in milliseconds of the syncing broker's monotonic clock, and end at the last successful read.

use std::collections::BTreeMap;

use super::groups::GroupStatus;
use super::status::SyncStatus;
use controller::features::mirror::image::FencedConfigs;
use protocol_codec::Uuid;
use serde::{Deserialize, Serialize};

/// The state of one mirror's source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// The time since the snapshot was completed.
    pub age_ms: i64,
    pub sync: SyncStatus,
    /// The source of each mirror topic, by local topic ID.
    pub topics: Vec<(Uuid, SourceTopic)>,
    pub answer: Answer,
}

/// The reads that only a query or the final sync of a promotion needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Answer {
    /// The groups of the query, compared in both clusters with their pending commits.
    pub groups: Vec<GroupStatus>,
    /// The names of those that are in use here for a topic of the promotion, which therefore leaves their offsets alone.
    pub moved: Vec<String>,
    /// A failure that can affect any group.
    pub error: Option<String>,
    /// Whether the source omits the groups that the mirror's user may not describe.
    pub hides_groups: bool,
    /// The configs that a fence would replace in each topic, or the reason why the source cannot be fenced.
    pub fences: Option<Result<BTreeMap<String, FencedConfigs>, String>>,
}

/// A topic of the source.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SourceTopic {
    /// The reason why the last read has failed. The other fields are then from an earlier one.
    pub error: Option<String>,
    /// In index order.
    pub ends: Vec<End>,
    /// The writes of all producers together, or `None` if none was observed.
    pub writes: Option<Writes>,
    /// For how long the topic has been observed without a fence, which hides its producers.
    pub observed_ms: i64,
    /// The state epoch of the mirror topic at the last read, and for how long the source has been observed in it.
    pub state_epoch: u64,
    pub state_ms: i64,
    /// The time since the end of the last long outage of the source, or `None` if there was none.
    pub recovered_ms: Option<i64>,
    /// At most 20, ordered by an open transaction, then by being within their usual pause, and then by the last write.
    pub producers: Vec<Producer>,
    /// The number of recent producers, including those that `producers` omits.
    pub producer_count: usize,
    /// `None` unless the metadata has a source fence.
    pub fence: Option<FenceView>,
    /// The reason why the last step for the topic has failed.
    pub step_error: Option<String>,
}

/// The end of a partition on the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// The log end offset. The high watermark would omit records that were acknowledged with `acks=1`.
    pub offset: i64,
    pub leader_epoch: i32,
}

/// The timing of the writes of a producer or a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes {
    /// The time since the last write.
    pub idle_ms: i64,
    /// The longest recent time between two writes, or 0 if it is unknown.
    pub pause_ms: i64,
}

/// A producer of a source topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Producer {
    /// The transactional ID or the producer ID. `None` stands for all producers without idempotence.
    pub name: Option<String>,
    pub writes: Writes,
    pub has_open_transaction: bool,
}

/// The configs of a source fence according to the online replicas. An offline broker reads them before it can lead.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FenceView {
    /// The version that the fence had in the metadata before the read, and for how long it has had it.
    pub version: u64,
    pub version_ms: i64,
    /// The reason why the last read has failed. The following fields are then from an earlier one.
    pub error: Option<String>,
    /// Whether the source topic was deleted or recreated.
    pub is_gone: bool,
    /// Whether every replica has every config.
    pub is_set: bool,
    /// Whether a replica has the config that rejects writes.
    pub rejects: bool,
    /// Whether a replica has any config of the fence that differs from the original.
    pub remains: bool,
    /// The `KEY=VALUE` of each config that a replica lacks, and without which writes can pass.
    pub missing: Vec<String>,
}
