//! What administrators see of transactional ids.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};

use super::Machine;
use super::event::Now;
use super::state::{Transaction, TransactionState};

/// Which ids are listed: those that everything here lets through.
#[derive(Debug, Clone, PartialEq)]
pub struct Filter {
    /// `None`: any.
    pub states: Option<Vec<TransactionState>>,
    /// Sorted in ascending order. An empty list matches any producer.
    pub producer_ids: Vec<i64>,
    /// Only what began longer ago; negative: whatever.
    pub longer_than_ms: i64,
}

impl Filter {
    fn lets_through(&self, now: Now, known: &Transaction) -> bool {
        let lasts_ms = now.wall_ms.saturating_sub(known.started_ms);
        self.states.as_ref().is_none_or(|states| states.contains(&known.state))
            && (self.producer_ids.is_empty()
                || self.producer_ids.binary_search(&known.shown().id).is_ok())
            && (self.longer_than_ms < 0 || lasts_ms > self.longer_than_ms)
    }
}

/// How many transactional ids there are by state.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Census {
    /// In the order of [`TransactionState::all`].
    counts: [usize; 6],
}

impl Census {
    /// One id was in the first state and is in the second.
    pub(super) fn moved(&mut self, from: Option<TransactionState>, to: Option<TransactionState>) {
        if let Some(count) = from.and_then(|state| self.of(state)) {
            *count -= 1;
        }
        if let Some(count) = to.and_then(|state| self.of(state)) {
            *count += 1;
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum += count;
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (TransactionState, usize)> {
        TransactionState::all().zip(self.counts)
    }

    fn of(&mut self, state: TransactionState) -> Option<&mut usize> {
        let place = TransactionState::all().position(|one| one == state)?;
        self.counts.get_mut(place)
    }
}

impl Machine {
    pub fn census(&self) -> &Census {
        &self.census
    }

    pub(super) fn describe(&self, id: &StrBytes) -> describe_transactions::TransactionState {
        let Some(known) = self.transactions.get(id) else {
            return describe_transactions::TransactionState {
                error_code: ErrorCode::TransactionalIdNotFound.into(),
                transactional_id: id.clone(),
                ..Default::default()
            };
        };
        let producer = known.shown();
        let topics = known.partitions.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter().copied().collect();
            describe_transactions::TopicData { topic: topic.clone(), partitions }
        });
        describe_transactions::TransactionState {
            error_code: ErrorCode::None.into(),
            transactional_id: id.clone(),
            transaction_state: known.state.name().into(),
            transaction_timeout_ms: known.timeout_ms,
            transaction_start_time_ms: known.started_ms,
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: topics.collect(),
        }
    }

    pub(super) fn list(
        &self,
        now: Now,
        filter: &Filter,
    ) -> Vec<list_transactions::TransactionState> {
        let wanted = self.transactions.iter().filter(|(_, known)| filter.lets_through(now, known));
        wanted
            .map(|(id, known)| list_transactions::TransactionState {
                transactional_id: id.clone(),
                producer_id: known.shown().id,
                transaction_state: known.state.name().into(),
            })
            .collect()
    }
}
