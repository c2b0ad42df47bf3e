//! The changes that the balancer makes to the metadata.

use protocol_codec::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};

use crate::image::balancer::{BrokerMark, PartitionId, QueuedMove};

/// One decision of the balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerChange {
    /// Marks a broker as new or draining. `None` removes the mark.
    Mark { broker_id: BrokerId, mark: Option<BrokerMark> },
    /// Pauses or resumes the balancer. Running reassignments continue while it is paused.
    Pause(bool),
    /// Sets whether an operator chose the replicas of a topic. An unknown topic is ignored.
    SetManual { topic_id: Uuid, is_manual: bool },
    /// Changes the move of one partition.
    Move(PartitionId, MoveChange),
}

/// A change to the move of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveChange {
    /// Sets the target. The partition must have no external reassignment, and the `expected` replicas if they are set.
    Queue { queued: QueuedMove, expected: Option<Vec<BrokerId>> },
    /// Starts the reassignment to these replicas, as one step towards the target. It can replace a step whose added
    /// replicas are in sync.
    Start(Vec<BrokerId>),
    /// Cancels the running step and keeps the target.
    Revert,
    /// Cancels the running step, if any, and removes the target.
    Remove,
    /// Like `Remove`, but also cancels an external reassignment. Only operators request this.
    Cancel,
}
