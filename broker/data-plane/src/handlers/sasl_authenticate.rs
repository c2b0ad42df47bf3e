//! SaslAuthenticate: carries one message of the chosen SASL mechanism.

use broker_security::authenticator::responses::{self, BareReply};
use broker_security::context::RequestContext;
use protocol_codec::messages::sasl_authenticate::{Request, Response};

use crate::broker::Broker;
use crate::response::MaybeLast;
use crate::response::{CompletedRequest, Fault, Reply};

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> MaybeLast<Response> {
    let client = &context.connection;
    let wall_ms = broker.clock().wall_ms();
    MaybeLast(responses::authenticate(broker.authenticator(), client, wall_ms, request).await)
}

/// Handles a raw SASL token without a request header, as sent after SaslHandshake version 0.
///
/// # Errors
/// A fault that closes the connection if authentication fails.
pub(crate) async fn raw_token(
    broker: &Broker,
    context: &RequestContext,
    message: &[u8],
) -> Result<CompletedRequest, Fault> {
    let client = &context.connection;
    let wall_ms = broker.clock().wall_ms();
    let response = responses::bare_message(broker.authenticator(), client, wall_ms, message).await;
    let reply = match response.ok_or(Fault::Rejected(None))? {
        BareReply::Message(message) => Reply::Response(crate::response::Response::bare(&message)),
        BareReply::Nothing => Reply::Nothing,
    };
    Ok(reply.into())
}
