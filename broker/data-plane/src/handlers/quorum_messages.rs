//! QuorumMessages: receives Raft messages from another voter.

use broker_security::context::RequestContext;
use protocol_codec::messages::quorum_messages::{Request, Response};
use protocol_codec::{BrokerId, ErrorCode};

use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    _context: &RequestContext,
    request: Request,
) -> Response {
    let identity = broker.identity();
    let is_same_cluster = identity.cluster_id().is_some_and(|id| **id == *request.cluster_id);
    let error = if !is_same_cluster {
        ErrorCode::InconsistentClusterId
    } else if BrokerId(request.to_node) != broker.node_id() {
        ErrorCode::UnknownControllerId
    } else {
        broker.controller().receive(BrokerId(request.from_node), request.messages);
        ErrorCode::None
    };
    Response { error_code: error.into() }
}
