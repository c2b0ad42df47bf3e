//! Orders the requests for a share partition, so that the coordinator can reject a delayed one.
//!
//! Kafka's epochs do not order two writes of one leader epoch, a repeated InitializeShareGroupState, or a
//! DeleteShareGroupState. Each operation therefore gets a stamp, which its retries reuse. The coordinator
//! stores the last stamp of the partition leader and that of the group coordinator with the state. It
//! rejects a lower stamp, and acknowledges an equal one without applying the request again.

/// The position of an operation among those of its sender and of the sender's predecessors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The last metadata entry that the sender had applied. A restarted or newly elected sender has applied
    /// its own registration or election, so its stamps are above those of its predecessor.
    pub metadata_index: i64,
    /// Increases with each operation of the sender's process.
    pub sequence: i64,
}

impl Stamp {
    /// Returns `None` for the default value -1, which Kafka leaves in these fields.
    pub fn decode(metadata_index: i64, sequence: i64) -> Option<Self> {
        (metadata_index >= 0).then_some(Self { metadata_index, sequence })
    }

    /// Returns the metadata index and the sequence, or -1 for both.
    pub fn encode(stamp: Option<Self>) -> (i64, i64) {
        stamp.map_or((-1, -1), |stamp| (stamp.metadata_index, stamp.sequence))
    }
}
