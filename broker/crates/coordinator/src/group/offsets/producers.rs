//! The epochs of producers whose commits and markers are queued for the log.
//!
//! A write that the log rejects closes the shard and all its groups, so fenced producers must be rejected earlier. The
//! submitter of an event checks against the log, and this module checks against the queued writes.

use std::collections::HashMap;

use protocol_codec::ErrorCode;
use storage::{EndTransaction, MarkerAttempt};

/// The minimum number of cached producers, which exceeds the number that can have queued writes.
const REMEMBERED: usize = 4096;

#[derive(Debug, Clone, Copy)]
struct Epochs {
    producer: i16,
    /// The epoch of the coordinator that wrote the producer's last marker.
    coordinator: i32,
    /// The last attempt of that coordinator, see [`storage::MarkerFence`].
    attempt: Option<MarkerAttempt>,
    /// Whether the producer has committed offsets since its last marker.
    is_open: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Producers {
    recent: HashMap<i64, Epochs>,
    /// The previous generation of the cache, which is dropped when `recent` fills up.
    older: HashMap<i64, Epochs>,
}

impl Producers {
    /// Validates and records a transactional offset commit.
    pub(crate) fn admit_commit(
        &mut self,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Result<(), ErrorCode> {
        let known = self.known(producer_id);
        let (coordinator, attempt) =
            known.map_or((-1, None), |known| (known.coordinator, known.attempt));
        let epochs = Epochs { producer: producer_epoch, coordinator, attempt, is_open: true };
        self.admit(producer_id, epochs)
    }

    /// Validates and records a transaction marker.
    pub(crate) fn admit_end(&mut self, end: &EndTransaction) -> Result<(), ErrorCode> {
        let (producer, coordinator) = (end.producer_epoch, end.marker.coordinator_epoch);
        let known = self.known(end.producer_id);
        // With KIP-890 each transaction has its own epoch, so a late duplicate marker must not end the next
        // transaction.
        let is_late = end.version.has_epoch_per_transaction()
            && producer < i16::MAX
            && known.is_some_and(|known| known.is_open && known.producer == producer);
        if is_late {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let last = known.filter(|known| known.coordinator == coordinator);
        let last = last.and_then(|known| known.attempt);
        let attempt = end.fence.map(|fence| fence.attempt);
        if attempt.is_some() && attempt <= last {
            return Err(ErrorCode::DuplicateSequenceNumber);
        }
        let epochs = Epochs { producer, coordinator, attempt: attempt.or(last), is_open: false };
        self.admit(end.producer_id, epochs)
    }

    fn admit(&mut self, producer_id: i64, epochs: Epochs) -> Result<(), ErrorCode> {
        if let Some(known) = self.known(producer_id) {
            if epochs.producer < known.producer {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            if epochs.coordinator < known.coordinator {
                return Err(ErrorCode::TransactionCoordinatorFenced);
            }
        }
        if self.recent.len() >= REMEMBERED {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(producer_id, epochs);
        Ok(())
    }

    fn known(&self, producer_id: i64) -> Option<Epochs> {
        self.recent.get(&producer_id).or_else(|| self.older.get(&producer_id)).copied()
    }
}
