//! The partitions of a share group that have state at the share coordinators, and the changes that operators make to them.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::{ErrorCode, StrBytes, Uuid};

/// A topic's name and some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedPartitions {
    pub name: StrBytes,
    pub partitions: BTreeSet<i32>,
}

/// The partitions for which the share coordinator has state (Kafka's `ShareGroupStatePartitionMetadata`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatePartitions {
    /// Partitions whose initialization is not confirmed yet.
    pub initializing: BTreeMap<Uuid, NamedPartitions>,
    pub initialized: BTreeMap<Uuid, NamedPartitions>,
    /// Topics whose state is being deleted.
    pub deleting: BTreeMap<Uuid, StrBytes>,
}

impl StatePartitions {
    /// Returns whether a partition is initialized or being initialized.
    pub fn contains(&self, topic_id: Uuid, partition: i32) -> bool {
        let topics =
            self.initialized.get(&topic_id).into_iter().chain(self.initializing.get(&topic_id));
        topics.map(|topic| &topic.partitions).any(|partitions| partitions.contains(&partition))
    }

    /// Returns all topics that may have state at a share coordinator.
    pub fn topics(&self) -> BTreeSet<Uuid> {
        self.initialized
            .keys()
            .chain(self.initializing.keys())
            .chain(self.deleting.keys())
            .copied()
            .collect()
    }
}

/// A partition that an offset reset has initialized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitializedPartition {
    pub topic_id: Uuid,
    pub name: StrBytes,
    pub partition: i32,
}

/// Whether the share coordinators have finished deleting a group's state for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    Pending,
    Done,
}

/// Why the partition states of a share group cannot be read or changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatesError {
    /// No group has this id.
    NotFound,
    /// The id belongs to a group of another type.
    NotShareGroup,
    /// The code describes the problem.
    Other(ErrorCode),
}

impl From<ErrorCode> for StatesError {
    fn from(code: ErrorCode) -> Self {
        Self::Other(code)
    }
}

impl From<StatesError> for ErrorCode {
    fn from(error: StatesError) -> Self {
        match error {
            StatesError::NotFound | StatesError::NotShareGroup => ErrorCode::GroupIdNotFound,
            StatesError::Other(code) => code,
        }
    }
}
