//! The broker's part in admitting a producer's batch: transaction verification and the limit on recent producers.

use std::fmt;

use super::verification::Verification;
use super::{
    EVICTED_AT_ONCE, PRODUCERS_MAX, ProducerBatch, ProducerCharge, ProducerStateEntry,
    ProducerStateManager,
};

/// Charges a producer that becomes [recent](super::eviction) on this leader, or rejects its batch with a message for the
/// client. It runs under the writer lock, so it must not block.
pub type ChargeProducer<'a> =
    &'a dyn Fn(&ProducerBatch, Occupancy) -> Result<ProducerCharge, String>;

/// The facts about a partition's producer state that decide whether a producer is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Occupancy {
    /// The number of producers in the partition.
    pub producers: usize,
    /// Whether the partition has state for this producer, and so checks its sequence numbers.
    pub is_known: bool,
}

impl Occupancy {
    /// Returns whether eviction cannot keep the partition near [`PRODUCERS_TARGET`](super::PRODUCERS_TARGET).
    pub fn is_crowded(self) -> bool {
        self.producers >= PRODUCERS_MAX / 4 * 3
    }

    /// Returns whether the producer is unknown, and its state could soon displace that of a recent producer.
    pub fn is_full(self) -> bool {
        !self.is_known && self.producers >= PRODUCERS_MAX - 2 * EVICTED_AT_ONCE
    }

    /// Returns the occupancy if a producer with this `entry` needs a charge. An open transaction needs none, so that it
    /// can always finish.
    pub(crate) fn if_uncharged(
        producers: &ProducerStateManager,
        entry: Option<&ProducerStateEntry>,
    ) -> Option<Self> {
        let is_exempt = |entry: &ProducerStateEntry| {
            entry.charge.is_some() || entry.current_txn_first_offset.is_some()
        };
        let occupancy = || Self { producers: producers.len(), is_known: entry.is_some() };
        (!entry.is_some_and(is_exempt)).then(occupancy)
    }
}

/// The broker's part of the checks for a client's batch.
#[derive(Clone, Copy)]
pub struct Admission<'a> {
    pub verification: Verification,
    /// `None` admits every producer.
    pub charge_producer: Option<ChargeProducer<'a>>,
    /// Whether the batch may exceed `max.message.bytes` and `segment.bytes`.
    pub allows_oversize: bool,
}

impl fmt::Debug for Admission<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission")
            .field("verification", &self.verification)
            .finish_non_exhaustive()
    }
}

impl From<Verification> for Admission<'_> {
    fn from(verification: Verification) -> Self {
        Self { verification, charge_producer: None, allows_oversize: false }
    }
}
