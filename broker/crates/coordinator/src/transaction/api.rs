//! What the handlers call: a request goes in, its answer comes out, whatever happens.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};

use super::TransactionCoordinator;
use super::event::{Add, Answer, End, Event, Init};
use super::state::{Partitions, Producer};
use super::view::Filter;
use crate::runtime::parked;

/// What came of a producer's beginning, or of the end of its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Begun {
    /// It goes on as this one.
    As(Producer),
    /// The same again, please, with a new producer id.
    NeedsProducerId,
}

impl TransactionCoordinator {
    /// Gives a producer its id and epoch.
    pub async fn init(&self, init: Init) -> Result<Begun, ErrorCode> {
        let id = init.transactional_id.clone();
        begun(parked(self.submit(&id, |token| Event::Init(token, init))).await)
    }

    /// Adds partitions to a producer's transaction, which begins by that.
    pub async fn add(&self, add: Add) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(parked(self.submit(&id, |token| Event::Add(token, add))).await)
    }

    /// The same without waiting for the end of the last transaction: CONCURRENT_TRANSACTIONS instead.
    pub async fn add_now(&self, add: Add) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(parked(self.submit(&id, |token| Event::AddNow(token, add))).await)
    }

    /// Which of these partitions do not belong to a transaction of the producer.
    pub async fn missing(&self, asked: Add) -> Result<Partitions, ErrorCode> {
        let id = asked.transactional_id.clone();
        match parked(self.submit(&id, |token| Event::Verify(token, asked))).await? {
            Answer::Missing(missing) => missing,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Ends a producer's transaction, once all its partitions know.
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

    /// The transactional ids of all partitions that this broker leads.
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
