//! ListTransactions: the transactional ids that this broker coordinates (KIP-664).

use broker_coordinator::transaction::state::TransactionState;
use broker_coordinator::transaction::view::TransactionFilter;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use node_common::internal_topics::TRANSACTION_STATE_TOPIC;
use node_common::pattern::Pattern;
use protocol_codec::ErrorCode;
use protocol_codec::messages::list_transactions::{Request, Response};

use broker_data_plane::broker::Broker;

/// A valid Kafka transaction state that never occurs here.
const DEAD: &str = "Dead";

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let turn = broker.net().cpu.turn(&context.connection).await;
    let pattern = match pattern.map(|pattern| Pattern::new(&pattern)).transpose() {
        Ok(pattern) => pattern,
        Err(_) => {
            let error_code = ErrorCode::InvalidRegularExpression.into();
            return Response { error_code, ..Default::default() };
        }
    };
    drop(turn);
    // A filter with only unknown states matches nothing.
    let any_state = request.state_filters.is_empty();
    let mut states = Vec::new();
    let mut unknown_state_filters = Vec::new();
    for name in request.state_filters {
        match TransactionState::from_name(&name) {
            Some(state) if states.contains(&state) => {}
            Some(state) => states.push(state),
            None if *name == *DEAD => {}
            None => unknown_state_filters.push(name),
        }
    }
    let mut producer_ids = request.producer_id_filters;
    producer_ids.sort_unstable();
    let filter = TransactionFilter {
        states: (!any_state).then_some(states),
        producer_ids,
        longer_than_ms: request.duration_filter,
    };
    let led = broker.node().led_partitions(TRANSACTION_STATE_TOPIC);
    let response = match broker.transactions().list(&led, filter).await {
        Ok(mut transaction_states) => {
            let _turn = broker.net().cpu.turn(&context.connection).await;
            // Matching can be slow, so it runs outside the coordinator and only on IDs that the client may describe.
            transaction_states.retain(|state| {
                let id = &state.transactional_id;
                broker.is_visible(context, Operation::Describe, Resource::TransactionalId(id))
                    && pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
            });
            Response { transaction_states, ..Default::default() }
        }
        Err(error) => Response { error_code: error.into(), ..Default::default() },
    };
    Response { unknown_state_filters, ..response }
}
