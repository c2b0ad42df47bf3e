//! EndTxn: commits or aborts a transaction. The response is sent once all partitions have the marker.

use broker_coordinator::transaction::api::ProducerOutcome;
use broker_coordinator::transaction::event::EndTxn;
use broker_coordinator::transaction::state::{Decision, ProducerIdAndEpoch};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::ErrorCode;
use protocol_codec::messages::end_txn::{Request, Response};
use storage::TransactionVersion;

use super::init_producer_id::error_for_version;
use crate::broker::Broker;
use crate::transaction::connections::TxnRequest;

/// The first version whose clients understand `PRODUCER_FENCED`.
const VERSION_FENCED: i16 = 2;

/// The first version in which the producer epoch is bumped after each transaction (KIP-890).
const VERSION_EPOCH_PER_TRANSACTION: i16 = 5;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let Request { transactional_id, producer_id, producer_epoch, committed } = request;
    let id = Resource::TransactionalId(&transactional_id);
    let ended = if !broker.allows(context, Operation::Write, id) {
        Err(id.denied())
    } else if transactional_id.is_empty() {
        Err(ErrorCode::InvalidRequest)
    } else {
        let bumps_epoch = context.api_version >= VERSION_EPOCH_PER_TRANSACTION;
        let version = if bumps_epoch {
            TransactionVersion::EPOCH_PER_TRANSACTION
        } else {
            TransactionVersion::default()
        };
        let end = EndTxn {
            transactional_id,
            producer: ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch },
            decision: Decision::of(committed),
            version,
            new_producer_id: None,
        };
        end_transaction(broker, context, end).await
    };
    match ended {
        Ok(ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch }) => {
            Response { producer_id, producer_epoch, ..Default::default() }
        }
        Err(error) => {
            let error_code = error_for_version(context, VERSION_FENCED, error).into();
            Response { error_code, ..Default::default() }
        }
    }
}

async fn end_transaction(
    broker: &Broker,
    context: &RequestContext,
    mut end: EndTxn,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    if !end.version.has_epoch_per_transaction() {
        let connections = &broker.transaction_context().connections;
        connections.admit(context, &end.transactional_id, end.producer, TxnRequest::Coordinator)?;
    }
    let transactions = broker.transactions().on_behalf_of(context.connection.principal());
    loop {
        match transactions.end(end.clone()).await? {
            ProducerOutcome::Assigned(producer) => return Ok(producer),
            ProducerOutcome::NeedsProducerId => {
                end.new_producer_id = Some(broker.producer_ids().next().0)
            }
        }
    }
}
