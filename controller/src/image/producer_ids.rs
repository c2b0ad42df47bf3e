//! The state of producer ID allocation.

/// Tracks the producer ID blocks allocated to brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdsImage {
    /// The first ID of the next block. All lower IDs are allocated.
    pub next_producer_id: i64,
    /// The broker that received the last block, or -1 before the first allocation.
    pub last_broker_id: i32,
    pub last_broker_epoch: i64,
}

impl Default for ProducerIdsImage {
    fn default() -> Self {
        ProducerIdsImage { next_producer_id: 0, last_broker_id: -1, last_broker_epoch: -1 }
    }
}
