//! The parts of the Mirror API that concern committed offsets and ACLs.

use serde::{Deserialize, Serialize};

/// The most groups that [`OffsetsStatus::listed`] has.
pub const LISTED_GROUPS_MAX: usize = 1000;

/// The most topics that [`GroupStatus::topics`] has.
pub const LISTED_TOPICS_MAX: usize = 10;

/// The result of the latest sync of a mirror's committed offsets. The counts cover all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetsStatus {
    /// When the last sync that listed all groups and had no error began, in milliseconds since the Unix epoch.
    pub synced_at_ms: Option<i64>,
    /// Whether the latest sync was such a sync.
    pub is_complete: bool,
    /// For how long the syncing broker has watched the groups, in milliseconds. It knows no earlier commit on the source.
    pub observed_ms: u64,
    /// The number of selected groups that have offsets for mirrored or promoted topics on the source.
    pub groups: usize,
    /// The number of groups in [`GroupState::Behind`].
    pub behind: usize,
    /// The number of groups in [`GroupState::Moved`].
    pub moved: usize,
    /// The number of groups in [`GroupState::Diverged`].
    pub diverged: usize,
    /// The number of groups that have members in both clusters, and therefore process records twice.
    pub active_in_both: usize,
    /// The number of groups with [`GroupStatus::is_left_behind`].
    pub left_behind: usize,
    /// At most [`LISTED_GROUPS_MAX`] groups. Those that [need attention](GroupStatus::needs_attention) come first. The
    /// others follow by their last use of the source, so no omitted group has used it later than the last of these.
    pub listed: Vec<GroupStatus>,
    /// The first error, or the reason why the list of groups has been incomplete for 5 seconds. Other groups may have been synced.
    pub error: Option<String>,
    /// The first reason why a group config was not copied.
    pub config_error: Option<String>,
}

/// How a group's position in this cluster relates to that on the source. A later variant takes precedence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupState {
    /// The group would resume here where it is on the source.
    #[default]
    Synced,
    /// The group has members or has made progress here, and has made none on the source since.
    Moved,
    /// The source's position has not arrived yet. The group would repeat records if it moved now.
    Behind,
    /// The positions could not be compared.
    Unknown,
    /// The group has made progress on the source that cannot be synced. The operator must choose a position.
    Diverged,
}

/// A group of the source that has offsets for the topics of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub group: String,
    pub is_share_group: bool,
    /// Whether the source shows no protocol for the group. Its consumers use `assign()`, and never appear as members.
    pub is_standalone: bool,
    pub state: GroupState,
    /// The cause and the fix for `Behind`, `Unknown` and `Diverged`, as a sentence that names the group.
    pub reason: Option<String>,
    /// Whether the group has been active on the source since one of its topics was promoted, and has not moved since.
    pub is_left_behind: bool,
    /// The first [`LISTED_TOPICS_MAX`] of its topics by name.
    pub topics: Vec<String>,
    /// The sum of its offsets on the source, which changes when it makes progress there.
    pub source_position: i64,
    /// For how long the syncing broker has seen no commit of the group on the source. Only `CompareGroup` sets it.
    pub source_idle_ms: i64,
    pub source: GroupActivity,
    pub destination: GroupActivity,
}

/// The use of a group in one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupActivity {
    pub has_members: bool,
    /// The time since a client last committed, or `None` if no commit is known. On the source, a commit that changes no
    /// offset is known only after a promotion.
    pub commit_age_ms: Option<u64>,
}

impl GroupStatus {
    /// Returns whether the group has members in both clusters, and therefore processes records twice.
    pub fn is_active_in_both(&self) -> bool {
        self.source.has_members && self.destination.has_members
    }

    /// Returns whether the group is left behind, or would not resume here where it is on the source.
    pub fn needs_attention(&self) -> bool {
        self.is_left_behind || self.state > GroupState::Moved
    }
}

impl GroupState {
    /// Returns the name that JSON uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Synced => "synced",
            Self::Moved => "moved",
            Self::Behind => "behind",
            Self::Unknown => "unknown",
            Self::Diverged => "diverged",
        }
    }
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
    /// When the mirroring of the topic began. It fences a request from before a resync or a recreation of the topic.
    pub since_ms: i64,
    /// Whether the offsets are the start offsets of a share group.
    pub is_share_group: bool,
    /// Whether the offsets are only compared.
    pub validate_only: bool,
    pub partitions: Vec<PartitionCommit>,
}

/// The state of a group in this cluster before a [`GroupCommit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitOutcome {
    /// Whether the group has members or has made progress in this cluster. Nothing is written then.
    pub is_in_use: bool,
    /// Whether the offsets differ from both the last copy and the group's offsets in this cluster.
    pub has_source_progress: bool,
    pub activity: GroupActivity,
}

/// A topic that a resync is about to truncate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TruncatedTopic {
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
