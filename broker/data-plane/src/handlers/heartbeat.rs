//! Heartbeat: keeps a classic group member alive and notifies it of a rebalance.

use broker_security::context::RequestContext;
use protocol_codec::messages::heartbeat::{Request, Response};

use crate::broker::Broker;

pub(crate) async fn handle(broker: &Broker, _: &RequestContext, request: Request) -> Response {
    broker.groups().heartbeat(request).await
}
