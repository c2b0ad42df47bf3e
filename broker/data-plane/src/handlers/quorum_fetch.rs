//! QuorumFetch: a broker-only node fetches the metadata log.

use broker_security::context::RequestContext;
use protocol_codec::ErrorCode;
use protocol_codec::messages::quorum_fetch::{Request, Response};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    _context: &RequestContext,
    request: Request,
) -> Response {
    if broker.identity().cluster_id().is_none_or(|id| **id != *request.cluster_id) {
        let error_code = ErrorCode::InconsistentClusterId.into();
        return Response { error_code, ..Response::default() };
    }
    broker.controller().serve_fetch(request).await
}
