//! Balancer: passes an operator's request to the balancer on the active controller. Kafka has no such API.

use broker_balancer::CallError;
use broker_client::json_api::balancer::BalancerRequest;
use broker_client::json_api::{JsonResponse as _, parse_request};
use broker_replication::error_mapping::ToErrorCode;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::messages::balancer::{Request, Response};

use crate::broker::Broker;
use crate::handlers::submit::denied;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    Response::from_result(execute(broker, context, &request.body).await)
}

async fn execute(
    broker: &Broker,
    context: &RequestContext,
    body: &[u8],
) -> Result<Bytes, ApiError> {
    let authorize = |operation| {
        let is_allowed = broker.allows(context, operation, Resource::Cluster);
        is_allowed.then_some(()).ok_or_else(|| denied(Resource::Cluster))
    };
    // Alter implies Describe, so this keeps unauthorized input away from the parser and rejects no valid request.
    authorize(Operation::Describe)?;
    let request: BalancerRequest = parse_request(body)?;
    let change = describe_change(&request);
    if change.is_some() {
        authorize(Operation::Alter)?;
    }
    let response = broker_balancer::forward(broker.controller(), request).await;
    let response = response.map_err(|error| match error {
        CallError::Rejected(error) => error,
        CallError::Controller(error) => ApiError::new(error.error_code(), error.to_string()),
    })?;
    if let Some(change) = change {
        let connection = &context.connection;
        tracing::info!("{} from {} {change}", connection.principal(), connection.peer.ip());
    }
    Ok(response.into())
}

/// Returns the log message for a request, or `None` if the request changes nothing.
fn describe_change(request: &BalancerRequest) -> Option<String> {
    Some(match request {
        BalancerRequest::Status | BalancerRequest::Preview(_) => return None,
        BalancerRequest::Submit { moves, .. } => {
            format!("submitted the reassignment of {} partition(s)", moves.len())
        }
        BalancerRequest::StartDrain { broker, .. } => format!("started to drain broker {broker}"),
        BalancerRequest::CancelDrain { broker } => {
            format!("cancelled the drain of broker {broker}")
        }
        BalancerRequest::Cancel { .. } => "cancelled reassignments".to_owned(),
        BalancerRequest::SetPaused(true) => "paused the balancer".to_owned(),
        BalancerRequest::SetPaused(false) => "resumed the balancer".to_owned(),
    })
}
