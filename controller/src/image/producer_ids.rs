//! The state of producer ID allocation.

use protocol_codec::{BrokerId, ProducerId};

/// Tracks the producer ID blocks allocated to brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdsImage {
    /// The first ID of the next block. All lower IDs are allocated.
    pub next_producer_id: ProducerId,
    /// The broker that received the last block, or `None` before the first allocation.
    pub last_broker_id: Option<BrokerId>,
    pub last_broker_epoch: i64,
}

impl Default for ProducerIdsImage {
    fn default() -> Self {
        ProducerIdsImage {
            next_producer_id: ProducerId(0),
            last_broker_id: None,
            last_broker_epoch: -1,
        }
    }
}
