//! Transactions that a partition's coordinators are being asked about (KIP-890).
//!
//! Before the first batch of a transaction is appended, the leader asks the coordinator whether the
//! partition belongs to it. A late batch of one that has ended would open another that nobody ends.
//!
//! Invariant: an answer is good for an append only if the producer's transaction has not ended in this
//! partition since it was asked for. A guard stands for that time.

use std::collections::HashMap;

use super::{ProducerBatch, ProducerStateError};

/// Producers that are remembered. Whoever is forgotten has to ask again, which harms nobody.
const ASKED_MAX: usize = 1024;

/// The time since a leader wanted to ask about a producer's transaction, for as long as that does not end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(u64);

/// What is known of the transaction that a batch belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Nobody asks.
    Off,
    /// The coordinator was not asked.
    Missing,
    /// Since this guard was given, the coordinator has said that the partition belongs to it.
    Done(VerificationGuard),
}

/// Whose transactions are being asked about.
#[derive(Debug, Default)]
pub struct Verifications {
    asked: HashMap<i64, Asked>,
    guards: u64,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    guard: VerificationGuard,
    producer_epoch: i16,
    /// A producer has several batches on their way. When the first one finds no coordinator, the next
    /// one must not take its place: the first would be out of order for ever.
    lowest_sequence: i32,
}

impl Verifications {
    /// The coordinator is about to be asked about the transaction of this batch.
    pub fn begin(&mut self, batch: &ProducerBatch) -> VerificationGuard {
        if let Some(known) = self.asked.get_mut(&batch.producer_id) {
            let is_newer = batch.producer_epoch > known.producer_epoch;
            let is_same = batch.producer_epoch == known.producer_epoch;
            if is_newer || is_same && is_later(known.lowest_sequence, batch.base_sequence) {
                known.producer_epoch = batch.producer_epoch;
                known.lowest_sequence = batch.base_sequence;
            }
            return known.guard;
        }
        self.make_room();
        self.guards += 1;
        let guard = VerificationGuard(self.guards);
        let (producer_epoch, lowest_sequence) = (batch.producer_epoch, batch.base_sequence);
        self.asked.insert(batch.producer_id, Asked { guard, producer_epoch, lowest_sequence });
        guard
    }

    /// Whether a batch that begins a transaction here may do so.
    pub fn admits(&self, batch: &ProducerBatch, verification: Verification) -> bool {
        match verification {
            Verification::Off => true,
            Verification::Missing => false,
            Verification::Done(guard) => {
                self.asked.get(&batch.producer_id).is_some_and(|known| known.guard == guard)
            }
        }
    }

    /// Refuses a batch before which another one was to be appended.
    pub fn check_sequence(&self, batch: &ProducerBatch) -> Result<(), ProducerStateError> {
        let known = self.asked.get(&batch.producer_id);
        let known = known.filter(|known| known.producer_epoch == batch.producer_epoch);
        match known {
            Some(known) if is_later(batch.base_sequence, known.lowest_sequence) => {
                Err(ProducerStateError::OutOfOrderSequence {
                    producer_id: batch.producer_id,
                    sequence: batch.base_sequence,
                    last_sequence: super::decrement_sequence(known.lowest_sequence, 1),
                })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The producer's transaction has begun here, or ended.
    pub fn end(&mut self, producer_id: i64) {
        if !self.asked.is_empty() {
            self.asked.remove(&producer_id);
        }
    }

    /// Keeps the newer half when there are too many.
    fn make_room(&mut self) {
        if self.asked.len() >= ASKED_MAX {
            let mut guards: Vec<_> = self.asked.values().map(|known| known.guard).collect();
            let (_, median, _) = guards.select_nth_unstable(ASKED_MAX / 2);
            let oldest = *median;
            self.asked.retain(|_, known| known.guard >= oldest);
        }
    }
}

/// Whether a sequence comes after another one; 0 comes after `i32::MAX`.
pub fn is_later(sequence: i32, than: i32) -> bool {
    (1..1 << 30).contains(&super::decrement_sequence(sequence, than))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64, producer_epoch: i16, base_sequence: i32) -> ProducerBatch {
        ProducerBatch {
            producer_id,
            producer_epoch,
            base_sequence,
            last_offset_delta: 0,
            max_timestamp: 0,
            is_transactional: true,
        }
    }

    #[test]
    fn an_answer_is_worth_nothing_once_the_transaction_has_ended() {
        let mut asked = Verifications::default();
        let first = batch(1, 0, 0);
        assert!(!asked.admits(&first, Verification::Missing));
        let guard = asked.begin(&first);
        assert_eq!(asked.begin(&batch(1, 0, 1)), guard, "the same transaction, verified twice");
        assert!(asked.admits(&first, Verification::Done(guard)));
        assert!(!asked.admits(&batch(2, 0, 0), Verification::Done(guard)));
        asked.end(1);
        assert!(!asked.admits(&first, Verification::Done(guard)));
        let next = asked.begin(&first);
        assert!(
            !asked.admits(&first, Verification::Done(guard)),
            "the guard of an earlier transaction"
        );
        assert!(asked.admits(&first, Verification::Done(next)));
    }

    #[test]
    fn no_batch_takes_the_place_of_one_that_found_no_coordinator() {
        let mut asked = Verifications::default();
        for (lowest, later, earlier) in [(5, 6, 4), (i32::MAX, 0, i32::MAX - 1), (0, 3, i32::MAX)] {
            asked.begin(&batch(1, 0, later));
            asked.begin(&batch(1, 0, lowest));
            assert!(asked.check_sequence(&batch(1, 0, later)).is_err(), "{later} before {lowest}");
            assert!(asked.check_sequence(&batch(1, 0, lowest)).is_ok());
            assert!(asked.check_sequence(&batch(1, 0, earlier)).is_ok());
            assert!(asked.check_sequence(&batch(1, 1, later)).is_ok(), "a different epoch");
            asked.end(1);
        }
        asked.begin(&batch(1, 0, 7));
        asked.begin(&batch(1, 1, 9));
        assert!(asked.check_sequence(&batch(1, 1, 9)).is_ok(), "a new epoch resets the sequence");
    }

    #[test]
    fn who_asks_and_never_comes_back_is_forgotten() {
        let mut asked = Verifications::default();
        for producer_id in 0..100_000 {
            let batch = batch(producer_id, 0, 0);
            let guard = asked.begin(&batch);
            assert!(asked.admits(&batch, Verification::Done(guard)));
        }
        assert!(asked.asked.len() <= ASKED_MAX);
    }
}
