//! Allocates producer IDs.
//!
//! Each broker process counts up from a random ID, instead of getting blocks from the controller as in Kafka (KIP-730).
//! A stored counter would repeat its IDs after a restore, in a copy of the cluster and in a mirror's source, and a
//! partition discards the first batches of a producer that has the ID of an earlier one.
//!
//! Two processes that issue `a` and `b` IDs share one with a probability of `(a + b) / 2^53`.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use protocol_codec::{ProducerId, Uuid};

/// The IDs at which a process can start. A Kafka cluster starts at 0 and does not reach them. JSON parsers that use
/// floating-point numbers read IDs below 2^53 exactly.
const FIRST_IDS: Range<i64> = (1 << 40)..(1 << 53) - (1 << 40);

/// Issues producer IDs without the controller or the disk.
#[derive(Debug)]
pub struct ProducerIdManager {
    next: AtomicI64,
}

impl ProducerIdManager {
    /// Creates a manager whose first ID depends on `random`, which must be a new random UUID.
    pub fn new(random: Uuid) -> Self {
        let choices = u128::from((FIRST_IDS.end - FIRST_IDS.start).unsigned_abs());
        let distance = u128::from_be_bytes(*random.as_bytes()) % choices;
        Self { next: AtomicI64::new(FIRST_IDS.start + distance as i64) }
    }

    /// Returns an unused ID.
    pub fn next(&self) -> ProducerId {
        ProducerId(self.next.fetch_add(1, Ordering::Relaxed))
    }
}
