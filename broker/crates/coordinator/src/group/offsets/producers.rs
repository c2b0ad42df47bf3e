//! The epochs of producers whose commits and markers are on their way to the log.
//!
//! A write that the log refuses ends the shard, and with it all groups of the partition. So a producer that
//! was fenced is refused before: for what is in the log by whoever hands the event over, for what is still
//! queued here.

use std::collections::HashMap;

use protocol_codec::ErrorCode;
use storage::{EndTransaction, MarkerAttempt};

/// Producers that are remembered at least: more than have something queued.
const REMEMBERED: usize = 4096;

#[derive(Debug, Clone, Copy)]
struct Epochs {
    producer: i16,
    /// Of the coordinator that wrote its last marker.
    coordinator: i32,
    /// The last attempt of that coordinator, see [`storage::MarkerFence`].
    attempt: Option<MarkerAttempt>,
    /// It has committed since its last marker.
    is_open: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Producers {
    recent: HashMap<i64, Epochs>,
    /// Those before them, until `recent` is full.
    older: HashMap<i64, Epochs>,
}

impl Producers {
    /// A producer commits offsets in its transaction.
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

    /// Its coordinator ends the transaction.
    pub(crate) fn admit_end(&mut self, end: &EndTransaction) -> Result<(), ErrorCode> {
        let (producer, coordinator) = (end.producer_epoch, end.marker.coordinator_epoch);
        let known = self.known(end.producer_id);
        // Each transaction has its own epoch there (KIP-890): a marker that comes a second time, late, is
        // not for the next one.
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
