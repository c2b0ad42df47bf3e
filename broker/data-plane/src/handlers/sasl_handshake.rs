//! SaslHandshake: the client selects a SASL mechanism.

use broker_security::authenticator::responses;
use broker_security::context::RequestContext;
use protocol_codec::messages::sasl_handshake::{Request, Response};

use crate::broker::Broker;
use crate::response::MaybeLast;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> MaybeLast<Response> {
    let client = &context.connection;
    let version = context.api_version;
    MaybeLast(responses::handshake(broker.authenticator(), client, version, request).await)
}
