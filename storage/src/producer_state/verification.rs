//! Tracks the transactions that a partition leader is verifying with their coordinator (KIP-890).
//!
//! Before it appends the first batch of a transaction, the leader verifies that the partition has been added to it.
//! Otherwise a late batch of a completed transaction would open a hanging one.
//!
//! Invariant: a verification is valid only if the producer's transaction has not ended in this partition since the
//! verification began. A guard identifies that period.

use std::collections::BTreeMap;

use protocol_codec::ProducerId;

use super::{ProducerBatch, ProducerStateError};

/// Maximum number of pending verifications. An evicted producer is simply verified again.
const PENDING_MAX: usize = 1024;

/// Identifies one verification. It becomes invalid when the producer's transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(u64);

/// The verification status of a batch's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Verification is disabled.
    Off,
    /// The transaction has not been verified.
    Missing,
    /// The coordinator has verified the partition since this guard was issued.
    Done(VerificationGuard),
}

/// The pending verifications of a partition, by producer ID.
#[derive(Debug, Default)]
pub struct Verifications {
    pending: BTreeMap<ProducerId, PendingVerification>,
    guards: u64,
}

#[derive(Clone, Copy, Debug)]
struct PendingVerification {
    guard: VerificationGuard,
    producer_epoch: i16,
    /// The lowest sequence seen. If verification fails for the first of several in-flight batches, a later one must not
    /// be appended first, or the first would be out of order forever.
    lowest_sequence: i32,
}

impl Verifications {
    /// Starts or joins the verification of this batch's transaction and returns its guard.
    pub fn begin(&mut self, batch: &ProducerBatch) -> VerificationGuard {
        if let Some(entry) = self.pending.get_mut(&batch.producer_id) {
            let is_newer = batch.producer_epoch > entry.producer_epoch;
            let is_same = batch.producer_epoch == entry.producer_epoch;
            if is_newer || is_same && is_later(entry.lowest_sequence, batch.base_sequence) {
                entry.producer_epoch = batch.producer_epoch;
                entry.lowest_sequence = batch.base_sequence;
            }
            return entry.guard;
        }
        self.evict_if_full();
        self.guards += 1;
        let guard = VerificationGuard(self.guards);
        let producer_epoch = batch.producer_epoch;
        let lowest_sequence = batch.base_sequence;
        self.pending.insert(
            batch.producer_id,
            PendingVerification { guard, producer_epoch, lowest_sequence },
        );
        guard
    }

    /// Returns whether the batch may start a transaction in this partition.
    pub fn admits(&self, batch: &ProducerBatch, verification: Verification) -> bool {
        match verification {
            Verification::Off => true,
            Verification::Missing => false,
            Verification::Done(guard) => {
                self.pending.get(&batch.producer_id).is_some_and(|entry| entry.guard == guard)
            }
        }
    }

    /// Checks that no batch with a lower sequence is waiting for the same verification.
    ///
    /// # Errors
    /// `OutOfOrderSequence` if there is one.
    pub fn check_sequence(&self, batch: &ProducerBatch) -> Result<(), ProducerStateError> {
        let entry = self.pending.get(&batch.producer_id);
        let entry = entry.filter(|entry| entry.producer_epoch == batch.producer_epoch);
        match entry {
            Some(entry) if is_later(batch.base_sequence, entry.lowest_sequence) => {
                Err(ProducerStateError::OutOfOrderSequence {
                    producer_id: batch.producer_id,
                    sequence: batch.base_sequence,
                    last_sequence: super::decrement_sequence(entry.lowest_sequence, 1),
                })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Drops the producer's verification, because its transaction has started or ended here.
    pub fn end(&mut self, producer_id: ProducerId) {
        if !self.pending.is_empty() {
            self.pending.remove(&producer_id);
        }
    }

    /// Evicts the older half at the limit.
    fn evict_if_full(&mut self) {
        if self.pending.len() >= PENDING_MAX {
            let mut guards: Vec<_> = self.pending.values().map(|entry| entry.guard).collect();
            let (_, median, _) = guards.select_nth_unstable(PENDING_MAX / 2);
            let oldest = *median;
            self.pending.retain(|_, entry| entry.guard >= oldest);
        }
    }
}

/// Returns whether `sequence` follows `than`, with wraparound from `i32::MAX` to 0.
pub fn is_later(sequence: i32, than: i32) -> bool {
    (1..1 << 30).contains(&super::decrement_sequence(sequence, than))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64, producer_epoch: i16, base_sequence: i32) -> ProducerBatch {
        ProducerBatch {
            producer_id: ProducerId(producer_id),
            producer_epoch,
            base_sequence,
            last_offset_delta: 0,
            max_timestamp: 0,
            is_transactional: true,
        }
    }

    #[test]
    fn guard_is_invalid_after_transaction_ends() {
        let mut verifications = Verifications::default();
        let first = batch(1, 0, 0);
        assert!(!verifications.admits(&first, Verification::Missing));
        let guard = verifications.begin(&first);
        assert_eq!(
            verifications.begin(&batch(1, 0, 1)),
            guard,
            "the same transaction, verified twice"
        );
        assert!(verifications.admits(&first, Verification::Done(guard)));
        assert!(!verifications.admits(&batch(2, 0, 0), Verification::Done(guard)));
        verifications.end(ProducerId(1));
        assert!(!verifications.admits(&first, Verification::Done(guard)));
        let next = verifications.begin(&first);
        assert!(
            !verifications.admits(&first, Verification::Done(guard)),
            "the guard of an earlier transaction"
        );
        assert!(verifications.admits(&first, Verification::Done(next)));
    }

    #[test]
    fn later_batch_cannot_overtake_unverified_one() {
        let mut verifications = Verifications::default();
        for (lowest, later, earlier) in [(5, 6, 4), (i32::MAX, 0, i32::MAX - 1), (0, 3, i32::MAX)] {
            verifications.begin(&batch(1, 0, later));
            verifications.begin(&batch(1, 0, lowest));
            assert!(
                verifications.check_sequence(&batch(1, 0, later)).is_err(),
                "{later} before {lowest}"
            );
            assert!(verifications.check_sequence(&batch(1, 0, lowest)).is_ok());
            assert!(verifications.check_sequence(&batch(1, 0, earlier)).is_ok());
            assert!(verifications.check_sequence(&batch(1, 1, later)).is_ok(), "a different epoch");
            verifications.end(ProducerId(1));
        }
        verifications.begin(&batch(1, 0, 7));
        verifications.begin(&batch(1, 1, 9));
        assert!(
            verifications.check_sequence(&batch(1, 1, 9)).is_ok(),
            "a new epoch resets the sequence"
        );
    }

    #[test]
    fn pending_verifications_are_bounded() {
        let mut verifications = Verifications::default();
        for producer_id in 0..100_000 {
            let batch = batch(producer_id, 0, 0);
            let guard = verifications.begin(&batch);
            assert!(verifications.admits(&batch, Verification::Done(guard)));
        }
        assert!(verifications.pending.len() <= PENDING_MAX);
    }
}
