//! The parts of the Mirror API that concern committed offsets and ACLs.

use serde::{Deserialize, Serialize};

/// The result of the latest sync of a mirror's committed offsets. The lists are ordered by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetsStatus {
    /// When the last sync without errors began, in milliseconds since the Unix epoch.
    pub synced_at_ms: Option<i64>,
    /// The number of selected groups that have offsets for mirrored topics on the source.
    pub groups: usize,
    /// The groups that have committed beyond the mirrored records. They would repeat records if they moved now.
    pub behind: Vec<String>,
    /// The groups that have used this cluster. Their offsets are no longer synced.
    pub moved: Vec<String>,
    /// The groups that have members in both clusters, and therefore process records twice.
    pub active_in_both: Vec<String>,
    /// The first error. Other groups may have been synced.
    pub error: Option<String>,
}

/// The result of the latest sync of a mirror's ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclsStatus {
    /// The number of the source's ACLs that this cluster has.
    pub copied: usize,
    /// The number of ACLs that only this cluster has, including copies that the mirror cannot remove safely.
    pub local_only: usize,
    /// The source's SCRAM users that have no credential in this cluster.
    pub missing_users: Vec<String>,
    pub error: Option<String>,
}

/// Offsets of one group and topic, which the syncing broker sends to the group's coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCommit {
    pub group: String,
    pub topic: String,
    /// When the mirroring of the topic began. It fences a request from before a failback or a recreation of the topic.
    pub since_ms: i64,
    pub partitions: Vec<PartitionCommit>,
}

/// A topic that a failback is about to truncate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailbackTopic {
    /// Fences a delayed request. `None` if the topic has no mirror state.
    pub state_epoch: Option<u64>,
    /// The truncation offset of each partition, in index order.
    pub offsets: Vec<i64>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCommit {
    pub partition: i32,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    pub metadata: String,
}
