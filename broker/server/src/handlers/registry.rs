//! Registry: carries requests to the schema registry. Kafka has no such API.

use broker_client::json_api::registry::{DISABLED, RegistryRequest};
use broker_client::json_api::{JsonResponse as _, encode_body, parse_request};
use broker_registry::rest::MAX_BODY_BYTES;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::ErrorCode;
use protocol_codec::messages::registry::{Request, Response};

use crate::broker::Broker;
use crate::handlers::submit::denied;

/// The size limit for the requests of principals other than brokers. Escaping can double the size of a REST body.
const BODY_BYTES_MAX: usize = 2 * MAX_BODY_BYTES;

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
    let registry = broker.registry();
    if !registry.is_enabled() && broker.pending_restore().is_none() {
        let message = "the schema registry is disabled; set barnabas.registry.listeners";
        return Err(ApiError::new(DISABLED, message));
    }
    if body.len() > BODY_BYTES_MAX
        && !broker.would_allow(context, Operation::ClusterAction, Resource::Cluster)
    {
        return Err(ApiError::invalid(format!(
            "the request has {} bytes, but the limit is {BODY_BYTES_MAX}; use a smaller schema",
            body.len()
        )));
    }
    let authorize = |operation| {
        let is_allowed = broker.allows(context, operation, Resource::Cluster);
        is_allowed.then_some(()).ok_or_else(|| denied(Resource::Cluster))
    };
    let unavailable = |reason: String| ApiError::new(ErrorCode::LeaderNotAvailable, reason);
    match parse_request::<RegistryRequest>(body)? {
        RegistryRequest::Rest(request) => encode_body(&registry.handle(context, request).await),
        RegistryRequest::Problem => {
            authorize(Operation::Describe)?;
            encode_body(&registry.problem().await.map_err(unavailable)?)
        }
        RegistryRequest::Peer(request) => {
            authorize(Operation::ClusterAction)?;
            registry.serve_peer(request).await.map_err(unavailable)
        }
    }
}
