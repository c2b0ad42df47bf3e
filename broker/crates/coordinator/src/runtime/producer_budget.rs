//! The `producers` pool of `barnabas.state.max.bytes`: the producer state of all logs of a broker.
//!
//! Only a client's batch from a producer that its partition does not know is checked. Producer state does not record
//! its owner, so the attribution is approximate: when the logs hold less than was charged, all charges shrink in
//! proportion. State that no client created here, such as replicated or loaded state, has the owner `None`.

use std::collections::BTreeMap;

use broker_common::fair_share::{FairShare, ShareExceeded};
use broker_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::{ProducerId, Uuid};
use storage::ProducerBatch;
use storage::log::producer_state::verification::is_later;

use super::budget::{Owner, PoolUsage};

/// The memory of one producer in one partition, including the unused slots of the hash table.
const PRODUCER_BYTES: usize = 400;

/// The number of rejected batches that one connection remembers.
const REJECTED_MAX: usize = 256;

/// Why the batch of a new producer is rejected. The client may retry in both cases.
#[derive(Debug, thiserror::Error)]
pub enum NewProducerError {
    #[error(
        "The limit for producer state is reached: {0}. Reuse producers, lower \
         producer.id.expiration.ms, or raise barnabas.state.max.bytes."
    )]
    Limit(#[from] ShareExceeded),
    #[error(
        "An earlier batch on this connection exceeded barnabas.state.max.bytes. Retry the \
         producer's batches in order, or reconnect."
    )]
    EarlierBatchRejected,
}

/// The producer state that each principal has created on this broker.
#[derive(Debug)]
pub struct ProducerBudget(Mutex<FairShare<Owner>>);

impl ProducerBudget {
    /// Creates a budget with a limit in bytes.
    pub fn new(limit: usize) -> Self {
        Self(Mutex::new(FairShare::new(limit)))
    }

    /// Charges one more producer to `principal`. `producers` is the number that the broker's logs hold.
    ///
    /// # Errors
    /// The principal would exceed its fair share.
    pub fn try_charge(&self, principal: &Principal, producers: usize) -> Result<(), ShareExceeded> {
        let used = producers * PRODUCER_BYTES;
        let mut share = self.0.lock();
        let unattributed = share.held(&None);
        share.release(&None, unattributed);
        share.shrink_to(used);
        let unattributed = used - share.total();
        share.charge(&None, unattributed);
        share.try_charge(&Some(principal.clone()), PRODUCER_BYTES)
    }

    /// Returns the use of the pool when the broker's logs hold this number of producers.
    pub fn usage(&self, producers: usize) -> PoolUsage {
        let limit = self.0.lock().limit();
        PoolUsage { pool: "producers", used: producers * PRODUCER_BYTES, limit }
    }
}

/// The batches of new producers that were rejected on one connection.
///
/// An unknown producer may start at any sequence (KIP-360). If memory became free between two pipelined batches, the
/// second would be appended and the retry of the first would be out of order. This state belongs to the connection so
/// that no other client can evict it. After a reconnect, a client sends its oldest batch first.
#[derive(Debug, Default)]
pub struct RejectedBatches {
    /// The epoch and base sequence of the oldest rejected batch, by topic ID, partition and producer ID.
    oldest: BTreeMap<(Uuid, i32, ProducerId), (i16, i32)>,
    /// A rejection did not fit in `oldest`, so only sequence 0 is known to have no predecessor.
    overflowed: bool,
}

impl RejectedBatches {
    /// Admits the batch of a new producer if it follows no rejected batch and `charge` succeeds.
    ///
    /// # Errors
    /// The batch may follow a rejected one, or `charge` fails.
    pub fn admit(
        &mut self,
        (topic_id, partition): (Uuid, i32),
        batch: &ProducerBatch,
        charge: impl FnOnce() -> Result<(), ShareExceeded>,
    ) -> Result<(), NewProducerError> {
        let key = (topic_id, partition, batch.producer_id);
        let follows_rejected = self.oldest.get(&key).is_some_and(|&(epoch, sequence)| {
            epoch == batch.producer_epoch && is_later(batch.base_sequence, sequence)
        });
        if follows_rejected || self.overflowed && batch.base_sequence != 0 {
            return Err(NewProducerError::EarlierBatchRejected);
        }
        self.oldest.remove(&key);
        let Err(exceeded) = charge() else { return Ok(()) };
        if self.oldest.len() < REJECTED_MAX {
            self.oldest.insert(key, (batch.producer_epoch, batch.base_sequence));
        } else {
            self.overflowed = true;
        }
        Err(exceeded.into())
    }
}
