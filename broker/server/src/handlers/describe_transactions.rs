//! DescribeTransactions: returns the state and partitions of transactional ids (KIP-664).

use std::collections::HashSet;

use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use protocol_codec::StrBytes;
use protocol_codec::messages::describe_transactions::{Request, Response, TransactionState};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    // A small request can return thousands of partitions, so each id is described only once.
    let mut seen = HashSet::new();
    let mut ids = request.transactional_ids;
    ids.retain(|id| seen.insert(id.clone()));
    let may_describe =
        |id: &StrBytes| broker.allows(context, Operation::Describe, Resource::TransactionalId(id));
    let (ids, denied): (Vec<_>, Vec<_>) = ids.into_iter().partition(may_describe);
    let mut transaction_states = broker.transactions().describe(ids).await;
    for state in &mut transaction_states {
        state.topics.retain(|topic| {
            broker.is_visible(context, Operation::Describe, Resource::Topic(&topic.topic))
        });
    }
    transaction_states.extend(denied.into_iter().map(unauthorized));
    Response { transaction_states, ..Default::default() }
}

fn unauthorized(transactional_id: StrBytes) -> TransactionState {
    let error_code = Resource::TransactionalId(&transactional_id).denied().into();
    TransactionState { error_code, transactional_id, ..Default::default() }
}
