//! InitProducerId: returns a producer id. A transactional producer also gets an epoch that fences its predecessors.

use broker_coordinator::transaction::api::ProducerOutcome;
use broker_coordinator::transaction::event::InitProducer;
use broker_coordinator::transaction::state::ProducerIdAndEpoch;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource, ResourceType};
use protocol_codec::ErrorCode;
use protocol_codec::messages::init_producer_id::{Request, Response};

use crate::broker::Broker;

/// The first version whose clients understand `PRODUCER_FENCED`.
const VERSION_FENCED: i16 = 4;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let result = if let Some(error) =
        authorization_error(broker, context, request.transactional_id.as_deref())
    {
        Err(error)
    } else if (request.producer_id < 0) != (request.producer_epoch < 0) {
        // The id and the epoch must both be set or both be absent (KIP-360).
        Err(ErrorCode::InvalidRequest)
    } else if request.transactional_id.is_some() {
        init_transactional(broker, context, &request).await
    } else {
        Ok(ProducerIdAndEpoch { id: broker.producer_ids().next().0, epoch: 0 })
    };
    let (error, producer) = match result {
        Ok(producer) => (ErrorCode::None, producer),
        Err(error) => (
            error_for_version(context, VERSION_FENCED, error),
            ProducerIdAndEpoch { id: -1, epoch: -1 },
        ),
    };
    let producer_id = producer.id;
    let producer_epoch = producer.epoch;
    Response { error_code: error.into(), producer_id, producer_epoch, ..Default::default() }
}

/// Returns the authorization error, if any. Write permission on any topic allows idempotent writes (KIP-679).
fn authorization_error(
    broker: &Broker,
    context: &RequestContext,
    transactional_id: Option<&str>,
) -> Option<ErrorCode> {
    let (resource, is_allowed) = match transactional_id {
        Some(id) => {
            let id = Resource::TransactionalId(id);
            (id, broker.allows(context, Operation::Write, id))
        }
        None => {
            // The second check logs its denial, which is the only hint at why the producer fails to start.
            let may_write = broker.allows_any(context, Operation::Write, ResourceType::Topic)
                || broker.allows(context, Operation::IdempotentWrite, Resource::Cluster);
            (Resource::Cluster, may_write)
        }
    };
    (!is_allowed).then(|| resource.denied())
}

async fn init_transactional(
    broker: &Broker,
    context: &RequestContext,
    request: &Request,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    let transactional_id = request.transactional_id.clone().unwrap_or_default();
    if transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let timeout_ms = request.transaction_timeout_ms;
    let max = broker.config().transactions.transaction_max_timeout_ms;
    if !(1..=max).contains(&timeout_ms) {
        tracing::warn!(
            client = %context.connection.client_host(), %transactional_id,
            "Rejected a producer: its transaction timeout of {timeout_ms} ms is outside the range \
             allowed by transaction.max.timeout.ms ({max})"
        );
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    let producer = ProducerIdAndEpoch { id: request.producer_id, epoch: request.producer_epoch };
    let producer = (producer.id >= 0).then_some(producer);
    let mut init = InitProducer { transactional_id, timeout_ms, producer, new_producer_id: None };
    let transactions = broker.transactions().on_behalf_of(context.connection.principal());
    loop {
        match transactions.init(init.clone()).await? {
            ProducerOutcome::Assigned(producer) => return Ok(producer),
            ProducerOutcome::NeedsProducerId => {
                init.new_producer_id = Some(broker.producer_ids().next().0)
            }
        }
    }
}

/// Maps `PRODUCER_FENCED` to `INVALID_PRODUCER_EPOCH` for request versions before `fenced_from`.
pub(super) fn error_for_version(
    context: &RequestContext,
    fenced_from: i16,
    error: ErrorCode,
) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if context.api_version < fenced_from => {
            ErrorCode::InvalidProducerEpoch
        }
        error => error,
    }
}
