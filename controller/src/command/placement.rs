//! Commands for leader elections and partition reassignments.

use std::sync::Arc;

use protocol_codec::BrokerId;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;

/// The type of election in an ElectLeaders request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionType {
    /// Elects the first replica if it is in sync.
    Preferred,
    /// Elects any replica of a leaderless partition, which can lose records.
    Unclean,
}

/// Identifies a partition by topic name and index.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionRef {
    pub topic: Arc<str>,
    pub partition_id: i32,
}

/// An AlterPartitionReassignments request (KIP-455).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartitionReassignments {
    pub reassignments: Vec<Reassignment>,
    /// If false, the number of replicas of a partition must not change.
    pub allow_replication_factor_change: bool,
}

/// The target replicas of a partition. The first one is the preferred leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: PartitionRef,
    /// `None` cancels the ongoing reassignment.
    pub replicas: Option<Vec<BrokerId>>,
}

/// The result of an election or reassignment for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionResult {
    pub partition: PartitionRef,
    pub result: Result<(), ApiError>,
}
