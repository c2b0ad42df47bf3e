//! Mirror: operates cluster mirroring. Kafka has no such API.

use broker_client::json_api::mirror::MirrorRequest;
use broker_client::json_api::{JsonResponse as _, parse_request};
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::messages::mirror::{Request, Response};

use crate::broker::Broker;
use crate::handlers::submit::denied;

/// The size limit for the requests of principals other than brokers.
const BODY_BYTES_MAX: usize = 256 * 1024;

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
    // This keeps unauthorized input away from the parser. Alter implies Describe, but ClusterAction does not.
    if !broker.would_allow(context, Operation::ClusterAction, Resource::Cluster) {
        authorize(Operation::Describe)?;
        if body.len() > BODY_BYTES_MAX {
            return Err(ApiError::invalid(format!(
                "the request has {} bytes, but the limit is {BODY_BYTES_MAX}; use fewer patterns",
                body.len()
            )));
        }
    }
    let request: MirrorRequest = parse_request(body)?;
    let (operation, is_change) = match request {
        MirrorRequest::Describe { .. } | MirrorRequest::Cutovers { .. } => {
            (Operation::Describe, false)
        }
        MirrorRequest::Peer(_) => (Operation::ClusterAction, false),
        MirrorRequest::Check { .. } => (Operation::Alter, false),
        MirrorRequest::Start { dry_run, .. } => (Operation::Alter, !dry_run),
        MirrorRequest::Create { .. }
        | MirrorRequest::Alter { .. }
        | MirrorRequest::SetPaused { .. }
        | MirrorRequest::Delete { .. }
        | MirrorRequest::Stop { .. }
        | MirrorRequest::CancelStop { .. } => (Operation::Alter, true),
    };
    authorize(operation)?;
    if is_change {
        if let Some(reason) = broker.pending_restore() {
            return Err(ApiError::invalid(reason.to_string()));
        }
        // A request that fails may still have changed some of its topics.
        let (principal, host) = (context.connection.principal(), context.connection.peer.ip());
        tracing::info!("{principal} from {host} requested the mirror change {request:?}");
    }
    broker.mirroring().handle(request).await
}
