//! What operators say about who leads and where replicas lie.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::ApiError;

/// Which election a request wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionType {
    /// The first replica leads, if it is in sync.
    Preferred,
    /// Anybody leads where nobody does, at the price of lost records.
    Unclean,
}

/// A partition as a request names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionRef {
    pub topic: Arc<str>,
    pub partition_id: i32,
}

/// Moves of replicas to other brokers (KIP-455).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartitionReassignments {
    pub reassignments: Vec<Reassignment>,
    /// Otherwise a partition must get as many replicas as it has.
    pub allow_replication_factor_change: bool,
}

/// Where the replicas of a partition shall lie; the first one is preferred as leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: PartitionRef,
    /// `None` takes back the reassignment that is under way.
    pub replicas: Option<Vec<i32>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionResult {
    pub partition: PartitionRef,
    pub result: Result<(), ApiError>,
}
