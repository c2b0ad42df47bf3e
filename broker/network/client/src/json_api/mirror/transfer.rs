//! The bodies for a *transfer*, in which a tool copies the records that one cluster has received after a cutover to the
//! other. The brokers only keep other writers away from the topics, and record the result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::TopicState;

/// The direction of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From the source to this cluster.
    Repair,
    /// From this cluster to the source.
    Return,
}

/// A topic of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferTopic {
    pub topic: String,
    /// The end offsets are final in [`TopicState::Returning`]. In [`TopicState::Repairing`], only the repair adds to them.
    pub state: TopicState,
    pub state_epoch: u64,
    /// It is zero if the source has no topic IDs.
    pub source_topic_id: String,
    /// Whether the source topic may have a source fence.
    pub is_source_fenced: bool,
    pub is_compacted: bool,
    /// The producer ID and epoch of the records that a repair writes to this cluster.
    pub repair_producer: (i64, i16),
    /// The producer ID of the records that a return writes to the source.
    pub return_producer_id: i64,
    /// Ordered by index. It is empty for a topic that is still mirrored.
    pub partitions: Vec<TransferPartition>,
}

/// The offsets of a partition. Both clusters have the same records before `cutover`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferPartition {
    pub partition: i32,
    pub cutover: i64,
    /// The log end offset in this cluster, which can be above the high watermark.
    pub end: i64,
    /// The source's offset up to which repairs are complete, or `cutover` if there was none.
    pub repaired_to: i64,
    /// Whether compaction may have removed a tombstone after `cutover`.
    pub may_lack_tombstones: bool,
    /// The source has a higher leader epoch only after a failback. `None` if the partition was added after the cutover.
    pub first_local_epoch: Option<i32>,
    /// The first offset of each transaction that a failover has aborted, by producer ID. The source may have committed it.
    pub aborted: BTreeMap<i64, i64>,
}

impl TransferPartition {
    /// Returns the offset before which both clusters have also committed the same transactions.
    pub fn common_end(&self) -> i64 {
        self.aborted.values().copied().fold(self.cutover, i64::min)
    }
}

/// The offsets that a group has on the source for one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceOffsets {
    pub mirror: String,
    pub group: String,
    pub is_share_group: bool,
    pub topic: String,
    /// The index and the offset of each partition.
    pub offsets: Vec<(i32, i64)>,
}

/// A step of the transfer of one topic. It fails unless `state_epoch` is current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStep {
    pub topic: String,
    pub state_epoch: u64,
    pub step: TransferStep,
}

/// A change to the state of a promoted topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransferStep {
    /// Enters [`TopicState::Repairing`] or [`TopicState::Returning`].
    Begin(Direction),
    /// Makes the topic writable again.
    Cancel,
    /// Makes the topic writable again, and sets [`TransferPartition::repaired_to`] for each partition in index order.
    FinishRepair(Vec<i64>),
    /// Enters [`TopicState::Returned`].
    FinishReturn,
}
