//! Tracks transactions while the cleaner scans a log, like Kafka's `CleanedTransactionMetadata`.
//!
//! Aborted records are dropped immediately. A marker is retained while any batch of its transaction remains, and for
//! `delete.retention.ms` after that, so that a consumer that read the start of a transaction also reads its end.

use std::collections::{BTreeMap, HashMap, HashSet};

use protocol_codec::records::BatchHeader;
use protocol_codec::records::control::ControlRecordType;
use protocol_codec::{Offset, ProducerId};
use storage_types::AbortedTxn;

#[derive(Debug)]
struct OngoingAbortedTxn {
    transaction: AbortedTxn,
    /// A batch of the transaction has been seen.
    seen: bool,
}

/// The retention decision for a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MarkerRetention {
    /// No batch of the transaction remains.
    pub(crate) can_discard: bool,
    /// The transaction to add to the transaction index of the cleaned segment.
    pub(crate) aborted: Option<AbortedTxn>,
}

/// The transactions that are open at the cleaner's current offset.
#[derive(Debug, Default)]
pub(crate) struct CleanedTransactions {
    /// Aborted transactions not reached yet, keyed by first offset and producer ID.
    ahead: BTreeMap<(Offset, ProducerId), AbortedTxn>,
    aborted: HashMap<ProducerId, OngoingAbortedTxn>,
    committed: HashSet<ProducerId>,
}

impl CleanedTransactions {
    /// Adds aborted transactions that start in the next part of the log.
    pub(crate) fn add_aborted(&mut self, more: impl IntoIterator<Item = AbortedTxn>) {
        self.ahead.extend(more.into_iter().map(|txn| ((txn.first_offset, txn.producer_id), txn)));
    }

    /// Replaces the aborted transactions with those of the next remote segment. They must not carry over, because an
    /// unclean election or a restore can lose the marker that would end them.
    pub(crate) fn replace_aborted(&mut self, aborted: &[AbortedTxn]) {
        self.ahead.clear();
        self.aborted.clear();
        self.add_aborted(aborted.iter().copied());
    }

    /// Processes a data batch. Returns whether it belongs to an aborted transaction.
    pub(crate) fn on_batch(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(Offset(header.last_offset()));
        let producer_id = ProducerId(header.producer_id);
        if !header.attributes.is_transactional() {
            return false;
        }
        if let Some(ongoing) = self.aborted.get_mut(&producer_id) {
            ongoing.seen = true;
            return true;
        }
        self.committed.insert(producer_id);
        false
    }

    /// Processes a control batch. `kind` is `None` if an earlier cleaning emptied the batch.
    pub(crate) fn on_control(
        &mut self,
        header: &BatchHeader,
        kind: Option<ControlRecordType>,
    ) -> MarkerRetention {
        self.advance_to(Offset(header.last_offset()));
        let producer_id = ProducerId(header.producer_id);
        let decision = |can_discard| MarkerRetention { can_discard, aborted: None };
        match kind {
            None => decision(true),
            Some(ControlRecordType::Abort) => match self.aborted.remove(&producer_id) {
                Some(OngoingAbortedTxn { transaction, seen: true }) => {
                    MarkerRetention { can_discard: false, aborted: Some(transaction) }
                }
                _ => decision(true),
            },
            Some(ControlRecordType::Commit) => decision(!self.committed.remove(&producer_id)),
            Some(_) => decision(false),
        }
    }

    /// Marks the aborted transactions that start at or before `offset` as ongoing.
    fn advance_to(&mut self, offset: Offset) {
        while let Some((_, next)) = self.ahead.first_key_value().map(|(at, next)| (*at, *next)) {
            if next.first_offset > offset {
                break;
            }
            self.ahead.pop_first();
            let ongoing = OngoingAbortedTxn { transaction: next, seen: false };
            self.aborted.entry(next.producer_id).or_insert(ongoing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol_codec::records::{Batch, BatchBuilder};

    fn batch(producer_id: i64, offset: i64) -> BatchHeader {
        let mut builder =
            BatchBuilder::new().base_offset(offset).producer(producer_id, 0, 0).transactional(true);
        builder.append(0, Some(b"k"), None, &[]).unwrap();
        *Batch::read(&builder.build().unwrap()).unwrap().header()
    }

    fn aborted(producer_id: i64, first_offset: i64, last_offset: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first_offset),
            last_offset: Offset(last_offset),
            last_stable_offset: Offset::ZERO,
        }
    }

    fn marker(kind: ControlRecordType) -> Option<ControlRecordType> {
        Some(kind)
    }

    #[test]
    fn drops_aborted_records_and_retains_marker() {
        let mut transactions = CleanedTransactions::default();
        transactions.add_aborted([aborted(1, 10, 12), aborted(2, 11, 20)]);
        assert!(!transactions.on_batch(&batch(1, 5)), "an earlier transaction of producer 1");
        let early = transactions.on_control(&batch(1, 6), marker(ControlRecordType::Commit));
        assert_eq!(early, MarkerRetention { can_discard: false, aborted: None });
        assert!(transactions.on_batch(&batch(1, 10)));
        assert!(transactions.on_batch(&batch(2, 11)));
        let decision = transactions.on_control(&batch(1, 12), marker(ControlRecordType::Abort));
        assert_eq!(
            decision,
            MarkerRetention { can_discard: false, aborted: Some(aborted(1, 10, 12)) }
        );
        assert!(!transactions.on_batch(&batch(1, 13)), "the next transaction of producer 1");
        assert!(transactions.on_batch(&batch(2, 14)));
    }

    #[test]
    fn discards_marker_without_remaining_batches() {
        let mut transactions = CleanedTransactions::default();
        transactions.add_aborted([aborted(1, 10, 12)]);
        let gone = MarkerRetention { can_discard: true, aborted: None };
        for (offset, kind) in [(12, ControlRecordType::Abort), (13, ControlRecordType::Commit)] {
            assert_eq!(transactions.on_control(&batch(1, offset), marker(kind)), gone);
        }
        assert_eq!(transactions.on_control(&batch(1, 14), None), gone);
        let other = transactions.on_control(&batch(1, 15), marker(ControlRecordType::Unknown(9)));
        assert!(!other.can_discard);
    }
}
