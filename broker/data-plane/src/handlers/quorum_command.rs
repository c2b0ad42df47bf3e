//! QuorumCommand: another node forwards a metadata command to the active controller.

use broker_security::context::RequestContext;
use bytes::Bytes;
use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_command::{Request, Response};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let reject = |error: ErrorCode| Response { error_code: error.into(), outcome: Bytes::new() };
    let identity = broker.identity();
    if identity.cluster_id().is_none_or(|id| **id != *request.cluster_id) {
        return reject(ErrorCode::InconsistentClusterId);
    }
    let limits = broker.config().metadata_limits;
    match broker
        .controller()
        .execute_forwarded(request.command, broker.acl_exceptions(), limits)
        .await
    {
        Ok(outcome) => Response { error_code: ErrorCode::None.into(), outcome },
        Err(error) => {
            tracing::warn!(peer = %context.connection.peer, node_id = request.from_node, "{error}");
            reject(ErrorCode::InvalidRequest)
        }
    }
}
