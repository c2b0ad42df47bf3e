//! The epochs of producers whose commits and markers are queued for the log.
//!
//! A write that the log rejects closes the shard and all its groups, so fenced producers must be rejected earlier. The
//! submitter of an event checks against the log, and this module checks against the queued writes.

use std::collections::HashMap;

use protocol_codec::{ErrorCode, ProducerId};
use storage::{EndTransaction, MarkerAttempt};

/// The minimum number of cached producers, which exceeds the number that can have queued writes.
const CACHE_SIZE: usize = 4096;

#[derive(Debug, Clone, Copy)]
struct ProducerEpochs {
    producer: i16,
    /// The epoch of the coordinator that wrote the producer's last marker.
    coordinator: i32,
    /// The last attempt of that coordinator, see [`storage::MarkerFence`].
    attempt: Option<MarkerAttempt>,
    /// Whether the producer has committed offsets since its last marker.
    is_open: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ProducerCache {
    recent: HashMap<ProducerId, ProducerEpochs>,
    /// The previous generation of the cache, which is dropped when `recent` fills up.
    older: HashMap<ProducerId, ProducerEpochs>,
}

impl ProducerCache {
    /// Validates and records a transactional offset commit.
    pub(crate) fn admit_commit(
        &mut self,
        producer_id: ProducerId,
        producer_epoch: i16,
    ) -> Result<(), ErrorCode> {
        let cached = self.get(producer_id);
        let (coordinator, attempt) =
            cached.map_or((-1, None), |cached| (cached.coordinator, cached.attempt));
        let epochs =
            ProducerEpochs { producer: producer_epoch, coordinator, attempt, is_open: true };
        self.admit(producer_id, epochs)
    }

    /// Validates and records a transaction marker.
    pub(crate) fn admit_end(&mut self, end: &EndTransaction) -> Result<(), ErrorCode> {
        let producer = end.producer_epoch;
        let coordinator = end.marker.coordinator_epoch;
        let cached = self.get(end.producer_id);
        // With KIP-890 each transaction has its own epoch, so a late duplicate marker must not end the next
        // transaction.
        let is_late = end.version.has_epoch_per_transaction()
            && producer < i16::MAX
            && cached.is_some_and(|cached| cached.is_open && cached.producer == producer);
        if is_late {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let last = cached.filter(|cached| cached.coordinator == coordinator);
        let last = last.and_then(|cached| cached.attempt);
        let attempt = end.fence.map(|fence| fence.attempt);
        if attempt.is_some() && attempt <= last {
            return Err(ErrorCode::DuplicateSequenceNumber);
        }
        let epochs =
            ProducerEpochs { producer, coordinator, attempt: attempt.or(last), is_open: false };
        self.admit(end.producer_id, epochs)
    }

    fn admit(&mut self, producer_id: ProducerId, epochs: ProducerEpochs) -> Result<(), ErrorCode> {
        if let Some(cached) = self.get(producer_id) {
            if epochs.producer < cached.producer {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            if epochs.coordinator < cached.coordinator {
                return Err(ErrorCode::TransactionCoordinatorFenced);
            }
        }
        if self.recent.len() >= CACHE_SIZE {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(producer_id, epochs);
        Ok(())
    }

    fn get(&self, producer_id: ProducerId) -> Option<ProducerEpochs> {
        self.recent.get(&producer_id).or_else(|| self.older.get(&producer_id)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_fences_recent_producers_and_drops_old_ones() {
        let mut cache = ProducerCache::default();
        let size = i64::try_from(CACHE_SIZE).unwrap();
        for id in 0..=2 * size {
            cache.admit_commit(ProducerId(id), 1).unwrap();
        }
        for id in [size, 2 * size] {
            assert_eq!(cache.admit_commit(ProducerId(id), 0), Err(ErrorCode::InvalidProducerEpoch));
        }
        assert_eq!(cache.admit_commit(ProducerId(size - 1), 0), Ok(()));
    }
}
