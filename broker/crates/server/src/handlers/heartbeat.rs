//! Heartbeat: a member lives, and learns whether it has to join again.

use broker_security::context::RequestContext;
use protocol_codec::messages::heartbeat::{Request, Response};

use crate::broker::Broker;

pub async fn handle(broker: &Broker, _: &RequestContext, request: Request) -> Response {
    broker.groups().heartbeat(request).await
}
