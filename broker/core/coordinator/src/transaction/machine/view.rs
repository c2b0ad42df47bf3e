//! DescribeTransactions, ListTransactions and the state counts for metrics.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};

use super::TransactionMachine;
use super::state::{Transaction, TransactionState};
use crate::runtime::Now;

/// The filters of ListTransactions. An ID must match all of them.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionFilter {
    /// `None` matches any state.
    pub states: Option<Vec<TransactionState>>,
    /// Sorted in ascending order. An empty list matches any producer.
    pub producer_ids: Vec<i64>,
    /// Matches transactions that started more than this long ago. A negative value matches all.
    pub longer_than_ms: i64,
}

impl TransactionFilter {
    fn matches(&self, now: Now, transaction: &Transaction) -> bool {
        let lasts_ms = now.wall_ms.saturating_sub(transaction.started_ms);
        self.states.as_ref().is_none_or(|states| states.contains(&transaction.state))
            && (self.producer_ids.is_empty()
                || self.producer_ids.binary_search(&transaction.reported_producer().id).is_ok())
            && (self.longer_than_ms < 0 || lasts_ms > self.longer_than_ms)
    }
}

/// The number of transactional IDs in each state.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct StateCounts {
    /// In the order of [`TransactionState::all`].
    counts: [usize; 6],
}

impl StateCounts {
    /// Counts a state change. `None` means that the ID does not exist.
    pub(super) fn moved(&mut self, from: Option<TransactionState>, to: Option<TransactionState>) {
        if let Some(count) = from.and_then(|state| self.of(state)) {
            *count -= 1;
        }
        if let Some(count) = to.and_then(|state| self.of(state)) {
            *count += 1;
        }
    }

    /// Adds the counts of another partition.
    pub fn add(&mut self, other: &Self) {
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum += count;
        }
    }

    /// Returns each state with its count.
    pub fn iter(&self) -> impl Iterator<Item = (TransactionState, usize)> {
        TransactionState::all().zip(self.counts)
    }

    fn of(&mut self, state: TransactionState) -> Option<&mut usize> {
        let index = TransactionState::all().position(|other| other == state)?;
        self.counts.get_mut(index)
    }
}

impl TransactionMachine {
    /// Returns the number of transactional IDs in each state.
    pub fn state_counts(&self) -> &StateCounts {
        &self.state_counts
    }

    pub(super) fn describe(&self, id: &StrBytes) -> describe_transactions::TransactionState {
        let Some(transaction) = self.transactions.get(id) else {
            return describe_transactions::TransactionState {
                error_code: ErrorCode::TransactionalIdNotFound.into(),
                transactional_id: id.clone(),
                ..Default::default()
            };
        };
        let producer = transaction.reported_producer();
        let topics = transaction.partitions.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter().copied().collect();
            describe_transactions::TopicData { topic: topic.clone(), partitions }
        });
        describe_transactions::TransactionState {
            error_code: ErrorCode::None.into(),
            transactional_id: id.clone(),
            transaction_state: transaction.state.name().into(),
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_start_time_ms: transaction.started_ms,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: topics.collect(),
        }
    }

    pub(super) fn list(
        &self,
        now: Now,
        filter: &TransactionFilter,
    ) -> Vec<list_transactions::TransactionState> {
        let wanted =
            self.transactions.iter().filter(|(_, transaction)| filter.matches(now, transaction));
        wanted
            .map(|(id, transaction)| list_transactions::TransactionState {
                transactional_id: id.clone(),
                producer_id: transaction.reported_producer().id,
                transaction_state: transaction.state.name().into(),
            })
            .collect()
    }
}
