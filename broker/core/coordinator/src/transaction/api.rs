//! The transaction coordinator's entry points for request handlers.

use protocol_codec::messages::{describe_transactions, list_transactions};
use protocol_codec::{ErrorCode, StrBytes};

use super::TransactionCoordinator;
use super::event::{AddPartitions, EndTxn, Event, InitProducer, TxnResponse};
use super::state::{Partitions, ProducerIdAndEpoch};
use super::view::TransactionFilter;
use crate::runtime::await_reply;

/// The result of InitProducerId or EndTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProducerOutcome {
    /// The producer continues with this ID and epoch.
    Assigned(ProducerIdAndEpoch),
    /// The caller must repeat the request with a new producer ID.
    NeedsProducerId,
}

impl TransactionCoordinator {
    /// Handles InitProducerId.
    ///
    /// # Errors
    /// The request is invalid, the producer is fenced, or the coordinator is busy or unavailable.
    pub async fn init(&self, init: InitProducer) -> Result<ProducerOutcome, ErrorCode> {
        let id = init.transactional_id.clone();
        producer_outcome(await_reply(self.submit(&id, |token| Event::Init(token, init))).await)
    }

    /// Adds partitions to a producer's transaction, starting one if necessary.
    pub async fn add(&self, add: AddPartitions) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(await_reply(self.submit(&id, |token| Event::Add(token, add))).await)
    }

    /// Like [`add`](Self::add), but returns `CONCURRENT_TRANSACTIONS` instead of waiting for the previous transaction.
    pub async fn add_now(&self, add: AddPartitions) -> ErrorCode {
        let id = add.transactional_id.clone();
        done(await_reply(self.submit(&id, |token| Event::AddNow(token, add))).await)
    }

    /// Returns the given partitions that are not part of the producer's transaction.
    ///
    /// # Errors
    /// The producer is unknown or fenced, or the coordinator is busy or unavailable.
    pub async fn missing(&self, request: AddPartitions) -> Result<Partitions, ErrorCode> {
        let id = request.transactional_id.clone();
        match await_reply(self.submit(&id, |token| Event::Verify(token, request))).await? {
            TxnResponse::Missing(missing) => missing,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Handles EndTxn, and waits for the markers to be written.
    ///
    /// # Errors
    /// The producer is unknown or fenced, the transaction's state is invalid, or the coordinator is unavailable.
    pub async fn end(&self, end: EndTxn) -> Result<ProducerOutcome, ErrorCode> {
        let id = end.transactional_id.clone();
        producer_outcome(await_reply(self.submit(&id, |token| Event::End(token, end))).await)
    }

    /// Describes transactional ids, in the order of the request.
    pub async fn describe(
        &self,
        ids: Vec<StrBytes>,
    ) -> Vec<describe_transactions::TransactionState> {
        let mut described = Vec::with_capacity(ids.len());
        for id in ids {
            let request = vec![id.clone()];
            let waiter = if id.is_empty() {
                Err(ErrorCode::InvalidRequest)
            } else {
                self.submit_read(&id, |token| Event::Describe(token, request))
            };
            match await_reply(waiter).await {
                Ok(TxnResponse::Described(of_id)) => described.extend(of_id),
                other => described.push(describe_transactions::TransactionState {
                    error_code: other.err().unwrap_or(ErrorCode::UnknownServerError).into(),
                    transactional_id: id,
                    ..Default::default()
                }),
            }
        }
        described
    }

    /// Commits the deferred Complete records of a partition, so that no later coordinator resends their markers.
    ///
    /// # Errors
    /// This broker has not loaded the partition, or cannot write to it.
    pub async fn write_completed(&self, partition: i32) -> Result<(), ErrorCode> {
        let waiter = self.submit_to(partition, Event::WriteCompleted)?;
        await_reply(Ok(waiter)).await.map(drop)
    }

    /// Lists the transactional IDs in all partitions that this broker leads.
    ///
    /// # Errors
    /// A partition is still loading or unavailable, or a `required` partition is not loaded here.
    pub async fn list(
        &self,
        required: &[i32],
        filter: TransactionFilter,
    ) -> Result<Vec<list_transactions::TransactionState>, ErrorCode> {
        let mut listed = Vec::new();
        for waiter in self.submit_read_all(required, |token| Event::List(token, filter.clone()))? {
            match await_reply(Ok(waiter)).await {
                Ok(TxnResponse::Listed(of_partition)) => listed.extend(of_partition),
                // The shard may be reloading here, in which case no other broker lists its IDs.
                Err(ErrorCode::NotCoordinator) => return Err(ErrorCode::CoordinatorLoadInProgress),
                other => return Err(other.err().unwrap_or(ErrorCode::UnknownServerError)),
            }
        }
        Ok(listed)
    }
}

fn producer_outcome(reply: Result<TxnResponse, ErrorCode>) -> Result<ProducerOutcome, ErrorCode> {
    match reply? {
        TxnResponse::Producer(producer) => producer.map(ProducerOutcome::Assigned),
        TxnResponse::NeedsProducerId => Ok(ProducerOutcome::NeedsProducerId),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

fn done(reply: Result<TxnResponse, ErrorCode>) -> ErrorCode {
    match reply {
        Ok(TxnResponse::Done(error)) | Err(error) => error,
        Ok(_) => ErrorCode::UnknownServerError,
    }
}
