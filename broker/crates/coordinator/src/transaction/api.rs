//! The transaction coordinator's entry points for request handlers.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};

use super::TransactionCoordinator;
use super::event::{Add, Answer, End, Event, Init};
use super::state::{Partitions, Producer};
use super::view::Filter;
use crate::runtime::parked;

/// The result of InitProducerId or EndTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begun {
    /// The producer continues with this ID and epoch.
    As(Producer),
    /// The caller must repeat the request with a new producer ID.
    NeedsProducerId,
}

impl TransactionCoordinator {
    /// Handles InitProducerId.
    ///
    /// # Errors
    /// The request is invalid, the producer is fenced, or the coordinator is busy or unavailable.
    pub async fn init(&self, init: Init) -> Result<Begun, ErrorCode> {
        let id = init.transactional_id.clone();
        begun(parked(self.submit(&id, |token| Event::Init(token, init))).await)
    }

    /// Adds partitions to a producer's transaction, starting one if necessary.
    pub async fn add(&self, add: Add) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(parked(self.submit(&id, |token| Event::Add(token, add))).await)
    }

    /// Like [`add`](Self::add), but returns `CONCURRENT_TRANSACTIONS` instead of waiting for the previous transaction.
    pub async fn add_now(&self, add: Add) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(parked(self.submit(&id, |token| Event::AddNow(token, add))).await)
    }

    /// Returns the given partitions that are not part of the producer's transaction.
    ///
    /// # Errors
    /// The producer is unknown or fenced, or the coordinator is busy or unavailable.
    pub async fn missing(&self, asked: Add) -> Result<Partitions, ErrorCode> {
        let id = asked.transactional_id.clone();
        match parked(self.submit(&id, |token| Event::Verify(token, asked))).await? {
            Answer::Missing(missing) => missing,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Handles EndTxn, and waits for the markers to be written.
    ///
    /// # Errors
    /// The producer is unknown or fenced, the transaction's state is invalid, or the coordinator is unavailable.
    pub async fn end(&self, end: End) -> Result<Begun, ErrorCode> {
        let id = end.transactional_id.clone();
        begun(parked(self.submit(&id, |token| Event::End(token, end))).await)
    }

    /// Describes transactional ids, in the order of the request.
    pub async fn describe(
        &self,
        ids: Vec<StrBytes>,
    ) -> Vec<describe_transactions::TransactionState> {
        let mut described = Vec::with_capacity(ids.len());
        for id in ids {
            let asked = vec![id.clone()];
            let waiter = if id.is_empty() {
                Err(ErrorCode::InvalidRequest)
            } else {
                self.ask(&id, |token| Event::Describe(token, asked))
            };
            match parked(waiter).await {
                Ok(Answer::Described(of_id)) => described.extend(of_id),
                other => described.push(describe_transactions::TransactionState {
                    error_code: other.err().unwrap_or(ErrorCode::UnknownServerError).into(),
                    transactional_id: id,
                    ..Default::default()
                }),
            }
        }
        described
    }

    /// Lists the transactional IDs in all partitions that this broker leads.
    ///
    /// # Errors
    /// A partition is still loading or unavailable.
    pub async fn list(
        &self,
        filter: Filter,
    ) -> Result<Vec<list_transactions::TransactionState>, ErrorCode> {
        let mut listed = Vec::new();
        for waiter in self.ask_all(|token| Event::List(token, filter.clone()))? {
            match parked(Ok(waiter)).await {
                Ok(Answer::Listed(of_partition)) => listed.extend(of_partition),
                // The partition has just moved to another broker, which lists its ids.
                Err(ErrorCode::NotCoordinator) => {}
                other => return Err(other.err().unwrap_or(ErrorCode::UnknownServerError)),
            }
        }
        Ok(listed)
    }
}

fn begun(answer: Result<Answer, ErrorCode>) -> Result<Begun, ErrorCode> {
    match answer? {
        Answer::Producer(producer) => producer.map(Begun::As),
        Answer::NeedsProducerId => Ok(Begun::NeedsProducerId),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

fn done(answer: Result<Answer, ErrorCode>) -> ErrorCode {
    match answer {
        Ok(Answer::Done(error)) | Err(error) => error,
        Ok(_) => ErrorCode::UnknownServerError,
    }
}
