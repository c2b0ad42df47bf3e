//! The fence that lets a partition leader reject a delayed or duplicated transaction marker.
//!
//! Before transaction version 2 (KIP-890), consecutive transactions of a producer have the same
//! producer epoch and coordinator epoch. A marker that arrives late would end the next transaction.
//!
//! The coordinator therefore names the leader that each attempt is for, and numbers its attempts. It
//! makes one attempt at a time for a partition, and completes the transaction only after its latest
//! attempt has succeeded. Any request that is still in flight at that point is rejected:
//!
//! | the request | is rejected by |
//! |---|---|
//! | was sent in an earlier coordinator epoch | the coordinator epoch of the marker in the log |
//! | is for an earlier leader epoch, broker process or topic | its [`MarkerTarget`] |
//! | is for the leader that wrote the marker | its [`MarkerAttempt`], which is not above that marker's |
//!
//! The first row holds because a coordinator commits the decision in its own epoch before it sends a marker, so
//! each later coordinator either writes a marker too or finds that the earlier one completed.
//!
//! The leader keeps the last attempt in memory only. That is sufficient because everything that
//! discards this memory also changes the target, except for the expiry of the producer ID.

use protocol_codec::{LeaderEpoch, Uuid};

/// Identifies one attempt of a transaction coordinator to write a marker to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerFence {
    pub target: MarkerTarget,
    pub attempt: MarkerAttempt,
}

/// The partition leader that a marker is for. Any other leader rejects the marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerTarget {
    /// A topic that is deleted and created again starts at leader epoch 0.
    pub topic_id: Uuid,
    pub leader_epoch: LeaderEpoch,
    /// The leader's broker epoch. An untiered partition with one replica keeps its leader epoch across a
    /// clean restart.
    pub broker_epoch: i64,
}

/// Orders the attempts that are made in one coordinator epoch. A retry compares greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MarkerAttempt {
    /// The coordinator's broker epoch, which increases when a restart resets `sequence`.
    pub broker_epoch: i64,
    /// Increases with each attempt of the coordinator's process.
    pub sequence: i64,
}
